//! `sdk-*`: guests in Python and TypeScript that use their SDK as the templates do. Their sources are in `handlers/`.
//!
//! `bellwether serve` runs the handlers. One client asks for a case and its reference in turn, and a figure is the mean time in the
//! median turn. For values, instances are reused, and a request repeats one call of the SDK. The time of a request without calls is
//! subtracted.
//!
//! The reference of `…-json` is to write and to parse the same value as JSON in the same guest. That of `sdk-*-plugin*` is native Rust,
//! and that of the warm-up is the same handler without it.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use tokio::process::Command;

use crate::http::server::Server;
use crate::http::{CACHE, KEY, READ, TEMPLATE_REUSE, TEXT};
use crate::measure::{Figure, each, median, micros};
use crate::plugins::readme;
use crate::report::Report;

/// A call of the SDK, the size of its value, and its goal.
type Call = (&'static str, &'static str, &'static str);

/// The sizes are 11 kB, 100 bytes, 1 MB, and a batch of 1,000 values with 100 bytes each.
const OTHER_SIZES: [Call; 9] = [
    ("get", "-100b", "none"),
    ("set", "-100b", "none"),
    ("update", "-100b", "none"),
    ("get", "-1mb", "none"),
    ("set", "-1mb", "none"),
    ("update", "-1mb", "none"),
    ("get", "-batch", "none"),
    ("set", "-batch", "none"),
    ("set", "-page", "none"),
];

const PYTHON: [Call; 6] = [
    ("get", "", "≤ 0.5 ×"),
    ("set", "", "≤ 0.5 ×"),
    ("update", "", "≤ 1.5 ×"),
    ("get-dataclasses", "", "≤ 1.5 ×"),
    ("set-dataclasses", "", "none"),
    ("update-dataclasses", "", "≤ 6 ×"),
];

const TYPESCRIPT: [Call; 5] = [
    ("get", "", "≤ 2.5 ×"),
    ("set", "", "≤ 5 ×"),
    ("update", "", "≤ 8 ×"),
    ("update-parsed", "", "none"),
    ("update-unknown-fields", "", "≤ 100 ×"),
];

const WARM_UP: &str = "sdk-python-flask-warm-up";

/// The suffix of a plugin's case, its callers, and its reuse.
const PLUGINS: [(&str, usize, u32); 7] = [
    ("", 1, 1),
    ("-64", 64, 1),
    ("-64-large-pool", 64, 1),
    ("-network", 1, 1),
    ("-reuse", 1, TEMPLATE_REUSE),
    ("-64-reuse", 64, TEMPLATE_REUSE),
    ("-reuse-network", 1, TEMPLATE_REUSE),
];

/// About how long a turn with values takes.
const TURN: Duration = Duration::from_millis(150);

/// The requests of a turn with Flask.
const REQUESTS: u32 = 40;

pub(crate) const MISSING: &str = "its guest is missing";

/// What all cases need.
pub(crate) struct Bench<'a> {
    pub(crate) url: &'a str,
    pub(crate) bellwether: &'a Path,
    /// The folder of the guests that `cargo xtask bench` builds.
    pub(crate) guests: &'a Path,
    /// The component `example-rmp`.
    pub(crate) serializer: &'a Path,
    pub(crate) rounds: usize,
}

