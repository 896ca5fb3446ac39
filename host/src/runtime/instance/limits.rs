//! The limits of guests on this machine's resources.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use wasmtime::component::ResourceTableError;
use wasmtime::{ResourceLimiter, Store, UpdateDeadline};

use super::pool::Room;
use crate::account::{Account, MemoryShare};
use crate::engine::{Footprint, INSTANCES, MEMORIES};
use crate::guest::{CallLimits, PolicySource as _};
use crate::runtime::call::meter::Meters;
use crate::runtime::cpu::time_slice;
use crate::runtime::error::MemoryRefusal;
use crate::runtime::tenant::LivePolicy;

/// What an empty memory costs a tenant.
const PAGE: u64 = 64 << 10;

/// The bytes of core instances that cost a tenant nothing. Most components have less.
const FREE_FOOTPRINT: u64 = 256 << 10;

/// The bytes of a place in a table of handles.
const HANDLE: u64 = 32;

/// A guest of up to this many components has handles for all its `resources` and `calls`, however small its memory is.
const COMPONENTS: u64 = 16;

/// The least that the host may keep for a guest, in bytes.
const HOST_MEMORY: u64 = 8 << 20;

impl CallLimits {
    /// The bytes that the host keeps for WASI resources, and again for outgoing requests. Even a tiny guest may have a few.
    pub(crate) fn host_memory(&self) -> u64 {
        self.memory.max(HOST_MEMORY)
    }
}

/// The limits of an instance, and how much memory it still can have. If you have a linker of your own, each of your stores needs one in its
/// data, for [`GuestLimiter`](crate::runtime::GuestLimiter).
#[derive(Debug)]
pub struct GuestMeter {
    pub(crate) limits: CallLimits,
    /// The bytes for wasmtime's tasks, and again for its handles. They cannot be measured, so their number is limited.
    unmeasured: u64,
    /// The memory of its tenant.
    tenant_memory: u64,
    memory_used: u64,
    table_used: u64,
    /// Limits the growth of memories and tables in place of `limits`. A panic leaves it intact.
    policy: AssertUnwindSafe<Option<Arc<LivePolicy>>>,
    /// Those of its present call.
    call_meters: Meters,
    memories: u32,
    /// The bytes of its WASI resources.
    resources: u64,
    /// `None` without a metered tenant. It is only counters, which a panic leaves intact.
    share: AssertUnwindSafe<Option<MemoryShare>>,
    refusal: Option<MemoryRefusal>,
    /// No guest survives this one, though it may notice only in a later call.
    resource_refusal: Option<MemoryRefusal>,
}

impl GuestMeter {
    /// The meter of a new instance.
    #[must_use]
    pub fn with_limits(limits: &CallLimits) -> Self {
        Self {
            limits: *limits,
            unmeasured: limits.host_memory(),
            tenant_memory: u64::MAX,
            memory_used: 0,
            table_used: 0,
            policy: AssertUnwindSafe(None),
            call_meters: Meters::default(),
            memories: 0,
            resources: 0,
            share: AssertUnwindSafe(None),
            refusal: None,
            resource_refusal: None,
        }
    }

    /// The meter of a new instance that also counts against the memory of its tenant.
    pub(crate) fn of_tenant(limits: &CallLimits, account: &Arc<Account>) -> Self {
        let tenant_memory = account.quotas().memory.unwrap_or(u64::MAX);
        let unmeasured = limits.memory.min(tenant_memory).max(HOST_MEMORY);
        let share = AssertUnwindSafe(account.is_metered().then(|| account.memory_share()));
        Self { unmeasured, tenant_memory, share, ..Self::with_limits(limits) }
    }

    /// Lets the instance grow within the limits that its policy has at that time.
    pub(crate) fn following(self, policy: &Arc<LivePolicy>) -> Self {
        Self { policy: AssertUnwindSafe(Some(Arc::clone(policy))), ..self }
    }

    pub(crate) fn current_limits(&self) -> CallLimits {
        self.policy.as_ref().filter(|policy| policy.changes() > 0).map_or(self.limits, |policy| policy.limits())
    }

