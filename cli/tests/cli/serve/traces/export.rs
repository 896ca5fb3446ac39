//! The connection to the collector: its variables, and its failures.

use tokio_rustls::rustls::pki_types::PrivateKeyDer;
use tokio_rustls::rustls::server::WebPkiClientVerifier;
use tokio_rustls::rustls::{RootCertStore, ServerConfig, ServerConnection, StreamOwned};

use super::*;

/// The standard error of a run that sends one batch, at its end.
fn export(endpoint: &str, variables: &[(&str, &str)]) -> String {
    let probe = component("test-probe");
    let mut command = bellwether(&["run", probe.to_str().unwrap(), "--", "cache", "set", "pages", "key", "value"]);
    command.env("OTEL_EXPORTER_OTLP_ENDPOINT", endpoint).env("OTEL_BSP_SCHEDULE_DELAY", "3600000");
    let ended = finish(command.envs(variables.iter().map(|(name, value)| (format!("OTEL_{name}"), value))).spawn().unwrap());
    assert_eq!(ended.status, 0, "{ended:?}");
    ended.stderr
}

/// A collector that answers with these statuses. Returns its URL, and the requests that it gets.
fn answering(statuses: &'static [u16], tls: Option<Arc<ServerConfig>>) -> (String, Arc<Mutex<Vec<String>>>) {
    let (listener, requests) = (TcpListener::bind("127.0.0.1:0").unwrap(), Arc::default());
    let url = format!("{}://{}", if tls.is_some() { "https" } else { "http" }, listener.local_addr().unwrap());
    let all = Arc::clone(&requests);
    std::thread::spawn(move || {
        for (&status, stream) in statuses.iter().zip(listener.incoming().map(Result::unwrap)) {
            match tls.clone() {
                Some(tls) => answer(StreamOwned::new(ServerConnection::new(tls).unwrap(), stream), status, &all),
                None => answer(stream, status, &all),
            };
        }
    });
    (url, requests)
}

fn answer(stream: impl std::io::Read + std::io::Write, status: u16, requests: &Mutex<Vec<String>>) -> Option<()> {
    let mut stream = BufReader::new(stream);
    let head: Vec<_> = (&mut stream).lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
    let mut body = vec![0; head.iter().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok())?];
    stream.read_exact(&mut body).ok()?;
    requests.lock().unwrap().push(head.join("\n") + &String::from_utf8_lossy(&body));
    write!(stream.get_mut(), "HTTP/1.1 {status} X\r\nlocation: /login\r\nconnection: close\r\ncontent-length: 0\r\n\r\n").ok()
}

#[test]
fn export_that_fails_logs_its_cause_and_no_secret() {
    let hanging = TcpListener::bind("127.0.0.1:0").unwrap();
    for (url, timeout, cause) in [
        (format!("http://ann:secret@127.0.0.1:{}/secret", free_port()), "", "refused"),
        (format!("http://{}/secret", hanging.local_addr().unwrap()), "1", "timed out"),
        (format!("http://{}", hanging.local_addr().unwrap()), "0", "the collector took over"),
        (answering(&[401], None).0, "", "401 Unauthorized"),
        (answering(&[302], None).0, "", "302 Found"),
    ] {
        let notes = export(&url, &[("EXPORTER_OTLP_TIMEOUT", timeout)]);
        assert!(notes.matches(cause).count() == 1 && !notes.contains("secret"), "{notes}");
    }
}

#[test]
fn export_is_compressed_and_repeated_for_a_busy_collector() {
    let (url, requests) = answering(&[503, 200], None);
    let notes = export(&url, &[("EXPORTER_OTLP_COMPRESSION", "GZIP")]);
    assert!(notes.contains("takes spans again") && requests.lock().unwrap()[1].contains("content-encoding: gzip"), "{notes}");
}

#[test]
fn export_reads_its_variables_as_the_specification_says() {
    let (url, requests) = answering(&[200], None);
    let variables = [
        ("EXPORTER_OTLP_HEADERS", "key = a%20b"),
        ("EXPORTER_OTLP_TRACES_HEADERS", ""),
        ("EXPORTER_OTLP_TIMEOUT", "0"),
        ("TRACES_SAMPLER", "TraceIdRatio"),
        ("RESOURCE_ATTRIBUTES", "team=shop%2Cstock"),
    ];
    let (notes, request) = (export(&url, &variables), requests.lock().unwrap().concat());
    assert!(!notes.contains("OTEL_") && request.contains("key: a b") && request.contains("shop,stock"), "{notes}{request}");
}

