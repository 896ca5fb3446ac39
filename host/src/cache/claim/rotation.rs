//! Which process gets a claim that has ended without a value. These rules use no clock, store or task.
//!
//! The store gives a free claim to the process that asks first. That would always be the nearest one, or the one that has subscribed
//! first. So a process pauses before it asks, and the one with the best right has the shortest pause. A pause only changes the order:
//! the claim stays exclusive, and nobody waits for a process that is gone.

use std::time::Duration;

use crate::envelope::Claim;

/// The pauses in milliseconds while processes take turns, by the number of others' claims whose end a process has awaited.
///
/// A step of 5 ms exceeds the difference between round trips in one region. The first step is larger, because it rarely costs time.
/// A whole round of two to four processes leaves the entry free for at most 30 ms.
const PAUSES: [u64; 4] = [30, 15, 10, 5];

/// While callers time out, a waiter pauses for this fraction of the time that it has waited. Waits that differ by 100 ms then differ
/// by more than a round trip, and the pause takes only 3 % of a timeout.
const WAIT_DIVISOR: u32 = 32;

/// The bound of that pause. It is enough to order callers with a timeout of 30 s.
const MAX_PAUSE: Duration = Duration::from_secs(1);

/// What a process knows of the recent claims of one entry.
#[derive(Debug, Default)]
pub(super) struct Rotation {
    /// Its last claim, until it knows that this has ended.
    own: Option<Claim>,
    /// How many claims of others have ended since then, while it had waiters.
    awaited: usize,
    /// How many other processes waited when it last stepped back.
    rivals: Option<usize>,
    /// How many claims have ended since any process stepped back.
    since_step_back: Option<usize>,
}

impl Rotation {
    pub(super) fn claimed(&mut self, claim: Claim) {
        (self.own, self.awaited) = (Some(claim), 0);
    }

    /// Its own claim may have ended while the process had no subscription.
    pub(super) fn saw(&mut self, claim: Option<Claim>) {
        self.own.take_if(|own| Some(*own) != claim);
    }

    pub(super) fn claim_ended(&mut self) {
        self.since_step_back = self.since_step_back.map(|claims| claims.saturating_add(1));
        if self.own.take().is_none() {
            self.awaited = self.awaited.saturating_add(1);
            self.rivals.take_if(|rivals| *rivals == 0);
        }
    }

    pub(super) fn step_back(&mut self, rivals: usize) {
        self.rivals = Some(rivals);
        self.heard_step_back();
    }

    pub(super) fn heard_step_back(&mut self) {
        self.since_step_back = Some(0);
    }

    /// Whether some process has stepped back during the present claim, or the one before.
    pub(super) fn is_active(&self) -> bool {
        self.since_step_back.is_some_and(|claims| claims < 2)
    }

    /// Whether some of the processes that it has counted have not had a claim since its own.
    pub(super) fn is_turn_of_rivals(&self) -> bool {
        self.is_active() && self.rivals.is_some_and(|rivals| self.awaited < rivals)
    }

    /// How long to leave a free claim to other processes, for a caller that has `waited` this long.
    pub(super) fn pause(&self, waited: Duration) -> Duration {
        if self.is_active() && self.rivals != Some(0) {
            let among_many = PAUSES.last().filter(|_| self.is_turn_of_rivals());
            return Duration::from_millis(PAUSES.get(self.awaited).or(among_many).copied().unwrap_or(0));
        }
        // Claims keep ending although nobody steps back, so their callers had too little time left. The newest caller has the most.
        let pause = if self.awaited >= 2 { MAX_PAUSE.min(waited / WAIT_DIVISOR) } else { Duration::ZERO };
        // A timer cannot wait for less than 1 ms.
        if pause < Duration::from_millis(1) { Duration::ZERO } else { pause }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn rotation_gives_any_number_of_processes_a_claim_each_although_the_first_wins_all_ties() {
        for count in 1..20 {
            let mut all: Vec<_> = (0..count).map(|_| Rotation::default()).collect();
            for round in 0..3 * count {
                let winner = (0..count).min_by_key(|process| all[*process].pause(SECOND));
                assert_eq!(winner, Some(round % count));
                all[round % count].claimed(Claim::random().unwrap());
                all[round % count].step_back(count - 1);
                for rotation in &mut all {
                    rotation.heard_step_back();
                    rotation.claim_ended();
                }
                assert!(count > 1 || all[0].pause(SECOND).is_zero(), "a lone process loses no time");
            }
        }
    }

    #[test]
    fn rotation_prefers_newer_callers_only_after_a_second_claim_has_ended() {
        let mut rotation = Rotation::default();
        rotation.claim_ended();
        assert_eq!(rotation.pause(9 * SECOND), Duration::ZERO, "an ordinary fill is read at once");
        rotation.claim_ended();
        assert!(rotation.pause(SECOND) < rotation.pause(2 * SECOND));
    }
}
