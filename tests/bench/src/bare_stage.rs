//! The references of a stage's calls: the typed call of wasmtime, and a plugin of Extism.

use std::io::{BufRead as _, BufReader, Write as _};
use std::path::Path;
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};

use anyhow::{Context as _, anyhow, ensure};
use bytes::Bytes;
use wasmtime::component::{Component, ComponentExportIndex, InstancePre, Linker, TypedFunc};
use wasmtime::{Config, Engine, InstanceAllocationStrategy, PoolingAllocationConfig, Store};

/// The function `serialize` of a component, called by nothing but wasmtime, with the settings that the library has for stages.
pub(crate) struct BareSerializer {
    component: InstancePre<()>,
    function: ComponentExportIndex,
    running: Running,
}

/// A running instance.
struct Running {
    store: Store<()>,
    serialize: TypedFunc<(Bytes,), (Result<Bytes, String>,)>,
}

impl BareSerializer {
    pub(crate) fn load(wasm: &[u8]) -> anyhow::Result<Self> {
        Self::compile(wasm).map_err(|why| anyhow!("{why:#}"))
    }

    /// Calls the instance that has been running since the component was loaded.
    pub(crate) fn call(&mut self, value: Bytes) -> anyhow::Result<Bytes> {
        self.running.call(value)
    }

    /// Calls a new instance.
    pub(crate) fn call_fresh(&self, value: Bytes) -> anyhow::Result<Bytes> {
        Running::start(&self.component, &self.function).map_err(|why| anyhow!("{why:#}"))?.call(value)
    }

    fn compile(wasm: &[u8]) -> wasmtime::Result<Self> {
        let mut slots = PoolingAllocationConfig::new();
        slots.table_elements(20_000).table_keep_resident(20_000 * size_of::<usize>()).total_stacks(1);
        let mut config = Config::new();
        config.concurrency_support(false).epoch_interruption(true).cranelift_nan_canonicalization(true);
        config.allocation_strategy(InstanceAllocationStrategy::Pooling(slots));
        let engine = Engine::new(&config)?;
        let component = Component::from_binary(&engine, wasm)?;
        let mut linker = Linker::new(&engine);
        linker.define_unknown_imports_as_traps(&component)?;
        let missing = || wasmtime::Error::msg("the component has no serializer");
        let stage = component.get_export_index(None, "bellwether:core/serializer@1.4.0").ok_or_else(missing)?;
        let function = component.get_export_index(Some(&stage), "serialize").ok_or_else(missing)?;
        let component = linker.instantiate_pre(&component)?;
        let running = Running::start(&component, &function)?;
        Ok(Self { component, function, running })
    }
}

impl Running {
    fn start(component: &InstancePre<()>, function: &ComponentExportIndex) -> wasmtime::Result<Self> {
        let mut store = Store::new(component.engine(), ());
        store.set_epoch_deadline(1 << 30);
        let instance = component.instantiate(&mut store)?;
        let serialize = instance.get_typed_func(&mut store, function)?;
        Ok(Self { store, serialize })
    }

    fn call(&mut self, value: Bytes) -> anyhow::Result<Bytes> {
        let (answer,) = self.serialize.call(&mut self.store, (value,)).map_err(|why| anyhow!("{why:#}"))?;
        answer.map_err(anyhow::Error::msg)
    }
}

/// A process that calls a plugin of Extism, which copies 16 bytes: see `peers/extism`.
pub(crate) struct Extism {
    process: Child,
    commands: ChildStdin,
    answers: BufReader<ChildStdout>,
}

impl Extism {
    pub(crate) fn start(program: &Path) -> anyhow::Result<Self> {
        let mut command = Command::new(program);
        let started = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
        let mut process = started.with_context(|| format!("cannot start {}", program.display()))?;
        let commands = process.stdin.take().context("Extism has no input")?;
        let answers = BufReader::new(process.stdout.take().context("Extism has no output")?);
        Ok(Self { process, commands, answers })
    }

    pub(crate) fn calls(&mut self, number: u32) -> anyhow::Result<()> {
        writeln!(self.commands, "{number}")?;
        ensure!(self.answers.read_line(&mut String::new())? > 0, "Extism ended");
        Ok(())
    }
}

impl Drop for Extism {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
