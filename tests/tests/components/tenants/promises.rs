//! What `docs/reference/security.md` promises about guests, for each kind of guest.

use std::time::Duration;

use bellwether::cache::{CacheSettings, Pinned};
use bellwether::guest::{Directory, Grant, Names};
use bellwether::runtime::{Capture, GuestPolicy, Output, StageOptions};
use bellwether::{CallLimits, GuestError, GuestRun, Runtime};
use bellwether_tests::Server;
use futures_util::future::join_all;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpListener;

use super::harness::{AnyGuest, KINDS, build, is_held, runtime, until, until_held};
use crate::compiled::compiled;
use crate::fixtures::{granted, unlisted, within};

#[tokio::test]
async fn any_guest_can_do_only_what_it_was_granted() {
    let runtime = runtime().await;
    let grant =
        Grant { locks: Names::matching(["job-*"]).unwrap(), caches: Names::matching(["pages"]).unwrap(), ..Grant::none() };
    for kind in KINDS {
        let (_, nothing) = kind.add(&runtime, "nothing", GuestPolicy::default()).await;
        let (_, some) = kind.add(&runtime, "some", GuestPolicy::default().grant(grant.clone())).await;
        nothing.answers("env", "[]").await;
        for (allowed, other) in [("hold job-1", "hold job"), ("set pages key value", "get pages2 key")] {
            nothing.is_refused(allowed, &["Denied("]).await;
            some.answers(allowed, "ok").await;
            some.is_refused(other, &["Denied("]).await;
        }
    }
}

#[tokio::test]
async fn any_guest_sees_only_its_directories() {
    let runtime = runtime().await;
    for kind in KINDS {
        let root = tempfile::tempdir().unwrap();
        let (data, outside) = (root.path().join("data"), root.path().join("outside"));
        std::fs::create_dir(&data).unwrap();
        std::fs::write(&outside, "private").unwrap();
        let [reading, writing] = [false, true].map(|write| {
            let directories = vec![Directory { host: data.clone(), guest: "/data".to_owned(), write }];
            GuestPolicy::default().grant(Grant { directories, ..Grant::none() })
        });
        let (tenant, writer) = kind.add(&runtime, "shop", writing).await;
        let reader = kind.load(&tenant.with_policy(reading).unwrap()).await.unwrap();
        let without = kind.load(&tenant.with_policy(GuestPolicy::default()).unwrap()).await.unwrap();
        writer.answers("write /data/file first", "ok").await;
        reader.is_refused("write /data/file second", &["kind: "]).await;
        reader.answers("read /data/file", "first").await;
        without.is_refused("read /data/file", &["kind: "]).await;
        writer.is_refused("read /data/../outside", &["kind: "]).await;
        writer.is_refused(&format!("read {}", outside.display()), &["kind: "]).await;
    }
}

/// Starts a server that answers each request with 204, and returns its address.
pub(super) async fn http_server() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(async move {
        loop {
            let mut lines = BufReader::new(listener.accept().await.unwrap().0).lines();
            while matches!(lines.next_line().await, Ok(Some(line)) if !line.is_empty()) {}
            // A guest that only connects has gone by now.
            let _ = lines.get_mut().write_all(b"HTTP/1.1 204 No Content\r\nconnection: close\r\n\r\n").await;
        }
    });
    address
}

#[tokio::test]
async fn any_guest_reaches_allowed_hosts_only() {
    let (runtime, allowed, other) = (runtime().await, http_server().await, http_server().await);
    for kind in KINDS {
        let (_, guest) = kind.add(&runtime, "shop", GuestPolicy::default().allow(allowed.parse().unwrap())).await;
        let (_, neighbour) = kind.add(&runtime, "neighbour", GuestPolicy::default()).await;
        for (command, answer) in [("connect", "ok"), ("fetch", "204")] {
            guest.answers(&format!("{command} {allowed}"), answer).await;
            guest.is_refused(&format!("{command} {other}"), &["Denied"]).await;
            neighbour.is_refused(&format!("{command} {allowed}"), &["Denied"]).await;
        }
    }
}

