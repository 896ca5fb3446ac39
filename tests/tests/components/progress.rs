//! Plugins with a deadline are served after a slow query, and during an import. Two hosts have two tenants on a cluster.
//!
//! Calls arrive on a stepped clock. On the real one, a busy machine would give this thread less CPU time than they need. No call could
//! then finish its query, and all calls wait for that one query.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::time::Duration;

use bellwether::runtime::{Host, Plugin, Tenant};
use bellwether::wasmtime::component::HasSelf;
use bellwether::{CallLimits, Runtime};
use bellwether_tests::Cluster;
use futures_util::future::{join_all, select};
use tokio::time::sleep;

use crate::compiled::{code_cache, compiled};
use crate::fixtures::within;
use crate::stepped_clock::timed;

#[allow(missing_docs, unreachable_pub, clippy::pedantic, reason = "generated code")]
mod wit {
    bellwether::wasmtime::component::bindgen!({
        inline: "package test:pages; world pages {
            import query: func(page: string) -> u64;
            export look-up: func(page: string) -> result<u64, string>;
        }",
        imports: { default: async },
        exports: { default: async },
    });
}
bellwether::plugin_world!(wit::Pages, wit::PagesPre);

const DEADLINE: Duration = Duration::from_secs(5);
const GAP: Duration = Duration::from_millis(100);
const TENANTS: [&str; 2] = ["north", "south"];

/// How often each page was queried.
static QUERIES: Mutex<BTreeMap<String, u64>> = Mutex::new(BTreeMap::new());
static VERSION: AtomicU64 = AtomicU64::new(0);

#[derive(Default)]
struct Database;

impl wit::PagesImports for Database {
    async fn query(&mut self, page: String) -> u64 {
        let (version, is_report) = (VERSION.load(SeqCst), page.starts_with("report"));
        let count = *QUERIES.lock().unwrap().entry(page).and_modify(|count| *count += 1).or_insert(1);
        let time = match (is_report, count) {
            (true, 1) => 2 * DEADLINE,
            (true, _) => DEADLINE / 3,
            (false, _) => 2 * GAP,
        };
        sleep(time).await;
        version
    }
}

struct Site {
    _runtimes: Vec<Runtime>,
    plugins: Vec<(Tenant, Plugin<wit::Pages>)>,
    _cluster: Cluster,
}

impl Site {
    async fn start() -> Self {
        let component = std::fs::read(compiled("test-pages")).unwrap();
        let (cluster, mut runtimes, mut plugins) = (Cluster::start_without_replicas().unwrap(), Vec::new(), Vec::new());
        for _ in 0..2 {
            let runtime = Runtime::builder().store(cluster.url().as_str()).code_cache(code_cache()).build().await.unwrap();
            let functions = runtime
                .platform_functions(|linker| wit::Pages::add_to_linker::<_, HasSelf<Database>>(linker, Host::own))
                .unwrap();
            for name in TENANTS {
                let tenant = runtime.tenant(name, within(CallLimits::default().deadline(DEADLINE))).unwrap();
                let plugin = tenant.load_plugin_with(&functions, &component[..]).await.unwrap();
                plugins.push((tenant, plugin));
            }
            runtimes.push(runtime);
        }
        Self { _runtimes: runtimes, plugins, _cluster: cluster }
    }

    /// Hosts and tenants alternate with the number of the call.
    async fn read(&self, call: u32, page: &str) -> Result<u64, String> {
        let (plugin, page) = (&self.plugins[call as usize % 4].1, format!("{page} {}", TENANTS[call as usize % 2]));
        let called = plugin.call(move |pages, store| Box::pin(async move { pages.call_look_up(store, &page).await })).await;
        called.map_err(|error| error.to_string())?
    }
}

#[tokio::test]
async fn plugins_are_served_again_after_one_slow_query() {
    let site = Site::start().await;
    let reads = join_all((0..120).map(async |call| {
        sleep(call * GAP).await;
        site.read(call, "report").await
    }));
    let (pages, _) = timed(reads).await;
    assert!(pages[0].is_err() && pages[60..].iter().all(Result::is_ok), "{pages:?}");
    assert_eq!(TENANTS.map(|name| QUERIES.lock().unwrap()[&format!("report {name}")]), [2, 2]);
}

#[tokio::test]
async fn plugins_get_current_values_during_an_import() {
    let (site, announced) = (Site::start().await, AtomicU64::new(0));
    let import = async {
        loop {
            let version = VERSION.fetch_add(1, SeqCst) + 1;
            for (tenant, _) in &site.plugins[..2] {
                tenant.caches().cache("pages").open().unwrap().invalidate_tag("products").await.unwrap();
            }
            announced.store(version, SeqCst);
            sleep(GAP).await;
        }
    };
    let reads = join_all((0..200).map(async |call| {
        sleep(call * GAP / 3).await;
        let oldest = announced.load(SeqCst);
        let version = site.read(call, "home").await;
        assert!(version.as_ref().is_ok_and(|version| *version >= oldest), "call {call} got {version:?} after {oldest}");
    }));
    timed(select(pin!(import), reads)).await;
}
