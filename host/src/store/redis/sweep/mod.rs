//! Scans the keys of all servers, and scans some servers again if keys may have moved past the scan: see [`coverage`].

use std::ops::ControlFlow;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all, try_join_all};
use redis::Value;
use tokio::time::{Instant, sleep};

use super::connection::OpenConnection;
use super::connection::request_error::{RequestError, reply_error};
use super::executor::Executor;
use super::proxy;
use super::server::Server;
use super::topology::slots::slot;
use crate::store::swept::Tracked;
use crate::util::lock;

mod coverage;
mod view;

use coverage::{Coverage, PlannedScan, SlotSet};
use view::View;

/// Handles some of the keys that a sweep finds, and tells whether it needs more. A key may come more than once.
type Visitor<'a> = &'a (dyn Fn(Vec<String>) -> BoxFuture<'a, Visited> + Sync);

/// The result of a visitor.
pub(super) type Visited = Result<ControlFlow<()>, RequestError>;

/// Visits all keys that match the pattern and exist from the beginning to the end of the sweep, even if they move between servers.
/// The keys belong to `prefix`. Temporary errors are retried for as long as one request may take.
pub(super) async fn sweep<'a>(
    executor: &'a Executor,
    prefix: &str,
    pattern: &'a str,
    visit: Visitor<'a>,
) -> Result<(), RequestError> {
    proxy::check_scan(executor, prefix).await?;
    let tracked = Tracked::current();
    let repeated = tracked.as_ref().filter(|tracked| tracked.is_repetition);
    let (is_repetition, is_over) = (repeated.is_some(), AtomicBool::new(false));
    let sweep = Sweep { executor, pattern, visit, is_repetition, is_over, step: Mutex::new(None) };
    let (patience, mut coverage) = match repeated {
        Some(repeated) => (Duration::ZERO, Coverage::after(&repeated.swept)),
        None => (executor.timeout(), Coverage::new()),
    };
    let (begun, mut budget) = (Instant::now(), RetryBudget::new(patience));
    loop {
        let (round, fault) = sweep.round(&mut coverage).await?;
        if let Some(tracked) = &tracked {
            coverage.record_in(&tracked.swept);
        }
        if sweep.is_over.load(Ordering::Relaxed) || coverage.is_whole() {
            return Ok(());
        }
        let step = sweep.last_step().unwrap_or(begun);
        match budget.next(round, step, Instant::now()) {
            Some(pause) => sleep(pause).await,
            None => return Err(fault.unwrap_or_else(|| never_settled(&coverage.left()))),
        }
    }
}

/// The error for a sweep that does not end although all nodes answer.
fn never_settled(left: &SlotSet) -> RequestError {
    let (count, first) = (left.iter().count(), left.iter().next().unwrap_or_default());
    RequestError::Unreachable(format!(
        "incomplete: {count} slots (such as {first}) moved between nodes, or the nodes do not agree on their owners; try again when \
         `redis-cli --cluster check` reports no problem"
    ))
}

struct Sweep<'a> {
    executor: &'a Executor,
    pattern: &'a str,
    visit: Visitor<'a>,
    /// Whether the visitor needs no more keys.
    is_over: AtomicBool,
    /// See [`Tracked::is_repetition`].
    is_repetition: bool,
    /// When a server last returned keys.
    step: Mutex<Option<Instant>>,
}

/// A server to scan.
struct ScanTarget {
    server: Arc<Server>,
    live: Arc<OpenConnection>,
}

