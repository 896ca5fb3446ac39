//! Reads what the system allows this process, and what the process uses.

use std::fs;
use std::io::{BufRead as _, BufReader};

use super::ledger::Amount;

/// Linux's default.
const MAPPINGS: u64 = 65_530;

/// The usual size of an address space.
const ADDRESSES: u64 = 1 << 47;

/// The part of each limit that stays free for the service around the library: one in this many.
const RESERVE: u64 = 12;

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
        let left = self.limit - (self.used - drawn);
        // A service that is near a limit by itself must still be able to run guests.
        left - Amount([mappings, addresses, descriptors]).combine(left, |reserve, left| reserve.min(left / 3))
    }

    /// `None` without `/proc`, and while the process has no free descriptor.
    pub(super) fn take() -> Option<Self> {
        let number = |file: &str, label: &str| {
            fs::read_to_string(file).ok()?.split_once(label)?.1.split_whitespace().next()?.parse::<u64>().ok()
        };
        let mut maps = BufReader::new(fs::File::open("/proc/self/maps").ok()?);
        let mappings = std::iter::from_fn(move || maps.skip_until(b'\n').ok().filter(|bytes| *bytes > 0)).count() as u64;
        let addresses = number("/proc/self/status", "VmSize:")?.saturating_mul(1 << 10);
        let descriptors = fs::read_dir("/proc/self/fd").ok()?.count() as u64;
        // A sandbox can hide this file.
        let limit = limits(number("/proc/sys/vm/max_map_count", "").unwrap_or(MAPPINGS));
        Some(Self { limit, used: Amount([mappings, addresses, descriptors]) })
    }

    /// Stands in for a first reading that has failed.
    pub(super) fn assumed() -> Self {
        Self { limit: limits(MAPPINGS), used: Amount::default() }
    }
}

#[cfg(target_os = "linux")]
fn limits(mappings: u64) -> Amount {
    use rustix::process::{Resource, getrlimit};

    // The program's name is on the first stack, which is at the end of the addresses that a process can have.
    // SAFETY: `getauxval` has no preconditions, and its result is used only as a number.
    let name: u64 = unsafe { libc::getauxval(libc::AT_EXECFN) } as _;
    let addresses = name.checked_next_power_of_two().filter(|end| *end >= 1 << 38);
    let limit = |resource| getrlimit(resource).current.unwrap_or(u64::MAX);
    Amount([mappings, limit(Resource::As).min(addresses.unwrap_or(ADDRESSES)), limit(Resource::Nofile)])
}

#[cfg(not(target_os = "linux"))]
fn limits(mappings: u64) -> Amount {
    Amount([mappings, ADDRESSES, u64::MAX])
}

/// Whether writable memory counts against a limit before it is used. The tables of a pool would then take gigabytes from the service.
#[cfg(target_os = "linux")]
pub(crate) fn counts_unused_memory() -> bool {
    rustix::process::getrlimit(rustix::process::Resource::Data).current.is_some()
        || fs::read_to_string("/proc/sys/vm/overcommit_memory").is_ok_and(|mode| mode.trim() == "2")
}

#[cfg(not(target_os = "linux"))]
pub(crate) fn counts_unused_memory() -> bool {
    false
}
