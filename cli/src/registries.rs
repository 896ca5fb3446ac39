//! What this program adds to the library's registries: Docker's credentials, and a progress bar.

mod docker;

use bellwether::oci::{Reference, Registries};
use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};

/// The user writes every reference of this program. So any registry is allowed, unless the configuration lists some.
pub(crate) fn for_user(registries: Registries) -> Registries {
    let lists_none = registries.listed().next().is_none();
    registries.allow_unlisted(lists_none).proxies_from_env(true).logins(docker::login).on_download(progress)
}

/// A bar on stderr, if that is a terminal. It disappears when it is dropped.
fn progress(reference: &Reference, size: u64) -> impl FnMut(u64) + use<> {
    let style = ProgressStyle::with_template("pulling {msg} {wide_bar} {bytes}/{total_bytes}");
    let bar = ProgressBar::new(size).with_style(style.unwrap_or_else(|_| ProgressStyle::default_bar()));
    let bar = bar.with_message(reference.repository().to_owned()).with_finish(ProgressFinish::AndClear);
    bar.tick();
    move |done| bar.set_position(done)
}
