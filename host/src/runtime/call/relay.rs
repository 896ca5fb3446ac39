//! A waker for code that polls a future itself.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::task::{Context, Wake};

use futures_util::task::AtomicWaker;

/// Passes wake-ups on to the caller only while it waits. A task that is woken while it runs is polled again for nothing, and tokio
/// wakes another thread for it.
pub(crate) struct Relay {
    is_woken: AtomicBool,
    caller: AtomicWaker,
}

impl Relay {
    /// A new future counts as woken.
    pub(crate) fn new() -> Arc<Self> {
        Arc::new(Self { is_woken: AtomicBool::new(true), caller: AtomicWaker::new() })
    }

    /// Holds wake-ups back from now on. Returns whether there was one since the last poll began.
    pub(crate) fn begin_poll(&self) -> bool {
        self.caller.take();
        self.is_woken.swap(false, SeqCst)
    }

    pub(crate) fn is_woken(&self) -> bool {
        self.is_woken.load(SeqCst)
    }

    /// Passes wake-ups on again, including one that was held back.
    pub(crate) fn wake_with(&self, cx: &Context<'_>) {
        self.caller.register(cx.waker());
        if self.is_woken() {
            self.caller.wake();
        }
    }
}

impl Wake for Relay {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.is_woken.store(true, SeqCst);
        self.caller.wake();
    }
}
