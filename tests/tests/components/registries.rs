//! Components from a real registry, and from servers on loopback that answer as it cannot be made to.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bellwether::error::{Error, RegistryFault};
use bellwether::oci::{Login, Reference, Registries, Registry};
use bellwether::runtime::{CodeCache, CompileLimits, ComponentDigest, ComponentSource, StageOptions};
use bellwether::{GuestPolicy, GuestRun, Runtime, RuntimeBuilder, Tenant};
use bellwether_tests::OciRegistry;
use bellwether_tests::wait::PATIENCE;
use futures_util::future::join_all;
use serde_json::json;

use crate::loads::{program, stage, wrong_digest};

fn listing(host: &str) -> Registries {
    Registries::default().with(Registry::new(host).unwrap())
}

fn builder(registries: Registries) -> RuntimeBuilder {
    Runtime::builder().code_cache(CodeCache::Off).registries(registries)
}

fn cached(registry: &OciRegistry, directory: &Path) -> RuntimeBuilder {
    builder(listing(registry.host())).code_cache(CodeCache::Directory(directory.to_owned()))
}

async fn shop(builder: RuntimeBuilder) -> Tenant {
    builder.build().await.unwrap().tenant("shop", GuestPolicy::default()).unwrap()
}

async fn push(registry: &OciRegistry, name: &str, wasm: Vec<u8>) -> Reference {
    listing(registry.host()).push(name, wasm, &registry.reference(name).parse().unwrap()).await.unwrap()
}

