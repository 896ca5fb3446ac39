//! What the functions of a platform see of any guest, and which builds it accepts.

use std::io;
use std::sync::atomic::{AtomicU32, Ordering::SeqCst};
use std::sync::{Arc, LazyLock, Mutex};
use std::time::Duration;

use bellwether::error::{Invalid, Limit};
use bellwether::runtime::{CallLimits, Caller, ComponentDigest, Host, PlatformError, Plugins};
use bellwether::wasmtime::component::ResourceType;
use bellwether::{Error, GuestRun, Runtime};
use bytes::Bytes;
use wasm_encoder::{
    ComponentExportKind, ComponentImportSection, ComponentInstanceSection, ComponentSection as _, ComponentSectionId,
    ComponentTypeRef, ComponentTypeSection, ComponentValType, PrimitiveValType, RawSection, TypeBounds,
};
use wasmparser::{Validator, WasmFeatures};

use super::harness::{DAY, KINDS, Kind, SERVED, Script, runtime, until, wasm, with_quotas};
use crate::compiled::compiled_bytes;
use crate::fixtures::{granted, within};

/// What a start does, by the answer of the platform.
const RETURN: u32 = 0;
const TRAP: u32 = 1;
const LOOP: u32 = 2;
/// The platform gives an error in place of an answer.
const FAIL: u32 = 3;

const START: &str = r#"(component
    (import "begin" (func $begin (result u32)))
    (core func $lowered (canon lower (func $begin)))
    (core module $m
        (import "" "begin" (func $begin (result i32)))
        (func $start (block (block (block (br_table 2 1 0 (call $begin))) (loop (br 0))) unreachable))
        (start $start))
    (core instance (instantiate $m (with "" (instance (export "begin" (func $lowered)))))))"#;

/// The guest of all kinds with a resource of the platform, and with a start that calls the platform's `begin`.
pub(crate) static ASKING: LazyLock<Bytes> = LazyLock::new(|| {
    let mut bytes = wasm().to_vec();
    let known = Validator::new_with_features(WasmFeatures::all()).validate_all(&bytes).unwrap();
    let known = known.as_ref();
    let mut types = ComponentTypeSection::new();
    types.function().params::<_, ComponentValType>([]).result(Some(PrimitiveValType::U32.into()));
    types.append_to_component(&mut bytes);
    ComponentImportSection::new()
        .import("begin", ComponentTypeRef::Func(known.component_type_count()))
        .import("account", ComponentTypeRef::Type(TypeBounds::SubResource))
        .append_to_component(&mut bytes);
    RawSection { id: ComponentSectionId::Component.into(), data: &wat::parse_str(START).unwrap() }
        .append_to_component(&mut bytes);
    ComponentInstanceSection::new()
        .instantiate(known.component_count(), [("begin", ComponentExportKind::Func, known.component_function_count())])
        .append_to_component(&mut bytes);
    compiled_bytes(bytes).into()
});

#[derive(Default)]
pub(crate) struct Platform {
    answer: AtomicU32,
    callers: Mutex<Vec<Caller>>,
}

pub(crate) fn platform(runtime: &Runtime) -> (Arc<Platform>, Plugins) {
    let platform = Arc::<Platform>::default();
    let theirs = Arc::clone(&platform);
    let plugins = runtime.platform_functions(|linker| {
        linker.root().resource("account", ResourceType::host::<u8>(), |_, _| Ok(()))?;
        linker.root().func_wrap("begin", move |_, (): ()| {
            theirs.callers.lock().unwrap().push(Caller::current().unwrap());
            match theirs.answer.load(SeqCst) {
                FAIL => Err(PlatformError::new(io::Error::from(io::ErrorKind::TimedOut)).into()),
                answer => Ok((answer,)),
            }
        })
    });
    (platform, plugins.unwrap())
}