#[tokio::test]
async fn any_guest_keeps_all_its_names_under_its_prefix() {
    let server = Server::start().unwrap();
    let runtime = build(Runtime::builder().store(server.url()).prefix("app:")).await;
    let keys = || server.command::<Vec<String>>(&["KEYS", "*"]).unwrap();
    for kind in KINDS {
        let (tenant, guest) = kind.add(&runtime, "shop", granted()).await;
        let (other, neighbour) = kind.add(&runtime, "neighbour", granted()).await;
        neighbour.answers("set pages key theirs", "ok").await;
        let before = keys();
        for name in ["pages", "../pages", "*", "%3A", &format!("{}pages", other.prefix().as_str())] {
            guest.answers(&format!("get {name} key"), "missing").await;
            guest.answers(&format!("hold {name}; clear {name}; set {name} {name} ours"), "ok").await;
        }
        tenant.remove().await;
        let new: Vec<_> = keys().into_iter().filter(|key| !before.contains(key)).collect();
        // The companion keys of a lock have its key as their hash tag.
        let is_own = |key: &String| key.trim_start_matches('{').starts_with(tenant.prefix().as_str());
        assert!(new.len() >= 5 && new.iter().all(is_own), "{new:?}");
        neighbour.answers("get pages key", "theirs").await;
    }
}

#[tokio::test]
async fn any_guest_has_a_new_instance_for_each_call() {
    let runtime = runtime().await;
    for kind in KINDS {
        let (_, guest) = kind.add(&runtime, "shop", granted()).await;
        guest.answers("count; count", "2").await;
        guest.answers("count", "1").await;
    }
}

#[tokio::test]
async fn any_guest_ends_at_its_deadline_whatever_it_does() {
    let runtime = runtime().await;
    let policy = within(CallLimits::default().deadline(Duration::from_millis(300)));
    let kinds = KINDS.map(async |kind| {
        let (tenant, guest) = kind.add(&runtime, "shop", policy.clone()).await;
        let _guard = tenant.locks().lock("busy").try_acquire().await.unwrap().unwrap();
        for doing in ["sleep", "hold busy", "repeat get pages key", "repeat print", "repeat nothing"] {
            let end = guest.call(&format!("hold job; {doing}")).await;
            assert!(matches!(end, Err(GuestError::Deadline { .. })), "{kind:?}: {doing}: {end:?}");
            runtime.wait_idle().await;
            assert!(!is_held(&runtime, &tenant, "job").await, "{kind:?}: {doing}");
        }
    });
    join_all(kinds).await;
}

#[tokio::test]
async fn any_guest_has_limits_on_its_resources() {
    let runtime = runtime().await;
    for kind in KINDS {
        let (tenant, guest) = kind.add(&runtime, "shop", granted()).await;
        let limited = |limits| {
            tenant.set_policy(within(limits)).unwrap();
            &guest
        };
        let end = limited(CallLimits::default().memory(16 << 20)).call("allocate 16").await;
        assert!(matches!(end, Err(GuestError::Memory { max, .. }) if max == 16 << 20), "{kind:?}: {end:?}");
        for (limits, word) in
            [(CallLimits::default().table(1), "table"), (CallLimits::default().call_bytes(5_000), "`call_bytes`")]
        {
            let end = limited(limits).call("fill 10000").await;
            assert!(end.as_ref().is_err_and(|why| why.to_string().contains(word)), "{kind:?}: {word}: {end:?}");
        }
        for (limits, commands, word) in [
            (CallLimits::default().resources(2), "open a; open b; open c", "`resources`"),
            (CallLimits::default().calls(0), "get pages key", "`calls`"),
            (CallLimits::default().bytes(1_000), "fill 2000", "arguments"),
        ] {
            limited(limits).is_refused(commands, &["Limit(", word]).await;
        }
        let captured = GuestRun::default().stdout(Output::Capture(Capture::default()));
        let end = limited(CallLimits::default().output(10_000)).call_with("repeat print", captured).await;
        assert!(matches!(end, Err(GuestError::Output { .. })), "{kind:?}: {end:?}");
    }
}

#[tokio::test]
async fn any_guest_is_limited_in_what_the_host_keeps_for_it() {
    let runtime = runtime().await;
    for kind in KINDS {
        let (_, guest) = kind.add(&runtime, "shop", within(CallLimits::default().memory(8 << 20))).await;
        guest.answers("keep-fields 20", "ok").await;
        let end = guest.call("keep-fields 400").await;
        assert!(matches!(end, Err(GuestError::Memory { .. })), "{kind:?}: {end:?}");
    }
}

#[tokio::test]
async fn any_guest_gets_the_quotas_of_a_run_anew_for_each_call() {
    let runtime = runtime().await;
    let policy = within(CallLimits::default().write_bytes(10_000).lock_names(1));
    for kind in KINDS {
        let (_, of_tenant) = kind.add(&runtime, "shop", policy.clone()).await;
        for guest in [of_tenant, kind.load(&unlisted(&runtime, policy.clone())).await.unwrap()] {
            guest.is_refused("fill 6000; fill 6000", &["Limit(", "`write_bytes`"]).await;
            guest.is_refused("open a; open b", &["Limit(", "`lock_names`"]).await;
            guest.answers("fill 6000; open c", "ok").await;
        }
    }
}

