//! Which cryptography all TLS connections of the library use.

use std::sync::Arc;

use rustls::crypto::{CryptoProvider, ring};

/// The provider that the program has installed for its process, or else ring's.
#[allow(deprecated, reason = "the other provider compiles C for minutes, and a program can install it as its default")]
pub(crate) fn get() -> Arc<CryptoProvider> {
    CryptoProvider::get_default().cloned().unwrap_or_else(|| Arc::new(ring::default_provider()))
}

/// Makes that the default of the process, for a client that cannot be given a provider.
#[cfg(feature = "oci")]
pub(crate) fn install() {
    // This fails if there is a default already.
    let _ = Arc::unwrap_or_clone(get()).install_default();
}
