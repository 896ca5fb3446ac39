//! The requests that handlers send: to servers of HTTP/1.1 and HTTP/2, and through a proxy.

use std::net::TcpListener;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Barrier};

use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;
use tokio_rustls::rustls::pki_types::PrivateKeyDer;

use super::*;

mod four_ways;
mod versions;

/// The streams that the backend allows for a connection of HTTP/2.
const STREAMS: u32 = 4;

/// A server that tells what it got, with and without TLS.
struct Backend {
    plain: String,
    secure: String,
    certificate: tempfile::NamedTempFile,
    _runtime: tokio::runtime::Runtime,
}

impl Backend {
    fn start() -> Self {
        Self::with(tell)
    }

    /// With TLS, it speaks only HTTP/2.
    fn with<F, B>(answer: fn(http::Request<Incoming>) -> F) -> Self
    where
        F: Future<Output = Result<http::Response<B>, h2::Error>> + Send + 'static,
        B: http_body::Body<Data: Send, Error: std::error::Error + Send + Sync> + Send + 'static,
    {
        Self::offering(&["h2"], answer)
    }

    fn offering<F, B>(protocols: &[&str], answer: fn(http::Request<Incoming>) -> F) -> Self
    where
        F: Future<Output = Result<http::Response<B>, h2::Error>> + Send + 'static,
        B: http_body::Body<Data: Send, Error: std::error::Error + Send + Sync> + Send + 'static,
    {
        // As `openssl req -x509` makes it.
        let (signing_key, mut own) =
            (rcgen::KeyPair::generate().unwrap(), rcgen::CertificateParams::new(["127.0.0.1".to_owned()]).unwrap());
        own.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
        let cert = own.self_signed(&signing_key).unwrap();
        let (certificate, key) =
            (tempfile::NamedTempFile::new().unwrap(), PrivateKeyDer::Pkcs8(signing_key.serialize_der().into()));
        std::fs::write(&certificate, cert.pem()).unwrap();
        #[allow(deprecated, reason = "the product has no other provider")]
        let provider = Arc::new(tokio_rustls::rustls::crypto::ring::default_provider());
        let tls = ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions().unwrap();
        let mut tls = tls.with_no_client_auth().with_single_cert(vec![cert.der().clone()], key).unwrap();
        tls.alpn_protocols = protocols.iter().map(|name| name.as_bytes().to_vec()).collect();
        let runtime = tokio::runtime::Runtime::new().unwrap();
        let [plain, secure] = [None, Some(TlsAcceptor::from(Arc::new(tls)))].map(|tls| {
            let listener = runtime.block_on(tokio::net::TcpListener::bind("127.0.0.1:0")).unwrap();
            let address = listener.local_addr().unwrap().to_string();
            runtime.spawn(async move {
                while let Ok((stream, _)) = listener.accept().await {
                    let (tls, mut server, service) =
                        (tls.clone(), auto::Builder::new(TokioExecutor::new()), hyper::service::service_fn(answer));
                    server.http2().max_concurrent_streams(STREAMS).max_header_list_size(1 << 20);
                    tokio::spawn(async move {
                        match tls {
                            None => server.serve_connection(TokioIo::new(stream), service).await,
                            Some(tls) => server.serve_connection(TokioIo::new(tls.accept(stream).await?), service).await,
                        }
                    });
                }
            });
            address
        });
        Self { plain, secure, certificate, _runtime: runtime }
    }

    fn serving(&self) -> Command {
        let mut command = Serving::command(&["--allow", "127.0.0.1:*", "--reuse", "100"]);
        command.env("SSL_CERT_FILE", self.certificate.path());
        command
    }
}

async fn tell(request: http::Request<Incoming>) -> Result<http::Response<String>, h2::Error> {
    static REFUSES: AtomicBool = AtomicBool::new(true);
    let (head, body) = request.into_parts();
    if head.uri.path() == "/every-other" && REFUSES.fetch_not(Relaxed) {
        return Err(h2::Reason::REFUSED_STREAM.into());
    }
    let bytes = body.collect().await.map_or(0, |body| body.to_bytes().len());
    if head.uri.path() == "/never" {
        std::future::pending::<()>().await;
    }
    let names: Vec<_> = head.headers.keys().map(http::HeaderName::as_str).collect();
    Ok(http::Response::new(format!("{:?} {names:?} {bytes}", head.version)))
}

