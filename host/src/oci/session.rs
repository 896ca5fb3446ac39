//! The requests of one pull or push, which `oci-client` sends.
//!
//! That client follows a registry to its host for tokens and to its storage. So a listed registry is trusted to name those.

use std::error::Error as StdError;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use bytes::Bytes;
use futures_util::{FutureExt as _, StreamExt as _};
use http::HeaderValue;
use oci_client::client::{ClientConfig, ClientProtocol};
use oci_client::errors::{OciDistributionError, OciErrorCode};
use oci_client::secrets::RegistryAuth;
use oci_client::{Client, RegistryOperation};

use super::layout::{ACCEPTED, Layer, MANIFEST};
use super::registries::Progress;
use super::{Reference, Registry};
use crate::blocking::blocking;
use crate::component_info::ComponentDigest;
use crate::error::RegistryFault;

const CONNECT_TIME: Duration = Duration::from_secs(10);

/// The client refuses a proxy with this scheme before it opens a socket. If it is built with SOCKS, the name does not resolve.
const UNUSABLE_SCHEME: &str = "socks5h";

/// The most characters of a registry's own text in an error.
const MAX_TEXT: usize = 300;

/// A client that has logged in for one repository. It is not kept, because it would keep a token for every name that tenants pull.
pub(super) struct Session {
    client: Client,
    auth: RegistryAuth,
    image: oci_client::Reference,
}

impl Session {
    pub(super) async fn open(registry: &Registry, reference: &Reference, to: RegistryOperation) -> Result<Self, RegistryFault> {
        let registry = registry.clone();
        // The system's certificates and the credentials are read from files.
        let (client, auth) = blocking(move || Ok((client(&registry)?, auth(&registry)?))).await?;
        let (host, repository) = (reference.registry().to_owned(), reference.repository().to_owned());
        let image = match reference.manifest {
            Some(digest) => oci_client::Reference::with_digest(host, repository, format!("sha256:{digest}")),
            None => oci_client::Reference::with_tag(host, repository, reference.tag().to_owned()),
        };
        let token = request(client.auth(&image, &auth, to)).await?;
        if token.is_some_and(|token| HeaderValue::from_str(&token).is_err()) {
            return Err(RegistryFault::Failed("its token is malformed".to_owned()));
        }
        Ok(Self { client, auth, image })
    }

    /// It has the digest of the reference, if that has one.
    pub(super) async fn get_manifest(&self) -> Result<Bytes, RegistryFault> {
        Ok(request(self.client.pull_manifest_raw(&self.image, &self.auth, &ACCEPTED)).await?.0)
    }

    /// The result has the digest of the layer. Only that is asked for, so the `urls` of a manifest are never used.
    pub(super) async fn get_blob(&self, layer: Layer, mut progress: Option<Progress>) -> Result<Bytes, RegistryFault> {
        let (digest, mut bytes) = (format!("sha256:{}", layer.digest), Vec::new());
        let mut chunks = request(self.client.pull_blob_stream(&self.image, digest.as_str())).await?;
        while let Some(chunk) = chunks.next().await {
            let chunk = chunk.map_err(|why| match why.get_ref() {
                Some(cause) if cause.is::<oci_client::errors::DigestError>() => RegistryFault::Damaged,
                _ => RegistryFault::Unreachable(root_cause(&why)),
            })?;
            let size = (bytes.len() + chunk.len()) as u64;
            if size > layer.size {
                return Err(RegistryFault::Damaged);
            }
            bytes.extend_from_slice(&chunk);
            if let Some(report) = &mut progress {
                report(size);
            }
        }
        Ok(bytes.into())
    }

    pub(super) async fn put_blob(&self, digest: ComponentDigest, bytes: Bytes) -> Result<(), RegistryFault> {
        request(self.client.push_blob(&self.image, bytes, &format!("sha256:{digest}"))).await.map(drop)
    }

    pub(super) async fn put_manifest(&self, manifest: Bytes) -> Result<(), RegistryFault> {
        request(self.client.push_manifest_raw(&self.image, manifest, HeaderValue::from_static(MANIFEST))).await.map(drop)
    }
}

fn client(registry: &Registry) -> Result<Client, RegistryFault> {
    crate::crypto_provider::install();
    let mut config = ClientConfig {
        protocol: if registry.is_plain() { ClientProtocol::Http } else { ClientProtocol::Https },
        // Not all registries take a blob in several parts.
        use_monolithic_push: true,
        connect_timeout: Some(CONNECT_TIME),
        user_agent: concat!("bellwether/", env!("CARGO_PKG_VERSION")),
        ..ClientConfig::default()
    };
    choose_proxies(&mut config, registry);
    match catch_unwind(AssertUnwindSafe(|| Client::try_from(config))) {
        Ok(Ok(client)) => Ok(client),
        Ok(Err(why)) => Err(RegistryFault::Failed(root_cause(&why))),
        Err(_) => Err(RegistryFault::Failed("TLS cannot be set up".to_owned())),
    }
}