/// Why the tenant cannot load a guest. Each such error names the tenant.
async fn fault(tenant: &Tenant, source: impl Into<ComponentSource>) -> RegistryFault {
    let error = tenant.load(source).await.unwrap_err();
    assert!(error.to_string().contains("of the tenant \"shop\""), "{error}");
    error.registry().unwrap_or_else(|| panic!("{error}")).why.clone()
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Debian's docker-registry")]
async fn registry_gives_guests_and_stages_by_tag_and_by_digest() {
    let registry = OciRegistry::start().unwrap();
    let (first, own) = (push(&registry, "shop/app:1", program(1)).await, push(&registry, "own", stage(1, "")).await);
    assert_eq!(push(&registry, "shop/app:again", program(1)).await, first);
    let with_stage = builder(listing(registry.host())).stage_with("all", registry.reference("own"), StageOptions::default());
    let runtime = with_stage.build().await.unwrap();
    assert_eq!(runtime.stage_digest("all"), Some(ComponentDigest::of(&stage(1, ""))));
    let tenant = runtime.tenant("shop", GuestPolicy::default()).unwrap();
    tenant.add_stage("own", own, StageOptions::default()).await.unwrap();
    let guest = tenant.load(registry.reference("shop/app:1")).await.unwrap();
    assert!(guest.run(GuestRun::default()).await.unwrap().success());

    push(&registry, "shop/app:1", program(2)).await;
    assert_eq!(runtime.fetch(registry.reference("shop/app:1")).await.unwrap().bytes(), &program(2));
    assert_eq!(runtime.fetch(first).await.unwrap().bytes(), &program(1));
    assert_eq!(fault(&tenant, registry.reference("shop/app:2")).await, RegistryFault::NotFound);
    assert!(matches!(fault(&tenant, registry.reference("Shop")).await, RegistryFault::Malformed(_)));
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Debian's docker-registry")]
async fn pinned_component_starts_while_its_registry_is_down() {
    let (mut registry, directory) = (OciRegistry::start().unwrap(), tempfile::tempdir().unwrap());
    let (by_digest, by_tag) = (push(&registry, "app:1", program(1)).await, registry.reference("app:1"));
    cached(&registry, directory.path()).fetch(&*by_tag).await.unwrap();
    registry.stop();

    let (tenant, digest) = (shop(cached(&registry, directory.path())).await, ComponentDigest::of(&program(1)));
    tenant.load(&by_digest).await.unwrap();
    tenant.load(ComponentSource::from(&*by_tag).pin(digest)).await.unwrap();
    wrong_digest(tenant.load(ComponentSource::from(&by_digest).pin(ComponentDigest::of(b""))).await.unwrap_err());
    assert!(tenant.load(&*by_tag).await.unwrap_err().is_transient());
    // A digest does not open the cache of another repository, or of a registry that is no longer listed.
    assert!(fault(&tenant, ComponentSource::from(registry.reference("other:1")).pin(digest)).await.is_transient());
    let unlisted = shop(cached(&registry, directory.path()).registries(Registries::default())).await;
    assert!(matches!(fault(&unlisted, by_digest).await, RegistryFault::NotListed(_)));
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Debian's docker-registry")]
async fn pulled_files_are_checked_and_stay_within_the_size_of_the_cache() {
    let (registry, directory) = (OciRegistry::start().unwrap(), tempfile::tempdir().unwrap());
    let builder = cached(&registry, directory.path()).compile_limits(CompileLimits::default().cache_size(4 * 4096));
    let folder = directory.path().join("bellwether-code/modules/bellwether-pulled");
    let files = || std::fs::read_dir(&folder).unwrap().map(|file| file.unwrap().path());
    let first = push(&registry, "app", program(0)).await;
    builder.fetch(&first).await.unwrap();
    files().for_each(|file| std::fs::write(file, program(9)).unwrap());
    assert_eq!(builder.fetch(&first).await.unwrap().bytes(), &program(0));

    std::fs::write(folder.join("notes.txt"), "mine").unwrap();
    for number in 1..4 {
        builder.fetch(push(&registry, "app", program(number)).await).await.unwrap();
    }
    // The compiled code has a size of its own.
    shop(builder).await.load(program(4)).await.unwrap();
    assert_eq!((files().count(), folder.join("notes.txt").exists()), (5, true));
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Debian's docker-registry")]
async fn pull_refuses_other_bytes_than_the_digest_names_and_too_many() {
    let registry = OciRegistry::start().unwrap();
    let (reference, size) = (push(&registry, "app", program(1)).await, program(1).len() as u64);
    let small = shop(builder(listing(registry.host())).compile_limits(CompileLimits::default().size(size - 1))).await;
    assert_eq!(fault(&small, &reference).await, RegistryFault::TooLarge { size, max: size - 1 });

    let (tenant, digest) = (shop(builder(listing(registry.host()))).await, ComponentDigest::of(&program(1)).to_string());
    wrong_digest(tenant.load(ComponentSource::from(&reference).pin(ComponentDigest::of(&program(2)))).await.unwrap_err());
    std::fs::write(registry.file_of(&digest), program(2)).unwrap();
    assert_eq!(fault(&tenant, &reference).await, RegistryFault::Damaged);
}

/// A server on loopback that records the heads of its requests, in lowercase.
struct Mock {
    host: String,
    requests: Arc<Mutex<Vec<String>>>,
}

impl Mock {
    /// `answer` gets the head of a request, and returns the whole response. Connections stay open, unless that is empty.
    fn start(answer: impl Fn(&str) -> Vec<u8> + Send + 'static) -> Self {
        let (listener, requests) = (TcpListener::bind("127.0.0.1:0").unwrap(), Arc::<Mutex<Vec<String>>>::default());
        let mock = Self { host: listener.local_addr().unwrap().to_string(), requests: Arc::clone(&requests) };
        std::thread::spawn(move || {
            let mut open = Vec::new();
            for mut stream in listener.incoming().flatten() {
                let lines = BufReader::new(&stream).lines().map_while(Result::ok).take_while(|line| !line.is_empty());
                let head = lines.collect::<Vec<_>>().join("\n").to_lowercase();
                requests.lock().unwrap().push(head.clone());
                // A client that refuses the response does not read all of it.
                let answer = answer(&head);
                let _ = stream.write_all(&answer);
                open.extend((!answer.is_empty()).then_some(stream));
            }
        });
        mock
    }

    /// A registry with the manifest of `program(1)`, and this response for the component.
    fn with_blob(blob: Vec<u8>) -> Self {
        Self::start(move |head| if head.contains("/blobs/") { blob.clone() } else { manifest(&[]) })
    }

    fn app(&self) -> String {
        format!("oci://{}/app:1", self.host)
    }

    fn requests(&self) -> Vec<String> {
        self.requests.lock().unwrap().clone()
    }
}

/// `status` can go on with further lines of the head.
fn response(status: &str, body: &[u8]) -> Vec<u8> {
    [format!("HTTP/1.1 {status}\r\nConnection: close\r\nContent-Length: {}\r\n\r\n", body.len()).as_bytes(), body].concat()
}

fn manifest(urls: &[&str]) -> Vec<u8> {
    let (digest, size) = (format!("sha256:{}", ComponentDigest::of(&program(1))), program(1).len());
    let layer = json!({ "mediaType": "application/wasm", "digest": digest, "size": size, "urls": urls });
    response("200 OK", json!({ "layers": [layer] }).to_string().as_bytes())
}

#[tokio::test]
async fn pull_contacts_only_a_listed_registry_and_keeps_its_credentials_from_its_storage() {
    let storage = Mock::start(|_| response("200 OK", &program(1)));
    let tokens = Mock::start(|_| response("200 OK", br#"{"token":"granted"}"#));
    let challenge = format!("401 No\r\nWWW-Authenticate: Bearer realm=\"http://{}/token\",service=\"a,b\"", tokens.host);
    let redirect = format!("307 Elsewhere\r\nLocation: http://{}/signed", storage.host);
    let registry = Mock::start(move |head| match (head.contains("bearer granted"), head.contains("/manifests/")) {
        (false, _) => response(&challenge, b""),
        (true, true) => manifest(&[]),
        (true, false) => response(&redirect, b""),
    });
    let other = shop(builder(listing(&tokens.host))).await;
    assert!(matches!(other.load(registry.app()).await, Err(Error::Denied(_))) && registry.requests().is_empty());
    let listed = Registry::new(&registry.host).unwrap().login(Login::new("ann", "secret"));
    shop(builder(Registries::default().with(listed))).await.load(registry.app()).await.unwrap();

    let asked = &tokens.requests()[0];
    assert!(asked.contains("scope=repository%3aapp%3apull&") && asked.contains("basic yw5uonnly3jlda=="), "{asked}");
    assert!(registry.requests().iter().all(|head| !head.contains("basic")));
    assert!(!storage.requests()[0].contains("authorization"));
}

#[tokio::test]
async fn pull_ignores_the_urls_of_a_layer() {
    let foreign = Mock::start(|_| response("200 OK", &program(1)));
    let url = format!("http://{}/app.wasm", foreign.host);
    let registry =
        Mock::start(move |head| if head.contains("/manifests/") { manifest(&[&url]) } else { response("404 No", b"") });
    let tenant = shop(builder(Registries::default().allow_unlisted(true))).await;
    assert_eq!(fault(&tenant, registry.app()).await, RegistryFault::NotFound);
    assert!(foreign.requests().is_empty());
}

#[tokio::test]
async fn pull_asks_again_if_its_connection_is_closed() {
    let (tenant, has_closed) = (shop(builder(Registries::default().allow_unlisted(true))).await, std::sync::Once::new());
    let registry = Mock::start(move |head| {
        let mut answer = if head.contains("/blobs/") { response("200 OK", &program(1)) } else { manifest(&[]) };
        if head.contains("/blobs/") {
            has_closed.call_once(|| answer.clear());
        }
        answer
    });
    tenant.load(registry.app()).await.unwrap();
    assert_eq!(registry.requests().iter().filter(|head| head.contains("/blobs/")).count(), 2);
}

#[tokio::test]
async fn pull_ends_whatever_its_registry_answers() {
    let tenant = shop(builder(Registries::default().allow_unlisted(true))).await;
    let always = |answer: Vec<u8>| Mock::start(move |_| answer.clone()).app();
    // This response never ends.
    let endless = |size| [b"HTTP/1.1 200 OK\r\n\r\n".to_vec(), vec![b' '; size]].concat();
    let tokens = Mock::start(|_| response("200 OK", br#"{"token":"two\nlines"}"#));
    let challenge = format!("401 No\r\nWWW-Authenticate: Bearer realm=\"http://{}/token\"", tokens.host);
    assert!(matches!(fault(&tenant, always(response(&challenge, b""))).await, RegistryFault::Failed(_)));
    assert!(matches!(fault(&tenant, Mock::with_blob(endless(4096)).app()).await, RegistryFault::Damaged));
    let other_manifest = format!("{}@sha256:{}", always(manifest(&[])), ComponentDigest::of(b""));
    assert!(matches!(fault(&tenant, other_manifest).await, RegistryFault::Damaged));
    assert!(matches!(fault(&tenant, always(response("302 Again\r\nLocation: /v2/", b""))).await, RegistryFault::Failed(_)));
    assert!(matches!(fault(&tenant, always(response("200 OK", b"<html>"))).await, RegistryFault::NoComponent(_)));
    assert!(matches!(
        fault(&tenant, always(response("401 No\r\nWWW-Authenticate: Basic", b""))).await,
        RegistryFault::Refused(_)
    ));
    assert!(fault(&tenant, always(response("503 Busy", b""))).await.is_transient());

    let time = Duration::from_millis(200);
    let impatient = shop(builder(Registries::default().allow_unlisted(true).transfer_time(time))).await;
    assert_eq!(fault(&impatient, Mock::with_blob(endless(1)).app()).await, RegistryFault::TimedOut(time));
}

#[tokio::test]
async fn push_fails_if_its_registry_names_a_malformed_location() {
    let registry = Mock::start(|_| response("202 Accepted\r\nLocation: nowhere", b""));
    let error = listing(&registry.host).push("app", program(1), &registry.app().parse().unwrap()).await.unwrap_err();
    assert!(matches!(error.registry().unwrap().why, RegistryFault::Failed(_)), "{error}");
}

#[tokio::test]
async fn pulls_of_a_roll_out_download_once_and_report_it() {
    let (registry, directory) = (Mock::with_blob(response("200 OK", &program(1))), tempfile::tempdir().unwrap());
    let (reports, reported) = std::sync::mpsc::channel();
    let registries = listing(&registry.host).on_download(move |_, size| {
        let reports = reports.clone();
        move |done| reports.send((done, size)).unwrap()
    });
    let runtime = builder(registries).code_cache(CodeCache::Directory(directory.path().to_owned())).build().await.unwrap();
    let load = async |number: usize| runtime.tenant(number.to_string(), GuestPolicy::default())?.load(registry.app()).await;
    assert!(join_all((0..8).map(load)).await.iter().all(Result::is_ok));
    assert_eq!(registry.requests().iter().filter(|head| head.contains("/blobs/")).count(), 1);
    let size = program(1).len() as u64;
    assert_eq!(reported.try_iter().last(), Some((size, size)));
}

#[tokio::test]
async fn pull_that_hangs_delays_no_other_load() {
    let (silent, registry) = (Mock::start(|_| Vec::new()), Mock::with_blob(response("200 OK", &program(1))));
    let registries = Registries::default().allow_unlisted(true).transfer_time(Duration::from_hours(1));
    let runtime = builder(registries).build().await.unwrap();
    let [tenant, neighbour] = ["shop", "neighbour"].map(|id| runtime.tenant(id, GuestPolicy::default()).unwrap());
    let others = async {
        while silent.requests().is_empty() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        neighbour.load(registry.app()).await.unwrap();
        tenant.load(program(2)).await.unwrap();
        tenant.remove().await;
    };
    let (hung, ()) = tokio::time::timeout(PATIENCE, async { tokio::join!(tenant.load(silent.app()), others) }).await.unwrap();
    assert!(hung.unwrap_err().to_string().contains("was removed"));
}