#[tokio::test]
async fn any_guest_tells_its_caller_to_the_platform_while_it_starts_and_in_its_lines() {
    let runtime = runtime().await;
    let (platform, plugins) = platform(&runtime);
    for kind in KINDS {
        let id = &*format!("{kind:?}");
        let guest = kind.load_with(&runtime.tenant(id, granted()).unwrap(), &plugins, ASKING.clone()).await.unwrap();
        let (printed, lines) = std::sync::mpsc::channel();
        for _ in 0..2 {
            let printed = printed.clone();
            let run = GuestRun::default().output_lines(move |line| printed.send(line.call).unwrap_or_default());
            guest.call_with("print", run).await.unwrap();
        }
        let callers = std::mem::take(&mut *platform.callers.lock().unwrap());
        let name = if matches!(kind, Kind::Served) { SERVED } else { "component" };
        assert!(callers.iter().all(|caller| (caller.tenant(), caller.guest()) == (id, name)), "{callers:?}");
        let [trial, first, second] = <[_; 3]>::try_from(callers).unwrap().map(|caller| caller.call());
        let mut lines: Vec<_> = lines.try_iter().collect();
        lines.dedup();
        assert!(trial < first && lines == [first, second], "{kind:?}: {lines:?}");
    }
    assert_eq!(Caller::current(), None);
}

/// The starts of all instances, and those of one.
#[derive(Clone, Default)]
struct Starts {
    all: Arc<AtomicU32>,
    own: u32,
}

fn counting_starts(runtime: &Runtime) -> (Arc<AtomicU32>, Plugins) {
    let starts = Starts::default();
    let plugins = runtime.platform_functions_with_state(starts.clone(), |linker, state| {
        linker.root().resource("account", ResourceType::host::<u8>(), |_, _| Ok(()))?;
        linker.root().func_wrap("begin", move |mut store, (): ()| {
            let starts = state(store.data_mut());
            starts.all.fetch_add(1, SeqCst);
            starts.own += 1;
            Ok((if starts.own == 1 { RETURN } else { TRAP },))
        })
    });
    (starts.all, plugins.unwrap())
}

#[tokio::test]
async fn any_guest_has_a_clone_of_the_state_of_its_own_functions_in_each_start() {
    let runtime = runtime().await;
    let tenant = runtime.tenant("shop", granted()).unwrap();
    let platforms = KINDS.map(|kind| (kind, counting_starts(&runtime)));
    for (kind, (starts, plugins)) in &platforms {
        let guest = kind.load_with(&tenant, plugins, ASKING.clone()).await.unwrap();
        guest.answers("nothing", "ok").await;
        guest.replace(ASKING.clone()).await.unwrap();
        guest.answers("nothing", "ok").await;
        assert_eq!(starts.load(SeqCst), 4, "{kind:?}: two trial starts and two calls");
    }
    let (starts, plugins) = counting_starts(&runtime);
    let _warm = tenant.load_plugin_with::<Script>(&plugins, ASKING.clone()).await.unwrap().keep_warm(2);
    until("the trial start and two warm ones", async || starts.load(SeqCst) == 3).await;
}

#[tokio::test]
async fn reuse_keeps_the_state_of_the_platform_with_the_handles() {
    let runtime = runtime().await;
    let (tenant, (starts, plugins)) = (runtime.tenant("shop", granted().reuse(10)).unwrap(), counting_starts(&runtime));
    let plugin = tenant.load_plugin_with::<Script>(&plugins, ASKING.clone()).await.unwrap();
    for expected in [2, 3] {
        let own = plugin.call(|_, store| {
            assert!(store.data_mut().platform_state::<u32>().is_none());
            let starts = store.data_mut().platform_state::<Starts>().unwrap();
            starts.own += 1;
            Box::pin(std::future::ready(Ok(starts.own)))
        });
        assert_eq!(own.await, Ok(expected));
    }
    assert_eq!(starts.load(SeqCst), 2, "the trial start and one instance");
}

