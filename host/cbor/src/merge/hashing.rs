//! A hash for short keys. That of the standard library would take more time than all the rest of a merge.
//!
//! It folds a wide product, as wyhash does. Its factors are secret, so the writer of a value cannot choose keys that collide.

use std::hash::{BuildHasher as _, BuildHasherDefault, Hasher, RandomState};
use std::sync::LazyLock;

pub(super) type QuickMap<K, V> = std::collections::HashMap<K, V, BuildHasherDefault<Quick>>;
pub(super) type QuickSet<K> = std::collections::HashSet<K, BuildHasherDefault<Quick>>;

static SECRETS: LazyLock<[u64; 3]> = LazyLock::new(|| [0_u8, 1, 2].map(|n| RandomState::new().hash_one(n)));

/// The hash of two numbers. The sum of such hashes is a hash of all pairs in any order.
#[inline]
pub(super) fn mix(a: u64, b: u64) -> u64 {
    let [first, second, third] = *SECRETS;
    // One product is too close to linear for sums: those of 1 and 4 would often equal those of 2 and 3.
    fold(fold(a ^ first, b ^ second), third | 1)
}

#[inline]
pub(super) fn hash(bytes: &[u8]) -> u64 {
    let (words, tail) = bytes.as_chunks();
    let start = words.iter().fold(bytes.len() as u64, |state, word| mix(state, u64::from_le_bytes(*word)));
    mix(start, tail.iter().fold(0, |word, byte| word << 8 | u64::from(*byte)))
}

#[inline]
#[allow(clippy::cast_possible_truncation, reason = "both halves are used")]
fn fold(a: u64, b: u64) -> u64 {
    let product = u128::from(a) * u128::from(b);
    product as u64 ^ (product >> 64) as u64
}

#[derive(Default)]
pub(super) struct Quick(u64);

impl Hasher for Quick {
    #[inline]
    fn write(&mut self, bytes: &[u8]) {
        self.0 = self.0.rotate_left(1) ^ hash(bytes);
    }

    #[inline]
    fn write_u64(&mut self, number: u64) {
        self.0 = mix(self.0, number);
    }

    #[inline]
    fn write_usize(&mut self, number: usize) {
        self.write_u64(number as u64);
    }

    #[inline]
    fn finish(&self) -> u64 {
        self.0
    }
}
