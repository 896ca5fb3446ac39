//! Ends an instance whose directory or host is withdrawn. WASI cannot take open files and sockets away from it.

use std::pin::pin;
use std::sync::Arc;

use super::network::{NetworkAccess, Sockets};
use super::policy::GuestPolicy;
use super::tenant::LivePolicy;
use crate::error::Denied;
use crate::guest::{Directory, PolicySource as _};

/// The directories and the sockets of one instance.
#[derive(Debug)]
pub(super) struct SystemAccess {
    policy: Arc<LivePolicy>,
    directories: Vec<Directory>,
    sockets: Option<Arc<Sockets>>,
}

impl SystemAccess {
    /// `None` if an instance that starts with this policy can have neither.
    pub(super) fn of(live: &Arc<LivePolicy>, at_start: &GuestPolicy, network: &NetworkAccess) -> Option<Arc<Self>> {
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
        let lost = directory.or_else(|| self.sockets.as_ref()?.withdrawn(&policy));
        lost.map_or(Ok(()), |what| Err(Denied::NotGranted { what }))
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

/// Runs the code of an instance. It is not polled again once the instance has a file or a socket that it may no longer have.
pub(super) async fn unless_withdrawn<R>(access: Option<Arc<SystemAccess>>, work: impl Future<Output = R>) -> Result<R, Denied> {
    let work = pin!(work);
    let Some(access) = access else { return Ok(work.await) };
    tokio::select! {
        biased;
        why = access.withdrawn() => Err(why),
        end = work => Ok(end),
    }
}