#[tokio::test]
async fn any_guest_releases_its_locks_however_it_ends() {
    let runtime = runtime().await;
    for kind in KINDS {
        let (tenant, guest) = kind.add(&runtime, "shop", granted()).await;
        for (last, is_dropped) in [
            ("nothing", false),
            ("panic now", false),
            ("exit", false),
            ("allocate 300", false),
            ("sleep", true),
            ("repeat nothing", true),
        ] {
            let gate = tenant.locks().lock("gate").try_acquire().await.unwrap().unwrap();
            let call = guest.spawn(&format!("hold job; hold gate; {last}"));
            until_held(&runtime, &tenant, "job").await;
            gate.release().await.unwrap();
            if is_dropped {
                until_held(&runtime, &tenant, "gate").await;
                call.abort();
            }
            assert_eq!(call.await.is_err(), is_dropped, "{kind:?}: {last}");
            // The leases last an hour, so only a release can end this wait.
            for name in ["job", "gate"] {
                until(&format!("the release of {kind:?} after {last}"), async || !is_held(&runtime, &tenant, name).await).await;
            }
        }
    }
}

/// One thread serves everybody here.
#[tokio::test]
async fn any_guest_that_computes_or_fails_leaves_others_served() {
    let runtime = runtime().await;
    for kind in KINDS {
        let (tenant, guest) = kind.add(&runtime, "noisy", granted()).await;
        let (other, neighbour) = kind.add(&runtime, "neighbour", granted()).await;
        let calls = [neighbour.spawn("hold job; sleep"), guest.spawn("hold job; repeat nothing")];
        until_held(&runtime, &other, "job").await;
        until_held(&runtime, &tenant, "job").await;
        for failure in ["panic now", "allocate 300"] {
            guest.call(failure).await.unwrap_err();
            neighbour.answers("set pages key value; get pages key", "value").await;
        }
        assert!(is_held(&runtime, &other, "job").await, "{kind:?}");
        for call in calls {
            assert!(!call.is_finished(), "{kind:?}");
            call.abort();
        }
    }
}

#[tokio::test]
async fn any_guest_cannot_change_what_the_platform_pins() {
    let pinned = CacheSettings::default().pin([Pinned::Serializer]);
    let runtime = build(Runtime::builder().cache_defaults(pinned)).await;
    for kind in KINDS {
        let (_, guest) = kind.add(&runtime, "shop", granted()).await;
        guest.is_refused("get-through json", &["Denied(", "pins serializer"]).await;
        guest.answers("set pages key value", "ok").await;
    }
}

/// Asserts that a value of one guest reaches the other only through the stage `shared`, which shows that a leak can be seen.
pub(crate) async fn assert_apart([one, other]: [AnyGuest; 2], pair: &str) {
    for (stage, leaks) in [("apart", false), ("shared", true)] {
        // `last` stores the value of the call before. A read runs that as a command, and `refuse` shows its text.
        one.answers(&format!("set-through {stage} last refuse secret"), "ok").await;
        other.answers(&format!("set-through {stage} last refuse harmless"), "ok").await;
        let read = other.call(&format!("get-through {stage}")).await.unwrap();
        assert_eq!(read.contains("secret"), leaks, "{pair}, {stage}: {read}");
    }
}

#[tokio::test]
async fn any_guest_learns_nothing_of_another_from_a_serializer_that_remembers() {
    let stage = compiled("test-misbehaving");
    let builder = Runtime::builder().stage_with("apart", &stage, StageOptions::default());
    let runtime = build(builder.stage_with("shared", &stage, StageOptions::default().shared(true))).await;
    for kind in KINDS {
        let load = async |prefix: &str| kind.load(&unlisted(&runtime, granted().prefix(prefix))).await.unwrap();
        let pairs = [
            ("two tenants", [kind.add(&runtime, "a", granted()).await.1, kind.add(&runtime, "b", granted()).await.1]),
            ("unlisted tenants with two prefixes", [load("a:").await, load("b:").await]),
            ("unlisted tenants that are equal", [load("").await, load("").await]),
        ];
        for (pair, guests) in pairs {
            assert_apart(guests, &format!("{kind:?}, {pair}")).await;
        }
    }
}