#[test]
fn export_trusts_the_named_certificate_and_shows_its_own() {
    let rcgen::CertifiedKey { cert, signing_key } = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let directory = tempfile::tempdir().unwrap();
    let [certificate, key] = &[("certificate", cert.pem()), ("key", signing_key.serialize_pem())].map(|(name, pem)| {
        std::fs::write(directory.path().join(name), pem).unwrap();
        directory.path().join(name).display().to_string()
    });
    let mut roots = RootCertStore::empty();
    roots.add(cert.der().clone()).unwrap();
    #[allow(deprecated, reason = "the product has no other provider")]
    let provider = Arc::new(tokio_rustls::rustls::crypto::ring::default_provider());
    let clients = WebPkiClientVerifier::builder_with_provider(roots.into(), Arc::clone(&provider)).build().unwrap();
    let tls = ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions().unwrap();
    let own_key = PrivateKeyDer::Pkcs8(signing_key.serialize_der().into());
    let tls = tls.with_client_cert_verifier(clients).with_single_cert(vec![cert.der().clone()], own_key).unwrap();
    let (url, requests) = answering(&[200, 200], Some(Arc::new(tls)));
    let variables: [(_, &str); 3] = [
        ("EXPORTER_OTLP_CERTIFICATE", certificate),
        ("EXPORTER_OTLP_CLIENT_CERTIFICATE", certificate),
        ("EXPORTER_OTLP_TRACES_CLIENT_KEY", key),
    ];
    let notes = export(&url, &variables);
    assert_eq!(requests.lock().unwrap().len(), 1, "{notes}");
    for (variables, cause) in [
        (&variables[1..], "certificate"),
        (&variables[..2], "also needs OTEL_EXPORTER_OTLP_CLIENT_KEY"),
        (&[("EXPORTER_OTLP_CERTIFICATE", key.as_str())][..], "OTEL_EXPORTER_OTLP_CERTIFICATE must name"),
    ] {
        let notes = export(&url, variables);
        assert_eq!(notes.lines().filter(|line| line.contains(cause)).count(), 1, "{notes}");
    }
}

#[test]
fn tls_clients_trust_a_self_signed_certificate_for_its_name_and_its_time() {
    for (name, year, is_trusted) in [("127.0.0.1", 2200, true), ("other.test", 2200, false), ("127.0.0.1", 2020, false)] {
        // As `openssl req -x509` makes it.
        let (key, mut own) = (rcgen::KeyPair::generate().unwrap(), rcgen::CertificateParams::new([name.to_owned()]).unwrap());
        (own.is_ca, own.not_after) = (rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained), rcgen::date_time_ymd(year, 1, 1));
        let (certificate, folder) = (own.self_signed(&key).unwrap(), tempfile::tempdir().unwrap());
        let [file, config] = ["own.pem", "bellwether.toml"].map(|name| folder.path().join(name).display().to_string());
        std::fs::write(&file, certificate.pem()).unwrap();
        #[allow(deprecated, reason = "the product has no other provider")]
        let tls = ServerConfig::builder_with_provider(Arc::new(tokio_rustls::rustls::crypto::ring::default_provider()));
        let tls = tls.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
        let tls = tls.with_single_cert(vec![certificate.der().clone()], PrivateKeyDer::Pkcs8(key.serialize_der().into()));
        let (url, requests) = answering(&[200; 64], Some(Arc::new(tls.unwrap())));
        let host = url.trim_start_matches("https://");

        let notes = export(&url, &[("EXPORTER_OTLP_CERTIFICATE", &file)]);
        assert_eq!(requests.lock().unwrap().len(), usize::from(is_trusted), "{notes}");
        // The server speaks neither protocol, so these fail after the handshake at the latest.
        std::fs::write(&config, format!("version = 1\nregistries.'{host}'.plain_http = false")).unwrap();
        for args in [["inspect", &format!("oci://{host}/app")], ["locks", &format!("--store=rediss://{host}")]] {
            let ended = finish(bellwether(&args).args(["--config", &config]).env("SSL_CERT_FILE", &file).spawn().unwrap());
            assert_eq!(ended.stderr.contains("invalid peer certificate"), !is_trusted, "{ended:?}");
        }
    }
}
