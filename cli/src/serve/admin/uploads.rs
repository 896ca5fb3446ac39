//! Which uploads are received and loaded, and which wait. The slow builds of one tenant keep no other tenant waiting.

use std::sync::Arc;

use http::StatusCode;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::requests::Refusal;

/// Those of all tenants that are in memory.
pub(super) type Uploads = Places<16>;

/// The most uploads of one tenant. Each that waits takes one of the API's connections.
const OF_TENANT: usize = 8;

#[derive(Default)]
pub(super) struct TenantUploads {
    admitted: Places<OF_TENANT>,
    /// Its builds load one after the other, so a second one in memory would only wait.
    in_memory: Places<1>,
}

pub(super) type Turn = [Option<OwnedSemaphorePermit>; 3];

pub(super) struct Places<const COUNT: usize>(Arc<Semaphore>);

impl<const COUNT: usize> Default for Places<COUNT> {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(COUNT)))
    }
}

impl Uploads {
    pub(super) async fn turn(&self, tenant: &TenantUploads) -> Result<Turn, Refusal> {
        let Ok(admitted) = Arc::clone(&tenant.admitted.0).try_acquire_owned() else {
            let why = format!("the tenant has {OF_TENANT} uploads under way: repeat this one when they are answered");
            return Err(Refusal::new(StatusCode::TOO_MANY_REQUESTS, why));
        };
        let own = Arc::clone(&tenant.in_memory.0).acquire_owned().await.ok();
        Ok([Some(admitted), own, Arc::clone(&self.0).acquire_owned().await.ok()])
    }
}
