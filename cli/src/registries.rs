//! What this program adds to the library's registries: Docker's credentials, and a progress bar.

use std::io;

use bellwether::RuntimeBuilder;
use bellwether::oci::{Login, Reference};
use docker_credential::{CredentialRetrievalError, DockerCredential};
use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};

use crate::output;

/// The user writes every reference of this program. So any registry is allowed, unless the configuration lists some.
pub(crate) fn for_user(builder: RuntimeBuilder) -> RuntimeBuilder {
    let registries = builder.get_registries().clone();
    let lists_none = registries.listed().next().is_none();
    builder.registries(registries.allow_unlisted(lists_none).proxies_from_env(true).logins(docker_login).on_download(progress))
}

/// What `docker login` has stored, in its configuration or with a helper program.
#[allow(clippy::unnecessary_wraps, reason = "the library takes a function that can fail")]
fn docker_login(host: &str) -> io::Result<Option<Login>> {
    let server = if host == "docker.io" { "https://index.docker.io/v1/" } else { host };
    let why = match docker_credential::get_credential(server) {
        Ok(DockerCredential::UsernamePassword(user, password)) => return Ok(Some(Login::new(user, password))),
        Ok(DockerCredential::IdentityToken(_)) => "they are an identity token: log in with a password or an access token",
        Err(CredentialRetrievalError::HelperFailure { stdout, .. }) if stdout.contains("credentials not found") => {
            return Ok(None);
        }
        // What a helper prints can contain a secret.
        Err(CredentialRetrievalError::HelperFailure { .. } | CredentialRetrievalError::HelperCommunicationError) => {
            "their helper program fails"
        }
        Err(CredentialRetrievalError::MalformedHelperResponse | CredentialRetrievalError::CredentialDecodingError) => {
            "they are malformed: run `docker login` again"
        }
        Err(_) => return Ok(None),
    };
    // Public components need none, so the transfer goes on.
    output::note(&format!("Docker's credentials for {host} are not used, as {why}"));
    Ok(None)
}

/// A bar on stderr, if that is a terminal. It disappears when it is dropped.
fn progress(reference: &Reference, size: u64) -> impl FnMut(u64) + use<> {
    let style = ProgressStyle::with_template("pulling {msg} {wide_bar} {bytes}/{total_bytes}");
    let bar = ProgressBar::new(size).with_style(style.unwrap_or_else(|_| ProgressStyle::default_bar()));
    let bar = bar.with_message(reference.repository().to_owned()).with_finish(ProgressFinish::AndClear);
    bar.tick();
    move |done| bar.set_position(done)
}
