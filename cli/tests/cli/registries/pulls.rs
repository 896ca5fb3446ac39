//! Which requests a pull and a watch send, and when.

use std::fs;
use std::time::{Duration, Instant, SystemTime};

use super::logins::Gated;
use super::*;
use crate::serve::Serving;
use crate::support::until;

fn requests(gated: &Gated, start: &str) -> usize {
    fs::read_to_string(gated.user.0.path().join("requests")).unwrap().lines().filter(|line| line.starts_with(start)).count()
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Debian's docker-registry")]
fn watch_spends_no_pulls_and_respects_a_pause() {
    let gated = Gated::start();
    let tag = gated.reference("public:1");
    gated.user.push(&crate::shared::component("test-http"), &tag);
    let _serving = Serving::of(&mut bellwether(&["serve", &tag, "--watch", "--listen", "127.0.0.1:0"]));
    until("the second look", || requests(&gated, "HEAD") >= 2);
    assert_eq!(requests(&gated, "GET /v2/public/manifests"), 1);
    gated.user.write("retry-after", "3600");
    let before = requests(&gated, "");
    std::thread::sleep(Duration::from_secs(12));
    assert!(requests(&gated, "") <= before + 1);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Debian's docker-registry")]
fn pull_waits_as_long_as_the_registry_asks_or_fails_at_once() {
    let gated = Gated::start();
    gated.push("public", "{}").ok();
    let pull = || gated.user.command(&["inspect", &gated.reference("public")]).spawn().unwrap();
    let later = httpdate::fmt_http_date(SystemTime::now() + Duration::from_hours(1));
    for (count, pause) in (1..).zip(["3600", &later, "18446744073709551615"]) {
        gated.user.write("retry-after", pause);
        assert!(finish(pull()).failed(69).contains("asks for a pause of"));
        assert_eq!(requests(&gated, "GET"), count);
    }
    let (pause, began, pulling) = (gated.user.write("retry-after", "5"), Instant::now(), pull());
    until("the second attempt", || requests(&gated, "GET") > 4);
    assert!(began.elapsed() >= Duration::from_secs(5));
    fs::remove_file(pause).unwrap();
    finish(pulling).ok();
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Debian's docker-registry")]
fn pull_follows_an_index_and_then_needs_no_registry() {
    const INDEX: &str = "application/vnd.oci.image.index.v1+json";
    let (mut registry, user) = (OciRegistry::start().unwrap(), User::new());
    let [good, failing] = ["i32.const 0", "unreachable"].map(|code| user.push(guest(code).path(), &registry.reference("app")));
    let index = |entries: &[(&str, Value)]| {
        let entry = |(pinned, platform): &(&str, Value)| {
            let digest = pinned.rsplit_once(':').unwrap().1;
            let manifest = fs::read(registry.file_of(digest)).unwrap();
            let media_type = &serde_json::from_slice::<Value>(&manifest).unwrap()["mediaType"];
            json!({ "mediaType": media_type, "digest": format!("sha256:{digest}"), "size": manifest.len(), "platform": platform })
        };
        let index = json!({ "schemaVersion": 2, "mediaType": INDEX, "manifests": entries.iter().map(entry).collect::<Vec<_>>() })
            .to_string();
        let mut put = Command::new("curl");
        put.args(["-fsS", "--noproxy", "*", "-XPUT", "-H", &format!("Content-Type: {INDEX}"), "--data-binary", &index]);
        assert!(put.arg(format!("http://{}/v2/app/manifests/all", registry.host())).status().unwrap().success());
        registry.reference(&format!("app@sha256:{}", ComponentDigest::of(index.as_bytes())))
    };
    let container = (&*failing, json!({ "architecture": "amd64", "os": "linux" }));
    assert!(user.run(&["run", &index(std::slice::from_ref(&container))]).failed(126).contains("no manifest for wasm"));
    let wasm = |os| json!({ "architecture": "wasm", "os": os });
    let nested = index(&[(&index(&[container, (&failing, wasm("wasip1")), (&good, wasm("wasip2"))]), Value::Null)]);
    user.run(&["run", &registry.reference("app:all")]).ok();
    registry.stop();
    user.run(&["run", &nested]).ok();
}
