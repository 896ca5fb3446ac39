//! Guests that use the processor or the memory without end.

use std::hint::black_box;

use crate::open_cache;

pub(crate) fn endless() {
    let mut turns = 0_u64;
    loop {
        turns = black_box(turns.wrapping_add(1));
    }
}

pub(crate) async fn calling() {
    let cache = open_cache("calls");
    loop {
        cache.get_one("key".to_owned(), None).await.unwrap();
    }
}

pub(crate) fn printing() {
    loop {
        println!("and on and on and on");
    }
}

#[allow(unconditional_recursion, reason = "to overflow the stack")]
pub(crate) fn recurse(depth: u64) -> u64 {
    black_box(recurse(black_box(depth + 1)) + 1)
}

/// Allocates memory until the allocator fails.
pub(crate) fn grow() {
    let mut kept: Vec<Vec<u8>> = Vec::new();
    loop {
        kept.push(black_box(vec![1; 1 << 20]));
    }
}

/// Takes all memory that it gets, in pieces of 1 MiB.
pub(crate) fn take_memory() -> Vec<Vec<u8>> {
    let mut kept: Vec<Vec<u8>> = Vec::new();
    loop {
        let mut more: Vec<u8> = Vec::new();
        if more.try_reserve_exact(1 << 20).is_err() {
            return kept;
        }
        more.resize(1 << 20, 1);
        kept.push(black_box(more));
    }
}

/// Goes on to ask for memory when it gets none.
pub(crate) fn grow_on() {
    let mut kept = Vec::new();
    loop {
        kept.extend(take_memory());
    }
}