/// Keeps a registry from referring to plain HTTP, by which its password would travel unencrypted. The client has no setting for
/// that, so it gets a proxy for plain HTTP that it cannot use. With any proxy of its own, it ignores those of the environment.
fn choose_proxies(config: &mut ClientConfig, registry: &Registry) {
    let variable = |names: &[&str]| names.iter().find_map(|name| std::env::var(name).ok().filter(|value| !value.is_empty()));
    config.no_proxy = match (registry.plain_http, registry.is_plain()) {
        (Some(true), _) if registry.uses_proxies => return,
        (Some(true), _) => Some("*,0.0.0.0/0,::/0".to_owned()),
        (_, true) => Some("localhost,127.0.0.0/8,::1".to_owned()),
        (_, false) => {
            config.https_proxy =
                variable(&["HTTPS_PROXY", "https_proxy", "ALL_PROXY", "all_proxy"]).filter(|_| registry.uses_proxies);
            config.https_proxy.as_ref().and_then(|_| variable(&["NO_PROXY", "no_proxy"]))
        }
    };
    config.http_proxy = Some(format!("{UNUSABLE_SCHEME}://unused.invalid"));
}

fn auth(registry: &Registry) -> Result<RegistryAuth, RegistryFault> {
    let login = registry.read_login().map_err(|why| RegistryFault::Refused(format!("the credentials cannot be read: {why}")))?;
    Ok(login.map_or(RegistryAuth::Anonymous, |login| RegistryAuth::Basic(login.user, login.password)))
}

/// The client panics at some answers, such as a malformed location for an upload.
async fn request<T>(sent: impl Future<Output = Result<T, OciDistributionError>>) -> Result<T, RegistryFault> {
    let ended = AssertUnwindSafe(Box::pin(sent)).catch_unwind().await;
    ended.map_err(|_| RegistryFault::Failed("its answer is malformed".to_owned()))?.map_err(fault)
}

/// No text has a URL, because that of a storage can contain a signature.
fn fault(error: OciDistributionError) -> RegistryFault {
    use OciDistributionError as Oci;
    use OciErrorCode as Code;

    match error {
        Oci::DigestError(_) => RegistryFault::Damaged,
        Oci::UnauthorizedError { .. } => of_status(401),
        Oci::ServerError { code, .. } => of_status(code),
        // The client does not tell the status.
        Oci::AuthenticationFailure(_) => RegistryFault::Refused("its host for tokens denies one, or is overloaded".to_owned()),
        Oci::RegistryError { envelope, .. } => {
            match envelope.errors.first().map(|error| (&error.code, shortened(&error.message))) {
                Some((Code::ManifestUnknown | Code::NameUnknown | Code::BlobUnknown | Code::NotFound, _)) => {
                    RegistryFault::NotFound
                }
                Some((Code::Unauthorized | Code::Denied, text)) => RegistryFault::Refused(text),
                Some((Code::Toomanyrequests, text)) => RegistryFault::Unreachable(text),
                other => RegistryFault::Failed(other.map_or_else(|| "it gives no reason".to_owned(), |(_, text)| text)),
            }
        }
        Oci::RequestError(why) if why.is_connect() && root_cause(&why).contains(UNUSABLE_SCHEME) => {
            RegistryFault::Failed("it refers to a host with plain HTTP".to_owned())
        }
        Oci::RequestError(why) => {
            let why = why.without_url();
            let is_lasting = why.is_builder() || why.is_redirect() || causes(&why).any(<dyn StdError>::is::<rustls::Error>);
            if is_lasting { RegistryFault::Failed(root_cause(&why)) } else { RegistryFault::Unreachable(root_cause(&why)) }
        }
        // Its text can repeat a part of the token.
        Oci::RegistryTokenDecodeError(_) => RegistryFault::Failed("its token is malformed".to_owned()),
        other => RegistryFault::Failed(root_cause(&other)),
    }
}

fn of_status(status: u16) -> RegistryFault {
    let text = format!("it answers with the status {status}");
    match status {
        401 | 403 => RegistryFault::Refused(text),
        404 => RegistryFault::NotFound,
        408 | 429 | 500.. => RegistryFault::Unreachable(text),
        _ => RegistryFault::Failed(text),
    }
}

/// An error and its sources. The `source` of an I/O error would skip the error within it.
fn causes<'a>(error: &'a (dyn StdError + 'static)) -> impl Iterator<Item = &'a (dyn StdError + 'static)> {
    std::iter::successors(Some(error), |&error| match error.downcast_ref::<std::io::Error>() {
        Some(error) => error.get_ref().map(|within| within as &(dyn StdError + 'static)),
        None => error.source(),
    })
}

fn root_cause(error: &(dyn StdError + 'static)) -> String {
    shortened(&causes(error).last().unwrap_or(error).to_string())
}

fn shortened(text: &str) -> String {
    text.chars().filter(|c| !c.is_control()).take(MAX_TEXT).collect()
}
