//! `sdk-*-serializer-*` and `sdk-*-call`: what an author in Python or TypeScript uses besides the calls of the SDK.
//!
//! The serializers are those of `bellwether new`, unchanged. A native cache on Redis reads and writes 100 records through them, and the
//! reference is the built-in serializer. A call is `bellwether call` of the README's plugin with a warm code cache, which `dev` pays at each
//! edit. Its reference is the same for the plugin in Rust.

use std::path::Path;
use std::process::Stdio;

use anyhow::{Context as _, Result, ensure};
use bellwether::cache::Caches;
use bellwether::stage::Stages;
use bellwether::stage::component::{StageEngine, StageEngineOptions, StageLimits};
use bellwether::store::StoreBuilder;
use serde::{Deserialize, Serialize};
use tokio::process::Command;

use crate::interpreters::timed;
use crate::measure::{Figure, in_turn_async};
use crate::report::Report;
use crate::sdk::{Bench, MISSING};

/// Each language with its goals for a `get` and a `set`.
const SERIALIZERS: [(&str, [&str; 2]); 2] = [("python", ["≤ 16 ×", "≤ 76 ×"]), ("typescript", ["≤ 25 ×", "≤ 25 ×"])];

/// The calls of the program in a round. The system counts CPU time in steps of 10 ms.
const CALLS: u32 = 3;

/// As in `handlers/values.py`.
#[derive(Serialize, Deserialize, PartialEq)]
struct Product {
    id: u32,
    name: String,
    price: f64,
    in_stock: bool,
    tags: [String; 2],
    note: Option<String>,
}

impl Bench<'_> {
    /// Measures the selected cases.
    pub(crate) async fn tools(&self, report: &mut Report) -> Result<()> {
        for (language, goals) in SERIALIZERS {
            let cases = ["get", "set"].map(|call| format!("sdk-{language}-serializer-{call}"));
            match self.guest(&format!("{language}-serializer")).filter(|_| cases.iter().any(|case| report.wants(case))) {
                Some(component) => self.serializer(&component, cases, goals, report).await?,
                None => cases.iter().for_each(|case| report.skip(case, &MISSING)),
            }
            let case = format!("sdk-{language}-call");
            match self.guest(&format!("{language}-tickets")).filter(|_| report.wants(&case)) {
                Some(plugin) => report.print(&self.warm_call(case, &plugin).await?)?,
                None => report.skip(&case, &MISSING),
            }
        }
        Ok(())
    }

    async fn serializer(
        &self,
        component: &Path,
        [get, set]: [String; 2],
        goals: [&'static str; 2],
        report: &mut Report,
    ) -> Result<()> {
        const CALLS: usize = 30;
        let engine = StageEngine::new(&StageEngineOptions::default())?;
        let stage = engine.load("own", &std::fs::read(component)?, StageLimits::default())?;
        let stages = Stages::builtin().with_serializer("own", stage.serializer().context("the component has no serializer")?)?;
        let caches = Caches::new(StoreBuilder::new(self.url).open().await?).with_stages(stages);
        let (ours, theirs) = (caches.cache(&get).serializer("own").open()?, caches.cache("built-in").open()?);
        let products: Vec<_> = (0..100).map(product).collect();
        let write = async |cache: &bellwether::Cache| anyhow::Ok(cache.set("all", &products, None).await?);
        let read = async |cache: &bellwether::Cache| {
            ensure!(cache.get::<Vec<Product>>("all").await?.as_ref() == Some(&products), "the value has changed");
            Ok(())
        };
        let writes = in_turn_async(self.rounds, CALLS, async || write(&ours).await, async || write(&theirs).await).await?;
        let reads = in_turn_async(self.rounds, CALLS, async || read(&ours).await, async || read(&theirs).await).await?;
        for ((case, times), goal) in [(get, reads), (set, writes)].into_iter().zip(goals) {
            report
                .print(&Figure::of_times(case, times, self.rounds * CALLS).against("the built-in serializer, p50").goal(goal))?;
        }
        Ok(())
    }

    async fn warm_call(&self, case: String, plugin: &Path) -> Result<Figure> {
        let in_rust = self.serializer.with_file_name("example_tickets.wasm");
        let mut seconds = [0.0; 2];
        for round in 0..=self.rounds {
            for (plugin, seconds) in [plugin, &in_rust].into_iter().zip(&mut seconds) {
                let ((), spent) = timed(self.call(plugin)).await?;
                // The first round compiles.
                *seconds += if round == 0 { 0.0 } else { spent };
            }
        }
        let calls = u32::try_from(self.rounds)? * CALLS;
        let millis = seconds.map(|seconds| seconds * 1e3 / f64::from(calls));
        Ok(Figure::new(case, "ms", millis.into(), calls as usize).against("CPU time for the plugin in Rust").goal("report"))
    }

    async fn call(&self, plugin: &Path) -> Result<()> {
        for _ in 0..CALLS {
            let mut command = Command::new(self.bellwether);
            command.arg("call").arg(plugin).args(["sell(\"Hamlet\")", "--store", self.url]).stdin(Stdio::null());
            let output = command.output().await?;
            ensure!(output.status.success(), "the call has failed: {}", String::from_utf8_lossy(&output.stderr));
        }
        Ok(())
    }
}

fn product(at: u32) -> Product {
    let (name, tags) = (format!("Product number {at}"), ["new".to_owned(), format!("group-{}", at % 7)]);
    Product { id: 1000 + at, name, price: f64::from(at) + 0.99, in_stock: !at.is_multiple_of(3), tags, note: None }
}
