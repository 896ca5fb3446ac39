//! Counts allocations. Unlike times, these figures are the same on every machine.

use std::alloc::{GlobalAlloc, Layout, System};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

/// The system's allocator. It counts only on request, because shared counters would slow down the timed rounds.
struct Counting;

#[global_allocator]
static ALLOCATOR: Counting = Counting;

static IS_COUNTING: AtomicBool = AtomicBool::new(false);
static COUNTS: [AtomicU64; 3] = [const { AtomicU64::new(0) }; 3];

/// Also returns the allocations of all threads during the work, their bytes, and how many had over 1 KiB.
pub(crate) async fn count<T>(work: impl Future<Output = T>) -> (T, [u64; 3]) {
    IS_COUNTING.store(true, Relaxed);
    let result = work.await;
    IS_COUNTING.store(false, Relaxed);
    (result, COUNTS.each_ref().map(|count| count.swap(0, Relaxed)))
}

fn record(bytes: usize) {
    if IS_COUNTING.load(Relaxed) {
        for (count, more) in COUNTS.iter().zip([1, bytes as u64, u64::from(bytes > 1 << 10)]) {
            count.fetch_add(more, Relaxed);
        }
    }
}

// SAFETY: each method passes its arguments unchanged to `System`, which has the same contract. `record` neither allocates nor panics.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        record(layout.size());
        // SAFETY: the caller's guarantees are those that `System` needs.
        unsafe { System.alloc(layout) }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        record(layout.size());
        // SAFETY: as in `alloc`.
        unsafe { System.alloc_zeroed(layout) }
    }

    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        record(size);
        // SAFETY: all blocks come from `System`, and the caller guarantees the rest.
        unsafe { System.realloc(block, layout, size) }
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        // SAFETY: as in `realloc`.
        unsafe { System.dealloc(block, layout) }
    }
}
