//! Makes the calls of one tenant within its quotas: on the caller's thread, or on one that may block.

use std::ops::Deref;
use std::sync::Arc;

use tokio::runtime::Handle;
use tokio::task::{JoinError, spawn_blocking};
use tokio_util::task::AbortOnDropHandle;
use tracing::Span;

use super::instance::{Blueprint, Instance, MOVED};
use super::pool::{Lease, Pool};
use crate::account::Account;
use crate::error::StageFault;
use crate::spans::{self, step_span};
use crate::stage::{MaybeReady, binding};

/// The largest input, in bytes, that a stage processes on the caller's thread.
pub const INLINE: usize = 64 * 1024;

/// A call of a stage.
pub(super) trait Call {
    /// Its result.
    type Output: Send;

    /// The size of its input, in bytes.
    fn input_size(&self) -> usize;

    /// Makes the call.
    fn run(&self, blueprint: &Blueprint, instance: &mut Instance) -> Result<Self::Output, StageFault>;

    /// The value, or the uncompressed bytes, of an entry that this call has written or read.
    fn sample<'a>(&'a self, output: &'a Self::Output) -> Option<&'a [u8]>;
}

/// Whose instances a call uses, and who pays for it. The two differ for a shared stage.
#[derive(Clone)]
pub(super) struct Caller {
    pub(super) pool: Arc<Pool>,
    pub(super) account: Option<Arc<Account>>,
}

/// Why a call has no answer yet.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Deferred {
    NotBegun,
    /// It was ended because it held a worker for too long. Stages are pure, so it can be repeated.
    Moved,
}

impl Caller {
    /// Makes the call on this thread, if that is possible without waiting.
    #[inline]
    pub(super) fn call_now<C: Call>(&self, stage: &Blueprint, call: &C) -> Result<Result<C::Output, StageFault>, Deferred> {
        if (self.may_block(call) || self.pausing().is_some()) && Handle::try_current().is_ok() {
            return Err(Deferred::NotBegun);
        }
        let lease = self.pool.try_take(&stage.limits).ok_or(Deferred::NotBegun)?;
        self.run_here(lease, stage, call)
    }

    /// Makes the call as soon as it has its turn.
    pub(super) fn call_later<C>(&self, stage: Arc<Blueprint>, call: C, why: Deferred) -> MaybeReady<'_, C::Output>
    where
        C: Call + Send + 'static,
    {
        MaybeReady::later(async move {
            let work = self.wait_and_run(stage, call, why);
            match &self.account {
                Some(account) => account.while_open(work).await.map_err(StageFault::Closed)?,
                None => work.await,
            }
        })
    }

    /// Queues that others share are awaited on tasks. A guest is not polled while it pauses, so it would block them, and itself.
    async fn wait_and_run<C>(&self, stage: Arc<Blueprint>, call: C, mut why: Deferred) -> Result<C::Output, StageFault>
    where
        C: Call + Send + 'static,
    {
        loop {
            binding::check(self.account.as_deref())?;
            if let Some((account, runtime)) = self.pausing().cloned().zip(Handle::try_current().ok()) {
                AbortOnDropHandle::new(runtime.spawn(async move { account.pause().await })).await.map_err(|why| lost(&why))?;
            }
            let lease = Arc::clone(&self.pool).take(&stage.limits).await?;
            if (why == Deferred::Moved || self.may_block(&call))
                && let Ok(runtime) = Handle::try_current()
            {
                let task = runtime.spawn(self.clone().run_on_thread(stage, lease, call, Span::current()));
                return AbortOnDropHandle::new(task).await.map_err(|why| lost(&why))?;
            }
            match self.run_here(lease, &stage, &call) {
                Ok(answer) => return answer,
                Err(moved) => why = moved,
            }
        }
    }