fn fetch(serving: &Serving, target: &str, lines: &str) -> String {
    body(&serving.get(&format!("/fetch/{target}"), lines)).to_owned()
}

/// A server that gives each connection to this function, after the head of its first request.
fn raw_server(answer: impl Fn(String, TcpStream) + Send + Sync + 'static) -> String {
    let (listener, answer) = (TcpListener::bind("127.0.0.1:0").unwrap(), Arc::new(answer));
    let address = listener.local_addr().unwrap().to_string();
    std::thread::spawn(move || {
        for stream in listener.incoming().map(Result::unwrap) {
            let answer = Arc::clone(&answer);
            std::thread::spawn(move || answer(head_of(&stream), stream));
        }
    });
    address
}

fn head_of(stream: &TcpStream) -> String {
    BufReader::new(stream).lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect::<Vec<_>>().join("|")
}

#[test]
fn outgoing_request_names_its_host_once_and_never_fails_at_random() {
    let backend = Backend::start();
    let serving = Serving::of(&mut backend.serving());
    assert_eq!(fetch(&serving, &format!("https/{}/", backend.secure), ""), "HTTP/2.0 [] 0");
    let get = |lines| fetch(&serving, &format!("http/{}/", backend.plain), lines);
    // The pause lets the request leave before the handler has ended its empty body.
    assert_eq!(get("pause: 1000\r\n"), r#"HTTP/1.1 ["transfer-encoding", "host"] 0"#);
    for _ in 0..1000 {
        // A busy machine can cause such a pause too.
        assert_eq!(get("").replace(r#""transfer-encoding", "#, ""), r#"HTTP/1.1 ["host"] 0"#);
    }
}

#[test]
fn outgoing_get_is_sent_again_if_the_server_closes_its_idle_connections() {
    let together = Barrier::new(4);
    let closing = raw_server(move |head, mut stream| {
        if head.contains("/together") {
            together.wait();
        }
        stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\ndone").unwrap();
        head_of(&stream);
    });
    let serving = Serving::start(&["--allow", &closing]);
    // These leave four idle connections, so a second attempt could meet another one that is about to be closed.
    std::thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| assert_eq!(fetch(&serving, &format!("http/{closing}/together"), ""), "done"));
        }
    });
    for _ in 0..20 {
        assert_eq!(fetch(&serving, &format!("http/{closing}/"), ""), "done");
    }
}

#[test]
fn outgoing_request_is_sent_again_if_a_server_of_http_2_has_not_begun_it() {
    let backend = Backend::start();
    let (serving, target) = (Serving::of(&mut backend.serving()), format!("https/{}/every-other", backend.secure));
    assert_eq!(fetch(&serving, &target, ""), "HTTP/2.0 [] 0");
    assert_eq!(fetch(&serving, &target, "post: 3\r\n"), "HTTP/2.0 [] 3");
}

#[test]
fn outgoing_timeout_of_the_first_byte_begins_after_the_upload() {
    let backend = Backend::start();
    let serving = Serving::of(&mut backend.serving());
    let uploaded = fetch(&serving, &format!("http/{}/", backend.plain), "first-byte: 2000\r\npost: 8\r\npause: 400\r\n");
    assert!(uploaded.ends_with("] 8"), "{uploaded}");
    assert_eq!(
        fetch(&serving, &format!("http/{}/never", backend.plain), "first-byte: 100\r\n"),
        "ErrorCode::ConnectionReadTimeout"
    );
}

