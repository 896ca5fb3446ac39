//! `load-*`: what components gain and lose by sharing their interpreter, against compiling each whole.
//!
//! These cases have a process of their own. It compiles as the program does: first in yet another process, for the limits.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use bellwether::guest::Grant;
use bellwether::runtime::{CodeCache, CompileLimits, HttpGuest};
use bellwether::{GuestPolicy, Runtime, Tenant};
use bellwether_tests::Server;
use bytes::Bytes;
use http_body_util::{BodyExt as _, Empty};
use tempfile::TempDir;

use crate::http::{CACHE, KEY, TEXT};
use crate::measure::{Figure, in_turn_async};
use crate::processes::this_program;
use crate::report::Report;

const LANGUAGES: [(&str, &str); 2] = [("python", "≤ 0.1 ×"), ("typescript", "≤ 0.15 ×")];

/// The arguments of the process for one language.
#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    language: String,
    goal: String,
    folder: PathBuf,
    rounds: usize,
    #[arg(long = "case")]
    cases: Vec<String>,
    #[arg(long)]
    json: bool,
}

/// Starts a process for each language. `folder` has the components that `cargo xtask bench` builds.
pub(crate) async fn run(folder: &Path, rounds: usize, report: &mut Report) -> Result<()> {
    for (language, goal) in LANGUAGES {
        let mut cases = vec!["second", "other-world", "start", "call"];
        cases.extend((language == "python").then_some("code-50"));
        let cases: Vec<_> =
            cases.iter().map(|case| format!("load-{language}-{case}")).filter(|case| report.wants(case)).collect();
        let Some(first) = cases.first() else { continue };
        if !folder.join(language).exists() {
            report.skip(first, &"its components are missing");
            continue;
        }
        let mut command = this_program(&["interpreters", language, goal])?;
        command.arg(folder).arg(rounds.to_string()).args(cases.iter().flat_map(|case| ["--case", case]));
        report.delegate(first, &mut command).await?;
    }
    Ok(())
}

/// Measures one language in this process.
pub(crate) async fn run_part(options: Options) -> Result<()> {
    let Options { language, goal, folder, rounds, cases, json } = options;
    let (mut report, server) = (Report::new(cases, json), Server::start()?);
    let case = |name: &str| format!("load-{language}-{name}");
    let read = |name: &str| {
        let file = folder.join(name).join(name).with_extension("wasm");
        fs::read(&file).map(Bytes::from).with_context(|| format!("cannot read {}", file.display()))
    };
    let (first, second) = (read(&language)?, read(&format!("{language}-edited"))?);

    let (split, whole) = (Host::new(&server, true).await?, Host::new(&server, false).await?);
    let before = machine_code()?;
    let (_first, first_time) = timed(split.tenant("first", 1)?.load_http(first.clone())).await?;
    let code_of_one = machine_code()? - before;
    if report.wants(&case("code-50")) {
        let mut kept = Vec::new();
        for number in 1..50 {
            let handler = split.tenant(&number.to_string(), 1)?.load_http(other_build(&first, number)?).await?;
            request(&handler, &format!("/r{number:03}/home")).await?;
            kept.push(handler);
        }
        let figure = Figure::new(case("code-50"), "MiB", (machine_code()? - before, code_of_one), 50);
        report.print(&figure.against("the machine code of one").goal("≤ 1.5 ×"))?;
    }

    let (ours, time) = timed(split.tenant("second", 1)?.load_http(second.clone())).await?;
    let (theirs, whole_time) = timed(whole.tenant("second", 1)?.load_http(second.clone())).await?;
    let figure = Figure::new(case("second"), "s", (time, whole_time), 1).of(format!("the first took {first_time:.1} s"));
    report.print(&figure.against("processor time of compiling it whole").goal(goal.leak()))?;
    if report.wants(&case("other-world")) {
        let (_, time) = timed(split.tenant("program", 1)?.load(read(&format!("{language}-program"))?)).await?;
        let figure = Figure::new(case("other-world"), "s", (time, whole_time), 1);
        report.print(&figure.against("processor time of compiling the handler whole").goal("none"))?;
    }

    let reused = async |host: &Host| anyhow::Ok(host.tenant("reused", 1000)?.load_http(second.clone()).await?);
    let reused = (reused(&split).await?, reused(&whole).await?);
    for (name, (ours, theirs)) in [("start", (ours, theirs)), ("call", reused)] {
        const EDITED: &str = "/look/home";
        let times =
            in_turn_async(rounds * 20, 10, async || request(&ours, EDITED).await, async || request(&theirs, EDITED).await);
        let figure = Figure::of_times(case(name), times.await?, rounds * 200);
        report.print(&figure.against("the same request to the whole component").goal("≤ 1.1 ×"))?;
    }
    Ok(())
}

