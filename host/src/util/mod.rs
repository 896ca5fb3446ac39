//! Collections, tasks and retries that know nothing of locks, caches or guests.

pub(crate) mod backoff;
#[cfg(feature = "component")]
pub(crate) mod blocking;
pub(crate) mod migrating_task;
#[cfg(feature = "component")]
pub(crate) mod weak_map;
#[cfg_attr(not(feature = "component"), allow(dead_code, unreachable_pub, reason = "only a runtime has tenants"))]
pub(crate) mod weak_set;
