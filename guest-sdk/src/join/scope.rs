//! Lets the futures of one join share work, which the join polls for them.
//!
//! The work is not a part of the join's future, so that a join of futures that are `Send` is `Send` too. It is behind a trait, so that a
//! guest imports only what its futures use.

use std::any::Any;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};

thread_local! {
    /// The join whose member is being polled, and the waker with which that happens.
    static POLLING: Cell<Option<(JoinId, *const ())>> = const { Cell::new(None) };

    /// The work of the joins that have any.
    static WORK: RefCell<BTreeMap<JoinId, Rc<dyn SharedWork>>> = const { RefCell::new(BTreeMap::new()) };
}

/// What a join does for its members.
pub(super) trait SharedWork: Any {
    /// Ready whenever it may have woken members. It is polled again after them.
    fn poll(&self, cx: &mut Context<'_>) -> Poll<()>;
}

/// Tells joins apart.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct JoinId(u64);

/// One join. Dropping it drops its work.
pub(super) struct Scope(JoinId);

pin_project_lite::pin_project! {
    /// A future of a join.
    pub(super) struct Member<F> {
        #[pin]
        future: F,
        // `None` if it has no access to the shared work.
        join: Option<JoinId>,
    }
}

/// Restores the previous value of [`POLLING`], also after a panic.
struct RestoreOnDrop(Option<(JoinId, *const ())>);

impl JoinId {
    /// The join that polls the caller.
    ///
    /// `None` also if something with its own waker is between the two. That could be an executor, which would keep the join from running.
    pub(super) fn polling(cx: &Context<'_>) -> Option<Self> {
        POLLING.get().filter(|(_, waker)| *waker == cx.waker().data()).map(|(join, _)| join)
    }

    /// The work of this join, which begins now if there is none yet.
    pub(super) fn share<W: SharedWork + Default>(self) -> Option<Rc<W>> {
        let work = WORK.with_borrow_mut(|all| Rc::clone(all.entry(self).or_insert_with(|| Rc::new(W::default()))));
        (work as Rc<dyn Any>).downcast().ok()
    }

    fn work(self) -> Option<Rc<dyn SharedWork>> {
        WORK.with_borrow(|all| all.get(&self).cloned())
    }
}

impl Scope {
    pub(super) fn new() -> Self {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        Self(JoinId(NEXT.fetch_add(1, Ordering::Relaxed)))
    }

    pub(super) fn member<F>(&self, future: F, shares_work: bool) -> Member<F> {
        Member { future, join: shares_work.then_some(self.0) }
    }

    /// Runs the future that polls the members, and their work.
    pub(super) async fn run<F: Future>(&self, members: F) -> F::Output {
        let mut members = pin!(members);
        poll_fn(|cx| {
            loop {
                let output = members.as_mut().poll(cx);
                if output.is_ready() || self.0.work().is_none_or(|work| work.poll(cx).is_pending()) {
                    return output;
                }
            }
        })
        .await
    }
}

impl Drop for Scope {
    fn drop(&mut self) {
        // A thread that ends may have dropped all work already.
        drop(WORK.try_with(|all| all.borrow_mut().remove(&self.0)));
    }
}

impl<F: Future> Future for Member<F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        let this = self.project();
        let _restore = this.join.map(|join| RestoreOnDrop(POLLING.replace(Some((join, cx.waker().data())))));
        this.future.poll(cx)
    }
}

impl Drop for RestoreOnDrop {
    fn drop(&mut self) {
        POLLING.set(self.0);
    }
}