#[tokio::test]
async fn any_guest_keeps_its_build_if_the_new_one_does_not_start() {
    let runtime = runtime().await;
    let (platform, plugins) = platform(&runtime);
    for kind in KINDS {
        let id = &*format!("{kind:?}");
        let tenant = runtime.tenant(id, within(CallLimits::default().deadline(Duration::from_millis(200))));
        let tenant = tenant.unwrap();
        let guest = kind.load_with(&tenant, &plugins, wasm()).await.unwrap();
        for (answer, cause) in [(TRAP, "unreachable"), (LOOP, "`deadline`")] {
            platform.answer.store(answer, SeqCst);
            let loaded = kind.load_with(&tenant, &plugins, ASKING.clone()).await.map(drop);
            for why in [loaded, guest.replace(ASKING.clone()).await].map(Result::unwrap_err) {
                let has_all = [&format!("{id:?}"), "does not start", cause].iter().all(|part| why.to_string().contains(part));
                assert!(has_all && matches!(why, Error::Invalid(Invalid::Component { .. })), "{kind:?}: {why}");
            }
        }
        platform.answer.store(RETURN, SeqCst);
        for policy in
            [with_quotas(|quotas| quotas.memory(1 << 16)), with_quotas(|quotas| quotas.processor_time(Duration::ZERO, DAY))]
        {
            tenant.set_policy(policy).unwrap();
            assert!(matches!(guest.replace(ASKING.clone()).await, Err(Error::Limit(Limit::Quota(_)))), "{kind:?}");
        }
        tenant.set_policy(granted()).unwrap();
        platform.answer.store(TRAP, SeqCst);
        guest.answers("nothing", "ok").await;
        assert_eq!((guest.digest(), tenant.usage().calls), (ComponentDigest::of(&wasm()), 1));

        platform.answer.store(RETURN, SeqCst);
        guest.replace(ASKING.clone()).await.unwrap();
        assert_eq!(guest.digest(), ComponentDigest::of(&ASKING));
    }
}

#[tokio::test]
async fn reuse_never_lets_a_handle_outlive_the_objects_of_the_platform() {
    type Objects = fn(&mut Host) -> &mut u32;
    let runtime = runtime().await;
    let (tenant, (_, plugins)) = (runtime.tenant("shop", granted().reuse(10)).unwrap(), platform(&runtime));
    // In its second call: how many calls the instance has had, and how many the platform's value.
    let cases: [(Bytes, Objects, _); 3] =
        [(ASKING.clone(), Host::own, ("1", 1)), (ASKING.clone(), Host::kept, ("2", 2)), (wasm(), Host::own, ("2", 1))];
    for (wasm, objects, expected) in cases {
        let plugin = tenant.load_plugin_with::<Script>(&plugins, wasm).await.unwrap();
        let call = || {
            plugin.call(move |script, store| {
                *objects(store.data_mut()) += 1;
                Box::pin(async move { Ok((script.call_perform(&mut *store, "count").await?, *objects(store.data_mut()))) })
            })
        };
        call().await.unwrap();
        let (calls, uses) = call().await.unwrap();
        assert_eq!((calls.as_str(), uses), expected);
    }
}

#[tokio::test]
async fn error_of_the_platform_reaches_the_caller_with_its_type() {
    let runtime = runtime().await;
    let (tenant, (platform, plugins)) = (runtime.tenant("shop", granted()).unwrap(), platform(&runtime));
    for kind in KINDS {
        let guest = kind.load_with(&tenant, &plugins, ASKING.clone()).await.unwrap();
        platform.answer.store(FAIL, SeqCst);
        let why = guest.call("nothing").await.unwrap_err();
        assert_eq!(why.platform_error().map(io::Error::kind), Some(io::ErrorKind::TimedOut), "{kind:?}: {why}");
        assert!(why.platform_error::<Error>().is_none() && why.to_string().ends_with("timed out"), "{why}");
        platform.answer.store(RETURN, SeqCst);
    }
}
