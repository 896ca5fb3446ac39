//! Guests that ask for more than the host can have.

use futures_util::future::{join_all, poll_immediate};

use crate::contract::Error;
use crate::{acquire, computing, open_cache, open_lock};

/// Opens locks until one is refused.
pub(crate) fn open(count: usize) {
    let mut kept = Vec::new();
    for n in 0..count {
        match open_lock(&format!("lock-{n}")) {
            Ok(lock) => kept.push(lock),
            Err(why) => return println!("{n} opened, then {why:?}"),
        }
    }
    println!("all {count} opened");
}

/// Makes many calls at once. The first half never end, so the speed of the store does not decide how many are in flight.
pub(crate) async fn call(count: usize) {
    let (cache, guard) = (open_cache("calls"), acquire("calls").await);
    let mut waiting: Vec<_> = (0..count / 2).map(|_| Box::pin(guard.lost())).collect();
    for call in &mut waiting {
        assert!(poll_immediate(call).await.is_none(), "the lock was lost");
    }
    let answers = join_all((waiting.len()..count).map(|n| cache.get_one(format!("key-{n}"), None))).await;
    let refused: Vec<&Error> = answers.iter().filter_map(|answer| answer.as_ref().err()).collect();
    println!("{} of {count} refused: {:?}", refused.len(), refused.first());
    // Leaves the waiting calls to the host.
    std::process::exit(0);
}

/// Passes 64 GiB in one call: 65,536 keys of 1 MiB that share the same memory.
pub(crate) async fn repeat_one_argument() {
    let text = "k".repeat(1 << 20);
    let shared = || {
        // SAFETY: nothing writes to a key. Nothing frees one either, because the host ends the guest during the call. If it did not, this
        // guest would damage its own memory, and nothing else.
        unsafe { String::from_raw_parts(text.as_ptr().cast_mut(), text.len(), text.len()) }
    };
    let keys = (0..1 << 16).map(|_| shared()).collect();
    let answer = open_cache("arguments").get_many(keys, None).await;
    println!("{:?}", answer.map(|values| values.len()));
    std::process::exit(0);
}

/// Uses all memory and all handles that it gets, and then makes as many calls as it can, again and again.
pub(crate) async fn reach_all_limits() {
    // The calls need some memory too.
    let spare = std::hint::black_box(vec![1_u8; 96 << 20]);
    let memory = computing::take_memory();
    drop(spare);
    let cache = open_cache("calls");
    let locks: Vec<_> = (0..).map_while(|n| open_lock(&format!("lock-{n}")).ok()).collect();
    println!("{} MiB and {} locks", memory.len(), locks.len());
    loop {
        join_all((0..10_000).map(|n| cache.get_one(format!("key-{n}"), None))).await;
    }
}