#[test]
fn outgoing_failures_have_their_own_codes() {
    let (backend, garbling) = (Backend::start(), raw_server(|_, mut stream| stream.write_all(b"nonsense\r\n\r\n").unwrap()));
    let (refusing, closing) = (format!("127.0.0.1:{}", free_port()), raw_server(|_, _| {}));
    let serving = Serving::start(&["--allow", "127.0.0.1:*"]);
    for (target, code) in [
        (format!("http/{refusing}"), "ConnectionRefused"),
        (format!("http/{closing}"), "ConnectionTerminated"),
        (format!("http/{garbling}"), "HttpProtocolError"),
        (format!("https/{}", backend.secure), "TlsCertificateError"),
        (format!("https/{}", backend.plain), "TlsProtocolError"),
        (format!("http/{}", backend.plain.replace("127.0.0.1", "localhost")), "HttpRequestDenied"),
    ] {
        assert_eq!(fetch(&serving, &format!("{target}/"), ""), format!("ErrorCode::{code}"));
    }
    assert!(serving.notes().contains("give `--allow localhost:"));
}

#[test]
fn outgoing_failures_of_a_body_have_their_own_codes() {
    let server = raw_server(|head, mut stream| {
        let rest = match head.split(' ').nth(1).unwrap() {
            "/cut" => "Content-Length: 100\r\n\r\nten bytes.",
            "/cut-chunks" => "Transfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n",
            _ => "Content-Length: 100\r\n\r\n",
        };
        write!(stream, "HTTP/1.1 200 OK\r\n{rest}").unwrap();
        if head.contains("/silent") {
            head_of(&stream);
        }
    });
    let serving = Serving::start(&["--allow", &server]);
    for (path, lines, code) in [
        ("cut", "", "HttpResponseIncomplete"),
        ("cut-chunks", "", "HttpResponseIncomplete"),
        ("silent", "first-byte: 1000\r\n", "ConnectionReadTimeout"),
    ] {
        assert_eq!(fetch(&serving, &format!("http/{server}/{path}"), lines), format!("ErrorCode::{code}"), "{path}");
    }
}

#[test]
fn outgoing_requests_use_a_proxy_and_need_the_grant_of_their_target() {
    let backend = Backend::start();
    let secure = backend.secure.clone();
    let proxy = raw_server(move |head, mut client| {
        if !head.starts_with(&format!("CONNECT {secure} ")) || !head.contains("Basic YTpi") {
            return write!(client, "HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n{head}").unwrap();
        }
        client.write_all(b"HTTP/1.1 200 OK\r\n\r\n").unwrap();
        let server = TcpStream::connect(&secure).unwrap();
        std::thread::scope(|scope| {
            scope.spawn(|| std::io::copy(&mut &client, &mut &server));
            drop(std::io::copy(&mut &server, &mut &client));
        });
    });
    let serving = Serving::of(backend.serving().env("ALL_PROXY", format!("http://a:b@{proxy}")));
    let seen = fetch(&serving, &format!("http/{}/page", backend.plain), "");
    assert!(
        seen.starts_with(&format!("GET http://{}/page ", backend.plain)) && seen.contains("proxy-authorization: Basic YTpi"),
        "{seen}"
    );
    assert_eq!(fetch(&serving, &format!("https/{}/", backend.secure), ""), "HTTP/2.0 [] 0");
    assert_eq!(
        fetch(&serving, &format!("http/{}/", proxy.replace("127.0.0.1", "localhost")), ""),
        "ErrorCode::HttpRequestDenied"
    );
    for unclear in [format!("localhost@{}", backend.plain), "127.0.0.1:99999".to_owned()] {
        assert_eq!(fetch(&serving, &format!("http/{unclear}/"), ""), "ErrorCode::HttpRequestUriInvalid");
    }
    assert_eq!(fetch(&serving, &format!("http/{}/", backend.plain), "trace: 1\r\n"), "ErrorCode::HttpRequestDenied");

    for exempt in ["127.0.0.1", "*"] {
        let direct = Serving::of(backend.serving().env("ALL_PROXY", &proxy).env("NO_PROXY", exempt));
        assert_eq!(fetch(&direct, &format!("http/{}/", backend.plain), ""), r#"HTTP/1.1 ["host"] 0"#);
    }
    let unsupported = Serving::of(backend.serving().env("ALL_PROXY", format!("socks5://{proxy}")));
    assert_eq!(fetch(&unsupported, &format!("http/{}/", backend.plain), ""), "ErrorCode::ConfigurationError");
}
