//! TLS connections: which certificates they accept, and what to change when they fail.
//!
//! The settings belong to this store. Nothing is installed for the whole process. If the embedder has installed a cryptography
//! provider for the process, it is used here too.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::{AlertDescription, CertificateError, ClientConfig, DigitallySignedStruct, Error as TlsError, SignatureScheme};
use tokio::time::{Instant, timeout, timeout_at};

use super::deadline::at_least_a_turn;
use super::request_error::RequestError;
use super::stream::{Stream, tcp};
use crate::store::address::{Endpoint, Tls, Verify};
use crate::tls::{self, NameCheck, Trust};
use crate::util::lock;

/// The TLS settings for servers of one kind.
#[derive(derive_more::Debug)]
#[debug("TlsConnector({server_name:?})")]
pub(super) struct TlsConnector {
    settings: Tls,
    /// From the last time that the files could be used.
    config: Arc<Mutex<Arc<ClientConfig>>>,
    /// Held while the files are read, so that a disk that hangs takes only one thread.
    reading: Arc<tokio::sync::Mutex<()>>,
    server_name: Option<ServerName<'static>>,
}

impl TlsConnector {
    /// Reads the certificates. The error continues a sentence about the address.
    pub(super) fn new(settings: &Tls) -> Result<Self, String> {
        let invalid = |name: &str| format!("has the server_name {name:?}, which is neither a host name nor an IP address");
        let server_name =
            settings.server_name.as_deref().map(|name| certified_name(name).ok_or_else(|| invalid(name))).transpose()?;
        let config = Arc::new(Mutex::new(client_config(settings)?));
        Ok(Self { settings: settings.clone(), config, reading: Arc::default(), server_name })
    }

    /// Reads the files again, because certificates are replaced while a service runs. The last ones stay if that fails or is slow.
    async fn current_config(&self) -> Arc<ClientConfig> {
        let reload = async {
            let (settings, config, reading) =
                (self.settings.clone(), self.config.clone(), self.reading.clone().lock_owned().await);
            let read = move || {
                match client_config(&settings) {
                    Ok(new) => *lock(&config) = new,
                    Err(why) => tracing::warn!("the earlier certificates stay in use, because the store's address {why}"),
                }
                drop(reading);
            };
            tokio::task::spawn_blocking(read).await
        };
        if self.settings.roots.is_some() || self.settings.client.is_some() {
            let _ = timeout(SLOW_FILES, reload).await;
        }
        lock(&self.config).clone()
    }

    /// Connects to a server. The TLS handshake has to end by the deadline.
    pub(super) async fn connect(
        &self,
        endpoint: &Endpoint,
        address: SocketAddr,
        deadline: Instant,
    ) -> Result<Stream, RequestError> {
        let Some(name) = self.server_name.clone().or_else(|| certified_name(&endpoint.host)) else {
            let why = "no certificate can be valid for this host name: write server_name=NAME";
            return Err(RequestError::Unusable(format!("{endpoint}: {why}")));
        };
        let connector = tokio_rustls::TlsConnector::from(self.current_config().await);
        let socket = tcp(endpoint, address).await?;
        // A Redis server without TLS takes the handshake for a command and waits for its end.
        let Ok(greeted) = timeout_at(at_least_a_turn(deadline), connector.connect(name, socket)).await else {
            return Err(RequestError::Unreachable(format!(
                "{endpoint} accepts connections, but does not answer the TLS handshake in time: {PLAIN}"
            )));
        };
        match greeted {
            Ok(stream) => Ok(Stream::Tls(Box::new(stream))),
            Err(why) => match why.get_ref().and_then(|why| why.downcast_ref::<TlsError>()) {
                Some(why) => Err(self.explain(endpoint, why)),
                None => Err(RequestError::Unreachable(format!("{endpoint}: {why} during the TLS handshake: {PLAIN}"))),
            },
        }
    }

    /// The error for a failed handshake, with the remedy. Waiting does not help.
    pub(super) fn explain(&self, endpoint: &Endpoint, why: &TlsError) -> RequestError {
        let remedy = remedy(why, self.settings.client.is_some());
        match why {
            TlsError::AlertReceived(_) => RequestError::Refused(format!("{endpoint} {remedy} ({why})")),
            _ => RequestError::Unusable(format!("{endpoint} {remedy} ({why})")),
        }
    }
}

