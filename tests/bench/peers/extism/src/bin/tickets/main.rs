//! The README's service, written for Extism. It sells tickets in [turns](turn), with a thread for each caller.

mod caller;
#[path = "../../../../../src/readme_service/turn.rs"]
mod turn;

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow, bail};
use extism::{CompiledPlugin, CurrentPlugin, Manifest, PTR, Plugin, PluginBuilder, Pool, PoolBuilder, UserData, Wasm};
use redis::io::tcp::TcpSettings;
use redis::{AsyncConnectionConfig, IntoConnectionInfo as _};

use self::caller::{Caller, Connection};
use self::turn::{Sale, Turn};

const USAGE: &str = "the arguments are: STORE PLUGIN new|pool own|shared";

/// The deadline of the README's service.
const TIMEOUT: Duration = Duration::from_secs(5);

/// One for each caller. The default is one for each core, but an instance is taken while it waits for Redis.
const POOL_SIZE: usize = 64;

/// Host functions get this from their call. As `UserData`, all threads would share one mutex.
type CallContext = Arc<Mutex<Caller>>;

enum Instances {
    New(Box<CompiledPlugin>),
    Pool(Pool),
}

fn main() -> Result<()> {
    let [_, store, plugin, instances, connections] = &std::env::args().collect::<Vec<_>>()[..] else { bail!(USAGE) };
    let compiled = compile(plugin)?;
    let instances = match instances.as_str() {
        "new" => Instances::New(Box::new(compiled)),
        "pool" => {
            Instances::Pool(PoolBuilder::new().with_max_instances(POOL_SIZE).build(move || Plugin::new_from_compiled(&compiled)))
        }
        _ => bail!(USAGE),
    };
    let client =
        redis::Client::open(store.as_str().into_connection_info()?.set_tcp_settings(TcpSettings::default().set_nodelay(true)))?;
    let (runtime, config) = (tokio::runtime::Runtime::new()?, AsyncConnectionConfig::new().set_response_timeout(Some(TIMEOUT)));
    let shared = runtime.block_on(client.get_multiplexed_async_connection_with_config(&config))?;
    let connect = || match connections.as_str() {
        "shared" => Ok(Connection::Shared(shared.clone(), runtime.handle().clone())),
        "own" => {
            let connection = client.get_connection()?;
            connection.set_read_timeout(Some(TIMEOUT))?;
            Ok(Connection::Own(Box::new(connection)))
        }
        _ => bail!(USAGE),
    };

    let mut callers = Vec::new();
    while let Some(turn) = Turn::read()? {
        while callers.len() < turn.shows.len() {
            callers.push(Arc::new(Mutex::new(Caller::new(connect()?))));
        }
        let sell = |caller, show| {
            let mut sales = Vec::new();
            while turn.goes_on() {
                sales.push(turn.sale(Instant::now(), instances.sell(caller, show)?));
            }
            Ok(sales)
        };
        let sales: Result<Vec<Vec<Sale>>> = std::thread::scope(|scope| {
            let threads: Vec<_> =
                callers.iter().zip(&turn.shows).map(|(caller, show)| scope.spawn(move || sell(caller, show))).collect();
            threads.into_iter().map(|thread| thread.join().map_err(|_| anyhow!("a caller panicked"))?).collect()
        });
        turn::reply(&sales?);
    }
    Ok(())
}

impl Instances {
    fn sell(&self, caller: &CallContext, show: &str) -> Result<u32> {
        let call = |plugin: &mut Plugin| plugin.call_with_host_context("sell", show, Arc::clone(caller));
        let price = match self {
            Self::New(compiled) => call(&mut Plugin::new_from_compiled(compiled)?),
            Self::Pool(pool) => pool.with_plugin(TIMEOUT, call).and_then(|price| price.context("no instance was free in time")),
        };
        // A plugin that traps must not keep its lock.
        let released = with(caller, Caller::release);
        price.and_then(|price| released.map(|()| price))
    }
}

fn compile(file: &str) -> Result<CompiledPlugin> {
    // The pooling allocator makes new instances cheaper. The library uses it too.
    let (mut config, mut slots) = (wasmtime::Config::new(), wasmtime::PoolingAllocationConfig::new());
    slots.linear_memory_keep_resident(2 << 20).table_keep_resident(64 << 10).pagemap_scan(wasmtime::Enabled::Auto);
    config.allocation_strategy(slots);
    // Each instance gets a copy of the manifest, so that has the file's name and not its bytes.
    PluginBuilder::new(Manifest::new([Wasm::file(file)]).with_timeout(TIMEOUT))
        .with_wasmtime_config(config)
        .with_function("get", [PTR], [PTR], UserData::new(()), |plugin, inputs, outputs, _| {
            let value = with(&context(plugin)?, |caller| caller.get(plugin.memory_get_val(&inputs[0])?))?;
            plugin.memory_set_val(&mut outputs[0], value)
        })
        .with_function("acquire", [PTR], [], UserData::new(()), |plugin, inputs, _, _| {
            let patience = plugin.time_remaining().unwrap_or(TIMEOUT);
            with(&context(plugin)?, |caller| caller.acquire(plugin.memory_get_val(&inputs[0])?, patience))
        })
        .with_function("swap", [PTR; 3], [PTR], UserData::new(()), |plugin, inputs, outputs, _| {
            let (key, old): (String, Vec<u8>) = (plugin.memory_get_val(&inputs[0])?, plugin.memory_get_val(&inputs[1])?);
            let is_written = with(&context(plugin)?, |caller| caller.swap(&key, &old, plugin.memory_get_val(&inputs[2])?))?;
            plugin.memory_set_val(&mut outputs[0], u32::from(is_written))
        })
        .with_function("release", [], [], UserData::new(()), |plugin, _, _, _| with(&context(plugin)?, Caller::release))
        .compile()
}

fn context(plugin: &mut CurrentPlugin) -> Result<CallContext> {
    plugin.host_context().cloned()
}

fn with<T>(caller: &CallContext, work: impl FnOnce(&mut Caller) -> Result<T>) -> Result<T> {
    work(&mut *caller.lock().map_err(|_| anyhow!("a host function panicked"))?)
}
