//! The resident memory of this process. Only Linux tells it; elsewhere it is `None`.

const MIB: u64 = 1 << 20;

/// The memory now, in MiB.
pub(super) fn now() -> Option<u64> {
    field("VmRSS:")
}

/// The most memory since [`forget_most`], in MiB.
pub(super) fn most() -> Option<u64> {
    field("VmHWM:")
}

pub(super) fn forget_most() {
    // Where this is not possible, `most` is that of the whole process.
    let _ = std::fs::write("/proc/self/clear_refs", "5");
}

fn field(name: &str) -> Option<u64> {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let value = status.lines().find_map(|line| line.strip_prefix(name)?.split_whitespace().next()?.parse::<u64>().ok());
    assert!(value.is_some() || !cfg!(target_os = "linux"), "/proc/self/status has no {name}");
    value.map(|kib| kib * 1024 / MIB)
}
