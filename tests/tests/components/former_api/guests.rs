//! The former ways to load and replace guests, to register stages, and to give rights and limits to guests that run.

use std::sync::Arc;
use std::time::Duration;

use bellwether::config::Config;
use bellwether::error::{Corrupt, TenantClosed};
use bellwether::guest::{BellwetherCtx, Grant, Quotas};
use bellwether::runtime::{ComponentDigest, HttpGuest, HttpLimits, StageLimits, StageOptions, Wasm};
use bellwether::store::memory::MemoryStore;
use bellwether::{Caches, CallLimits, Error, GuestError, GuestLimits, GuestPolicy, GuestRun, Locks, Runtime};
use bytes::Bytes;
use http::Request;

use crate::compiled::{code_cache, compiled};
use crate::fixtures::{granted, within};
use crate::guest_runs::embedding::run_embedded;
use crate::loads::stage;
use crate::tenants::code::has_moved;
use crate::tenants::harness::{
    AnyGuest, DAY, KINDS, Kind, SERVED, Script, build, call_plugin, next_build, request, until, wasm, with_quotas,
};
use crate::tenants::platform::{ASKING, platform};
use crate::tenants::promises::assert_apart;
use crate::tenants::reuse::nth;
use crate::tenants::settings::assert_invalid;

const SHORT: Duration = Duration::from_millis(50);

async fn runtime() -> Runtime {
    build(Runtime::builder().grant(Grant::all())).await
}

fn load(kind: Kind, runtime: &Runtime) -> AnyGuest {
    match kind {
        Kind::Program => AnyGuest::Program(runtime.load(wasm()).unwrap()),
        Kind::Plugin => AnyGuest::Plugin(Box::new(runtime.load_plugin(wasm()).unwrap())),
        Kind::Http => AnyGuest::Http(Box::new(runtime.load_http(wasm()).unwrap())),
        Kind::InlineHttp => AnyGuest::Http(Box::new(runtime.load_http(wasm()).unwrap().inline())),
        Kind::Served => AnyGuest::served(&runtime.load_plugin(Wasm::named(SERVED, wasm())).unwrap()),
    }
}

fn with_policy(guest: &AnyGuest, policy: GuestPolicy) -> Result<AnyGuest, Error> {
    Ok(match guest {
        AnyGuest::Program(program) => AnyGuest::Program(program.with_policy(policy)?),
        AnyGuest::Plugin(plugin) => AnyGuest::Plugin(Box::new(plugin.with_policy(policy)?)),
        AnyGuest::Http(handler) => AnyGuest::Http(Box::new(handler.with_policy(policy)?)),
    })
}

fn replace(guest: &AnyGuest, wasm: Bytes) -> Result<(), Error> {
    match guest {
        AnyGuest::Program(program) => program.replace(wasm),
        AnyGuest::Plugin(plugin) => plugin.replace(wasm),
        AnyGuest::Http(handler) => handler.replace(wasm),
    }
}

#[tokio::test]
async fn guest_without_a_tenant_has_the_rights_and_names_of_its_runtime_and_ends_with_it() {
    let (runtime, without_rights) = (runtime().await, build(Runtime::builder()).await);
    let guests = KINDS.map(|kind| (load(kind, &runtime), load(kind, &without_rights)));
    for (guest, refused) in &guests {
        refused.is_refused("set pages key value", &["Denied("]).await;
        guest.answers("set pages key value", "ok").await;
        with_policy(guest, granted().prefix("other:")).unwrap().answers("get pages key", "missing").await;
        assert!(runtime.caches().cache("pages").open().unwrap().delete("key").await.unwrap());
    }
    assert!(runtime.tenants().is_empty());
    runtime.shutdown_within(Duration::ZERO).await;
    for (guest, _) in &guests {
        assert!(matches!(guest.call("nothing").await, Err(GuestError::Closed { why: TenantClosed::ShutDown { .. }, .. })));
    }
}