impl Sweep<'_> {
    /// Scans, in parallel, all servers that may have keys that were not found yet. Also returns the last temporary error.
    async fn round(&self, coverage: &mut Coverage) -> Result<(Round, Option<RequestError>), RequestError> {
        let (mut targets, mut views, mut fault) = (Vec::new(), Vec::new(), None);
        for answer in self.ask_all().await {
            match answer {
                // A node may have several addresses, and one that has not joined a cluster does not count.
                Ok((_, view)) if view.owners.is_empty() || views.iter().any(|known: &View| known.me == view.me) => {}
                Ok((target, view)) => {
                    targets.push(target);
                    views.push(view);
                }
                Err(why) if why.may_pass() => fault = Some(why),
                Err(why) => return Err(why),
            }
        }
        if let (true, None, Some(why)) = (targets.is_empty(), self.last_step(), &fault) {
            return Err(why.clone());
        }
        let scans = coverage.plan(&views, fault.is_none());
        let scanned = scans.iter().filter_map(|scan| targets.get(scan.at).map(|target| self.scan(target, scan)));
        let mut gained = false;
        for (scan, after) in scans.iter().zip(try_join_all(scanned).await?) {
            match (views.get(scan.at), after) {
                (Some(before), Ok(after)) => gained |= coverage.scanned(scan, before, &after),
                (_, Err(why)) => fault = Some(why),
                (None, Ok(_)) => {}
            }
        }
        Ok((Round { scanned: !scans.is_empty(), gained }, fault))
    }

    /// Asks all primaries, and the nodes that are importing slots from them, which slots they have.
    async fn ask_all(&self) -> Vec<Result<(ScanTarget, View), RequestError>> {
        let topology = self.executor.topology();
        let primaries = match topology.primaries(self.executor.deadline()).await {
            Ok(primaries) => primaries,
            Err(fault) => return vec![Err(fault)],
        };
        let mut answers = join_all(primaries.into_iter().map(|server| self.ask(server))).await;
        let views: Vec<_> = answers.iter().flatten().map(|(_, view)| view).collect();
        let receivers = views.iter().flat_map(|view| &view.receivers);
        let unknown = receivers.filter(|(id, _)| !views.iter().any(|view| view.me == **id));
        let servers: Vec<_> = unknown.filter_map(|(_, endpoint)| Some(topology.cluster()?.importing(endpoint))).collect();
        answers.extend(join_all(servers.into_iter().map(|server| self.ask(server))).await);
        answers
    }

    async fn ask(&self, server: Arc<Server>) -> Result<(ScanTarget, View), RequestError> {
        if let Some(refusal) = self.is_repetition.then(|| server.refusal(Instant::now(), 1)).flatten() {
            return Err(refusal);
        }
        let deadline = self.executor.deadline();
        let live = server.connect(self.executor.topology().path(), deadline).await?;
        let view = View::of(self.executor.topology(), &server, &live, deadline).await?;
        Ok((ScanTarget { server, live }, view))
    }

    /// Scans one server. Returns its view afterwards, or a temporary error.
    async fn scan(&self, target: &ScanTarget, scan: &PlannedScan) -> Result<Result<View, RequestError>, RequestError> {
        match self.pages(target, &scan.slots()).await {
            Err(fault) if !fault.may_pass() => Err(fault),
            outcome => Ok(outcome),
        }
    }

    /// A key that exists during the whole scan is on at least one page.
    async fn pages(&self, ScanTarget { server, live }: &ScanTarget, slots: &SlotSet) -> Result<View, RequestError> {
        let (topology, mut next) = (self.executor.topology(), Some(b"0".to_vec()));
        loop {
            // Another connection may lead to another server, where the cursor has another meaning. Some keys may have been on
            // none of the pages then, so this is also checked after the last one.
            if !server.open(topology.path()).is_some_and(|open| Arc::ptr_eq(&open, live)) {
                return Err(RequestError::Lost("the connection was lost during a scan of all keys".into()));
            }
            let Some(cursor) = next else { break };
            let mut scan = redis::cmd("SCAN");
            scan.arg(cursor).arg("MATCH").arg(self.pattern).arg("COUNT").arg(BATCH);
            let (cursor, mut keys) = page(live.send(&scan, self.executor.deadline()).await?)?;
            next = (cursor != b"0").then_some(cursor);
            *lock(&self.step) = Some(Instant::now());
            if *slots != SlotSet::ALL {
                keys.retain(|key| slots.contains(slot(key)));
            }
            if !keys.is_empty() && (self.visit)(keys).await?.is_break() {
                self.is_over.store(true, Ordering::Relaxed);
            }
            if self.is_over.load(Ordering::Relaxed) {
                break;
            }
        }
        View::of(topology, server, live, self.executor.deadline()).await
    }

    fn last_step(&self) -> Option<Instant> {
        *lock(&self.step)
    }
}

