//! What every call of a guest does: it checks the grant, and takes its share of the quota.

use std::pin::pin;
use std::sync::Arc;

use wasmtime::component::{Resource, ResourceTableError};

use super::convert::Failure;
use super::executor::CallExecutor;
use super::interface::Caller;
use super::quota::{CallShare, Share};
use super::rights::Granted;
use super::view::BellwetherCtxView;
use crate::cache::transport::Transport;
use crate::error::{Error, Limit};
use crate::lock::overload::call::record_effect;

/// A resource in the guest's table: the native object, and its share of the quota.
#[derive(Debug)]
pub struct Entry<N> {
    pub(super) native: Arc<N>,
    pub(super) share: Share,
    /// Only caches, vacancies and revisions have values.
    pub(super) transport: Transport,
}

/// The resource `extension`, which no function of this version creates.
#[derive(Debug)]
pub enum Extension {}

/// What options borrow.
pub type ExtensionEntry = Entry<Extension>;

/// A call within the quota. It counts as in flight, and keeps the native object of its resource alive, until it is dropped.
pub(super) struct Call<N> {
    pub(super) native: Arc<N>,
    share: CallShare,
    executor: CallExecutor,
}

impl<N: Granted> Call<N> {
    /// Begins a call whose arguments have this many bytes.
    pub(super) fn begin(guest: &mut Caller<'_>, this: &Resource<Entry<N>>, bytes: usize) -> Result<Self, Failure> {
        guest.with(|view| Ok(Self::on(&view, view.shared(this)?, bytes)?))
    }

    /// Begins a call that the guest may also make after its grant was withdrawn, such as the release of a lock.
    pub(super) fn begin_without_grant(guest: &mut Caller<'_>, this: &Resource<Entry<N>>) -> Result<Self, Failure> {
        guest.with(|view| {
            view.ctx.update_limits();
            Ok(Self::within_quota(&view, view.shared(this)?, 0)?)
        })
    }

    /// Begins a call that consumes its resource. The resource is removed even if the call is refused.
    pub(super) fn last(guest: &mut Caller<'_>, this: Resource<Entry<N>>, bytes: usize) -> Result<Self, Failure> {
        guest.with(|view| {
            let entry = view.table.delete(this)?;
            Ok(Self::on(&view, entry.native, bytes)?)
        })
    }

    /// Begins a call on any native object.
    pub(super) fn on(guest: &BellwetherCtxView<'_>, native: Arc<N>, bytes: usize) -> Result<Self, Error> {
        guest.ctx.check_handle(&*native)?;
        Ok(Self::within_quota(guest, native, bytes)?)
    }

    fn within_quota(guest: &BellwetherCtxView<'_>, native: Arc<N>, bytes: usize) -> Result<Self, Limit> {
        Ok(Self { native, share: guest.ctx.quota.call(bytes)?, executor: guest.ctx.executor.clone() })
    }

    /// [`Call::perform`] for a call that can wait for another holder. It ends when its grant is withdrawn.
    pub(super) async fn perform_waiting<A, F>(
        self,
        guest: &mut Caller<'_>,
        work: impl FnOnce(Arc<N>) -> F + Send + 'static,
    ) -> Result<A, Failure>
    where
        A: Send + 'static,
        F: Future<Output = Result<A, Error>> + Send + 'static,
    {
        let policy = guest.with(|view| view.ctx.rights.followed().cloned());
        self.perform(|native| async move {
            let work = pin!(work(Arc::clone(&native)));
            let Some(policy) = policy else { return work.await };
            let answer = tokio::select! {
                biased;
                answer = work => answer?,
                why = policy.withdrawn(&*native) => return Err(why.into()),
            };
            policy.check(&*native)?;
            Ok(answer)
        })
        .await
    }

    /// Charges renewals that the guest asks for to its tenant. Those of the host are free, but a guest could send these in a loop.
    pub(super) fn charge_renewals(&self, locks: usize) -> Result<(), Error> {
        self.executor.account().map_or(Ok(()), |account| account.charge_requests(locks as u64))
    }

    /// Runs the call, which continues while the guest computes. The future is boxed at once, because every async function on the way would
    /// copy it.
    pub(super) fn perform<A, F>(self, work: impl FnOnce(Arc<N>) -> F) -> impl Future<Output = Result<A, Failure>> + Send
    where
        A: Send + 'static,
        F: Future<Output = Result<A, Error>> + Send + 'static,
    {
        let Self { native, share, executor } = self;
        executor.perform(Some(share), Box::pin(work(native)))
    }

    /// The same for a write. An overloaded lock then lets the guest finish, even if its client has left.
    pub(super) fn perform_write<A, F>(self, work: impl FnOnce(Arc<N>) -> F) -> impl Future<Output = Result<A, Failure>> + Send
    where
        A: Send + 'static,
        F: Future<Output = Result<A, Error>> + Send + 'static,
    {
        record_effect();
        self.perform(work)
    }
}

impl BellwetherCtxView<'_> {
    /// Reserves quota for a resource that counts as `count` resources, at least 1. Call it before the store is asked, so that no lock
    /// is acquired for which there is no quota.
    pub(super) fn reserve(&self, count: usize) -> Result<Share, Failure> {
        Ok(self.ctx.quota.resources(count.max(1))?)
    }

    /// Adds a resource to the guest's table.
    pub(super) fn insert<N: Send + Sync + 'static>(&mut self, native: N, reserved: Share) -> Result<Resource<Entry<N>>, Failure> {
        Ok(self.table.push(Entry { native: Arc::new(native), share: reserved, transport: Transport::default() })?)
    }

    /// The native object of a resource.
    pub(super) fn native<N: 'static>(&self, this: &Resource<Entry<N>>) -> Result<&N, ResourceTableError> {
        Ok(&self.table.get(this)?.native)
    }

    /// The same for a call that waits.
    pub(super) fn shared<N: 'static>(&self, this: &Resource<Entry<N>>) -> Result<Arc<N>, ResourceTableError> {
        Ok(Arc::clone(&self.table.get(this)?.native))
    }

    /// The native objects of all resources of one type.
    pub(super) fn natives<N: 'static>(&mut self) -> impl Iterator<Item = &N> {
        self.table.iter_mut().filter_map(|resource| resource.downcast_ref::<Entry<N>>()).map(|entry| &*entry.native)
    }

    /// Removes a resource that the guest dropped.
    pub(super) fn remove<N: Send + Sync + 'static>(&mut self, this: Resource<Entry<N>>) -> wasmtime::Result<()> {
        self.table.delete(this)?;
        Ok(())
    }
}
