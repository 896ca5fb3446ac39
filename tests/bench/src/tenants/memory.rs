//! The memory of tenants and guests. Each case has a new process, because memory that another case has freed would hide growth.

use std::time::Duration;

use anyhow::{Context as _, Result};
use bellwether::runtime::{Capture, CodeCache, GuestRun, Output, Runtime, Wasm};
use bellwether_tests::Server;
use clap::ValueEnum;
use tokio::task::JoinSet;

use super::resources::Resources;
use super::{Components, OWN, add_serializer, policy, printed, rules, used_cache};
use crate::measure::Figure;
use crate::processes::this_program;
use crate::report::Report;

/// The first tenants or instances also pay for what all of them share, so they do not count.
const WARM_UP: u32 = 10;

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Case {
    TenantsIdle,
    TenantsStages,
    TenantsStagesDistinct,
    TenantsChurn,
    GuestsResident,
}

/// The arguments of the process for one case.
#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    case: Case,
    #[command(flatten)]
    components: Components,
    #[arg(long)]
    json: bool,
}

/// Starts a process for each selected case.
pub(super) async fn run(components: &Components, report: &mut Report) -> Result<()> {
    let Components { hostile, plugin, serializer } = components;
    for case in Case::value_variants().iter().filter_map(Case::to_possible_value) {
        let mut command = this_program(&["memory", case.get_name()])?;
        command.args([hostile, plugin, serializer]);
        report.delegate(case.get_name(), &mut command).await?;
    }
    Ok(())
}

/// Measures one case in this process, and prints its figure.
pub(crate) fn run_part(options: &Options) -> Result<()> {
    // Tokio's idle threads for blocking work end before threads are counted.
    let tokio = tokio::runtime::Builder::new_multi_thread().thread_keep_alive(Duration::from_millis(500)).enable_all().build()?;
    tokio.block_on(measure(options.case, &options.components))?.print(options.json)
}

async fn measure(case: Case, components: &Components) -> Result<Figure> {
    let server = Server::start()?;
    // With a code cache, the first run would differ from later ones.
    let runtime = Runtime::builder().store(server.url()).code_cache(CodeCache::Off).build().await?;
    let name = case.to_possible_value().context("a case has no name")?;
    let bench = Bench { case: name.get_name(), runtime, server, components };
    match case {
        Case::TenantsIdle => bench.idle().await,
        Case::TenantsStages => bench.stages(|_| Ok(Wasm::from(&components.serializer))).await,
        Case::TenantsStagesDistinct => bench.stages(tiny_serializer).await,
        Case::TenantsChurn => bench.churn().await,
        Case::GuestsResident => bench.resident().await,
    }
}

struct Bench<'a> {
    case: &'a str,
    runtime: Runtime,
    server: Server,
    components: &'a Components,
}