/// Reads the certificates. The error continues a sentence about the address.
fn client_config(settings: &Tls) -> Result<Arc<ClientConfig>, String> {
    let config = if settings.verify == Verify::Nothing {
        tls::client(NoVerification(tls::provider()))
    } else {
        tls::client(trust(settings)?)
    };
    let unusable = |why: TlsError| {
        if is_version_1(&why) { format!("names {VERSION_1}") } else { format!("has certificates that cannot be used: {why}") }
    };
    let config = config.map_err(unusable)?;
    let config = match &settings.client {
        None => config.with_no_client_auth(),
        Some((chain, key)) => {
            let key = PrivateKeyDer::from_pem_slice(&read(key)?)
                .map_err(|why| format!("names a file {} with no private key in PEM format: {why}", key.display()))?;
            config.with_client_auth_cert(certificates(chain)?, key).map_err(unusable)?
        }
    };
    Ok(Arc::new(config))
}

/// How long a new connection waits for the files of certificates.
const SLOW_FILES: Duration = Duration::from_millis(200);

const VERSION_1: &str = "a certificate of X.509 version 1, which is not supported: issue one of version 3, for example by \
                         `openssl x509 -req -extfile FILE` with a subjectAltName in that file";

/// rustls has no variant for this error of its parser.
fn is_version_1(why: &TlsError) -> bool {
    matches!(why, TlsError::InvalidCertificate(CertificateError::Other(why)) if format!("{why:?}").contains("UnsupportedCertVersion"))
}

const PLAIN: &str = "if this server does not speak TLS, write redis:// in place of rediss://";

/// The problem and its remedy, as the rest of a sentence about the server.
fn remedy(why: &TlsError, shows_certificate: bool) -> String {
    match why {
        why if is_version_1(why) => format!("has {VERSION_1}"),
        TlsError::InvalidCertificate(why) => match why {
            // `BadSignature`: the issuer has the same name as a trusted one but another key, as after a CA was created again.
            CertificateError::UnknownIssuer | CertificateError::BadSignature => {
                "has a certificate from an issuer that is not trusted: write ?ca=FILE with the issuer's certificate".into()
            }
            CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. } => {
                "has a certificate for another name: connect by one of its names, or write server_name=NAME, or verify=ca to accept any \
                 name"
                    .into()
            }
            CertificateError::Expired | CertificateError::ExpiredContext { .. } => {
                "has a certificate that has expired: renew it on the server, or set the clock of this machine".into()
            }
            CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
                "has a certificate that is not valid yet: set the clock of this machine".into()
            }
            // A CA certificate, which `openssl req -x509` creates, is refused as a server's certificate before its issuer is
            // checked.
            CertificateError::Other(_) => {
                "has a certificate that is not for servers, such as a self-signed one: write ?ca=FILE with that same certificate".into()
            }
            _ => "has a certificate that cannot be used: give the server another".into(),
        },
        TlsError::AlertReceived(AlertDescription::CertificateRequired) => WANTS_CERTIFICATE.into(),
        // Before TLS 1.3 there is no separate alert for this.
        TlsError::AlertReceived(AlertDescription::HandshakeFailure) if !shows_certificate => WANTS_CERTIFICATE.into(),
        TlsError::AlertReceived(
            AlertDescription::UnknownCA
            | AlertDescription::BadCertificate
            | AlertDescription::UnsupportedCertificate
            | AlertDescription::CertificateRevoked
            | AlertDescription::CertificateExpired
            | AlertDescription::CertificateUnknown
            | AlertDescription::DecryptError,
        ) if shows_certificate => {
            "rejects this client's certificate: write cert=FILE&key=FILE with one from an issuer that the server trusts".into()
        }
        TlsError::InvalidMessage(_) => format!("does not answer as a TLS server: {PLAIN}"),
        _ => "cannot agree on TLS with this client: see its log".into(),
    }
}

const WANTS_CERTIFICATE: &str = "requires a client certificate: write cert=FILE&key=FILE";

/// The name that a certificate has to be valid for.
fn certified_name(host: &str) -> Option<ServerName<'static>> {
    ServerName::try_from(host.trim_end_matches('.').to_owned()).ok()
}

fn read(file: &Path) -> Result<Vec<u8>, String> {
    crate::files::limited_read::text_file(file)
        .map_err(|why| format!("names a file {} that cannot be read: {why}", file.display()))
}

/// The certificates in a file. There has to be at least one.
fn certificates(file: &Path) -> Result<Vec<CertificateDer<'static>>, String> {
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&read(file)?).collect();
    match found {
        Ok(found) if !found.is_empty() => Ok(found),
        Ok(_) => Err(format!("names a file {} with no certificate in PEM format", file.display())),
        Err(why) => Err(format!("names a file {} that is not in PEM format: {why}", file.display())),
    }
}