#[tokio::test]
async fn blocking_load_and_replace_have_no_trial_start() {
    let runtime = build(Runtime::builder().guest_limits(GuestLimits { memory: 1, ..GuestLimits::default() })).await;
    for guest in &KINDS.map(|kind| load(kind, &runtime)) {
        replace(guest, wasm()).unwrap();
        let end = guest.call("nothing").await;
        assert!(matches!(end, Err(GuestError::Memory { max: 1, .. })), "{end:?}");
    }
}

#[tokio::test]
async fn blocking_replace_reaches_all_policies_of_a_guest_unless_it_fails() {
    let runtime = runtime().await;
    for guest in &KINDS.map(|kind| load(kind, &runtime)) {
        let other = with_policy(guest, granted()).unwrap();
        replace(guest, "no component".into()).unwrap_err();
        guest.answers("build", "build 1").await;
        replace(guest, next_build()).unwrap();
        guest.answers("build", "build 2").await;
        other.answers("build", "build 2").await;
    }
}

#[tokio::test]
async fn plugins_load_a_plugin_with_the_imports_of_the_platform() {
    let runtime = runtime().await;
    let plugin = platform(&runtime).1.load::<Script>(ASKING.clone()).unwrap();
    plugin.replace(ASKING.clone()).unwrap();
    assert_eq!(call_plugin(&plugin, "hold job").await.as_deref(), Ok("ok"));
    assert!(runtime.load_plugin::<Script>(ASKING.clone()).is_err());
}

#[tokio::test]
async fn configured_guest_is_loaded_with_its_digest_its_rights_and_its_name() {
    let (runtime, file) = (runtime().await, compiled("test-any-kind"));
    let load = |digest: ComponentDigest| {
        let guest = format!("component = '{}'\nsha256 = '{digest}'\nprefix = 'r:'\nlocks = ['a']", file.display());
        Config::parse(&format!("version = 1\n[guests.reports]\n{guest}")).unwrap().guest("reports").unwrap().load(&runtime)
    };
    let why = load(ComponentDigest::of(b"")).unwrap_err().to_string();
    assert!(why.contains(&format!("has the sha256 {}", ComponentDigest::of(&wasm()))), "{why}");
    // Neither a tenant nor another load with the same name and prefix is in the way.
    runtime.tenant("reports", granted().prefix("r:")).unwrap();
    for guest in [(); 2].map(|()| AnyGuest::Program(load(ComponentDigest::of(&wasm())).unwrap())) {
        guest.answers("open a", "ok").await;
        guest.is_refused("open b", &["Denied("]).await;
        let (sender, tenants) = std::sync::mpsc::channel();
        let run = GuestRun::default().output_lines(move |line| sender.send(line.tenant.to_owned()).unwrap());
        guest.call_with("print", run).await.unwrap();
        assert_eq!(tenants.try_recv().unwrap(), "reports");
    }
}

#[tokio::test]
async fn guest_with_another_policy_never_leaves_its_listed_tenant() {
    let runtime = runtime().await;
    for kind in KINDS {
        let (tenant, guest) = kind.add(&runtime, "shop", with_quotas(|quotas| quotas.write_bytes(1_000, DAY))).await;
        assert_invalid(with_policy(&guest, granted().prefix("elsewhere:")), tenant.id(), "prefix");
        assert_invalid(with_policy(&guest, with_quotas(|quotas| quotas.write_bytes(9_000, DAY))), tenant.id(), "tenant_quotas");
        guest.answers("set pages key value", "ok").await;
        for policy in [granted(), granted().shared_prefix(true), tenant.policy().clone()] {
            let changed = with_policy(&guest, policy).unwrap();
            changed.answers("get pages key", "value").await;
            changed.is_refused("fill 2000", &["`write_bytes`", tenant.id()]).await;
        }
        with_policy(&guest, GuestPolicy::default()).unwrap().is_refused("get pages key", &["Denied("]).await;
        assert_eq!(tenant.remove().await.calls, 8, "{kind:?}");
        let end = with_policy(&guest, granted()).unwrap().call("clear pages").await;
        assert!(matches!(end, Err(GuestError::Closed { why: TenantClosed::Removed { .. }, .. })), "{kind:?}: {end:?}");
    }
}