/// The shortest and the longest pause before another attempt; doubled each time.
const PAUSES: (Duration, Duration) = (Duration::from_millis(10), Duration::from_millis(160));

/// How many rounds of scans a sweep may take. A failover costs one, and slots that move cost one or two.
const AGAIN: u32 = 6;

/// The result of one round of scans.
#[derive(Debug, Clone, Copy)]
struct Round {
    /// Whether any server was scanned.
    scanned: bool,
    /// Whether it made progress.
    gained: bool,
}

/// How long a sweep goes on when it meets temporary errors.
#[derive(Debug)]
struct RetryBudget {
    timeout: Duration,
    again: u32,
    pause: Duration,
}

impl RetryBudget {
    /// Gives up after this time without progress.
    fn new(timeout: Duration) -> Self {
        Self { timeout, again: 0, pause: PAUSES.0 }
    }

    /// How long to wait before the next round, or `None` to give up. `step` is when a server last returned keys.
    fn next(&mut self, round: Round, step: Instant, now: Instant) -> Option<Duration> {
        self.again += u32::from(round.scanned);
        if self.again > AGAIN {
            return None;
        }
        if round.gained {
            self.pause = PAUSES.0;
            return Some(Duration::ZERO);
        }
        let pause = self.pause;
        self.pause = PAUSES.1.min(pause * 2);
        (now + pause < step + self.timeout).then_some(pause)
    }
}

/// How many keys a server scans in one step, while all its other clients wait.
const BATCH: u32 = 500;

/// One page of a scan: the next cursor, and the keys.
fn page(mut reply: Value) -> Result<(Vec<u8>, Vec<String>), RequestError> {
    if let Value::Array(parts) = &mut reply
        && let [Value::BulkString(next), Value::Array(keys)] = parts.as_mut_slice()
    {
        // Keys of this crate are always text.
        let text = |key| if let Value::BulkString(key) = key { String::from_utf8(key).ok() } else { None };
        return Ok((std::mem::take(next), keys.drain(..).filter_map(text).collect()));
    }
    Err(reply_error("a page of keys", &reply))
}

/// A pattern that matches only this text.
pub(super) fn escaped(text: &str) -> String {
    let mut pattern = String::with_capacity(text.len());
    for character in text.chars() {
        if matches!(character, '*' | '?' | '[' | ']' | '^' | '-' | '\\') {
            pattern.push('\\');
        }
        pattern.push(character);
    }
    pattern
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(2);

    #[test]
    fn sweep_retries_temporary_errors_for_as_long_as_a_request_may_take() {
        let (mut budget, begun) = (RetryBudget::new(TIMEOUT), Instant::now());
        let (idle, mut now) = (Round { scanned: false, gained: false }, begun);
        let mut pauses = Vec::new();
        while let Some(pause) = budget.next(idle, begun, now) {
            pauses.push(pause.as_millis());
            now += pause;
        }
        assert_eq!(pauses[..6], [10, 20, 40, 80, 160, 160]);
        assert!(now > begun + TIMEOUT - PAUSES.1 && now < begun + TIMEOUT, "{:?}", now - begun);
        // Progress is a reason to go on at once, and then to wait again.
        assert_eq!(budget.next(Round { scanned: true, gained: true }, now, now), Some(Duration::ZERO));
        assert_eq!(budget.next(idle, now, now), Some(PAUSES.0));
    }

    #[test]
    fn sweep_gives_up_after_six_rounds() {
        let (mut budget, now) = (RetryBudget::new(TIMEOUT), Instant::now());
        let rounds = [false, true].into_iter().cycle().map(|gained| Round { scanned: true, gained });
        let made = rounds.take(100).take_while(|round| budget.next(*round, now, now).is_some()).count();
        assert_eq!(made, 6);
    }

    #[test]
    fn prefix_is_escaped_in_patterns() {
        assert_eq!(escaped("a*b?[c-d]\\{e}:é"), "a\\*b\\?\\[c\\-d\\]\\\\{e}:é");
    }
}