    /// Applies the limits to the store that has this meter, except for the deadline.
    pub(crate) fn attach<T: 'static>(store: &mut Store<T>, meter: fn(&mut T) -> &mut Self) {
        let Self { limits, unmeasured, .. } = &*meter(store.data_mut());
        // A task, a stream, a future or a waitable set takes less than a KiB.
        let tasks = (*unmeasured >> 10).saturating_add(limits.calls.saturating_mul(2));
        let call_bytes = limits.call_bytes;
        if let Some(table) = store.concurrent_resource_table() {
            table.set_max_capacity(usize::try_from(tasks).unwrap_or(usize::MAX));
        }
        store.limiter(move |data| meter(data));
        store.set_hostcall_fuel(usize::try_from(call_bytes).unwrap_or(usize::MAX));
        // At each epoch, a guest that computes yields to other tasks, including the timer of its deadline.
        store.set_epoch_deadline(1);
        store.epoch_deadline_callback(|_| Ok(next_epoch()));
    }

    /// Counts what wasmtime will allocate for a component without asking, and limits its handles.
    pub(crate) fn admit<T: 'static>(
        store: &mut Store<T>,
        meter: fn(&mut T) -> &mut Self,
        footprint: Footprint,
    ) -> Result<(), MemoryRefusal> {
        let meter = meter(store.data_mut());
        if footprint.bytes > meter.limits.host_memory() {
            return Err(MemoryRefusal::Limit(meter.limits.memory));
        }
        meter.charge(footprint.bytes.saturating_sub(FREE_FOOTPRINT))?;
        // Wasmtime limits the live handles, but each table keeps the places of all that it ever had at once.
        let promised = meter.limits.resources.saturating_add(meter.limits.calls);
        let handles = (meter.unmeasured / HANDLE).max(promised.saturating_mul(COMPONENTS)) / footprint.handle_tables.max(1);
        let handles = handles.min(promised.max(store.max_component_handles() as u64));
        store.set_max_component_handles(usize::try_from(handles).unwrap_or(usize::MAX));
        Ok(())
    }

    /// Why the guest was refused memory during this call, if it was.
    pub(crate) fn refusal(&self) -> Option<MemoryRefusal> {
        self.resource_refusal.as_ref().or(self.refusal.as_ref()).cloned()
    }

    /// What the instance can still get, if it is the only one of its tenant.
    pub(crate) fn room(&self) -> Room {
        let CallLimits { memory, table, .. } = self.current_limits();
        let (memory_left, table_left) = (memory.saturating_sub(self.memory_used), table.saturating_sub(self.table_used));
        let used = self.memory_used.saturating_add(self.resources);
        let for_resources = self.limits.host_memory().saturating_sub(self.resources);
        Room([memory_left, table_left, for_resources, self.tenant_memory.saturating_sub(used)])
    }

    /// The bytes that the host may give it unasked. They are so few that neither it nor its tenant will miss them.
    pub(crate) fn spare_memory(&self, used_by_tenant: u64) -> u64 {
        const PART: u64 = 32;
        (self.limits.memory / PART).min((self.tenant_memory / PART).saturating_sub(used_by_tenant))
    }

    /// Reports the size of its memories to these meters, now and whenever it grows. A call may end before its instance does.
    pub(crate) fn report_to(&mut self, meters: &Meters) {
        self.call_meters.clone_from(meters);
        meters.count_memory(self.memory_used);
    }

    /// Forgets refusals that the guest has survived.
    pub(crate) fn begin_call(&mut self) {
        self.refusal = None;
    }

    /// An error that names the limit, if a trap is about a table of resources. Wasmtime's own does not.
    pub(crate) fn explain(&self, trap: &wasmtime::Error) -> Option<wasmtime::Error> {
        let why = if self.resource_refusal.is_some() {
            "the host kept too much for its HTTP fields, bodies, open files and sockets"
        } else if matches!(trap.downcast_ref(), Some(ResourceTableError::Full)) {
            "it has too many resources (`resources`), or too many tasks, streams and futures (`memory`): drop some, or raise the limit"
        } else if trap.root_cause().to_string().contains("store handle limit exceeded") {
            "it has too many handles: drop some, compose it of fewer components, or raise `resources`"
        } else {
            return None;
        };
        Some(wasmtime::Error::msg(why))
    }

    /// Sets the bytes of its WASI resources, and returns whether they fit.
    pub(crate) fn allow_resources(&mut self, bytes: u64) -> bool {
        if let Some(share) = &mut *self.share {
            share.shrink(self.resources.saturating_sub(bytes));
        }
        self.resource_refusal = if bytes > self.limits.host_memory() {
            Some(MemoryRefusal::Limit(self.limits.memory))
        } else {
            self.charge(bytes.saturating_sub(self.resources)).err()
        };
        self.resources = bytes;
        self.resource_refusal.is_none()
    }

    pub(crate) fn share(&mut self) -> Option<&mut MemoryShare> {
        self.share.as_mut()
    }

    fn charge(&mut self, bytes: u64) -> Result<(), MemoryRefusal> {
        self.share.as_mut().map_or(Ok(()), |share| share.grow(bytes).map_err(MemoryRefusal::Quota))
    }

    fn refuse(&mut self, why: MemoryRefusal) -> bool {
        self.refusal = Some(why);
        false
    }
}

