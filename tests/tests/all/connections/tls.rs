//! Which certificates are trusted, and what TLS errors say.

use bellwether::store::address::Credentials;
use bellwether_tests::server::Certificate;
use bellwether_tests::{Failovers, Sentinel};

use super::*;

fn server(certificate: Certificate) -> Server {
    let options = ServerOptions { tls: true, certificate, ..ServerOptions::default() };
    Server::start_with(options.with(&["tls-auth-clients", "no"])).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn certificate_for_another_name_is_accepted_if_configured() {
    let server = server(Certificate::Elsewhere);
    let url = format!("rediss://localhost:{}?ca={}", server.port(), server.file("ca.pem"));
    let why = refusal(builder(&url)).await.to_string();
    assert!(why.contains("another name") && why.contains("redis.example.com") && why.contains("server_name="), "{why}");
    works(builder(&format!("{url}&server_name=redis.example.com"))).await;
    refusal(builder(&format!("{url}&server_name=other.example.com"))).await;
    works(builder(&format!("{url}&verify=ca"))).await;
    // This certificate authority has not signed the certificate.
    let other = self::server(Certificate::Good);
    let strange = format!("rediss://localhost:{}?ca={}", server.port(), other.file("ca.pem"));
    for url in [&strange, &format!("{strange}&verify=ca"), &format!("{strange}&server_name=redis.example.com")] {
        let why = refusal(builder(url)).await.to_string();
        assert!(why.contains("not trusted") && why.contains("ca=FILE"), "{why}");
    }
    works(builder(&format!("{strange}&verify=none"))).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn self_signed_certificate_is_trusted_if_it_is_given() {
    let server = server(Certificate::OwnRoot);
    let url = format!("rediss://localhost:{}?ca={}", server.port(), server.file("cert.pem"));
    works(builder(&url)).await;
    works(builder(&format!("{url}&verify=ca"))).await;
    let why = refusal(builder(&format!("{url}&server_name=redis.example.com"))).await.to_string();
    assert!(why.contains("another name"), "{why}");
    works(builder(&format!("{url}&server_name=own.example.com"))).await;
    let other = self::server(Certificate::OwnRoot);
    refusal(builder(&format!("rediss://localhost:{}?ca={}", server.port(), other.file("cert.pem")))).await;
    // The error says how to trust the certificate.
    let why =
        refusal(builder(&format!("rediss://localhost:{}?ca={}", server.port(), self::server(Certificate::Good).file("ca.pem"))))
            .await;
    assert!(why.to_string().contains("ca=FILE"), "{why}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn connection_failures_say_what_to_change() {
    let expired = server(Certificate::Expired);
    let demanding = Server::start_with(ServerOptions { tls: true, ..ServerOptions::default() }).unwrap();
    let plain = Server::start().unwrap();
    let ca = |server: &Server| format!("rediss://127.0.0.1:{}?ca={}", server.port(), server.file("ca.pem"));
    for (url, part) in [
        (ca(&expired), "expired"),
        (format!("{}&verify=ca", ca(&expired)), "expired"),
        (ca(&demanding), "cert=FILE&key=FILE"),
        (format!("rediss://127.0.0.1:{}?verify=none", plain.port()), "write redis://"),
        (format!("redis://127.0.0.1:{}", demanding.port()), "write rediss://"),
    ] {
        let why = refusal(builder(&url)).await.to_string();
        assert!(why.contains(part), "{part:?} in {why}");
    }
    let empty = plain.file("redis.conf");
    match builder(&format!("rediss://localhost?ca={empty}")).open().await.unwrap_err() {
        Error::Invalid(Invalid::StoreUrl { why, .. }) => assert!(why.contains(&empty) && why.contains("no certificate"), "{why}"),
        other => panic!("{other}"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sentinels_can_have_their_own_tls_and_password() {
    let servers = ServerOptions { password: Some("servers".into()), ..ServerOptions::default() };
    let watching = ServerOptions { password: Some("sentinels".into()), tls: true, ..ServerOptions::default() }
        .with(&["tls-auth-clients", "no"])
        .with(&["sentinel", "auth-pass", "main", "servers"])
        .with(&["sentinel", "sentinel-pass", "sentinels"]);
    let set = Sentinel::start_each(vec![servers; 3], &watching, Failovers::Manual).unwrap();
    let url = format!("{}?sentinel_tls=yes&sentinel_verify=none", set.url());
    let url = url.replace("://", "://:servers@");
    refusal(builder(&url)).await;
    works(builder(&format!("{url}&sentinel_password=sentinels"))).await;
    works(builder(&url).sentinel_credentials(Credentials::new("sentinels"))).await;
    refusal(builder(&format!("{url}&sentinel_password=sentinels").replace("sentinel_tls=yes&sentinel_verify=none&", ""))).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn certificates_that_are_replaced_are_read_again() {
    let [old, new] = [(); 2].map(|()| Server::start_with(ServerOptions { tls: true, ..ServerOptions::default() }).unwrap());
    let proxy = bellwether_tests::Proxy::start(old.port()).unwrap();
    let store = works(builder(&old.url().replacen(&format!(":{}", old.port()), &format!(":{}", proxy.port()), 1))).await;
    std::fs::write(old.file("key.pem"), "half written").unwrap();
    proxy.disconnect();
    store.check().await.unwrap();
    for file in ["ca.pem", "cert.pem", "key.pem"] {
        std::fs::copy(new.file(file), old.file(file)).unwrap();
    }
    proxy.lead_to(new.port());
    proxy.disconnect();
    wait_until_check_passes(&*store).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(target_os = "linux"), ignore = "other systems have no 127.0.0.2")]
async fn cluster_that_announces_an_address_without_a_certificate_names_the_remedy() {
    let bus = bellwether_tests::process::free_port().unwrap().to_string();
    let mut options = ServerOptions { tls: true, ..ServerOptions::default() };
    for line in [["cluster-enabled", "yes"], ["tls-cluster", "yes"], ["cluster-port", &bus], ["cluster-announce-ip", "127.0.0.2"]]
    {
        options = options.with(&line);
    }
    let server =
        Server::start_with(options.with(&["bind", "127.0.0.1", "127.0.0.2"]).with(&["unixsocket", "redis.sock"])).unwrap();
    let mut admin = redis::Client::open(format!("unix://{}", server.file("redis.sock"))).unwrap();
    redis::cmd("CLUSTER").arg("ADDSLOTSRANGE").arg(0).arg(16383).exec(&mut admin).unwrap();
    let url = server.url().replace("rediss:", "rediss+cluster:");
    let why = refusal(builder(&url)).await.to_string();
    assert!(why.contains("127.0.0.2") && why.contains("server_name="), "{why}");
    works(builder(&format!("{url}&server_name=localhost"))).await;
}
