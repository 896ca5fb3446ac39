//! What guests with garbage collection need beyond wasmtime's defaults.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, Waker};

use wasmtime::{
    ArrayRef, ArrayRefPre, ArrayType, Engine, ExternRef, FieldType, GcHeapOutOfMemory, Mutability, StorageType, Store,
    StoreLimitsBuilder, Val,
};

use super::state::Host;
use crate::engine::EpochTicker;
use crate::guest::observer::Observer;
use crate::runtime::call::relay::Relay;
use crate::runtime::cpu::time_slice;

/// The size of a heap after its first object.
const PAGE: u32 = 64 << 10;

/// The sizes with which a heap can begin. A heap of small objects reaches them by doubling too, so its largest size stays the same.
const SIZES: [u32; 3] = [1 << 20, 512 << 10, 256 << 10];

/// Gives a new store a heap of up to `max` bytes. Wasmtime grows a heap only for live objects, and would collect after every 32 KiB.
///
/// `Config::gc_heap_initial_size` is for a whole engine, so guests with a smaller limit could not start.
pub(super) fn enlarge(store: &mut Store<Host>, max: u64) -> wasmtime::Result<()> {
    static SHORTAGES: [OnceLock<GcHeapOutOfMemory<()>>; SIZES.len()] = [const { OnceLock::new() }; SIZES.len()];
    let Some((size, known)) = SIZES.into_iter().zip(&SHORTAGES).find(|(size, _)| u64::from(*size) <= max) else { return Ok(()) };
    if known.get().is_none() {
        let _ = known.set(shortage(store.engine(), size - PAGE)?);
    }
    ExternRef::new(wasmtime::RootScope::new(&mut *store), ())?;
    store.gc(known.get())
}

/// The error for which a collection adds these bytes, without touching them. Only a failed allocation can make one.
fn shortage(engine: &Engine, bytes: u32) -> wasmtime::Result<GcHeapOutOfMemory<()>> {
    let mut store = Store::new(engine, StoreLimitsBuilder::new().memory_size(0).build());
    store.limiter(|limits| limits);
    let array = ArrayRefPre::new(&mut store, ArrayType::new(engine, FieldType::new(Mutability::Const, StorageType::I8)));
    // An object needs room in both halves of the heap, and has a header.
    match ArrayRef::new(&mut store, &array, &Val::I32(0), bytes / 2 - 64) {
        Ok(_) => wasmtime::bail!("an empty heap had room for an array"),
        Err(why) => why.downcast(),
    }
}

/// Awaits guest code, and ignores its yields until the epoch ends. The collector yields several times in each collection.
pub(crate) async fn keeping_turns<F: Future + ?Sized>(
    mut guest_code: Pin<&mut F>,
    ticker: &EpochTicker,
    observer: Option<&dyn Observer>,
) -> F::Output {
    let relay = Relay::new();
    let waker = Waker::from(Arc::clone(&relay));
    poll_fn(|cx| {
        let epoch = ticker.now();
        let has_yielded = loop {
            relay.begin_poll();
            if let Poll::Ready(end) = guest_code.as_mut().poll(&mut Context::from_waker(&waker)) {
                return Poll::Ready(end);
            }
            let has_yielded = relay.is_woken();
            // Without a budget, tokio's resources make no progress in this poll.
            if !has_yielded || ticker.now() != epoch || !tokio::task::coop::has_budget_remaining() {
                break has_yielded;
            }
        };
        if has_yielded {
            time_slice::note_yield();
        }
        if let Some(observer) = observer {
            observer.suspended(has_yielded);
        }
        relay.wake_with(cx);
        Poll::Pending
    })
    .await
}