// Growth that was allowed and then failed, which only happens if the machine has no memory left, still counts. wasmtime also calls
// `memory_grow_failed` for growth that it never passed to `memory_growing`. If that were subtracted, a guest could exceed its limit.
impl ResourceLimiter for GuestMeter {
    fn memory_growing(&mut self, current: usize, desired: usize, maximum: Option<usize>) -> wasmtime::Result<bool> {
        let Some(more) = growth(current, desired, maximum) else { return Ok(false) };
        // The first growth of an empty memory looks like a new memory, so such a memory counts twice.
        let memories = self.memories + u32::from(current == 0);
        wasmtime::ensure!(memories <= MEMORIES, "it has more than {MEMORIES} memories: compose it of fewer components");
        let max = self.current_limits().memory;
        if more > max.saturating_sub(self.memory_used) {
            return Ok(self.refuse(MemoryRefusal::Limit(max)));
        }
        if let Err(why) = self.charge(if desired == 0 { PAGE } else { more }) {
            return Ok(self.refuse(why));
        }
        (self.memory_used, self.memories) = (self.memory_used + more, memories);
        self.call_meters.count_memory(self.memory_used);
        Ok(true)
    }

    fn table_growing(&mut self, current: usize, desired: usize, maximum: Option<usize>) -> wasmtime::Result<bool> {
        let left = self.current_limits().table.saturating_sub(self.table_used);
        let Some(more) = growth(current, desired, maximum).filter(|more| *more <= left) else { return Ok(false) };
        if let Err(why) = self.charge(more.saturating_mul(size_of::<usize>() as u64)) {
            return Ok(self.refuse(why));
        }
        self.table_used += more;
        Ok(true)
    }

    fn instances(&self) -> usize {
        INSTANCES
    }

    fn tables(&self) -> usize {
        INSTANCES
    }
}

/// What a guest does at the end of an epoch.
pub(super) fn next_epoch() -> UpdateDeadline {
    if time_slice::has_just_begun() {
        return UpdateDeadline::Continue(1);
    }
    time_slice::note_yield();
    UpdateDeadline::Yield(1)
}

/// `None` beyond the maximum that the component itself declares.
fn growth(current: usize, desired: usize, maximum: Option<usize>) -> Option<u64> {
    maximum.is_none_or(|maximum| desired <= maximum).then_some(desired.saturating_sub(current) as u64)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;
    use crate::account::TenantQuotas;

    #[test]
    fn guest_memories_share_one_limit() {
        let mut meter = GuestMeter::with_limits(&CallLimits::default().memory(100));
        assert!(meter.memory_growing(0, 60, None).unwrap());
        assert!(!meter.memory_growing(60, 80, Some(70)).unwrap() && meter.refusal().is_none());
        assert!(meter.memory_growing(0, 40, Some(40)).unwrap());
        assert!(!meter.memory_growing(60, 61, None).unwrap() && meter.refusal().is_some());
        assert!(meter.memory_growing(60, 60, None).unwrap(), "growth is possible after a refusal");
    }

    #[test]
    fn guest_meter_charges_its_tenant_until_it_is_dropped() {
        let account = Account::new("a", TenantQuotas::default().memory(2 * PAGE), true, None);
        let mut meter = GuestMeter::of_tenant(&CallLimits::default(), &account);
        assert!(meter.memory_growing(0, 0, None).unwrap() && meter.table_growing(0, 10, None).unwrap());
        assert!(meter.allow_resources(500) && meter.allow_resources(100));
        assert_eq!(account.usage().memory, PAGE + 80 + 100);
        assert!(!meter.memory_growing(0, 1 << 16, None).unwrap());
        assert!(matches!(meter.refusal(), Some(MemoryRefusal::Quota(_))));
        meter.begin_call();
        assert!(meter.refusal().is_none());
        drop(meter);
        assert_eq!(account.usage().memory, 0);
    }
}
