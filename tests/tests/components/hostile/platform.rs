//! A platform that runs two tenants in one process, on one server: a hostile one, and a neighbour that behaves.

use std::time::{Duration, Instant};

use bellwether::lock::Guard;
use bellwether::runtime::{Capture, ExitStatus, Output};
use bellwether::{CallLimits, GuestError, GuestRun, Runtime, RuntimeBuilder, Tenant};
use bellwether_tests::Server;
use bellwether_tests::wait::PATIENCE;
use tokio::task::JoinHandle;

use super::guests::DEADLINE;
use super::{child, memory};
use crate::compiled::code_cache;
use crate::fixtures::{granted, unlisted};

const HOSTILE: &str = "hostile:";
const NEIGHBOUR: &str = "neighbour:";

/// How much more memory than at the start may be in use at the end, in MiB. The allocator keeps some for later.
const KEPT: u64 = 128;

/// How long one hit of the neighbour may take on a machine that does much else.
const SLOWEST_HIT: Duration = Duration::from_secs(5);

/// How many hits the neighbour needs during an event that lasts for [`DEADLINE`] or longer. An idle machine has time for hundreds.
const MIN_HITS: usize = 5;

pub(super) struct Platform {
    /// The runtime of the hostile tenant.
    pub(super) runtime: Runtime,
    neighbour: Neighbour,
    server: Server,
    /// The resident memory before anything hostile happened, in MiB.
    memory: Option<u64>,
}

/// A guest that reads an entry all the time, and a lock that is renewed.
struct Neighbour {
    run: JoinHandle<Result<ExitStatus, GuestError>>,
    /// What the guest prints: the microseconds of each hit.
    hits: Capture,
    guard: Guard,
}

impl Platform {
    /// Starts the platform. `set_up` changes the runtime of the hostile tenant.
    pub(super) async fn start(set_up: impl FnOnce(RuntimeBuilder) -> RuntimeBuilder) -> Self {
        let server = Server::start().unwrap();
        let builder = |prefix: &str| Runtime::builder().store(server.url()).prefix(prefix).code_cache(code_cache());
        let runtime = set_up(builder(HOSTILE)).build().await.unwrap();
        let neighbour = Neighbour::start(builder(NEIGHBOUR).build().await.unwrap()).await;
        child::print(
            "| kind | outcome | time | memory: most, then | neighbour: hits, slowest |\n| --- | --- | --- | --- | --- |",
        );
        Self { runtime, neighbour, server, memory: memory::now() }
    }

    /// A hostile tenant, whose calls have this deadline.
    pub(super) fn tenant(&self, deadline: Duration) -> Tenant {
        unlisted(&self.runtime, granted().call_limits(CallLimits::default().deadline(deadline)))
    }

    /// Lets something hostile happen, and prints how it ended and what it cost. The neighbour must not notice more than a delay.
    pub(super) async fn endure(&self, kind: &str, event: impl Future<Output = String>) {
        let hits = self.neighbour.count();
        memory::forget_most();
        let began = Instant::now();
        let outcome = within(kind, event).await;
        let (time, served) = (began.elapsed(), self.neighbour.count() - hits);
        within("the cleanup", self.runtime.wait_idle()).await;
        let growth = |used: Option<u64>| match used.zip(self.memory) {
            Some((used, start)) => format!("+{} MiB", used.saturating_sub(start)),
            None => "unknown".to_owned(),
        };
        let (most, then) = (growth(memory::most()), growth(memory::now()));
        let hits = self.neighbour.hits_since(hits).await;
        let slowest = *hits.iter().max().unwrap();
        child::print(&format!("| {kind} | {outcome} | {time:.2?} | {most}, {then} | {}, {slowest:.0?} |", hits.len()));
        assert!(slowest < SLOWEST_HIT, "{kind}: a hit of the neighbour took {slowest:?}");
        // A neighbour that is held up between two hits has no slow one.
        assert!(time < DEADLINE || served >= MIN_HITS, "{kind}: the neighbour had {served} hits in {time:?}");
        self.check_keys(kind);
        assert!(self.neighbour.guard.loss().is_none(), "{kind}: the neighbour lost its lock");
    }

    /// Checks that the hostile tenant holds no locks, and has no keys outside its prefix.
    fn check_keys(&self, kind: &str) {
        for key in self.server.command::<Vec<String>>(&["KEYS", "*"]).unwrap() {
            let name = key.strip_prefix('{').unwrap_or(&key);
            if let Some(name) = name.strip_prefix(HOSTILE) {
                // The fence of a lock is kept for five minutes.
                assert!(name.starts_with("cache:") || name.contains(":bellwether:"), "{kind}: {key} is still locked");
            } else {
                let own = ["guarded", "guarded}:bellwether:fence", "cache:shared:key"];
                assert!(name.strip_prefix(NEIGHBOUR).is_some_and(|name| own.contains(&name)), "{kind}: {key} is nobody's");
            }
        }
    }

    /// Ends the process if the memory is back to what it was.
    pub(super) async fn end(self) -> ! {
        self.runtime.wait_idle().await;
        if let Some(start) = self.memory {
            let returned = async {
                while memory::now().unwrap() > start + KEPT {
                    tokio::time::sleep(Duration::from_millis(20)).await;
                }
            };
            let ended = tokio::time::timeout(PATIENCE, returned).await;
            assert!(ended.is_ok(), "{} MiB are in use, and {start} were at the start", memory::now().unwrap());
        } else {
            child::print("skipped: the check of the memory needs Linux");
        }
        assert!(!self.neighbour.run.is_finished(), "the neighbour ended: {:?}", self.neighbour.run.await);
        child::end()
    }
}

impl Neighbour {
    async fn start(runtime: Runtime) -> Self {
        let guard = runtime.locks().lock("guarded").lease(Duration::from_secs(10)).acquire().await.unwrap();
        let guest = unlisted(&runtime, granted()).load(&*child::GUEST).await.unwrap();
        let hits = Capture::default();
        let run = GuestRun::default().args(["hit", &u64::MAX.to_string(), "5"]).stdout(Output::Capture(hits.clone()));
        let run = tokio::spawn(async move { guest.run(run).await });
        let neighbour = Self { run, hits, guard };
        neighbour.hits_since(0).await;
        neighbour
    }

    /// The number of hits so far.
    fn count(&self) -> usize {
        self.hits.text().lines().count()
    }

    /// How long each hit took.
    fn hits(&self) -> Vec<Duration> {
        let text = self.hits.text();
        // The last line may be incomplete.
        let lines = text.rsplit_once('\n').map_or("", |(lines, _)| lines).lines();
        lines.map(|micros| Duration::from_micros(micros.parse().unwrap())).collect()
    }

    /// Waits for some more hits, and returns all but the first `count`.
    async fn hits_since(&self, count: usize) -> Vec<Duration> {
        let now = self.count();
        let more = async {
            while self.count() < now + 3 {
                assert!(!self.run.is_finished(), "the neighbour ended");
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        within("a hit of the neighbour", more).await;
        self.hits().split_off(count)
    }
}

/// Fails if something takes too long.
pub(super) async fn within<T>(what: &str, work: impl Future<Output = T>) -> T {
    tokio::time::timeout(PATIENCE, work).await.unwrap_or_else(|_| panic!("{what} takes more than {PATIENCE:?}"))
}
