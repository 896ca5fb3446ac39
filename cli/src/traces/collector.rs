//! The connection to the collector. It logs why an export fails, which the exporter of OpenTelemetry keeps to itself.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use bellwether::tls::Trust;
use bytes::Bytes;
use http::{HeaderMap, Request, Response, StatusCode};
use opentelemetry_http::{HttpClient, HttpError};
use reqwest::redirect::{Action, Attempt, Policy};
use reqwest::{ClientBuilder, Url};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use super::settings;
use super::variables::{Variables, of_otlp};
use crate::{http_client, output};

#[derive(Debug)]
pub(super) struct Collector {
    client: reqwest::blocking::Client,
    /// The rest of the URL can have a secret.
    origin: String,
    headers: HeaderMap,
    /// Why the last attempt has failed.
    failure: Mutex<Option<String>>,
    is_ending: AtomicBool,
}

impl Collector {
    pub(super) fn new(variables: Variables<'_>, endpoint: &Url, timeout: Duration) -> Result<Self, String> {
        let client = if endpoint.scheme() == "https" { with_tls(variables)? } else { http_client::builder(false)? };
        let client = reqwest::blocking::ClientBuilder::from(client).timeout(timeout).redirect(Policy::custom(redirect));
        Ok(Self {
            client: client.build().map_err(|why| http_client::cause(&why))?,
            origin: endpoint.origin().ascii_serialization(),
            headers: settings::headers(variables),
            failure: Mutex::default(),
            is_ending: AtomicBool::new(false),
        })
    }

    pub(super) fn has_failed(&self) -> bool {
        self.failure.lock().unwrap_or_else(PoisonError::into_inner).is_some()
    }

    /// From now on a collector that is not there gets no second attempt, for which the end of every run would wait.
    pub(super) fn begin_ending(&self) {
        self.is_ending.store(true, Relaxed);
    }

    /// Logs the outcome of an attempt, unless it is that of the attempt before.
    pub(super) fn report(&self, failure: Option<String>) {
        let mut last = self.failure.lock().unwrap_or_else(PoisonError::into_inner);
        match &failure {
            same if *same == *last => {}
            Some(why) => output::warn(&format!("spans are lost unless the collector at {} takes them soon: {why}", self.origin)),
            None => output::note("the collector takes spans again"),
        }
        *last = failure;
    }
}

#[async_trait::async_trait]
impl HttpClient for Collector {
    async fn send_bytes(&self, mut request: Request<Bytes>) -> Result<Response<Bytes>, HttpError> {
        for (name, value) in &self.headers {
            request.headers_mut().try_insert(name, value.clone())?;
        }
        let answer = self.client.send_bytes(request).await;
        self.report(match &answer {
            Ok(response) => refusal(response.status()),
            Err(why) => Some(http_client::cause(&**why)),
        });
        if answer.is_err() && self.is_ending.load(Relaxed) {
            // The exporter repeats a request after an error, but not after this status.
            return Ok(Response::builder().status(StatusCode::GONE).body(Bytes::new())?);
        }
        answer
    }
}

/// The body is left out, because it can quote the headers of the request.
fn refusal(status: StatusCode) -> Option<String> {
    let remedy = match status.as_u16() {
        200..=299 => return None,
        401 | 403 => ": check OTEL_EXPORTER_OTLP_HEADERS",
        300..=399 | 404 | 405 => ": check the URL of the endpoint",
        413 => ": lower OTEL_BSP_MAX_EXPORT_BATCH_SIZE",
        _ => "",
    };
    Some(format!("it answers {status}{remedy}"))
}

/// Other redirects drop the body, so a page for logging in would seem to have taken the spans. Another host would get the
/// secrets among the headers.
fn redirect(attempt: Attempt<'_>) -> Action {
    let is_same_host = attempt.previous().iter().all(|url| url.host_str() == attempt.url().host_str());
    if is_same_host && matches!(attempt.status().as_u16(), 307 | 308) {
        Policy::default().redirect(attempt)
    } else {
        attempt.stop()
    }
}

fn with_tls(variables: Variables<'_>) -> Result<ClientBuilder, String> {
    let read = |name: &str| {
        let path = variables.text(name)?;
        let content =
            bellwether::limited_read::text_file(&path).map_err(|why| format!("{name} names a file that cannot be read: {why}"));
        Some(content.map(|pem| (pem, name.to_owned())))
    };
    let file = |setting| of_otlp(setting, read).transpose();
    let certificates =
        |pem: &[u8]| CertificateDer::pem_slice_iter(pem).collect::<Result<Vec<_>, _>>().ok().filter(|all| !all.is_empty());
    let trust = match file("CERTIFICATE")? {
        Some((pem, name)) => certificates(&pem)
            .and_then(|all| Trust::of(all).ok())
            .ok_or_else(|| format!("{name} must name a file with certificates as PEM"))?,
        None => http_client::system_trust()?,
    };
    match (file("CLIENT_CERTIFICATE")?, file("CLIENT_KEY")?) {
        (None, None) => http_client::with_tls(trust, None),
        (Some((chain, of_chain)), Some((key, of_key))) => {
            let pem = [chain, key].join(&b'\n');
            match certificates(&pem).zip(PrivateKeyDer::pem_slice_iter(&pem).map_while(Result::ok).last()) {
                None => Err(format!("{of_chain} and {of_key} must name a certificate and its unencrypted key as PEM")),
                identity => http_client::with_tls(trust, identity),
            }
        }
        (Some((_, name)), None) => Err(format!("{name} also needs OTEL_EXPORTER_OTLP_CLIENT_KEY")),
        (None, Some((_, name))) => Err(format!("{name} also needs OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE")),
    }
}
