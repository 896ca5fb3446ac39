//! Decides when an instance has served enough.

/// What an instance can still get within each of its limits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Room(pub(crate) [u64; 4]);

/// What an instance has been through.
#[derive(Debug, Default)]
pub(crate) struct Wear {
    calls: u32,
    at_start: Option<Room>,
}

impl Wear {
    /// Notes the room that it has before its first call.
    pub(crate) fn started(&mut self, room: Room) {
        self.at_start = Some(room);
    }

    /// Counts a call, and returns whether another may follow.
    pub(super) fn count_call(&mut self, reuse: u32) -> bool {
        self.calls = self.calls.saturating_add(1);
        self.calls < reuse
    }

    /// Refuses an instance that has used up more than half of its room. So calls that each leak the same amount never reach a limit
    /// together: either the next leak fits into the other half, or the first one has ended the instance.
    pub(crate) fn check(&self, Room(now): Room) -> Result<(), &'static str> {
        let has_half = |Room(at_start): Room| now.into_iter().zip(at_start).all(|(now, at_start)| now >= at_start.div_ceil(2));
        if self.at_start.is_some_and(has_half) { Ok(()) } else { Err("it has grown by half of what its limits allow") }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reuse_counts_the_first_call_too() {
        let mut wear = Wear::default();
        assert_eq!([(); 4].map(|()| wear.count_call(3)), [true, true, false, false]);
    }

    #[test]
    fn reuse_ends_before_equal_leaks_reach_a_limit() {
        for (room, leak) in (1..200).flat_map(|room| (1..=room).map(move |leak| (room, leak))) {
            let mut wear = Wear::default();
            wear.started(Room([u64::MAX, room, 0, 7]));
            let mut left = room - leak;
            while wear.check(Room([u64::MAX, left, 0, 7])).is_ok() {
                assert!(leak <= left, "a leak of {leak} in {room}");
                left -= leak;
            }
            assert!(2 * left < room, "it ends no sooner than it has to");
        }
    }
}
