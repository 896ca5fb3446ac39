//! Ends an instance whose directory or host is withdrawn. WASI cannot take open files and sockets away from it.

use std::sync::{Arc, OnceLock, Weak};

use super::pool::Follower;
use crate::error::{Denied, Right};
use crate::guest::{Directory, PolicySource as _};
use crate::runtime::Tenant;
use crate::runtime::policy::GuestPolicy;
use crate::runtime::tenant::LivePolicy;
use crate::runtime::tenant::held::Held;
use crate::runtime::wasi::network::{NetworkAccess, Sockets};

/// The directories and the sockets of one instance.
#[derive(Debug)]
pub(crate) struct SystemAccess {
    policy: Arc<LivePolicy>,
    directories: Vec<Directory>,
    sockets: Option<Arc<Sockets>>,
}

impl SystemAccess {
    /// `None` if an instance that starts with this policy can have neither.
    pub(crate) fn of(live: &Arc<LivePolicy>, at_start: &GuestPolicy, network: &NetworkAccess) -> Option<Arc<Self>> {
        let (directories, sockets) = (at_start.grant.directories.clone(), network.sockets.clone());
        (!directories.is_empty() || sockets.is_some()).then(|| Arc::new(Self { policy: Arc::clone(live), directories, sockets }))
    }

    fn check(&self) -> Result<(), Denied> {
        let policy = self.policy.current();
        let is_lost = |had: &&Directory| !policy.grant.directories.iter().any(|granted| granted.covers(had));
        let directory =
            self.directories.iter().find(is_lost).map(|Directory { guest, write, .. }| {
                format!("{}the directory {guest:?}", if *write { "writing to " } else { "" })
            });
        let lost =
            Some(Right::Directory).zip(directory).or_else(|| Some((Right::Network, self.sockets.as_ref()?.withdrawn(&policy)?)));
        lost.map_or(Ok(()), |(right, what)| Err(Denied::NotGranted { right, what }))
    }

    async fn withdrawn(&self) -> Denied {
        loop {
            let changed = self.policy.changed();
            if let Err(why) = self.check() {
                return why;
            }
            changed.await;
        }
    }
}

/// Ends a started instance between its calls. It could never be called again, and would keep its locks and sockets.
pub(crate) struct IdleWatch<I> {
    access: Arc<SystemAccess>,
    instance: Weak<Held<I>>,
    withdrawn: OnceLock<Denied>,
}

impl<I: Send + 'static> IdleWatch<I> {
    pub(crate) fn new(tenant: &Tenant, access: Arc<SystemAccess>, instance: &Arc<Held<I>>) -> Arc<Self> {
        let watch = Arc::new(Self { access, instance: Arc::downgrade(instance), withdrawn: OnceLock::new() });
        tenant.state.changes.add_follower(&watch);
        // The policy may have changed since the start.
        watch.end_outdated();
        watch
    }

    /// The right whose withdrawal has ended the instance.
    pub(crate) fn withdrawn(&self) -> Option<Denied> {
        self.withdrawn.get().cloned()
    }
}

impl<I: Send + 'static> Follower for IdleWatch<I> {
    fn end_outdated(&self) {
        if let Err(why) = self.access.check() {
            self.withdrawn.get_or_init(|| why);
            drop(self.instance.upgrade().map(|instance| instance.take()));
        }
    }
}

/// Runs the code of an instance. It is not polled again once the instance has a file or a socket that it may no longer have.
pub(crate) async fn unless_withdrawn<R>(access: Option<Arc<SystemAccess>>, work: impl Future<Output = R>) -> Result<R, Denied> {
    let Some(access) = access else { return Ok(work.await) };
    tokio::select! {
        biased;
        why = access.withdrawn() => Err(why),
        end = work => Ok(end),
    }
}
