//! Attempts to acquire a lock that are made before their caller joins the local queue.
//!
//! The store may already give such an attempt a place in its own queue, and then a grant, before the caller has joined the local
//! queue. So what happens to that place is recorded here until then.

use std::collections::VecDeque;
use std::time::Duration;

use foldhash::HashMap;
use tokio::time::Instant;

use super::queue::WaiterId;
use crate::store::Token;

/// The direct attempts for one lock.
#[derive(Debug, Default)]
pub(super) struct DirectAttempts {
    /// In the order of their ids.
    attempts: VecDeque<AttemptState>,
    /// The ids of those that began behind another. A free lock has only one attempt, which then needs no map.
    ids: HashMap<Token, WaiterId>,
}

#[derive(Debug)]
struct AttemptState {
    token: Token,
    id: WaiterId,
    began: Instant,
    /// The store has answered that others hold the lock.
    answered: bool,
    /// Its place in the store's queue may be lost.
    uncertain: bool,
    /// The fence of the grant that it received.
    granted: Option<u64>,
}

/// What is known of an attempt when its caller joins the queue.
#[derive(Debug, Clone, Copy)]
pub(super) struct AttemptKnowledge {
    /// Its rank among the attempts and waiters before and after it.
    pub(super) id: WaiterId,
    /// When the attempt began, if it certainly has the place in the store's queue that it asked for.
    pub(super) certain_since: Option<Instant>,
    /// The fence of the grant that it received.
    pub(super) granted: Option<u64>,
}

impl DirectAttempts {
    pub(super) fn is_empty(&self) -> bool {
        self.attempts.is_empty()
    }

    pub(super) fn len(&self) -> usize {
        self.attempts.len()
    }

    /// Records the start of an attempt, whose id is larger than all before.
    pub(super) fn begin(&mut self, token: Token, id: WaiterId, now: Instant) {
        if !self.attempts.is_empty() {
            self.ids.insert(token.clone(), id);
        }
        self.attempts.push_back(AttemptState { token, id, began: now, answered: false, uncertain: false, granted: None });
    }

    /// Records the end of an attempt.
    pub(super) fn end(&mut self, token: &Token) {
        if let Some(at) = self.position(token) {
            self.attempts.remove(at);
            if !self.ids.is_empty() {
                self.ids.remove(token);
            }
        }
    }

    /// Records that the store has answered an attempt: others hold the lock.
    pub(super) fn on_answer(&mut self, token: &Token) {
        if let Some(attempt) = self.attempt(token) {
            attempt.answered = true;
        }
    }

    /// Keeps a grant for the attempt that it belongs to. Grants to others are ignored.
    pub(super) fn on_grant(&mut self, token: &Token, fence: u64) {
        if let Some(attempt) = self.attempt(token) {
            attempt.granted = Some(fence);
        }
    }

    /// Marks the places that were asked for until then as uncertain.
    pub(super) fn mark_uncertain(&mut self, until: Instant) {
        for attempt in self.attempts.iter_mut().filter(|attempt| attempt.began <= until) {
            attempt.uncertain = true;
        }
    }

    /// What is known of an attempt. Removes its grant.
    pub(super) fn take(&mut self, token: &Token) -> Option<AttemptKnowledge> {
        let attempt = self.attempt(token)?;
        let certain_since = (attempt.answered && !attempt.uncertain).then_some(attempt.began);
        Some(AttemptKnowledge { id: attempt.id, certain_since, granted: attempt.granted.take() })
    }

    /// When the last attempt before this one began.
    pub(super) fn began_before(&self, id: WaiterId) -> Option<Instant> {
        let before = self.attempts.partition_point(|attempt| attempt.id < id).checked_sub(1)?;
        self.attempts.get(before).map(|attempt| attempt.began)
    }

    /// How many attempts before this one are younger than `max_age`.
    pub(super) fn count_before(&self, id: WaiterId, max_age: Duration, now: Instant) -> usize {
        let old = self.attempts.partition_point(|attempt| now.saturating_duration_since(attempt.began) >= max_age);
        self.attempts.partition_point(|attempt| attempt.id < id).saturating_sub(old)
    }

    fn attempt(&mut self, token: &Token) -> Option<&mut AttemptState> {
        self.position(token).and_then(|at| self.attempts.get_mut(at))
    }

    fn position(&self, token: &Token) -> Option<usize> {
        if self.attempts.front()?.token == *token {
            return Some(0);
        }
        self.attempts.binary_search_by_key(self.ids.get(token)?, |attempt| attempt.id).ok()
    }
}
