//! What all TLS clients have in common: their cryptography, and which servers they trust.
//!
//! The trusted certificates are those of a file that the user names for one client, or else those of the system, which `SSL_CERT_FILE`
//! and `SSL_CERT_DIR` replace. A server's certificate has to be signed by one of them, or to be one of them.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{WantsClientCert, verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms, ring, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{
    CertificateError, ClientConfig, ConfigBuilder, DigitallySignedStruct, Error as TlsError, RootCertStore, SignatureScheme,
};

/// The provider that the program has installed for its process, or else ring's.
#[allow(deprecated, reason = "the other provider compiles C for minutes, and a program can install it as its default")]
pub(crate) fn provider() -> Arc<CryptoProvider> {
    CryptoProvider::get_default().cloned().unwrap_or_else(|| Arc::new(ring::default_provider()))
}

/// The servers that a client accepts. The default accepts none.
#[derive(Debug)]
pub struct Trust {
    certificates: Vec<CertificateDer<'static>>,
    authorities: RootCertStore,
    algorithms: WebPkiSupportedAlgorithms,
    pub(crate) name_check: NameCheck,
}

/// When a certificate has to contain the server's name. Only the address of a store can choose that.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[cfg_attr(not(feature = "redis"), allow(dead_code, reason = "only stores choose"))]
pub(crate) enum NameCheck {
    Always,
    UnlessTrustedItself,
    Never,
}

/// The system has no certificates, as in a small container.
#[derive(Debug, thiserror::Error)]
#[error("needs certificates to trust, and this system has none{}", .0.as_ref().map_or_default(|why| format!(" ({why})")))]
pub struct NoCertificates(Option<rustls_native_certs::Error>);

impl Default for Trust {
    fn default() -> Self {
        let algorithms = provider().signature_verification_algorithms;
        Self { certificates: Vec::new(), authorities: RootCertStore::empty(), algorithms, name_check: NameCheck::Always }
    }
}

impl Trust {
    /// Trusts what the system trusts. This blocks the thread.
    ///
    /// # Errors
    /// If that is nothing.
    pub fn of_system() -> Result<Self, NoCertificates> {
        let (found, mut trust) = (rustls_native_certs::load_native_certs(), Self::default());
        // Certificates that cannot be read do not make the others less trustworthy.
        trust.authorities.add_parsable_certificates(found.certs.iter().cloned());
        if trust.authorities.is_empty() {
            return Err(NoCertificates(found.errors.into_iter().next()));
        }
        found.errors.iter().for_each(|why| tracing::info!("a certificate of the system cannot be read: {why}"));
        Ok(Self { certificates: found.certs, ..trust })
    }

    /// Trusts only these.
    ///
    /// # Errors
    /// If one is malformed.
    pub fn of(certificates: Vec<CertificateDer<'static>>) -> Result<Self, TlsError> {
        let mut trust = Self::default();
        certificates.iter().try_for_each(|certificate| trust.authorities.add(certificate.clone()))?;
        Ok(Self { certificates, ..trust })
    }
}

/// Begins the settings of a client.
///
/// # Errors
/// If the provider of the process supports no version of TLS.
pub fn client(trust: impl ServerCertVerifier + 'static) -> Result<ConfigBuilder<ClientConfig, WantsClientCert>, TlsError> {
    let config = ClientConfig::builder_with_provider(provider()).with_safe_default_protocol_versions()?;
    Ok(config.dangerous().with_custom_certificate_verifier(Arc::new(trust)))
}

impl ServerCertVerifier for Trust {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, TlsError> {
        let (parsed, is_trusted) = (ParsedCertificate::try_from(certificate)?, self.certificates.contains(certificate));
        match verify_server_cert_signed_by_trust_anchor(&parsed, &self.authorities, intermediates, now, self.algorithms.all) {
            // A server that has the key of a trusted certificate needs no issuer. Self-signed certificates seldom have the right
            // purposes. The dates are checked before all of these.
            Err(TlsError::InvalidCertificate(
                CertificateError::UnknownIssuer
                | CertificateError::BadSignature
                | CertificateError::InvalidPurpose
                | CertificateError::InvalidPurposeContext { .. }
                | CertificateError::Other(_),
            )) if is_trusted => {}
            verified => verified?,
        }
        if self.name_check == NameCheck::Always || self.name_check == NameCheck::UnlessTrustedItself && !is_trusted {
            verify_server_name(&parsed, name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, TlsError> {
        verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, TlsError> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
