//! `cache-list*` and `cache-rewrite*`: the small entries of 1,000 tenants, against a bare scan. Each rewrite changes every entry's key.
//!
//! The library runs in a process of its own each time, which includes the start and shows the memory.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use bellwether::cache::{CacheSettings, Caches, EncryptionKey, KeySet, Keyring, RewriteOptions, StoredCache};
use bellwether::names::Prefix;
use bellwether::store::StoreBuilder;
use bellwether_tests::Server;

use crate::measure::{Figure, median};
use crate::processes::this_program;
use crate::report::Report;
use crate::route::Route;

const TENANTS: usize = 1_000;
const ENTRIES: usize = 1_000_000;

/// A round of a case takes up to half a minute.
const MAX_ROUNDS: usize = 3;

const TIMED: [(&str, Job); 4] = [
    ("cache-list", Job::List),
    ("cache-rewrite", Job::Keys),
    ("cache-rewrite-network", Job::Keys),
    ("cache-rewrite-stages", Job::Stages),
];
const MEMORY: [(&str, Job); 2] = [("cache-list-memory", Job::List), ("cache-rewrite-memory", Job::Keys)];

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Job {
    List,
    Keys,
    /// Changes the serializer too.
    Stages,
}

/// The options of the process that does one job.
#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    url: String,
    #[arg(ignore_case = true)]
    job: Job,
    entries: u64,
    generation: u8,
}

/// A server with entries, and how often they were rewritten.
struct Filled {
    server: Server,
    entries: usize,
    generation: u8,
}

pub(super) async fn run(rounds: usize, report: &mut Report) -> Result<()> {
    if !TIMED.iter().chain(&MEMORY).any(|(case, _)| report.wants(case)) {
        return Ok(());
    }
    let (mut large, mut small) = (Filled::new(ENTRIES).await?, Filled::new(ENTRIES / 10).await?);
    for (case, job) in MEMORY {
        if report.wants(case) {
            let peaks = (large.run(job, &large.server.url()).await?.1, small.run(job, &small.server.url()).await?.1);
            report.print(&Figure::new(case, "MiB", peaks, 1).against("a tenth of the entries").goal("≤ 1.5 ×"))?;
        }
    }
    for (case, job) in TIMED {
        if !report.wants(case) {
            continue;
        }
        let (route, mut ours, mut bare) = (Route::of(case, &large.server.url()).await?, Vec::new(), Vec::new());
        // The entries have `cbor` so far, and odd generations write `postcard`.
        if job == Job::Stages && large.generation % 2 == 1 {
            large.run(Job::Keys, &route.url).await?;
        }
        for _ in 0..rounds.min(MAX_ROUNDS) {
            ours.push(large.run(job, &route.url).await?.0);
            bare.push(bare_scan(&route.url, job)?);
        }
        let figure = Figure::new(case, "s", (median(&mut ours).as_secs_f64(), median(&mut bare).as_secs_f64()), ours.len());
        report.print(&match job {
            Job::List => figure.against("SCAN with pipelined GETRANGE").goal("≤ 2 ×"),
            _ => figure.against("SCAN with pipelined GET and SET").goal("≤ 4 ×"),
        })?;
    }
    Ok(())
}

impl Filled {
    async fn new(entries: usize) -> Result<Self> {
        let server = Server::start()?;
        for (_, caches) in tenants(&platform(&server.url(), 0).await?)? {
            let sessions =
                (0..entries / TENANTS).map(|number| (format!("{number:032x}"), (number, "user@example.com", ["cart"; 4])));
            caches.cache("sessions").open()?.set_many(sessions, Some(Duration::from_hours(24))).await?;
        }
        Ok(Self { server, entries, generation: 0 })
    }

    /// Returns the time, and the peak of the memory in MiB.
    async fn run(&mut self, job: Job, url: &str) -> Result<(Duration, f64)> {
        self.generation += u8::from(job != Job::List);
        let (arguments, began) = ([format!("{job:?}"), self.entries.to_string(), self.generation.to_string()], Instant::now());
        let ended = this_program(&["inventory", url])?.args(arguments).output().await?;
        ensure!(ended.status.success(), "{}", String::from_utf8_lossy(&ended.stderr));
        Ok((began.elapsed(), String::from_utf8(ended.stdout)?.trim().parse::<f64>()? / 1024.0))
    }
}

/// Does one job, and prints the peak of the memory in KiB.
pub(crate) async fn run_part(Options { url, job, entries, generation }: Options) -> Result<()> {
    let platform = platform(&url, generation).await?;
    let inventory =
        tenants(&platform)?.into_iter().fold(platform.inventory(), |all, (name, caches)| all.with_tenant(&name, caches));
    let done = match job {
        Job::List => inventory.list().await?.iter().map(StoredCache::entries).sum(),
        _ => inventory.rewrite(RewriteOptions::default().keys_only(job == Job::Keys)).await?.rewritten,
    };
    ensure!(done == entries, "the job has covered {done} of {entries} entries");
    let status = std::fs::read_to_string("/proc/self/status").context("only Linux tells the memory of a process")?;
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")?.split_whitespace().next());
    println!("{}", peak.context("/proc/self/status has no VmHWM")?);
    Ok(())
}

async fn platform(url: &str, generation: u8) -> Result<Caches> {
    let [new, old] = [generation, generation.wrapping_sub(1)].map(|byte| EncryptionKey::from_bytes([byte; 32]));
    let serializers = ["cbor", "postcard"];
    let settings = CacheSettings::default().serializer(serializers[usize::from(generation % 2)]).reads_serializers(serializers);
    Ok(Caches::new(StoreBuilder::new(url).open().await?)
        .with_defaults(settings.encryption(Keyring::new(KeySet::new(new).reads(old))))?)
}

fn tenants(platform: &Caches) -> Result<Vec<(String, Caches)>> {
    (0..TENANTS).map(|id| Ok((id.to_string(), platform.with_prefix(Prefix::new(&format!("tenant:{id}:"))?)))).collect()
}

fn bare_scan(url: &str, job: Job) -> Result<Duration> {
    let (mut connection, mut cursor, began) = (redis::Client::open(url)?.get_connection()?, 0_u64, Instant::now());
    loop {
        let (next, keys): (u64, Vec<Vec<u8>>) = redis::cmd("SCAN").arg(cursor).arg("COUNT").arg(1_000).query(&mut connection)?;
        let (mut reads, mut writes) = (redis::pipe(), redis::pipe());
        for key in &keys {
            if job == Job::List {
                reads.getrange(key, 0, 63);
            } else {
                reads.cmd("GET").arg(key);
            }
        }
        let values: Vec<Vec<u8>> = if keys.is_empty() { Vec::new() } else { reads.query(&mut connection)? };
        if job != Job::List && !keys.is_empty() {
            for (key, value) in keys.iter().zip(values) {
                writes.cmd("SET").arg(key).arg(value).arg("KEEPTTL");
            }
            writes.exec(&mut connection)?;
        }
        if next == 0 {
            return Ok(began.elapsed());
        }
        cursor = next;
    }
}
