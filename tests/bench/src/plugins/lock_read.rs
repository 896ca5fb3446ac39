//! `plugin-lock-read*`: a tenant's plugin takes a lock and reads an entry through a serializer component, compared with the same
//! natively.
//!
//! The reference has no tenant, and opens its cache once. Neither side has a compressor, whose time would hide the difference.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use bellwether::cache::{CacheSettings, StageChoice};
use bellwether::guest::Grant;
use bellwether::runtime::{Plugin, StageOptions};
use bellwether::stage::Stages;
use bellwether::{Cache, GuestPolicy, Runtime};
use bellwether_tests::Cluster;

use self::cart::{CARTS, Item};
use super::msgpack::MessagePack;
use crate::document::document;
use crate::measure::{Figure, median};
use crate::pinned;
use crate::report::Report;

#[path = "../../components/plugin/src/cart.rs"]
mod cart;

#[allow(missing_docs, unreachable_pub, clippy::pedantic, reason = "generated code")]
mod wit {
    bellwether::wasmtime::component::bindgen!({ path: "components/plugin/wit", exports: { default: async } });
}
bellwether::plugin_world!(wit::Shop, wit::ShopPre);

/// The most callers. Each has a customer of its own, so none waits for a lock.
const CALLERS: usize = 64;

/// How many calls an instance serves, as in the cases of HTTP.
const REUSE: u32 = 128;

const SERIALIZER: &str = "msgpack";

/// A way to call the plugin.
struct Case {
    /// The end of its name.
    suffix: &'static str,
    callers: usize,
    /// The calls of each caller in a round.
    calls: usize,
    reuse: u32,
}

const CASES: [Case; 4] = [
    Case { suffix: "", callers: 1, calls: 512, reuse: REUSE },
    Case { suffix: "-no-reuse", callers: 1, calls: 256, reuse: 1 },
    Case { suffix: "-64", callers: CALLERS, calls: 128, reuse: REUSE },
    Case { suffix: "-64-no-reuse", callers: CALLERS, calls: 32, reuse: 1 },
];

/// Measures the selected cases. `plugin` is the component `bench-plugin`, and `example-msgpack` is beside it.
pub(crate) async fn run(url: &str, plugin: &Path, rounds: usize, report: &mut Report) -> Result<()> {
    const CLUSTER: &str = "plugin-lock-read-cluster";
    measure("plugin-lock-read", url, plugin, rounds, report).await?;
    pinned::run(url, async || measure("plugin-lock-read-pinned", url, plugin, rounds, report).await)?;
    if CASES.iter().any(|case| report.wants(&format!("{CLUSTER}{}", case.suffix))) {
        let cluster = Cluster::start()?;
        measure(CLUSTER, &cluster.url(), plugin, rounds, report).await?;
    }
    Ok(())
}

async fn measure(prefix: &str, url: &str, plugin: &Path, rounds: usize, report: &mut Report) -> Result<()> {
    for case in &CASES {
        let name = format!("{prefix}{}", case.suffix);
        if !report.wants(&name) {
            continue;
        }
        let (runtime, plugin) = case.load(url, plugin).await?;
        let native = Arc::new(Native::open(url).await?);
        let (mut ours, mut theirs) = (Vec::new(), Vec::new());
        // The first round warms both up.
        for _ in 0..=rounds * 2 {
            ours.push(case.round(&plugin, call_plugin).await?);
            theirs.push(case.round(&native, Native::total).await?);
        }
        runtime.wait_idle().await;
        let calls = case.callers * case.calls;
        #[allow(clippy::cast_precision_loss, reason = "a count of calls")]
        let per_second = |times: &mut [Duration]| calls as f64 / median(&mut times[1..]).as_secs_f64();
        let figure = Figure::new(name, "1/s", (per_second(&mut ours), per_second(&mut theirs)), rounds * 2 * calls);
        report.print(&figure.against("the same natively").goal("none"))?;
    }
    Ok(())
}

impl Case {
    async fn load(&self, url: &str, plugin: &Path) -> Result<(Runtime, Arc<Plugin<wit::Shop>>)> {
        let builder = Runtime::builder().store(url);
        let runtime = builder.cache_defaults(CacheSettings::default().compressor(StageChoice::None)).build().await?;
        let tenant = runtime.tenant("shop", GuestPolicy::default().grant(Grant::all()).reuse(self.reuse))?;
        let serializer = plugin.with_file_name("example_msgpack.wasm");
        tenant.add_stage(SERIALIZER, serializer, StageOptions::default().by_default(true)).await?;
        fill(&tenant.caches().cache(CARTS).open()?).await?;
        Ok((runtime, Arc::new(tenant.load_plugin(plugin).await?)))
    }

    /// Returns the time of all calls of a round. Each has to return the total of its own customer.
    async fn round<S, F>(&self, subject: &Arc<S>, call: fn(Arc<S>, String) -> F) -> Result<Duration>
    where
        S: Send + Sync + 'static,
        F: Future<Output = Result<u64>> + Send + 'static,
    {
        let totals = (0..self.callers).map(|caller| Ok(cart::total(&cart_of(caller)?))).collect::<Result<Arc<[_]>>>()?;
        let subject = Arc::clone(subject);
        let checked = move |caller: usize| {
            let (total, expected) = (call(Arc::clone(&subject), customer(caller)), totals[caller]);
            async move {
                let total = total.await?;
                ensure!(total == expected, "a cart of {expected} was read as one of {total}");
                Ok(())
            }
        };
        pinned::by_tasks(self.callers, self.calls, checked).await
    }
}

async fn call_plugin(plugin: Arc<Plugin<wit::Shop>>, customer: String) -> Result<u64> {
    let total = bellwether::call!(plugin, call_total(&customer)).await?;
    total.map_err(anyhow::Error::msg)
}

/// The reference.
struct Native {
    locks: bellwether::lock::Locks,
    carts: Cache,
}

impl Native {
    async fn open(url: &str) -> Result<Self> {
        let stages = Stages::builtin().with_serializer(SERIALIZER, Arc::new(MessagePack))?;
        let runtime = Runtime::builder().store(url).native_stages(stages).build().await?;
        let carts = runtime.caches().cache(CARTS).serializer(SERIALIZER).compressor(StageChoice::None).open()?;
        fill(&carts).await?;
        Ok(Self { locks: runtime.locks(), carts })
    }

    async fn total(self: Arc<Self>, customer: String) -> Result<u64> {
        let guard = self.locks.lock(&customer).acquire().await?;
        let cart: Vec<Item> = self.carts.get(&customer).await?.unwrap_or_default();
        guard.release().await?;
        Ok(cart::total(&cart))
    }
}

fn customer(caller: usize) -> String {
    format!("customer-{caller}")
}

/// A cart of 1 KiB as JSON, with a total that no other has.
fn cart_of(caller: usize) -> Result<Vec<Item>> {
    let cart: Vec<Item> = serde_json::from_slice(&document(1024))?;
    Ok(cart.into_iter().map(|item| Item { price: item.price + caller as u64, ..item }).collect())
}

async fn fill(carts: &Cache) -> Result<()> {
    ensure!(carts.stage(bellwether::error::StageKind::Serializer) == SERIALIZER, "the carts have another serializer");
    for caller in 0..CALLERS {
        carts.set(&customer(caller), &cart_of(caller)?, Some(Duration::from_hours(1))).await?;
    }
    Ok(())
}
