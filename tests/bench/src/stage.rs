//! `stage-*`: the cost of stages that are components.

use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use anyhow::{Context as _, anyhow};
use bellwether::runtime::ComponentInfo;
use bellwether::stage::component::{CodeCache, StageEngine, StageEngineOptions, StageLimits};
use bellwether::stage::{MaybeReady, Serializer};
use bytes::Bytes;
use futures_util::FutureExt as _;
use wasmparser::{Parser, Payload};

use crate::bare_stage::{BareSerializer, Extism};
use crate::dictionary;
use crate::measure::{Figure, in_turn, median, micros};
use crate::report::Report;

/// Measures the `stage-*` cases and `inspect`. `extism` is the program that is built from `peers/extism`.
pub(crate) fn run(component: &Path, extism: Option<&Path>, rounds: usize, report: &mut Report) -> anyhow::Result<()> {
    let wasm = std::fs::read(component).with_context(|| format!("cannot read {}", component.display()))?;
    let cache = tempfile::tempdir()?;
    let options =
        StageEngineOptions { code_cache: CodeCache::Directory(cache.path().to_path_buf()), ..StageEngineOptions::default() };
    let engine = StageEngine::new(&options)?;
    let stage = engine.load("bench", &wasm, StageLimits::default())?;
    let echo = stage.serializer().context("the component has no serializer")?;

    if report.wants("stage-warm-16b") {
        report.print(&warm_small(echo.as_ref(), BareSerializer::load(&wasm)?, rounds)?)?;
    }
    if report.wants("stage-fresh") {
        report.print(&fresh(&engine, &wasm, &BareSerializer::load(&wasm)?, rounds)?)?;
    }
    match extism {
        Some(program) if report.wants("stage-extism") => {
            report.print(&beside_extism(echo.as_ref(), Extism::start(program)?, rounds)?)?;
        }
        Some(_) => {}
        None => report.skip("stage-extism", &"give --extism"),
    }
    if report.wants("inspect") {
        report.print(&inspect(&wasm, rounds)?)?;
    }
    if report.wants("stage-warm-1mib") {
        report.print(&warm_large(echo.as_ref(), rounds)?)?;
    }
    if report.wants("stage-tenant") {
        report.print(&tenants(echo.as_ref(), rounds)?)?;
    }
    if report.wants("stage-load") {
        report.print(&load(&options, &wasm, rounds)?)?;
    }
    if report.wants("stage-swap") {
        report.print(&swap(&engine, &wasm, rounds)?)?;
    }
    dictionary::run(&engine, &component.with_file_name("stage_zstd.wasm"), rounds, report)
}

/// An array of 16 bytes, in CBOR.
const SMALL: Bytes = Bytes::from_static(b"\x4f123456789012345");

fn warm_small(echo: &dyn Serializer, mut bare: BareSerializer, rounds: usize) -> anyhow::Result<Figure> {
    let times = in_turn(rounds * 10, 10_000, || answer(echo.serialize(SMALL)).map(drop), || bare.call(SMALL).map(drop))?;
    let figure = Figure::of_times("stage-warm-16b", times, rounds * 100_000);
    Ok(figure.against("the typed call of wasmtime with the same settings").goal("≤ 1.3 ×"))
}

/// The same call beside one of Extism, whose time includes a few nanoseconds for the pipe to its process.
fn beside_extism(echo: &dyn Serializer, mut extism: Extism, rounds: usize) -> anyhow::Result<Figure> {
    const CALLS: u32 = 10_000;
    let calls = || (0..CALLS).try_for_each(|_| answer(echo.serialize(SMALL)).map(drop));
    let (ours, theirs) = in_turn(rounds * 10, 1, calls, || extism.calls(CALLS))?;
    let figure = Figure::of_times("stage-extism", (ours / CALLS, theirs / CALLS), rounds * 100_000);
    Ok(figure.against("a plugin of Extism that copies as much").goal("≤ 0.5 ×"))
}

/// Reads what a component of 19 MB is: the stage, with many copies of its module that nothing uses.
fn inspect(wasm: &[u8], rounds: usize) -> anyhow::Result<Figure> {
    const SIZE: usize = 19_000_000;
    let modules = Parser::new(0).parse_all(wasm).filter_map(|part| match part {
        Ok(Payload::ModuleSection { unchecked_range, .. }) => wasm.get(unchecked_range),
        _ => None,
    });
    let module = modules.max_by_key(|module| module.len()).context("the component has no module")?;
    let mut large = wasm.to_vec();
    while large.len() < SIZE {
        large.push(1);
        large.extend(leb128(u32::try_from(module.len())?));
        large.extend_from_slice(module);
    }
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(file.path(), &large)?;
    let read = || std::fs::read(file.path()).map(|bytes| drop(std::hint::black_box(bytes))).context("cannot read the file");
    let look = || ComponentInfo::read(file.path()).map(drop).context("cannot read the component");
    let (ours, read) = in_turn(rounds, 5, look, read)?;
    let figure = Figure::new("inspect", "ms", (micros(ours) / 1e3, micros(read) / 1e3), rounds * 5);
    Ok(figure.against("reading the file").goal("≤ 10 ×"))
}

/// A number as the format of components has it: seven bits in each byte, and another bit in all but the last.
fn leb128(number: u32) -> [u8; 5] {
    [0, 7, 14, 21, 28].map(|shift| {
        let [byte, ..] = (number >> shift).to_le_bytes();
        if shift < 28 { byte | 0x80 } else { byte }
    })
}

