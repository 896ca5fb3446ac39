//! Docker's `config.json`, and the ways in which registries ask for a login. oras gets the same cases.

use std::ffi::OsString;
use std::io::{BufRead as _, BufReader};
use std::os::unix::fs::PermissionsExt as _;
use std::process::{Child, Command, Stdio};
use std::{env, fs};

use bellwether_tests::OciRegistry;

use super::User;
use crate::run::guest;
use crate::support::{Ended, finish};

const PASSWORD: &str = r#"{"auths":{"HOST":{"auth":"AUTH"}}}"#;
const WRONG: &str = r#"{"auths":{"HOST":{"username":"ann","password":"no-sesame"}}}"#;
const IDENTITY: &str = r#"{"auths":{"HOST":{"auth":"YW5uOg==","identitytoken":"se+same&"}}}"#;

const HELPERS: [(&str, &str); 5] = [
    ("good", r#"[ "$1 $(cat)" = "get HOST" ] && echo '{"Username":"ann","Secret":"sesame"}'"#),
    ("token", r#"echo '{"username":"<token>","secret":"se+same&"}'"#),
    ("empty", "echo credentials not found in native keychain; exit 1"),
    ("failing", "echo sesame; echo sesame >&2; exit 3"),
    ("garbled", "echo sesame"),
];

/// A repository of `gate.py`, and a `config.json` that opens it.
const ACCEPTED: &[(&str, &str)] = &[
    ("basic", PASSWORD),
    ("basic", r#"{"auths":{"http://HOST/v2/":{"auth":"AUTH"}}}"#),
    ("basic", r#"{"auths":{"https://HOST":{"Auth":"AUTH\n"}}}"#),
    ("basic", r#"{"auths":{"HOST/":{"auth":"AUTH"}}}"#),
    ("basic", r#"{"auths":{"HOST":{"auth":"","username":"ann","password":"sesame"}}}"#),
    ("basic", r#"{"auths":{"HOST":{"auth":"AUTH","username":"old","password":"old"}}}"#),
    ("basic", r#"{"auths":{"HOST":{"auth":"AUTH","identitytoken":""}},"credsStore":"","credHelpers":null}"#),
    ("basic", r#"{"auths":{"HOST":{"auth":"AUTH"},"other.invalid":7}} }"#),
    ("basic", r#"{"auths":{"HOST":{"auth":"YTpi"}},"credsStore":"good"}"#),
    ("basic", r#"{"credHelpers":{"HOST":"good"},"credsStore":"failing"}"#),
    ("bearer", PASSWORD),
    ("bearer", IDENTITY),
    ("bearer", r#"{"credsStore":"token"}"#),
    ("bearer", r#"{"auths":{"HOST":{"registrytoken":"direct"}}}"#),
    ("bearer-public", "{}"),
    ("public", r#"{"credsStore":"failing"}"#),
];

/// oras does not have to accept these.
const ALSO_ACCEPTED: &[(&str, &str)] = &[
    ("basic", r#"{"auths":{"HOST":{"auth":"AUTH"}},"credsStore":"missing"}"#),
    ("busy", "{}"),
    ("hidden", PASSWORD),
    ("bearer-once", PASSWORD),
    ("bearer-public", "{"),
];

/// With the cause that the error names.
const REFUSED: &[(&str, &str, &str)] = &[
    ("basic", "{}", "there are no credentials"),
    ("basic", r#"{"auths":{"127.0.0.1":{"auth":"AUTH"},"HOST0":{"auth":"AUTH"}}}"#, "there are no credentials"),
    ("basic", r#"{"credsStore":"empty"}"#, "there are no credentials"),
    ("basic", WRONG, "password is wrong"),
    ("basic", "", "config.json: invalid JSON: it is empty"),
    ("basic", r#"{"auths":{},}"#, "config.json: invalid JSON: trailing comma at line 1"),
    ("basic", r#"{"auths":"sesame"}"#, "`auths` is no JSON object"),
    ("basic", r#"{"auths":{"HOST":{"auth":"ann:sesame"}}}"#, "base64"),
    ("basic", r#"{"credsStore":"missing"}"#, "docker-credential-missing is not found"),
    ("basic", r#"{"credsStore":"garbled"}"#, "malformed answer"),
    ("bearer", r#"{"credsStore":"failing"}"#, "exit status: 3"),
    ("bearer", WRONG, "password is wrong"),
    ("bearer", r#"{"auths":{"HOST":{"identitytoken":"old-sesame"}}}"#, "identity token"),
    ("bearer-503", PASSWORD, "cannot be transferred now (its host for tokens"),
    ("bearer-404", PASSWORD, "status 404"),
    ("status-404", PASSWORD, "create the repository"),
    ("status-405", PASSWORD, "read-only"),
    ("status-413", PASSWORD, "limit for uploads"),
];

/// A registry behind `gate.py`, and a user with a component and the helpers.
pub(super) struct Gated {
    _registry: OciRegistry,
    gate: Child,
    host: String,
    pub(super) user: User,
}

impl Gated {
    pub(super) fn start() -> Self {
        let (registry, user, mut python) = (OciRegistry::start().unwrap(), User::new(), Command::new("python3"));
        python.args(["-c", include_str!("gate.py"), registry.host()]).current_dir(user.0.path());
        let mut gate = python.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let host = BufReader::new(gate.stdout.take().unwrap()).lines().next().unwrap().unwrap();
        for (name, script) in HELPERS {
            let file = user.write(&format!("docker-credential-{name}"), &format!("#!/bin/sh\n{}", script.replace("HOST", &host)));
            fs::set_permissions(file, fs::Permissions::from_mode(0o700)).unwrap();
        }
        fs::copy(guest("i32.const 0").path(), user.0.path().join("app.wasm")).unwrap();
        Self { _registry: registry, gate, host, user }
    }

    fn run(&self, mut command: Command, config: &str) -> Ended {
        // `ann:sesame`
        self.user.write("config.json", &config.replace("HOST", &self.host).replace("AUTH", "YW5uOnNlc2FtZQ=="));
        let home = self.user.0.path();
        command.env("PATH", format!("{}:{}", home.display(), env::var("PATH").unwrap())).env("DOCKER_CONFIG", home);
        finish(command.current_dir(home).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap())
    }

    pub(super) fn reference(&self, repository: &str) -> String {
        format!("oci://{}/{repository}", self.host)
    }

    pub(super) fn push(&self, repository: &str, config: &str) -> Ended {
        self.run(self.user.command(&["push", "app.wasm", &self.reference(repository)]), config)
    }
}

impl Drop for Gated {
    fn drop(&mut self) {
        // This closes its standard input.
        let _ = self.gate.wait();
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Debian's docker-registry")]
fn registry_gets_the_login_that_each_request_is_asked_for() {
    let gated = Gated::start();
    for (repository, config) in [ACCEPTED, ALSO_ACCEPTED].concat() {
        let pushed = gated.push(repository, config);
        let pulled = gated.run(gated.user.command(&["inspect", &gated.reference(repository)]), config);
        assert_eq!((pushed.status, pulled.status), (0, 0), "{config}: {pushed:?} {pulled:?}");
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Debian's docker-registry")]
fn registry_error_names_its_cause_and_no_secret() {
    let gated = Gated::start();
    for (repository, config, cause) in REFUSED {
        let error = gated.push(repository, config).failed(69);
        assert!(error.contains(cause) && !error.contains("sesame"), "{config}: {error}");
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Debian's docker-registry")]
fn registry_that_lacks_a_tag_is_not_blamed_on_the_login_unless_that_is_unreadable() {
    let gated = Gated::start();
    let pull = |repository, config| gated.run(gated.user.command(&["inspect", &gated.reference(repository)]), config);
    pull("public:typo", "{}").failed(127);
    assert!(pull("bearer-public:typo", "{").failed(69).contains("404 Not Found; the credentials cannot be read"));
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Debian's docker-registry")]
fn registry_credentials_go_to_no_other_host() {
    let gated = Gated::start();
    for (repository, config, cause) in [
        ("uploads-elsewhere", PASSWORD, "that host gets no credentials"),
        ("bearer-elsewhere", PASSWORD, "that host gets no credentials"),
        ("bearer-307", PASSWORD, "status 401"),
        ("bearer-307", IDENTITY, "redirects the identity token"),
    ] {
        let error = gated.push(repository, config).failed(69);
        assert!(error.contains(cause), "{error}");
    }
}

pub(super) fn compare_with_oras() {
    let gated = Gated::start();
    let accepted = ACCEPTED.iter().map(|(repository, config)| (repository, config, true));
    for (repository, config, works) in accepted.chain(REFUSED.iter().map(|(repository, config, _)| (repository, config, false))) {
        let mut oras = Command::new(env::var_os("BELLWETHER_TEST_ORAS").unwrap_or_else(|| OsString::from("oras")));
        oras.args(["push", "--plain-http", &format!("{}/{repository}:1", gated.host), "app.wasm:application/wasm"]);
        let ended = gated.run(oras, config);
        assert_eq!(ended.status == 0, works, "{repository} {config}: {ended:?}");
    }
}
