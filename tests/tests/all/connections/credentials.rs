//! Passwords that are given separately from the address, and passwords that change.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU32, Ordering};

use bellwether::store::address::{Credentials, CredentialsProvider};

use super::*;

/// A password that would need encoding in a URL.
const PASSWORD: &str = "k8s/gen%41+@x";

fn guarded() -> Server {
    Server::start_with(ServerOptions { password: Some(PASSWORD.into()), ..ServerOptions::default() }).unwrap()
}

fn url(server: &Server) -> String {
    format!("redis://127.0.0.1:{}", server.port())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn password_that_is_given_separately_needs_no_encoding() {
    let server = guarded();
    works(builder(&url(&server)).credentials(Credentials::new(PASSWORD))).await;
    let why = refusal(builder(&url(&server)).credentials(Credentials::new("secret"))).await;
    assert!(matches!(&why, UnavailableReason::Refused(text) if !text.contains("secret")), "{why}");
    server.command::<()>(&["ACL", "SETUSER", "app", "on", ">of-the-app", "~*", "&*", "+@all"]).unwrap();
    let app = || Credentials::new("of-the-app");
    works(builder(&url(&server).replace("://", "://app@")).credentials(app())).await;
    works(builder(&url(&server)).user("app").credentials(app())).await;
    works(builder(&url(&server)).credentials(app().with_user("app"))).await;
    let shown = format!("{:?}", builder(&url(&server)).credentials(app().with_user("app")));
    assert!(shown.contains("app") && !shown.contains("of-the-app"), "{shown}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn password_that_changes_is_read_again() {
    let server = guarded();
    let file = server.file("password");
    let missing = builder(&url(&server)).credentials(CredentialsProvider::password_file(&file)).open().await.unwrap_err();
    assert!(matches!(&missing, Error::Invalid(Invalid::Config { what, .. }) if what.contains(&file)), "{missing}");
    std::fs::write(&file, format!("{PASSWORD}\n")).unwrap();
    let store = works(builder(&url(&server)).credentials(CredentialsProvider::password_file(&file))).await;

    // The server rejects the old password now, and closes all connections.
    let mut admin = server.connection().unwrap();
    std::fs::write(&file, "the next one\r\n").unwrap();
    run(&mut admin, &["CONFIG", "SET", "requirepass", "the next one"]);
    run(&mut admin, &["CLIENT", "KILL", "TYPE", "normal", "SKIPME", "yes"]);
    wait_until_check_passes(&*store).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn open_connection_authenticates_again_before_its_token_expires() {
    let server = Server::start().unwrap();
    let mut admin = server.connection().unwrap();
    run(&mut admin, &["ACL", "SETUSER", "app", "on", ">token-0", ">token-1", "~*", "&*", "+@all"]);
    let tokens = Arc::new(AtomicU32::new(0));
    let given = tokens.clone();
    let provider = CredentialsProvider::from_fn(move || {
        let token = format!("token-{}", given.fetch_add(1, Ordering::Relaxed).min(1));
        async move { Ok::<_, std::io::Error>(Credentials::new(token).with_user("app").valid_for(Duration::from_secs(1))) }
    });
    let store = builder(&url(&server)).credentials(provider).open().await.unwrap();
    let of_app = |admin: &mut redis::Connection| {
        let clients: String = redis::cmd("CLIENT").arg("LIST").query(admin).unwrap();
        let ids = clients.lines().filter(|line| line.contains("user=app")).filter_map(|line| line.split(' ').next());
        ids.map(str::to_owned).collect::<BTreeSet<_>>()
    };
    let before = of_app(&mut admin);
    assert!(!before.is_empty());
    let begun = Instant::now();
    while !has_logged_in_again(&mut admin) {
        assert!(begun.elapsed() < BEFORE_TIMEOUTS, "the client does not log in again");
        sleep(Duration::from_millis(20)).await;
    }
    store.check().await.unwrap();
    assert_eq!(of_app(&mut admin), before, "the connection should stay open");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn password_command_that_is_slow_is_named_and_waited_for() {
    let server = guarded();
    // The first run cannot end before its refusal, however late that is. Later runs are slower than the time-out too.
    let gate = server.file("gate");
    let script = format!("for n in $(seq 400); do [ -e '{gate}' ] && break; sleep 0.05; done; sleep 1.5; echo '{PASSWORD}'");
    let command = CredentialsProvider::password_command(["sh", "-c", &script]);
    let slow = builder(&url(&server)).connect_timeout(Duration::from_secs(1)).credentials(command);
    let why = refusal(slow.clone()).await.to_string();
    assert!(why.contains("password command \"sh\"") && why.contains("connect_timeout"), "{why}");
    std::fs::write(gate, "").unwrap();
    tokio::time::timeout(PATIENCE, works(slow.lazy(true))).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn last_credentials_are_used_while_their_source_hangs_until_they_are_refused() {
    let server = guarded();
    let (password, source) = tokio::sync::watch::channel(Some(PASSWORD));
    let provider = CredentialsProvider::from_fn(move || {
        let mut source = source.clone();
        async move { source.wait_for(Option::is_some).await.map(|password| Credentials::new(password.unwrap())) }
    });
    let store = works(builder(&url(&server)).credentials(provider)).await;
    let mut admin = server.connection().unwrap();
    password.send_replace(None);
    run(&mut admin, &["CLIENT", "KILL", "TYPE", "normal", "SKIPME", "yes"]);
    store.check().await.unwrap();

    run(&mut admin, &["CONFIG", "SET", "requirepass", "next"]);
    run(&mut admin, &["CLIENT", "KILL", "TYPE", "normal", "SKIPME", "yes"]);
    let answer = async {
        while redis::cmd("ACL").arg("LOG").query::<Vec<redis::Value>>(&mut admin).unwrap().is_empty() {
            sleep(Duration::from_millis(20)).await;
        }
        password.send_replace(Some("next"));
    };
    tokio::time::timeout(PATIENCE, async { tokio::join!(store.check(), answer) }).await.unwrap().0.unwrap();
}

/// Whether a client has sent AUTH, as it does on an open connection.
fn has_logged_in_again(admin: &mut redis::Connection) -> bool {
    let statistics: String = redis::cmd("INFO").arg("commandstats").query(admin).unwrap();
    statistics.contains("cmdstat_auth:")
}

fn run(connection: &mut redis::Connection, words: &[&str]) {
    let mut command = redis::Cmd::new();
    for word in words {
        command.arg(word);
    }
    command.query::<redis::Value>(connection).unwrap();
}
