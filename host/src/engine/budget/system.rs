//! Reads what the system allows this process, and what the process uses.

use super::ledger::Amount;

/// Linux's default.
const MAPPINGS: u64 = 65_530;

/// The part of each limit that stays free for the service around the library: one in this many.
const RESERVE: u64 = 8;

/// The largest reserve of a small address space. A larger one would cost whole instances, and a service's heap is counted as it grows.
const SMALL_ADDRESS_RESERVE: u64 = 256 << 20;

/// One look at the system. It takes some 10 ms if the process has many mappings.
#[derive(Debug, Clone, Copy)]
pub(super) struct Reading {
    pub(super) limit: Amount,
    pub(super) used: Amount,
}

impl Reading {
    /// The size of the budget, if this much of what is used was drawn from it.
    pub(super) fn capacity(self, drawn: Amount) -> Amount {
        let [mappings, addresses, descriptors] = self.limit.0.map(|limit| limit / RESERVE);
        let addresses = if addresses < Amount::MEMORY.0[1] { addresses.min(SMALL_ADDRESS_RESERVE) } else { addresses };
        self.limit - Amount([mappings, addresses, descriptors]) - (self.used - drawn)
    }

    #[cfg(target_os = "linux")]
    pub(super) fn take() -> Self {
        use std::fs;
        use std::io::{BufRead as _, BufReader};

        use rustix::process::{Resource, getrlimit};

        let number = |file: &str, label: &str| {
            fs::read_to_string(file).ok()?.split_once(label)?.1.split_whitespace().next()?.parse::<u64>().ok()
        };
        let lines = |file| {
            let mut file = BufReader::new(file);
            std::iter::from_fn(|| file.skip_until(b'\n').ok().filter(|bytes| *bytes > 0)).count() as u64
        };
        let limit = |resource| getrlimit(resource).current.unwrap_or(u64::MAX);
        // Stacks are near the end of the addresses that a process can have.
        let on_stack = 0_u8;
        let addresses = ((&raw const on_stack).addr() as u64).checked_next_power_of_two().unwrap_or(u64::MAX);
        // The stack of a new thread is lower if many addresses are in use.
        let addresses = HIGHEST.fetch_max(addresses, std::sync::atomic::Ordering::Relaxed).max(addresses);
        Self {
            limit: Amount([
                number("/proc/sys/vm/max_map_count", "").unwrap_or(MAPPINGS),
                addresses.min(limit(Resource::As)),
                limit(Resource::Nofile),
            ]),
            used: Amount([
                fs::File::open("/proc/self/maps").map_or(0, lines),
                number("/proc/self/status", "VmSize:").unwrap_or(0).saturating_mul(1 << 10),
                fs::read_dir("/proc/self/fd").map_or(0, |open| open.count() as u64),
            ]),
        }
    }

    #[cfg(not(target_os = "linux"))]
    pub(super) fn take() -> Self {
        Self { limit: Amount([MAPPINGS, 1 << 47, u64::MAX]), used: Amount::default() }
    }
}

/// The size of the address space, as far as it was seen.
#[cfg(target_os = "linux")]
static HIGHEST: std::sync::atomic::AtomicU64 = std::sync::atomic::AtomicU64::new(0);

/// Whether writable memory counts against a limit before it is used. The tables of a pool would then take gigabytes from the service.
#[cfg(target_os = "linux")]
pub(crate) fn counts_unused_memory() -> bool {
    rustix::process::getrlimit(rustix::process::Resource::Data).current.is_some()
        || std::fs::read_to_string("/proc/sys/vm/overcommit_memory").is_ok_and(|mode| mode.trim() == "2")
}

#[cfg(not(target_os = "linux"))]
pub(crate) fn counts_unused_memory() -> bool {
    false
}
