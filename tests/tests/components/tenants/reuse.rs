//! Plugins and HTTP handlers whose instances serve several calls. The command `count` tells how many an instance has had.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use bellwether::runtime::{GuestPolicy, StageOptions};
use bellwether::{CallLimits, GuestError, GuestRun, Runtime};
use bellwether_tests::Server;
use bellwether_tests::wait::PATIENCE;
use futures_util::future::join_all;

use super::harness::{
    AnyGuest, End, Kind, Script, answer, build, call_plugin, is_held, next_build, request, runtime, until, until_held, wasm,
    with_quotas,
};
use crate::compiled::compiled;
use crate::fixtures::{granted, unlisted, within};

const KINDS: [Kind; 4] = [Kind::Plugin, Kind::Http, Kind::InlineHttp, Kind::Served];

const OFTEN: u32 = u32::MAX;

/// Unlike the harness, this gives the guest no new settings, which would mean new instances.
async fn call(guest: &AnyGuest, commands: &str) -> End {
    match guest {
        AnyGuest::Plugin(plugin) => call_plugin(plugin, commands).await,
        AnyGuest::Http(handler) => {
            let mut response = request(handler, commands).await;
            response.extensions_mut().remove::<GuestError>().map_or(Ok(()), Err)?;
            Ok(answer(handler, response).await)
        }
        AnyGuest::Program(_) => panic!("programs have no reuse"),
    }
}

/// Performs the commands, and returns the number of this call in its instance. That has ended or waits by then.
pub(crate) async fn nth(guest: &AnyGuest, commands: &str) -> u32 {
    let end = tokio::time::timeout(PATIENCE, call(guest, &format!("{commands}; count"))).await.unwrap();
    if let AnyGuest::Http(handler) = guest {
        handler.wait_idle().await;
    }
    end.as_ref().ok().and_then(|count| count.parse().ok()).unwrap_or_else(|| panic!("{commands}: {end:?}"))
}

fn with_settings(guest: &AnyGuest, settings: GuestRun) -> AnyGuest {
    match guest {
        AnyGuest::Plugin(plugin) => AnyGuest::Plugin(Box::new(plugin.with_settings(settings))),
        AnyGuest::Http(handler) => AnyGuest::Http(Box::new(handler.with_settings(settings))),
        AnyGuest::Program(_) => panic!("programs have no reuse"),
    }
}

#[tokio::test]
async fn reused_instance_serves_its_number_of_calls_of_one_tenant() {
    let server = Server::start().unwrap();
    let runtime = build(Runtime::builder().store(server.url()).reserve_instances(4)).await;
    for kind in KINDS {
        let (shop, guest) = kind.add(&runtime, "shop", granted().reuse(300)).await;
        let (_, neighbour) = kind.add(&runtime, "neighbour", granted().reuse(7)).await;
        let (_, by_default) = kind.add(&runtime, "default", granted()).await;
        for round in 0..1_000 {
            assert_eq!(nth(&guest, "pass job; set pages key value").await, round % 300 + 1, "{kind:?}");
            assert_eq!(nth(&neighbour, "nothing").await, round % 7 + 1, "{kind:?}");
        }
        assert_eq!([nth(&by_default, "nothing").await, nth(&by_default, "nothing").await], [1, 1]);
        assert_eq!(call(&neighbour, "get pages key").await.as_deref(), Ok("missing"));
        assert_eq!(shop.usage().calls, 1_000);
    }
}

