//! Estimates the memory that an entry takes in Redis, with its usual allocator jemalloc.

/// The header and the final zero of a string, at most.
const STRING: u64 = 6;

/// The object of a value.
const OBJECT: u64 = 16;

/// An element of a hash table and its share of the buckets. A key that expires is in two tables.
const ELEMENT: u64 = 24 + 12;

/// The bytes for a key and a value of these sizes.
pub(super) fn of_entry(key: u64, value: u64, expires: bool) -> u64 {
    allocation(key + STRING) + allocation(value + STRING) + OBJECT + ELEMENT * (1 + u64::from(expires))
}

/// The allocator has four sizes between two powers of two. So a few bytes less often save nothing.
fn allocation(bytes: u64) -> u64 {
    bytes.next_multiple_of((bytes.next_power_of_two() / 8).max(8))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn allocation_has_the_size_classes_of_the_allocator() {
        assert_eq!([1, 24, 65, 256, 257, 513, 1025].map(allocation), [8, 24, 80, 256, 320, 640, 1280]);
    }
}