#[tokio::test]
async fn guest_with_another_policy_reuses_only_its_own_instances() {
    let runtime = runtime().await;
    for kind in [Kind::Plugin, Kind::Http, Kind::InlineHttp] {
        let guest = with_policy(&load(kind, &runtime), granted().reuse(10)).unwrap();
        let other = with_policy(&guest, GuestPolicy::default().reuse(10)).unwrap();
        assert_eq!([nth(&guest, "nothing").await, nth(&other, "nothing").await, nth(&guest, "open job").await], [1, 1, 2]);
    }
}

#[tokio::test]
async fn guest_with_another_policy_keeps_its_priority_beside_one_that_computes() {
    let loaded = runtime().await.load_plugin::<Script>(wasm()).unwrap();
    let [noisy, neighbour] = ["a:", "b:"].map(|prefix| loaded.with_policy(granted().prefix(prefix)).unwrap());
    until("the move", async || {
        tokio::time::timeout(Duration::from_millis(300), call_plugin(&noisy, "repeat nothing")).await.unwrap_err();
        has_moved(&noisy).await
    })
    .await;
    assert!(!has_moved(&neighbour).await);
}

#[tokio::test]
async fn guests_without_tenants_share_only_the_instances_of_a_shared_stage() {
    let stage = compiled("test-misbehaving");
    // Before the first stage, `shared_stage` has no effect.
    let builder = Runtime::builder().shared_stage(true).stage("apart", &stage).stage("shared", &stage).shared_stage(true);
    let runtime = build(builder.grant(Grant::all())).await;
    for kind in KINDS {
        let loaded = load(kind, &runtime);
        let policies = ["a:", "b:"].map(|prefix| with_policy(&loaded, granted().prefix(prefix)).unwrap());
        assert_apart(policies, &format!("{kind:?}, two policies")).await;
        assert_apart([loaded, load(kind, &runtime)], &format!("{kind:?}, two loads")).await;
    }
}

#[tokio::test]
async fn stage_has_the_limits_that_it_is_registered_with() {
    let limits = StageLimits { memory: 1_000, ..StageLimits::default() };
    let builder = Runtime::builder().code_cache(code_cache()).stage_with_limits("own", stage(1, ""), limits).stage_format("a");
    let why = builder.build().await.unwrap_err().to_string();
    assert!(why.contains("1000 bytes of memory"), "{why}");
}

#[tokio::test]
async fn stage_format_names_the_format_of_the_last_stage() {
    let (store, file) = (Arc::new(MemoryStore::new()), compiled("example-msgpack"));
    let builder = || Runtime::builder().opened_store(store.clone());
    let open = async |builder| build(builder).await.caches().cache("pages").serializer("own").open().unwrap();
    open(builder().stage_with("own", &file, StageOptions::default().format("a"))).await.set("key", &1, None).await.unwrap();
    assert_eq!(open(builder().stage("own", &file).stage_format("a")).await.get("key").await, Ok(Some(1)));
    let unnamed = open(builder().stage("own", &file).stage("last", &file).stage_format("a")).await;
    assert!(matches!(unnamed.get::<u8>("key").await, Err(Error::Corrupt(Corrupt::OtherFormat { .. }))));
}

#[tokio::test]
async fn deadline_of_the_builder_ends_the_calls_of_tenants() {
    let runtime = build(Runtime::builder().guest_limits(GuestLimits { deadline: Some(SHORT), ..GuestLimits::default() })).await;
    for kind in KINDS {
        let (tenant, guest) = kind.add(&runtime, "slow", granted()).await;
        assert_eq!(tenant.policy().get_call_limits().deadline, Some(SHORT));
        let end = guest.call("sleep").await;
        assert!(matches!(end, Err(GuestError::Deadline { deadline: SHORT, .. })), "{kind:?}: {end:?}");
    }
}