impl Bench<'_> {
    /// Tenants that have loaded the same plugin, have called it, and keep their handles.
    async fn idle(&self) -> Result<Figure> {
        let (loader, mut kept) = (rules::loader(&self.runtime)?, Vec::new());
        let add = async |number: u32| {
            let tenant = self.runtime.tenant(number.to_string(), policy())?;
            kept.push((rules::load_and_call(&tenant, &loader, &self.components.plugin).await?, tenant));
            anyhow::Ok(())
        };
        Ok(self.memory_of_each(10_000, add).await?.goal("≤ 32 KiB, and no more threads, descriptors or connections"))
    }

    /// Tenants that have written and read an entry through a serializer of their own.
    async fn stages(&self, serializer: impl Fn(u32) -> Result<Wasm>) -> Result<Figure> {
        let mut kept = Vec::new();
        let add = async |number: u32| {
            let tenant = self.runtime.tenant(number.to_string(), policy())?;
            add_serializer(&tenant, serializer(number)?).await?;
            kept.push(used_cache(&tenant, OWN).await?);
            anyhow::Ok(())
        };
        let figure = self.memory_of_each(1_000, add).await?;
        // The later tenants must not have displaced the earlier ones.
        for cache in kept {
            cache.get::<String>("key").await?.context("an entry is gone")?;
        }
        Ok(figure.goal("report"))
    }

    /// Tenants that are added with a plugin and a serializer, used, and removed.
    async fn churn(&self) -> Result<Figure> {
        let loader = rules::loader(&self.runtime)?;
        let add = async |id: String| {
            let tenant = self.runtime.tenant(id, policy())?;
            add_serializer(&tenant, Wasm::from(&self.components.serializer)).await?;
            anyhow::Ok((rules::load_and_call(&tenant, &loader, &self.components.plugin).await?, tenant))
        };
        // Code ends with its last tenant, and would be compiled 10,000 times.
        let _permanent = add("permanent".to_owned()).await?;
        let mut add_and_remove = async |number: u32| {
            let (_plugin, tenant) = add(number.to_string()).await?;
            tenant.remove().await;
            anyhow::Ok(())
        };
        let early = self.after(0..1_000, &mut add_and_remove).await?;
        let late = self.after(1_000..10_000, &mut add_and_remove).await?;
        let figure = Figure::new(self.case, "MiB", (late.resident_kib / 1024.0, early.resident_kib / 1024.0), 10_000);
        Ok(figure.against("after 1,000 tenants").goal("≤ 1.1 ×").of(late.since(&early)))
    }

    /// Guests that have read an entry and wait.
    async fn resident(&self) -> Result<Figure> {
        let (guest, mut running) = (crate::start::load(&self.runtime, &self.components.hostile).await?, JoinSet::new());
        let start = async |_: u32| {
            let (guest, stdout) = (guest.clone(), Capture::default());
            let run = GuestRun::default().args(["hit", "1", "3600000"]).stdout(Output::Capture(stdout.clone()));
            running.spawn(async move { guest.run(run).await });
            printed(&stdout).await
        };
        let figure = self.memory_of_each(1_000, start).await?;
        self.runtime.shutdown_within(Duration::ZERO).await;
        Ok(figure.goal("report"))
    }

    /// The memory that each of `count` steps adds. The reference shows whether it grows in proportion.
    async fn memory_of_each(&self, count: u32, mut step: impl AsyncFnMut(u32) -> Result<()>) -> Result<Figure> {
        let tenth = count / 10;
        let before = self.after(count..count + WARM_UP, &mut step).await?;
        let early = self.after(0..tenth, &mut step).await?;
        let late = self.after(tenth..count, &mut step).await?;
        let each = |now: &Resources, steps: u32| (now.resident_kib - before.resident_kib) / f64::from(steps);
        let figure = Figure::new(self.case, "KiB", (each(&late, count), each(&early, tenth)), count as usize);
        Ok(figure.against("each of the first tenth").of(late.since(&before)))
    }

    async fn after(&self, numbers: std::ops::Range<u32>, step: &mut impl AsyncFnMut(u32) -> Result<()>) -> Result<Resources> {
        for number in numbers {
            step(number).await.with_context(|| format!("{} failed at number {number}", self.case))?;
        }
        #[cfg(all(target_os = "linux", target_env = "gnu"))]
        malloc_trim(0);
        Resources::settled(&self.server).await
    }
}

// SAFETY: this is the signature in glibc, and any thread may call the function with any argument.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
unsafe extern "C" {
    /// Returns free pages to the system. Otherwise the allocator keeps what the compiler has freed, which hides growth.
    safe fn malloc_trim(pad: usize) -> std::ffi::c_int;
}

/// A serializer that returns its input. Each number gives other bytes. It has a data segment, as compiled programs do.
fn tiny_serializer(number: u32) -> Result<Wasm> {
    let lift = r#"(result (result (list u8) (error string)))
        (canon lift (core func $i "copy") (memory (core memory $i "memory")) (realloc (core func $i "realloc")))"#;
    let text = format!(
        r#"(component
            (core module $m
                (memory (export "memory") 1)
                (data (i32.const 16) "{number}")
                (func (export "realloc") (param i32 i32 i32 i32) (result i32) i32.const 1024)
                (func (export "copy") (param $at i32) (param $length i32) (result i32)
                    (i32.store (i32.const 4) (local.get $at))
                    (i32.store (i32.const 8) (local.get $length))
                    (i32.const 0)))
            (core instance $i (instantiate $m))
            (func $serialize (param "value" (list u8)) {lift})
            (func $deserialize (param "bytes" (list u8)) {lift})
            (instance (export "bellwether:core/serializer@1.4.0")
                (export "serialize" (func $serialize)) (export "deserialize" (func $deserialize))))"#
    );
    Ok(wat::parse_str(text)?.into())
}
