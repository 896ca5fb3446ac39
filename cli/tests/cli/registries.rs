//! `push`, references in place of files, and pins.

mod logins;
mod pulls;

use std::path::{Path, PathBuf};
use std::process::Command;

use bellwether::runtime::ComponentDigest;
use bellwether_tests::{OciRegistry, component};
use serde_json::{Value, json};

use crate::run::guest;
use crate::support::{Ended, bellwether, finish, run};

/// A user with a cache and a configuration of Docker that no other test has.
struct User(tempfile::TempDir);

impl User {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    fn command(&self, args: &[&str]) -> Command {
        let (mut command, home) = (bellwether(args), self.0.path());
        command.current_dir(home).env("XDG_CACHE_HOME", home).env("DOCKER_CONFIG", home);
        command
    }

    fn run(&self, args: &[&str]) -> Ended {
        finish(self.command(args).spawn().unwrap())
    }

    /// Returns the reference with a digest.
    fn push(&self, file: &Path, reference: &str) -> String {
        self.run(&["push", file.to_str().unwrap(), reference]).ok().trim_end().to_owned()
    }

    fn write(&self, name: &str, text: &str) -> PathBuf {
        let file = self.0.path().join(name);
        std::fs::write(&file, text).unwrap();
        file
    }
}

fn sha256(file: &Path) -> String {
    ComponentDigest::of(&std::fs::read(file).unwrap()).to_string()
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Debian's docker-registry")]
fn pushed_guest_runs_by_its_reference_and_by_digest_without_the_registry() {
    let (mut registry, user, guest) = (OciRegistry::start().unwrap(), User::new(), guest("i32.const 0"));
    let (tag, digest) = (registry.reference("shop/app:1"), sha256(guest.path()));
    let pinned = user.push(guest.path(), &tag);
    assert!(pinned.starts_with(&registry.reference("shop/app@sha256:")), "{pinned}");
    assert_eq!(user.run(&["run", &tag]).ok(), "");
    assert_eq!(serde_json::from_str::<Value>(&user.run(&["inspect", "--json", &tag]).ok()).unwrap()["sha256"], digest);
    user.run(&["check", &tag]).ok();
    user.run(&["check", "--sha256", &"0".repeat(64), &tag]).failed(126);
    // The cache has the manifest too, which is no component.
    assert!(user.run(&["run", "--sha256", pinned.rsplit_once(':').unwrap().1, &tag]).failed(126).contains(&digest));
    assert!(user.run(&["run", "--sha256", &"0".repeat(64), &tag]).failed(126).contains(&digest));
    assert!(user.run(&["run", &registry.reference("shop/app:2")]).failed(127).contains("is not in its registry"));
    assert!(user.run(&["run", "oci://app"]).failed(2).contains("write oci://REGISTRY/NAME:TAG"));
    user.run(&["push", user.write("notes.txt", "no component").to_str().unwrap(), &tag]).failed(126);

    registry.stop();
    assert_eq!(user.run(&["run", &pinned]).ok(), "");
    assert_eq!(user.run(&["run", "--sha256", &digest, &tag]).ok(), "");
    assert!(user.run(&["run", &tag]).failed(69).contains("cannot be transferred now"));
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Debian's docker-registry")]
fn configuration_with_references_is_compiled_and_then_needs_no_registry() {
    let (mut registry, user, guest) = (OciRegistry::start().unwrap(), User::new(), guest("i32.const 0"));
    let (stage, tag) = (component("example-tenant").unwrap(), registry.reference("names:1"));
    user.push(&stage, &tag);
    let app = user.push(guest.path(), &registry.reference("app"));
    let configure = |digest: &str, rest: &str| {
        let stage = format!("[[stage]]\nname = 'names'\nfile = '{tag}'\nsha256 = '{digest}'");
        let file = user.write("bellwether.toml", &format!("version = 1\n{stage}\n[guests.app]\ncomponent = '{app}'\n{rest}"));
        format!("--config={}", file.display())
    };
    assert!(user.run(&["config", "check", &configure(&"0".repeat(64), "")]).failed(78).contains("has the sha256"));
    let config = configure(&sha256(&stage), "[registries.'localhost:1']");
    assert_eq!(user.run(&["compile", &config]).ok().lines().count(), 2);
    assert_eq!(user.run(&["run", "--identity", &tag, &app]).ok(), "");

    registry.stop();
    assert_eq!(user.run(&["run", "app", &config]).ok(), "");
    assert!(user.run(&["run", &app.replace("127.0.0.1", "localhost"), &config]).failed(77).contains("is not listed"));
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Debian's docker-registry")]
fn private_registry_gets_the_credentials_of_docker_or_of_the_configuration() {
    let (registry, user, guest) = (OciRegistry::start_private().unwrap(), User::new(), guest("i32.const 0"));
    let (host, tag) = (registry.host(), registry.reference("app:1"));
    let configure =
        |login: &str| user.write("bellwether.toml", &format!("version = 1\n[registries.'{host}']\nplain_http = false\n{login}"));
    let trusting = |args: &[&str]| {
        let mut command = user.command(args);
        finish(command.env("BELLWETHER_CONFIG", "bellwether.toml").env("SSL_CERT_FILE", registry.authority()).spawn().unwrap())
    };
    let push = ["push", guest.path().to_str().unwrap(), &tag];
    configure("");
    assert!(user.run(&["run", "--config=bellwether.toml", &tag]).failed(69).contains("certificate"));
    assert!(trusting(&push).failed(69).contains("credentials"));
    // `ann:open-sesame`
    user.write("config.json", &json!({ "auths": { host: { "auth": "YW5uOm9wZW4tc2VzYW1l" } } }).to_string());
    trusting(&push).ok();

    configure(&format!("user = '{}'\npassword_file = 'password'", OciRegistry::USER));
    user.write("password", "mistaken\n");
    assert!(!trusting(&["run", "-vvv", &tag]).failed(69).contains("mistaken"));
    user.write("password", &format!("{}\n", OciRegistry::PASSWORD));
    assert_eq!(trusting(&["run", &tag]).ok(), "");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Debian's docker-registry")]
fn registry_with_tls_cannot_refer_to_plain_http() {
    let tokens = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let registry = OciRegistry::start_with_tokens_from(&format!("http://{}/token", tokens.local_addr().unwrap())).unwrap();
    let user = User::new();
    user.write("bellwether.toml", &format!("version = 1\n[registries.'{}']\nplain_http = false", registry.host()));
    let mut pull = user.command(&["inspect", "--config=bellwether.toml", &registry.reference("app")]);
    let complaint = finish(pull.env("SSL_CERT_FILE", registry.authority()).spawn().unwrap()).failed(69);
    assert!(complaint.contains("refers to a host with plain HTTP"), "{complaint}");
    tokens.set_nonblocking(true).unwrap();
    tokens.accept().unwrap_err();
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Debian's docker-registry")]
fn registry_on_loopback_is_reached_without_the_proxy() {
    let (registry, user, guest) = (OciRegistry::start().unwrap(), User::new(), guest("i32.const 0"));
    // It accepts nothing, so a push through it would fail.
    let proxy = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    for host in ["127.0.0.1", "localhost"] {
        let mut push =
            user.command(&["push", guest.path().to_str().unwrap(), &registry.reference("app").replace("127.0.0.1", host)]);
        finish(push.env("HTTP_PROXY", format!("http://{}", proxy.local_addr().unwrap())).spawn().unwrap()).ok();
    }
}

#[test]
fn stage_on_the_command_line_can_be_pinned() {
    let (guest, stage) = (guest("i32.const 0"), component("example-tenant").unwrap());
    let pinned = |name: &str, digest: &str| {
        let pin = format!("--stage-sha256={name}={digest}");
        run(&["run", "--identity", stage.to_str().unwrap(), &pin, guest.path().to_str().unwrap()])
    };
    assert!(pinned("example_tenant", &"0".repeat(64)).failed(126).contains("has the sha256"));
    assert!(pinned("other", &sha256(&stage)).failed(2).contains("cannot pin \"other\""));
    assert_eq!(pinned("example_tenant", &sha256(&stage)).ok(), "");
}

#[test]
#[ignore = "needs oras, which `cargo xtask release-check oras` installs"]
fn oras_exchanges_components_both_ways() {
    let (registry, user, guest) = (OciRegistry::start().unwrap(), User::new(), guest("i32.const 0"));
    let oras = |args: &[&str]| {
        let mut command = Command::new(std::env::var_os("BELLWETHER_TEST_ORAS").unwrap_or_else(|| "oras".into()));
        command.args(args).arg("--plain-http").current_dir(user.0.path()).env("DOCKER_CONFIG", user.0.path());
        let ended = command.output().unwrap();
        assert!(ended.status.success(), "{ended:?}");
        String::from_utf8(ended.stdout).unwrap()
    };
    let [ours, theirs] = ["app:1", "theirs:1"].map(|name| format!("{}/{name}", registry.host()));

    let pinned = user.push(guest.path(), &format!("oci://{ours}"));
    oras(&["pull", &ours]);
    assert_eq!(sha256(&user.0.path().join("app.wasm")), sha256(guest.path()));
    assert!(pinned.ends_with(oras(&["resolve", &ours]).trim_end()), "{pinned}");
    let config = oras(&["manifest", "fetch-config", &ours]);
    let found: Value = serde_json::from_str(&config).unwrap();
    assert_eq!((&found["os"], &found["component"]["exports"]), (&json!("wasip2"), &json!(["wasi:cli/run@0.2.0"])));

    user.write("wasm.json", &config);
    oras(&["push", &theirs, "--config", "wasm.json:application/vnd.wasm.config.v0+json", "app.wasm:application/wasm"]);
    assert_eq!(user.run(&["run", "--sha256", &sha256(guest.path()), &format!("oci://{theirs}")]).ok(), "");
}

#[test]
#[ignore = "needs oras, which `cargo xtask release-check oras` installs"]
fn oras_accepts_and_refuses_the_same_logins() {
    logins::compare_with_oras();
}