impl Bench<'_> {
    /// Measures the selected cases.
    pub(crate) async fn run(&self, report: &mut Report) -> Result<()> {
        self.values("typescript", &TYPESCRIPT, report).await?;
        self.values("python", &PYTHON, report).await?;
        self.flask(report).await?;
        self.tools(report).await?;
        for language in ["python", "typescript"] {
            for (suffix, callers, reuse) in PLUGINS {
                let case = format!("sdk-{language}-plugin{suffix}");
                match self.guest(&format!("{language}-tickets")).filter(|_| report.wants(&case)) {
                    Some(plugin) => {
                        let figure = readme::time(&case, self.url, &plugin, self.serializer, callers, reuse, self.rounds).await?;
                        report.print(&figure)?;
                    }
                    None => report.skip(&case, &MISSING),
                }
            }
        }
        Ok(())
    }

    async fn values(&self, language: &str, calls: &[Call], report: &mut Report) -> Result<()> {
        let case = |(call, size, _): &Call| format!("sdk-{language}-{call}{size}-json");
        let calls: Vec<_> = calls.iter().chain(&OTHER_SIZES).filter(|call| report.wants(&case(call))).collect();
        if calls.is_empty() {
            return Ok(());
        }
        let reuse = format!("--reuse={TEMPLATE_REUSE}");
        let Some(ours) = self.serve(&format!("{language}-values"), &[&reuse]).await? else {
            for call in calls {
                report.skip(&case(call), &MISSING);
            }
            return Ok(());
        };
        for call @ (name, size, goal) in calls {
            repeat(&ours, &format!("set{size}"), 1).await?;
            let times = self.times_of_calls(&ours, [&format!("{name}{size}"), &format!("json{size}")]).await?;
            let figure = Figure::of_times(case(call), times, self.rounds);
            report.print(&figure.against("writing and parsing JSON in the same guest, without a store").goal(goal))?;
        }
        Ok(())
    }

    async fn times_of_calls(&self, server: &Server, calls: [&str; 2]) -> Result<(Duration, Duration)> {
        let mut turns = Vec::new();
        for call in calls {
            // The first call opens the cache, and prepares what belongs to its type.
            repeat(server, call, 1).await?;
            let empty = median(&mut each(5, async || repeat(server, call, 0).await.map(drop)).await?);
            let mut count = 1;
            while repeat(server, call, count).await? < TURN * 2 / 3 {
                count *= 2;
            }
            turns.push((empty, count, Vec::new()));
        }
        for _ in 0..self.rounds {
            for (call, (empty, count, times)) in calls.iter().zip(&mut turns) {
                times.push(repeat(server, call, *count).await?.saturating_sub(*empty) / *count);
            }
        }
        Ok([0, 1].map(|side| median(&mut turns[side].2)).into())
    }

    /// A request with one `get`, in a new instance. The host clears that after the response, which only its processor time shows.
    async fn flask(&self, report: &mut Report) -> Result<()> {
        if !report.wants(WARM_UP) {
            return Ok(());
        }
        let runtime = bellwether::Runtime::builder().store(self.url).build().await?;
        runtime.caches().cache(CACHE).open()?.set(KEY, TEXT, None).await?;
        let (Some(warm), Some(plain)) = (self.serve("python-values-warm", &[]).await?, self.serve("python-values", &[]).await?)
        else {
            report.skip(WARM_UP, &MISSING);
            return Ok(());
        };
        let (servers, mut times) = ([&warm, &plain], [Vec::new(), Vec::new()]);
        for server in servers {
            read_pages(server).await?;
        }
        let before = servers.map(Server::processor_time);
        for _ in 0..self.rounds {
            for (server, times) in servers.iter().zip(&mut times) {
                times.push(read_pages(server).await?);
            }
        }
        let requests = u32::try_from(self.rounds)? * REQUESTS;
        let spent = |side: usize| Some(micros(servers[side].processor_time()?.checked_sub(before[side]?)? / requests));
        let mut figure = Figure::of_times(WARM_UP, times.map(|mut times| median(&mut times)).into(), self.rounds);
        if let (Some(ours), Some(theirs)) = (spent(0), spent(1)) {
            figure = figure.of(format!("the host's processor time {ours:.0} µs, {:.2} × {theirs:.0}", ours / theirs));
        }
        report.print(&figure.against("the same without a warm-up").goal("none"))
    }

    pub(crate) fn guest(&self, name: &str) -> Option<PathBuf> {
        Some(self.guests.join(name).with_extension("wasm")).filter(|file| file.exists())
    }

    /// `None` if the guest is missing.
    async fn serve(&self, guest: &str, more: &[&str]) -> Result<Option<Server>> {
        let Some(guest) = self.guest(guest) else { return Ok(None) };
        let mut command = Command::new(self.bellwether);
        command.arg("serve").arg(guest).args(["--listen", "127.0.0.1:0", "--store", self.url]).args(more);
        Server::start(command).await.map(Some)
    }
}

async fn repeat(server: &Server, call: &str, count: u32) -> Result<Duration> {
    request(server, &format!("/repeat/{call}/{count}"), "repeated").await
}

/// Returns the mean time of a turn's requests.
async fn read_pages(server: &Server) -> Result<Duration> {
    let mut total = Duration::ZERO;
    for _ in 0..REQUESTS {
        total += request(server, READ, TEXT).await?;
    }
    Ok(total / REQUESTS)
}

async fn request(server: &Server, path: &str, expected: &str) -> Result<Duration> {
    let began = Instant::now();
    let answer = server.ask(path).await?;
    ensure!(answer.starts_with("HTTP/1.1 200") && answer.contains(expected), "an unexpected answer to {path}: {answer}");
    Ok(began.elapsed())
}