fn warm_large(echo: &dyn Serializer, rounds: usize) -> anyhow::Result<Figure> {
    let value = Bytes::from(vec![7; 1 << 20]);
    let (stage, copies) = in_turn(rounds * 10, 20, || answer(echo.serialize(value.clone())).map(drop), || copy_twice(&value))?;
    let figure = Figure::new("stage-warm-1mib", "µs", (micros(stage), micros(copies)), rounds * 200);
    Ok(figure.against("two memcpys into new memory").goal("≤ 1.3 ×"))
}

/// Four tenants take turns with a stage.
fn tenants(shared: &dyn Serializer, rounds: usize) -> anyhow::Result<Figure> {
    let own = ["one", "two", "three", "four"].map(|tenant| shared.for_tenant(tenant));
    let own = own.into_iter().collect::<Option<Vec<_>>>().context("the stage is the same for all tenants")?;
    let mut turns = own.iter().cycle();
    let (own, shared) = in_turn(
        rounds * 10,
        10_000,
        || turns.next().map_or(Ok(()), |stage| answer(stage.serialize(SMALL)).map(drop)),
        || answer(shared.serialize(SMALL)).map(drop),
    )?;
    let figure = Figure::new("stage-tenant", "µs", (micros(own), micros(shared)), rounds * 100_000);
    Ok(figure.against("one instance for all tenants").goal("≤ 1.1 ×"))
}

/// Each call gets a new instance.
fn fresh(engine: &StageEngine, wasm: &[u8], bare: &BareSerializer, rounds: usize) -> anyhow::Result<Figure> {
    let limits = StageLimits { fresh: true, ..StageLimits::default() };
    let stage = engine.load("bench-fresh", wasm, limits)?.serializer().context("the component has no serializer")?;
    let times = in_turn(rounds * 10, 200, || answer(stage.serialize(SMALL)).map(drop), || bare.call_fresh(SMALL).map(drop))?;
    let figure = Figure::of_times("stage-fresh", times, rounds * 2_000);
    Ok(figure.against("the same by wasmtime, with the same settings").goal("≤ 1.5 ×"))
}

fn load(options: &StageEngineOptions, wasm: &[u8], rounds: usize) -> anyhow::Result<Figure> {
    let (mut cached, mut compiled) = (Vec::new(), Vec::new());
    for _ in 0..rounds * 3 {
        let engine = StageEngine::new(options)?;
        let start = Instant::now();
        engine.load("bench", wasm, StageLimits::default())?;
        cached.push(start.elapsed());
        // Without a cache, the compiler's process and this one would both compile it.
        let empty = tempfile::tempdir()?;
        let code_cache = CodeCache::Directory(empty.path().to_path_buf());
        let engine = StageEngine::new(&StageEngineOptions { code_cache, ..options.clone() })?;
        let start = Instant::now();
        engine.load("bench", wasm, StageLimits::default())?;
        compiled.push(start.elapsed());
    }
    let values = (micros(median(&mut cached)) / 1e3, micros(median(&mut compiled)) / 1e3);
    Ok(Figure::new("stage-load", "ms", values, rounds * 3).against("compiling it").goal("≤ 0.02 ×"))
}

/// The longest call of a thread that makes one after the other while the stage is replaced, and as long without that.
fn swap(engine: &StageEngine, wasm: &[u8], rounds: usize) -> anyhow::Result<Figure> {
    let component = engine.load("bench-swap", wasm, StageLimits::default())?;
    let stage = component.serializer().context("the component has no serializer")?;
    let (stop, longest) = (AtomicBool::new(false), AtomicU64::new(0));
    let replace = || -> anyhow::Result<_> {
        let (mut during, mut without) = (Vec::new(), Vec::new());
        for _ in 0..rounds * 10 {
            longest.store(0, Relaxed);
            let start = Instant::now();
            component.replace(&engine.load("bench-swap", wasm, StageLimits::default())?)?;
            // The old build ends with the last call that uses it.
            std::thread::sleep(Duration::from_millis(2));
            let took = start.elapsed();
            during.push(Duration::from_nanos(longest.swap(0, Relaxed)));
            std::thread::sleep(took);
            without.push(Duration::from_nanos(longest.swap(0, Relaxed)));
        }
        Ok((during, without))
    };
    let (mut during, mut without) = std::thread::scope(|scope| {
        let calls = scope.spawn(|| {
            while !stop.load(Relaxed) {
                let start = Instant::now();
                answer(stage.serialize(SMALL))?;
                longest.fetch_max(u64::try_from(start.elapsed().as_nanos())?, Relaxed);
            }
            anyhow::Ok(())
        });
        let replaced = replace();
        stop.store(true, Relaxed);
        calls.join().map_err(|_| anyhow!("the caller panicked"))??;
        replaced
    })?;
    let of_all = |times: &[Duration]| times.iter().max().copied().unwrap_or_default();
    let longest = (of_all(&during), of_all(&without));
    let detail = format!("median {:.0} µs, without {:.0} µs", micros(median(&mut during)), micros(median(&mut without)));
    let figure = Figure::of_times("stage-swap", longest, during.len());
    Ok(figure.against("the longest call for as long without a replacement").goal("report").of(detail))
}

/// Returns the result of a call that finishes at once, as calls with small inputs do.
pub(crate) fn answer<T>(work: MaybeReady<'_, T>) -> anyhow::Result<T> {
    Ok(work.now_or_never().context("the call did not finish at once")??)
}

/// The minimum work of a stage call: copying the bytes in and out.
#[allow(clippy::unnecessary_wraps, reason = "stands beside a call that can fail")]
fn copy_twice(bytes: &[u8]) -> anyhow::Result<()> {
    let inside = std::hint::black_box(bytes.to_vec());
    std::hint::black_box(inside.clone());
    Ok(())
}