/// A runtime with a new code cache.
struct Host {
    runtime: Runtime,
    _code_cache: TempDir,
}

impl Host {
    async fn new(server: &Server, share_interpreters: bool) -> Result<Self> {
        let directory = tempfile::tempdir()?;
        let builder = Runtime::builder().store(server.url()).code_cache(CodeCache::Directory(directory.path().to_owned()));
        let runtime = builder.compile_limits(CompileLimits::default().share_interpreters(share_interpreters)).build().await?;
        runtime.caches().cache(CACHE).open()?.set(KEY, TEXT, None).await?;
        Ok(Self { runtime, _code_cache: directory })
    }

    fn tenant(&self, id: &str, reuse: u32) -> Result<Tenant> {
        Ok(self.runtime.unlisted_tenant(id, GuestPolicy::default().grant(Grant::all()).reuse(reuse))?)
    }
}

async fn request(handler: &HttpGuest, path: &str) -> Result<()> {
    let response = handler.handle(hyper::Request::get(format!("http://localhost{path}")).body(Empty::<Bytes>::new())?).await;
    let body = response.into_body().collect().await.map_err(|why| anyhow::anyhow!("{why}"))?.to_bytes();
    ensure!(body == TEXT, "the handler responded with {body:?}");
    Ok(())
}

/// A handler in Python for another path, without the time of a build. It differs where builds do: in its data, and in the module
/// that adapts WASI.
fn other_build(handler: &[u8], number: u32) -> Result<Vec<u8>> {
    let mut wasm = handler.to_vec();
    for (old, new) in [("/read/", format!("/r{number:03}/")), ("adapter:wasi", format!("adapter:{number:04}"))] {
        let places: Vec<_> = (0..wasm.len()).filter(|&at| wasm[at..].starts_with(old.as_bytes())).collect();
        ensure!(!places.is_empty(), "the handler does not contain {old}");
        for at in places {
            wasm[at..at + new.len()].copy_from_slice(new.as_bytes());
        }
    }
    Ok(wasm)
}

/// Returns the seconds of processor time too, with those of child processes.
pub(crate) async fn timed<T>(work: impl Future<Output = Result<T, impl Into<anyhow::Error>>>) -> Result<(T, f64)> {
    let spent = || {
        let stat = fs::read_to_string("/proc/self/stat").context("only Linux tells the processor time of children")?;
        let ticks = stat.rsplit(')').next().unwrap_or_default().split_whitespace().skip(11).take(4);
        anyhow::Ok(ticks.map(str::parse::<f64>).sum::<Result<f64, _>>()? / 100.0)
    };
    let before = spent()?;
    Ok((work.await.map_err(Into::into)?, spent()? - before))
}

/// The MiB of this process that can be executed, and are not from a file.
fn machine_code() -> Result<f64> {
    let mut kib = 0;
    for line in fs::read_to_string("/proc/self/maps")?.lines() {
        if let [range, "r-xp", _, _, "0"] = line.split_whitespace().collect::<Vec<_>>()[..] {
            let (start, end) = range.split_once('-').context("a mapping has no range")?;
            kib += u32::try_from((u64::from_str_radix(end, 16)? - u64::from_str_radix(start, 16)?) >> 10)?;
        }
    }
    Ok(f64::from(kib) / 1024.0)
}
