//! A set that does not keep its members alive.

use std::sync::{Arc, Mutex, Weak};

use crate::util::lock;

/// Members leave by being dropped. Their places are freed before the set grows.
#[derive(Debug, educe::Educe)]
#[educe(Default(bound(false)))]
pub(crate) struct WeakSet<T: ?Sized>(Mutex<Vec<Weak<T>>>);

impl<T: ?Sized> WeakSet<T> {
    pub(crate) fn insert(&self, member: Weak<T>) {
        let mut members = lock(&self.0);
        if members.len() == members.capacity() {
            members.retain(|member| member.strong_count() > 0);
            // With room for as many again, the search takes constant time for each insertion.
            let room = members.len().max(4);
            members.shrink_to(2 * room);
            members.reserve_exact(room);
        }
        members.push(member);
    }

    /// The living members, the oldest first.
    pub(crate) fn members(&self) -> Vec<Arc<T>> {
        lock(&self.0).iter().filter_map(Weak::upgrade).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn weak_set_does_not_grow_with_members_that_left() {
        let (set, kept) = (WeakSet::default(), Arc::new(-1));
        set.insert(Arc::downgrade(&kept));
        (0..10_000).for_each(|n| set.insert(Arc::downgrade(&Arc::new(n))));
        assert_eq!(set.members(), [kept]);
        assert!(set.0.lock().is_ok_and(|members| members.capacity() <= 8));
    }
}