/// The servers that the address trusts.
fn trust(settings: &Tls) -> Result<Trust, String> {
    let mut trust = match &settings.roots {
        Some(file) => Trust::of(certificates(file)?)
            .map_err(|why| format!("names a file {} with a certificate that cannot be used: {why}", file.display()))?,
        None => Trust::of_system().map_err(|why| format!("{why}: write ?ca=FILE, or install ca-certificates"))?,
    };
    if settings.verify == Verify::Authority {
        trust.name_check = NameCheck::Never;
    } else if settings.roots.is_some() && settings.server_name.is_none() {
        // The user has named this certificate for this server, and a self-signed one seldom has the right name.
        trust.name_check = NameCheck::UnlessTrustedItself;
    }
    Ok(trust)
}

/// Accepts every certificate.
#[derive(Debug)]
struct NoVerification(Arc<CryptoProvider>);

impl ServerCertVerifier for NoVerification {
    fn verify_server_cert(
        &self,
        _certificate: &CertificateDer<'_>,
        _intermediates: &[CertificateDer<'_>],
        _name: &ServerName<'_>,
        _ocsp: &[u8],
        _now: UnixTime,
    ) -> Result<ServerCertVerified, TlsError> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _message: &[u8],
        _certificate: &CertificateDer<'_>,
        _signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, TlsError> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _message: &[u8],
        _certificate: &CertificateDer<'_>,
        _signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, TlsError> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.signature_verification_algorithms.supported_schemes()
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use super::*;

    #[test]
    fn crypto_provider_is_not_installed_for_the_process() {
        TlsConnector::new(&Tls { verify: Verify::Nothing, ..Tls::default() }).unwrap();
        assert!(CryptoProvider::get_default().is_none());
    }

    #[test]
    fn untrusted_certificate_is_unusable() {
        let connector = TlsConnector::new(&Tls { verify: Verify::Nothing, ..Tls::default() }).unwrap();
        let fault = connector.explain(
            &Endpoint { host: "host".into(), port: 6379 },
            &TlsError::InvalidCertificate(CertificateError::UnknownIssuer),
        );
        assert!(matches!(fault, RequestError::Unusable(_)), "{fault:?}");
    }

    #[test]
    fn certificate_of_version_1_is_named() {
        // Made by `openssl x509 -req` without extensions.
        let pem = "-----BEGIN CERTIFICATE-----
MIIBGjCBwQIUAygJCFJDyxK/T11h7P/Gt5xznAIwCgYIKoZIzj0EAwIwEDEOMAwG
A1UEAwwFcmVkaXMwHhcNMjYxMjI1MDMzNjM3WhcNMjYxMjI3MDMzNjM3WjAQMQ4w
DAYDVQQDDAVyZWRpczBZMBMGByqGSM49AgEGCCqGSM49AwEHA0IABGTsys48S8tL
JdeLIzARZOr5pEgDXFBFZbFNwje68tRm6H54SFnwVyZQTKoLoTcfr0aiTxZkIBS1
cwODtjUANtEwCgYIKoZIzj0EAwIDSAAwRQIgBdZJ9FPcPYvbMcc0HYl9uYHVn0rE
O3EIlvADjYmf0+YCIQD9bRUpeyfZ/9kf6EPVLdVXolEEfFIwPo2XqqRjZfwTgw==
-----END CERTIFICATE-----
";
        let certificate = CertificateDer::from_pem_slice(pem.as_bytes()).unwrap();
        let why = rustls::server::ParsedCertificate::try_from(&certificate).err().unwrap();
        assert!(remedy(&why, false).contains("version 1"), "{why}");
    }

    #[test]
    fn tls_errors_name_the_remedy() {
        let alert = TlsError::AlertReceived;
        for (why, shows_certificate, part) in [
            (TlsError::InvalidCertificate(CertificateError::UnknownIssuer), false, "?ca=FILE"),
            (TlsError::InvalidCertificate(CertificateError::BadSignature), false, "?ca=FILE"),
            (TlsError::InvalidCertificate(CertificateError::NotValidForName), false, "server_name=NAME"),
            (TlsError::InvalidCertificate(CertificateError::Expired), false, "renew it"),
            (alert(AlertDescription::CertificateRequired), false, "cert=FILE&key=FILE"),
            (alert(AlertDescription::HandshakeFailure), false, "cert=FILE&key=FILE"),
            (alert(AlertDescription::HandshakeFailure), true, "cannot agree"),
            (alert(AlertDescription::UnknownCA), true, "rejects this client's certificate"),
            (TlsError::InvalidMessage(rustls::InvalidMessage::InvalidContentType), false, "write redis://"),
        ] {
            assert!(remedy(&why, shows_certificate).contains(part), "{why}");
        }
    }
}