#[tokio::test]
async fn grant_and_limits_of_a_run_replace_those_of_the_policy_for_that_run() {
    let runtime = runtime().await;
    let limited = |limits| GuestRun::default().limits(limits);
    for guest in &KINDS.map(|kind| load(kind, &runtime)) {
        assert!(guest.call_with("open a", GuestRun::default().grant(Grant::none())).await.unwrap().contains("Denied("));
        let few = GuestLimits { quotas: Quotas { resources: 1, ..Quotas::default() }, ..GuestLimits::default() };
        assert!(guest.call_with("open a; open b", limited(few)).await.unwrap().contains("`resources`"));
        let end = guest.call_with("allocate 16", limited(GuestLimits { memory: 16 << 20, ..GuestLimits::default() })).await;
        assert!(matches!(end, Err(GuestError::Memory { .. })), "{end:?}");
        let end = guest.call_with("sleep", limited(GuestLimits { deadline: Some(SHORT), ..GuestLimits::default() })).await;
        assert!(matches!(end, Err(GuestError::Deadline { deadline: SHORT, .. })), "{end:?}");
        guest.answers("open a; open b; allocate 16", "ok").await;

        let narrow = with_policy(guest, GuestPolicy::default().call_limits(CallLimits::default().resources(1))).unwrap();
        let wide = limited(GuestLimits::default()).grant(Grant::all());
        assert_eq!(narrow.call_with("open a; open b", wide).await.as_deref(), Ok("ok"));
    }
}

#[tokio::test]
async fn http_limits_apply_until_a_policy_sets_others() {
    let handler = runtime().await.load_http(wasm()).unwrap();
    let upload = async |handler: &HttpGuest| {
        let request = Request::post("http://shop.test/").header("commands", "nothing");
        handler.handle(request.body("four".to_owned()).unwrap()).await.status()
    };
    let small = handler.with_limits(HttpLimits::default().request_body(3));
    assert_eq!([upload(&handler).await, upload(&small).await], [200, 413]);
    assert_eq!(upload(&small.with_policy(GuestPolicy::default()).unwrap()).await, 413);
    assert_eq!(upload(&small.with_policy(within(CallLimits::default().http_body(4))).unwrap()).await, 200);

    let impatient = handler.with_limits(HttpLimits::default().response(SHORT));
    assert_eq!(request(&impatient, "sleep").await.status(), 504);

    let single = handler.with_limits(HttpLimits::default().concurrency(1).wait(SHORT).response(DAY));
    let mut first = Box::pin(request(&single, "sleep"));
    assert!(futures_util::poll!(&mut first).is_pending());
    assert_eq!([upload(&single).await, upload(&handler).await], [503, 200]);
}

#[tokio::test]
async fn context_of_an_embedder_applies_its_grant_its_quotas_and_its_setters() {
    let store = Arc::new(MemoryStore::new());
    let new = |grant, quotas| BellwetherCtx::new(Locks::new(store.clone()), Caches::new(store.clone()), grant, quotas);
    let (plain, with) = (|| new(Grant::all(), Quotas::default()), |quotas| new(Grant::all(), quotas));
    let lock = "lock options simple 30000 renew unfair 200";
    for (context, command, expected) in [
        (plain(), lock, "Ok(())"),
        (new(Grant::none(), Quotas::default()), lock, "not granted"),
        (with(Quotas { resources: 3, ..Quotas::default() }), "misbehave open 4", "`resources`"),
        (with(Quotas { calls: 0, ..Quotas::default() }), "cache get pages key", "`calls`"),
        (with(Quotas { bytes: 1_000, ..Quotas::default() }), "misbehave hand-in 1 1000", "`bytes`"),
        (plain().write_bytes(1), "cache set pages key value", "`write_bytes`"),
        (plain().lock_names(3), "misbehave open 4", "`lock_names`"),
        (plain().max_lease(Duration::from_secs(1)), lock, "`max_lease`"),
        (plain().min_retry(Duration::from_secs(40)), lock, "the retry of 40s"),
    ] {
        let printed = run_embedded(context, command).await;
        assert!(printed.contains(expected), "{command}: {printed} lacks {expected}");
    }
}
