//! A host with its own linker and store data, like that of an embedder.

use bellwether::guest::{BellwetherCtx, BellwetherCtxView, BellwetherView, add_to_linker};
use bellwether::runtime::{GuestLimiter, GuestMeter};
use bellwether::store::memory::MemoryStore;
use bellwether::{Caches, Locks};
use std::sync::Arc;
use wasmtime::component::{Component, Linker, ResourceTable};
use wasmtime::{Config, Engine, OptLevel, RegallocAlgorithm, Store};
use wasmtime_wasi::p2::pipe::MemoryOutputPipe;
use wasmtime_wasi::{WasiCtx, WasiCtxView, WasiView};

use super::*;

struct State {
    table: ResourceTable,
    wasi: WasiCtx,
    bellwether: BellwetherCtx,
}

impl WasiView for State {
    fn ctx(&mut self) -> WasiCtxView<'_> {
        WasiCtxView { ctx: &mut self.wasi, table: &mut self.table }
    }
}

impl BellwetherView for State {
    fn bellwether(&mut self) -> BellwetherCtxView<'_> {
        BellwetherCtxView { ctx: &mut self.bellwether, table: &mut self.table }
    }
}

/// Runs the guest `probe` with this context, and returns what it has printed.
pub(crate) async fn run_embedded(bellwether: BellwetherCtx, args: &str) -> String {
    static COMPONENT: LazyLock<Component> = LazyLock::new(|| {
        let mut config = Config::new();
        // The code cache has nothing for this engine, so it compiles in the quickest way.
        config.cranelift_opt_level(OptLevel::None).cranelift_regalloc_algorithm(RegallocAlgorithm::SinglePass);
        Component::from_file(&Engine::new(config.wasm_component_model_async(true)).unwrap(), &*PROBE).unwrap()
    });
    let mut linker = Linker::<State>::new(COMPONENT.engine());
    wasmtime_wasi::p2::add_to_linker_async(&mut linker).unwrap();
    wasmtime_wasi::p3::add_to_linker(&mut linker).unwrap();
    add_to_linker(&mut linker).unwrap();

    let (args, stdout) = (args.split_whitespace().collect::<Vec<_>>(), MemoryOutputPipe::new(4096));
    let wasi = WasiCtx::builder().arg("probe").args(&args).stdout(stdout.clone()).build();
    let mut store = Store::new(COMPONENT.engine(), State { table: ResourceTable::new(), wasi, bellwether });
    let command = wasmtime_wasi::p3::bindings::Command::instantiate_async(&mut store, &COMPONENT, &linker).await.unwrap();
    let end = store.run_concurrent(async |store| command.wasi_cli_run().call_run(store).await).await;
    assert_eq!(end.unwrap().unwrap(), Ok(()));
    String::from_utf8(stdout.contents().into()).unwrap()
}

#[test]
fn locks_and_caches_can_be_added_beside_another_keyvalue() {
    let mut linker = Linker::<State>::new(&Engine::new(Config::new().wasm_component_model_async(true)).unwrap());
    let mut own = linker.instance("wasi:keyvalue/store@0.2.0-draft").unwrap();
    own.resource("bucket", wasmtime::component::ResourceType::host::<()>(), |_, _| Ok(())).unwrap();
    assert!(add_to_linker(&mut linker.clone()).is_err());
    bellwether::guest::add_locks_and_caches_to_linker(&mut linker).unwrap();
    let guest = r#"(component (import "bellwether:sync/lock@1.4.0" (instance (export "lock" (type (sub resource))))))"#;
    assert!(linker.instantiate_pre(&Component::new(linker.engine(), wat::parse_str(guest).unwrap()).unwrap()).is_ok());
}

#[tokio::test]
async fn bellwether_interfaces_can_be_added_to_any_linker() {
    let memory = Arc::new(MemoryStore::new());
    let (locks, caches) = (Locks::new(memory.clone()), Caches::new(memory));
    let bellwether = BellwetherCtx::with_limits(locks, &caches, Grant::all(), &CallLimits::default());
    run_embedded(bellwether, "cache set mine key value").await;
    assert_eq!(caches.cache("mine").open().unwrap().get::<String>("key").await.unwrap().as_deref(), Some("value"));
}

struct Limited {
    meter: GuestMeter,
}

/// Runs `main` of a core module in a store of the platform's own.
async fn run_limited(limits: CallLimits, body: &str) -> Result<(), GuestError> {
    let engine = Engine::new(Config::new().epoch_interruption(true)).unwrap();
    let text = format!("(module (memory 1) (func (export \"main\") {body}))");
    let module = wasmtime::Module::new(&engine, wat::parse_str(text).unwrap()).unwrap();
    let limiter = GuestLimiter::new(&engine).unwrap();
    let store = Store::new(&engine, Limited { meter: GuestMeter::with_limits(&limits) });
    let end = limiter.run(
        "main.wasm",
        store,
        |state| &mut state.meter,
        |store| {
            Box::pin(async move {
                let instance = wasmtime::Instance::new_async(&mut *store, &module, &[]).await?;
                instance.get_typed_func::<(), ()>(&mut *store, "main")?.call_async(store, ()).await
            })
        },
    );
    let end = end.await.map(drop);
    limiter.wait_idle().await;
    end
}

#[tokio::test]
async fn platform_with_its_own_linker_applies_the_same_limits() {
    let limits = CallLimits::default().deadline(Duration::from_millis(200)).memory(1 << 20);
    assert_eq!(run_limited(limits, "").await, Ok(()));
    let looping = run_limited(limits, "(loop br 0)").await;
    assert!(matches!(&looping, Err(GuestError::Deadline { guest, .. }) if guest == "main.wasm"), "{looping:?}");
    let growing = run_limited(limits, "(if (i32.eq (memory.grow (i32.const 16)) (i32.const -1)) (then unreachable))").await;
    assert!(matches!(growing, Err(GuestError::Memory { max: 1_048_576, .. })), "{growing:?}");
}