#[tokio::test]
async fn reused_instance_has_one_policy_and_one_set_of_settings() {
    let runtime = runtime().await;
    for kind in KINDS {
        let tenant = unlisted(&runtime, granted().reuse(OFTEN));
        let guest = kind.load(&tenant).await.unwrap();
        assert_eq!([nth(&guest, "nothing").await, nth(&guest.clone(), "nothing").await], [1, 2]);
        let without_rights = kind.load(&tenant.with_policy(GuestPolicy::default().reuse(OFTEN)).unwrap()).await.unwrap();
        assert!(call(&without_rights, "open job").await.unwrap().contains("Denied"));
        let with_variable = with_settings(&guest, GuestRun::default().env("LANG", "C"));
        assert!(call(&with_variable, "env").await.unwrap().contains("LANG"));
        assert_eq!(nth(&guest, "open job").await, 3);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn reused_instance_serves_one_call_at_a_time() {
    let runtime = runtime().await;
    for kind in KINDS {
        let (tenant, guest) = kind.add(&runtime, "shop", granted().reuse(OFTEN)).await;
        assert_eq!(nth(&guest, "nothing").await, 1);
        let guard = tenant.locks().lock("gate").acquire().await.unwrap();
        let calls = join_all((0..10).map(|_| call(&guest, "pass gate; count")));
        let open = async {
            until("all calls", async || tenant.usage().calls == 11).await;
            guard.release().await.unwrap();
        };
        let mut counts: Vec<_> = tokio::join!(calls, open).0.into_iter().map(Result::unwrap).collect();
        counts.sort();
        assert_eq!(counts.concat(), "1111111112", "{kind:?}");
    }
}

#[tokio::test]
async fn reuse_leaves_no_lock_and_no_claim_behind() {
    let server = Server::start().unwrap();
    let runtime = build(Runtime::builder().store(server.url())).await;
    for kind in KINDS {
        let (tenant, guest) = kind.add(&runtime, "shop", granted().reuse(OFTEN)).await;
        let pages = tenant.caches().cache("pages").open().unwrap();
        assert_eq!(nth(&guest, "open job; keep-caches 1").await, 1);
        assert_eq!(nth(&guest, "hold job").await, 2, "handles that hold nothing can stay");
        runtime.wait_idle().await;
        assert!(!is_held(&runtime, &tenant, "job").await, "{kind:?}");
        assert_eq!(nth(&guest, "claim home").await, 1);
        runtime.wait_idle().await;
        let found = pages.lookup::<String>("home", Duration::ZERO).await.unwrap();
        assert!(matches!(found, bellwether::cache::Found::Vacant(_)), "{kind:?}");
        assert_eq!(nth(&guest, "nothing").await, 1);
    }
}

#[tokio::test]
async fn reuse_never_takes_an_instance_that_failed_or_was_cancelled() {
    let runtime = runtime().await;
    for kind in KINDS {
        let (tenant, guest) = kind.add(&runtime, "shop", granted().reuse(OFTEN)).await;
        for failure in ["panic now", "exit", "allocate 300"] {
            assert_eq!(nth(&guest, "nothing").await, 1, "{kind:?}: before {failure}");
            call(&guest, failure).await.unwrap_err();
        }
        assert_eq!([nth(&guest, "nothing").await, nth(&guest, "be-refused 300").await], [1, 2]);
        for endless in ["sleep", "repeat nothing"] {
            assert_eq!(nth(&guest, "nothing").await, 1, "{kind:?}: before {endless}");
            let commands = format!("hold job; {endless}");
            tokio::select! {
                end = call(&guest, &commands) => panic!("{end:?}"),
                () = until_held(&runtime, &tenant, "job") => {}
            }
            until("the release", async || !is_held(&runtime, &tenant, "job").await).await;
        }
        assert_eq!(nth(&guest, "nothing").await, 1);
    }
}

#[tokio::test]
async fn reuse_never_takes_an_instance_whose_failure_its_caller_ignored() {
    let (_tenant, guest) = Kind::Plugin.add(&runtime().await, "shop", granted().reuse(OFTEN)).await;
    let AnyGuest::Plugin(plugin) = &guest else { panic!("it is no plugin") };
    for failure in ["panic now", "exit"] {
        assert_eq!(nth(&guest, "nothing").await, 1, "before {failure}");
        let call =
            plugin.call(move |script, store| Box::pin(async move { Ok(script.call_perform(store, failure).await.is_err()) }));
        assert!(call.await.unwrap());
    }
    assert_eq!(nth(&guest, "nothing").await, 1);
}

#[tokio::test]
async fn reused_instance_has_a_deadline_for_each_call_and_does_not_wait_for_ever() {
    let runtime = runtime().await;
    let limits = CallLimits::default().deadline(Duration::from_secs(4));
    join_all(KINDS.map(async |kind| {
        let (tenant, guest) = kind.add(&runtime, "shop", within(limits).reuse(OFTEN)).await;
        assert_eq!(nth(&guest, "nothing").await, 1);
        tokio::time::sleep(Duration::from_secs(5)).await;
        assert_eq!(nth(&guest, "nothing").await, 2);
        assert!(matches!(call(&guest, "sleep").await, Err(GuestError::Deadline { .. })));
        assert_eq!(nth(&guest, "nothing").await, 1);
        assert!(tenant.usage().memory > 0, "it counts while it waits");
        until("its end", async || tenant.usage().memory == 0).await;
    }))
    .await;
}

#[tokio::test]
async fn reused_instance_gets_the_quotas_of_a_run_anew_and_ends_its_lines() {
    let runtime = runtime().await;
    for kind in KINDS {
        let policy = within(CallLimits::default().write_bytes(10_000).lock_names(1).output(10)).reuse(OFTEN);
        let lines = Arc::<Mutex<Vec<String>>>::default();
        let printed = Arc::clone(&lines);
        let settings = GuestRun::default().output_lines(move |line| printed.lock().unwrap().push(line.text.to_owned()));
        let guest = with_settings(&kind.add(&runtime, "shop", policy).await.1, settings);
        for count in 1..=3 {
            assert_eq!(nth(&guest, &format!("fill 6000; open job-{count}; say call-{count}")).await, count);
        }
        assert_eq!(*lines.lock().unwrap(), ["call-1", "call-2", "call-3"]);
        assert!(call(&guest, "fill 6000; fill 6000").await.unwrap().contains("`write_bytes`"));
        assert!(call(&guest, "open a; open b").await.unwrap().contains("`lock_names`"));
    }
}

#[tokio::test]
async fn reused_instance_that_leaks_ends_before_its_limits() {
    let runtime = runtime().await;
    let few = CallLimits::default().resources(20);
    let policies = [
        (within(CallLimits::default().memory(16 << 20)), "allocate 1"),
        (with_quotas(|quotas| quotas.memory(16 << 20)), "allocate 1"),
        (within(CallLimits::default().memory(16 << 20)), "keep-fields 20"),
        (within(few), "keep-caches 3"),
        (granted(), "keep-caches 400"),
    ];
    for kind in KINDS {
        for (number, (policy, leak)) in policies.iter().enumerate() {
            let (_, guest) = kind.add(&runtime, &number.to_string(), policy.clone().reuse(OFTEN)).await;
            let mut most = 0;
            for _ in 0..30 {
                most = most.max(nth(&guest, leak).await);
            }
            assert!((2..15).contains(&most), "{kind:?}: {leak}: {most}");
        }
    }
}

#[tokio::test]
async fn idle_instances_give_way_to_other_tenants_and_to_their_own() {
    let runtime = build(Runtime::builder().reserve_instances(1)).await;
    for kind in KINDS {
        let (shop, guest) = kind.add(&runtime, "shop", granted().reuse(OFTEN)).await;
        let (_, neighbour) = kind.add(&runtime, "neighbour", granted().reuse(OFTEN)).await;
        for _ in 0..50 {
            assert_eq!([nth(&guest, "nothing").await, nth(&guest, "nothing").await], [1, 2]);
            assert_eq!((nth(&neighbour, "nothing").await, shop.usage().memory), (1, 0));
        }
    }
    let runtime = self::runtime().await;
    for kind in KINDS {
        let (shop, guest) = kind.add(&runtime, "shop", with_quotas(|quotas| quotas.memory(32 << 20)).reuse(OFTEN)).await;
        assert_eq!([nth(&guest, "allocate 10").await, nth(&guest, "nothing").await], [1, 2]);
        assert_eq!(nth(&kind.load(&shop).await.unwrap(), "allocate 25").await, 1);
        assert_eq!(nth(&guest, "nothing").await, 1);
    }
}

#[tokio::test]
async fn idle_instances_end_with_their_build_their_stages_their_tenant_and_the_runtime() {
    let (runtime, next) = (runtime().await, next_build());
    let mut staying = Vec::new();
    for kind in KINDS {
        let (shop, guest) = kind.add(&runtime, "shop", granted().reuse(OFTEN)).await;
        let sibling = with_settings(&guest, GuestRun::default());
        nth(&sibling, "nothing").await;
        let guard = shop.locks().lock("gate").acquire().await.unwrap();
        let replace = async {
            until("the call", async || shop.usage().calls == 2).await;
            guest.replace(next.clone()).await.unwrap();
            guard.release().await.unwrap();
        };
        assert_eq!(tokio::join!(nth(&guest, "pass gate"), replace).0, 1);
        assert_eq!(shop.usage().memory, 0, "{kind:?}: neither the one that waited nor the one that was in a call is left");
        assert_eq!(call(&guest, "build").await.as_deref(), Ok("build 2"));

        nth(&guest, "nothing").await;
        shop.add_stage("own", compiled("example-lz4"), StageOptions::default()).await.unwrap();
        assert_eq!([nth(&guest, "nothing").await, nth(&guest, "nothing").await], [1, 2]);

        assert_eq!(shop.remove().await.memory, 0);
        assert!(matches!(call(&guest, "nothing").await, Err(GuestError::Closed { .. })));

        let (other, guest) = kind.add(&runtime, "other", granted().reuse(OFTEN)).await;
        nth(&guest, "nothing").await;
        staying.push((other, guest));
    }
    assert!(staying.iter().all(|(tenant, _)| tenant.usage().memory > 0));
    assert_eq!(runtime.shutdown_within(PATIENCE).await.ended_calls, 0);
    assert!(staying.iter().all(|(tenant, _)| tenant.usage().memory == 0));
}

#[tokio::test]
async fn reused_plugin_gives_each_call_a_new_value_of_the_platform_and_start_a_new_instance() {
    let tenant = runtime().await.tenant("shop", granted().reuse(OFTEN)).unwrap();
    let plugin = tenant.load_plugin::<Script>(wasm()).await.unwrap();
    for count in ["1", "2"] {
        let answer = plugin.call(|script, store| {
            let before = std::mem::replace(store.data_mut().own::<u8>(), 7);
            Box::pin(async move { Ok((before, script.call_perform(store, "count").await?)) })
        });
        assert_eq!(answer.await, Ok((0, count.to_owned())));
    }
    let mut started = plugin.start().await.unwrap();
    assert_eq!(super::harness::call_instance(&mut started, "count").await.as_deref(), Ok("1"));
}

#[test]
fn reused_instance_works_on_the_tokio_runtime_of_each_caller() {
    let server = Server::start().unwrap();
    let [first, second] = [(); 2].map(|()| tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap());
    // The connections belong to the second one, because the first is not driven in the end.
    let runtime = second.block_on(build(Runtime::builder().store(server.url())));
    for kind in KINDS {
        let (_, guest) = second.block_on(kind.add(&runtime, "shop", granted().reuse(OFTEN)));
        assert_eq!(first.block_on(nth(&guest, "nothing")), 1);
        assert_eq!(second.block_on(nth(&guest, "set pages key value")), 2);
    }
}
