//! A map that does not keep its values alive.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::{Arc, Mutex, Weak};

use crate::util::lock;

/// Lets the callers that work on the same key at the same time meet. A value leaves by being dropped.
#[derive(Debug, educe::Educe)]
#[educe(Default(bound(false)))]
pub(crate) struct WeakMap<K, T>(Mutex<HashMap<K, Weak<T>>>);

impl<K: Eq + Hash, T: Default> WeakMap<K, T> {
    /// The value that others hold for this key, or else a new one.
    pub(crate) fn join(&self, key: K) -> Arc<T> {
        let mut values = lock(&self.0);
        if let Some(value) = values.get(&key).and_then(Weak::upgrade) {
            return value;
        }
        values.retain(|_, value| value.strong_count() > 0);
        let value = Arc::default();
        values.insert(key, Arc::downgrade(&value));
        value
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn weak_map_shares_a_value_while_it_is_held_and_does_not_grow() {
        let map = WeakMap::<u32, u8>::default();
        let kept = map.join(0);
        (1..100).for_each(|key| drop(map.join(key)));
        assert!(Arc::ptr_eq(&kept, &map.join(0)));
        assert!(map.0.lock().is_ok_and(|values| values.len() == 2));
    }
}
