//! What the system allows this process, and what the process uses.

use std::fs;
use std::io::{self, BufRead as _, BufReader};

/// Linux's default.
const MAPPINGS: u64 = 65_530;

/// The usual size of an address space.
const ADDRESSES: u64 = 1 << 47;

/// The most open files of this process.
#[must_use]
pub fn descriptors() -> u64 {
    cfg_select! {
        any(target_os = "linux", target_os = "macos") => {
            // Unlike `getrlimit`, this includes the further limit of macOS, `kern.maxfilesperproc`.
            // SAFETY: the function takes no argument and changes nothing.
            u64::try_from(unsafe { libc::getdtablesize() }).unwrap_or(u64::MAX)
        }
        _ => u64::MAX,
    }
}

/// The most memory mappings. Only Linux tells them, and a sandbox can hide that file.
pub(crate) fn mappings() -> u64 {
    number("/proc/sys/vm/max_map_count", "").unwrap_or(MAPPINGS)
}

/// The bytes of the address space.
pub(crate) fn addresses() -> u64 {
    cfg_select! {
        target_os = "linux" => {
            // The program's name is on the first stack, which is at the end of the addresses that a process can have.
            // SAFETY: `getauxval` has no preconditions, and its result is used only as a number.
            let name: u64 = unsafe { libc::getauxval(libc::AT_EXECFN) } as _;
            let end = name.checked_next_power_of_two().filter(|end| *end >= 1 << 38).unwrap_or(ADDRESSES);
            rustix::process::getrlimit(rustix::process::Resource::As).current.map_or(end, |limit| limit.min(end))
        }
        _ => ADDRESSES,
    }
}

/// The mappings, addresses and descriptors in use. On macOS, only descriptors are scarce and counted.
///
/// `None` elsewhere without `/proc`, and while the process has no free descriptor.
pub(crate) fn used() -> Option<[u64; 3]> {
    let entries = |folder| Some(fs::read_dir(folder).ok()?.count() as u64);
    if cfg!(target_os = "macos") {
        return Some([0, 0, entries("/dev/fd")?]);
    }
    let mut maps = BufReader::new(fs::File::open("/proc/self/maps").ok()?);
    let mappings = std::iter::from_fn(move || maps.skip_until(b'\n').ok().filter(|bytes| *bytes > 0)).count() as u64;
    Some([mappings, number("/proc/self/status", "VmSize:")?.saturating_mul(1 << 10), entries("/proc/self/fd")?])
}

fn number(file: &str, label: &str) -> Option<u64> {
    fs::read_to_string(file).ok()?.split_once(label)?.1.split_whitespace().next()?.parse().ok()
}

/// Whether writable memory counts against a limit before it is used. The tables of a pool would then take gigabytes from the service.
pub(crate) fn counts_unused_memory() -> bool {
    cfg_select! {
        target_os = "linux" => {
            rustix::process::getrlimit(rustix::process::Resource::Data).current.is_some()
                || number("/proc/sys/vm/overcommit_memory", "") == Some(2)
        }
        _ => cfg!(windows),
    }
}

/// Has the system refuse more writable memory to this process, used or not. Only Linux can.
pub(crate) fn limit_memory(bytes: u64) -> io::Result<()> {
    cfg_select! {
        target_os = "linux" => {
            use rustix::process::{Resource, Rlimit, setrlimit};
            let limit = |resource, to| setrlimit(resource, Rlimit { current: Some(to), maximum: Some(to) });
            // An abort for want of memory is expected and needs no core dump.
            Ok(limit(Resource::Data, bytes).and(limit(Resource::Core, 0))?)
        }
        _ => Err(io::Error::new(io::ErrorKind::Unsupported, format!("this system cannot limit a process to {bytes} bytes"))),
    }
}

/// The bytes that this process uses, with those that are swapped or compressed. 0 if the system does not tell them.
pub(crate) fn used_memory() -> u64 {
    cfg_select! {
        target_os = "linux" => {
            ["VmRSS:", "VmSwap:"].into_iter().filter_map(|label| number("/proc/self/status", label)).sum::<u64>() << 10
        }
        target_os = "macos" => {
            // SAFETY: the struct has only integers, so zeros are a valid value. The call fills one struct of the version that it is
            // given, and keeps no pointer. If it fails, the zeros stay.
            unsafe {
                let mut usage: libc::rusage_info_v0 = std::mem::zeroed();
                libc::proc_pid_rusage(libc::getpid(), libc::RUSAGE_INFO_V0, (&raw mut usage).cast());
                usage.ri_phys_footprint
            }
        }
        _ => 0,
    }
}
