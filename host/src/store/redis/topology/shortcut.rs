//! Looks for the new tokens of plain locks on the replicas, in place of a `WAIT`.
//!
//! `WAIT` takes two exchanges in a row, and both queue at a busy primary. A replica that shows a new token has its request, and says so in
//! one exchange. Concurrent locks share that exchange. It uses only open connections, and `WAIT` follows if no replica shows the token.

use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use redis::{Pipeline, Value};
use tokio::sync::watch;
use tokio::task::yield_now;
use tokio::time::Instant;

use super::roster::{MOST_AGE, RECENTLY_LEFT};
use super::survey::{State, Surveyor};
use crate::clock::after;
use crate::names::LockKeys;
use crate::store::Token;
use crate::store::redis::connection::OpenConnection;
use crate::store::redis::server::Server;

/// After this many searches in a row without a token, the replicas lag or refuse this client. Then only one lock in a while tries.
const MOST_MISSES: u8 = 3;

/// The searches of one primary.
#[derive(Debug, Default)]
pub(super) struct Shortcut {
    /// The locks of the search that is not sent yet, and where it reports. Its task has the sender, and may have ended with its runtime.
    unsent: Vec<(LockKeys, Token)>,
    shown: Weak<watch::Sender<Vec<bool>>>,
    misses: u8,
    missed_at: Option<Instant>,
    /// When it last tried to open the connections that it lacks, and the pause after that.
    connecting: Option<(Instant, Duration)>,
    /// Whether the last lock that could take the shortcut has done so.
    pub(super) is_usual: bool,
}

/// One lock of a search.
pub(super) struct Sighting {
    shown: watch::Receiver<Vec<bool>>,
    index: usize,
}

impl Shortcut {
    fn is_open(&self, now: Instant) -> bool {
        self.misses < MOST_MISSES || self.missed_at.is_none_or(|missed| now >= missed + MOST_AGE)
    }

    /// Whether to open connections now. That may never be possible, so the pauses double.
    fn begin_connecting(&mut self, now: Instant) -> bool {
        let pause = match self.connecting {
            None => MOST_AGE,
            Some((last, pause)) if now >= last + pause => RECENTLY_LEFT.min(pause * 2),
            Some(_) => return false,
        };
        self.connecting = Some((now, pause));
        true
    }

    /// Records whether the first lock of a search was shown in time.
    pub(super) fn record(&mut self, is_shown: bool, now: Instant) {
        (self.misses, self.missed_at) = if is_shown { (0, None) } else { (self.misses.saturating_add(1), Some(now)) };
    }
}

impl Sighting {
    pub(super) fn is_first(&self) -> bool {
        self.index == 0
    }

    /// Waits until a replica has shown the token, or all have answered without it. Cancel-safe.
    pub(super) async fn is_shown(&mut self) -> bool {
        self.shown.wait_for(|shown| shown.get(self.index) == Some(&true)).await.is_ok()
    }
}

impl Surveyor {
    /// Adds a lock to the next search. `None` if there is no shortcut at the moment.
    pub(super) fn look_for(&self, lock: &LockKeys, token: &Token) -> Option<Sighting> {
        let mut state = self.primary.survey.state();
        let Some(shown) = state.shortcut.shown.upgrade() else {
            let replicas = self.open_replicas(lock, &mut state);
            state.shortcut.is_usual = replicas.is_ok();
            return match replicas {
                Ok(replicas) => {
                    let shown = Arc::new(watch::Sender::default());
                    (state.shortcut.shown, state.shortcut.unsent) = (Arc::downgrade(&shown), vec![(lock.clone(), token.clone())]);
                    drop(state);
                    let sighting = Sighting { shown: shown.subscribe(), index: 0 };
                    self.topology.path().spawn_for_all(self.topology.home(), self.clone().search(replicas, shown));
                    Some(sighting)
                }
                Err(unconnected) => {
                    drop(state);
                    let (path, deadline) = (self.topology.path(), after(Instant::now(), self.timeout));
                    for replica in unconnected {
                        path.spawn_for_all(self.topology.home(), async move { drop(replica.connect(path, deadline).await) });
                    }
                    None
                }
            };
        };
        let index = state.shortcut.unsent.len();
        state.shortcut.unsent.push((lock.clone(), token.clone()));
        Some(Sighting { shown: shown.subscribe(), index })
    }

    /// The connections to all replicas, or else the replicas to connect to.
    fn open_replicas(&self, lock: &LockKeys, state: &mut State) -> Result<Vec<Arc<OpenConnection>>, Vec<Arc<Server>>> {
        let now = Instant::now();
        let set = state.replica_set(&self.topology, lock).and_then(Result::ok);
        let set = set.filter(|set| !set.replicas.is_empty() && state.shortcut.is_open(now) && state.roster.is_whole());
        let replicas = set.ok_or_else(Vec::new)?.replicas;
        // The address of a replica can lead to the primary, which has every token.
        let is_replica = |live: &Arc<OpenConnection>| {
            let primary = self.primary.open(self.topology.path());
            live.identity().is_replica && primary.is_some_and(|primary| primary.identity().is_another_process(live.identity()))
        };
        let open: Option<_> = replicas.iter().map(|replica| replica.open(self.topology.path()).filter(is_replica)).collect();
        let open = open.ok_or_else(|| if state.shortcut.begin_connecting(now) { replicas.to_vec() } else { Vec::new() })?;
        state.shortcut.connecting = None;
        Ok(open)
    }

    async fn search(self, replicas: Vec<Arc<OpenConnection>>, shown: Arc<watch::Sender<Vec<bool>>>) {
        // The other callers that are ready join this search.
        yield_now().await;
        let locks = {
            let shortcut = &mut self.primary.survey.state().shortcut;
            shortcut.shown = Weak::new();
            std::mem::take(&mut shortcut.unsent)
        };
        let (mut question, deadline) = (Pipeline::with_capacity(locks.len()), after(Instant::now(), self.timeout));
        for (lock, _) in &locks {
            question.get(lock.key());
        }
        let mut answers: FuturesUnordered<_> = replicas.iter().map(|live| live.send_all(&question, deadline)).collect();
        while let Some(holders) = answers.next().await {
            shown.send_modify(|shown| {
                shown.resize(locks.len(), false);
                for ((is_shown, (_, token)), holder) in shown.iter_mut().zip(&locks).zip(holders.iter().flatten()) {
                    *is_shown |= matches!(holder, Value::BulkString(holder) if holder == token.as_str().as_bytes());
                }
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shortcut_connects_ever_more_rarely() {
        let (mut shortcut, now) = (Shortcut::default(), Instant::now());
        let attempts: Vec<_> = (0..200).filter(|second| shortcut.begin_connecting(now + Duration::from_secs(*second))).collect();
        assert_eq!(attempts, [0, 1, 3, 7, 15, 31, 63, 123, 183]);
    }

    #[test]
    fn shortcut_closes_for_a_while_after_misses_in_a_row() {
        let (mut shortcut, now) = (Shortcut::default(), Instant::now());
        for _ in 0..2 {
            shortcut.record(true, now);
            (1..MOST_MISSES).for_each(|_| shortcut.record(false, now));
            assert!(shortcut.is_open(now));
        }
        for now in [now, now + MOST_AGE] {
            shortcut.record(false, now);
            assert!(!shortcut.is_open(now + MOST_AGE / 2) && shortcut.is_open(now + MOST_AGE));
        }
    }
}