    async fn run_on_thread<C: Call + Send + 'static>(
        self,
        stage: Arc<Blueprint>,
        lease: Lease<Arc<Pool>>,
        call: C,
        span: Span,
    ) -> Result<C::Output, StageFault> {
        let turn = stage.shared.threads.turn(&self.pool.turns).await;
        // The call that had the turn may have used up the cores. A pause must not hold an instance that other tenants share.
        if let Some(account) = self.pausing().filter(|_| self.pool.owner.is_some()) {
            account.while_open(account.pause()).await.map_err(StageFault::Closed)?;
        }
        let held = (turn, stage.shared.threads.thread().await, self.account.as_deref().map(Account::cleanup_token));
        let work = move || {
            let _held = held;
            span.in_scope(|| self.run(lease, &stage, &call, false))
        };
        spawn_blocking(work).await.map_err(|why| lost(&why))?
    }

    /// Makes a call on the caller's thread, and records whether it was slow.
    #[inline]
    fn run_here<C: Call>(
        &self,
        lease: Lease<impl Deref<Target = Pool>>,
        stage: &Blueprint,
        call: &C,
    ) -> Result<Result<C::Output, StageFault>, Deferred> {
        // Reading a clock would take a tenth of the time of a small call.
        let ticker = &stage.shared.ticker;
        let (began, is_tenant) = (ticker.now(), self.account.as_deref().is_some_and(Account::is_metered));
        let answer = self.run(lease, stage, call, is_tenant);
        if self.pool.slowness.count_call(ticker.now().wrapping_sub(began), is_tenant) {
            self.log_slowness(stage);
        }
        if matches!(answer, Err(StageFault::Deadline(MOVED))) { Err(Deferred::Moved) } else { Ok(answer) }
    }

    #[inline]
    fn run<C: Call>(
        &self,
        lease: Lease<impl Deref<Target = Pool>>,
        stage: &Blueprint,
        call: &C,
        may_move: bool,
    ) -> Result<C::Output, StageFault> {
        binding::check(self.account.as_deref())?;
        let span = step_span!(DEBUG, "stage", stage = stage.name, tenant = self.label()).entered();
        let _measured = self.account.as_deref().and_then(Account::measure);
        let answer = lease.run(stage, may_move, |instance| {
            let called = call.run(stage, instance);
            if let Some(printed) = instance.state().take_printed() {
                tracing::info!(stage = stage.name, tenant = self.label(), "a stage printed: {printed}");
            }
            called
        });
        if let Some(sample) = answer.as_ref().ok().and_then(|output| call.sample(output)) {
            stage.samples.offer(sample);
        }
        if matches!(answer, Err(StageFault::Deadline(time)) if time != MOVED) && self.pool.slowness.count_deadline() {
            self.log_slowness(stage);
        }
        // A call that moves to another thread begins again there.
        if !matches!(answer, Err(StageFault::Deadline(MOVED))) {
            spans::record(&span, &answer);
        }
        answer
    }

    /// The fault of a stage that has no build any more.
    pub(super) fn removed(&self) -> StageFault {
        self.account.as_ref().and_then(|account| account.check_open().err()).map_or(StageFault::Removed, StageFault::Closed)
    }

    #[inline]
    fn pausing(&self) -> Option<&Arc<Account>> {
        self.account.as_ref().filter(|account| account.must_pause())
    }

    /// Whether a call might block its thread for longer than is acceptable for a tokio worker.
    fn may_block(&self, call: &impl Call) -> bool {
        call.input_size() > INLINE || self.pool.slowness.is_too_slow()
    }

    fn label(&self) -> Option<&str> {
        self.account.as_deref().map_or(self.pool.name.as_deref(), Account::label)
    }

    #[cold]
    fn log_slowness(&self, stage: &Blueprint) {
        let (stage, tenant) = (&stage.name, self.label());
        tracing::info!(stage, tenant, "the stage is slow: from now on it runs on tokio's threads for blocking work");
    }
}

fn lost(why: &JoinError) -> StageFault {
    StageFault::Start(format!("the thread of the call ended: {why}"))
}
