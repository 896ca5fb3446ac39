//! Keeps huge pages out of the tables of a pool.
//!
//! A table has a slot of 8 MB, and usually touches a few bytes of it. With `transparent_hugepage=always`, those bytes would take 2 MiB
//! for good. wasmtime does not tell where its slots are, so they are found in the list of the process's mappings.

#[cfg(target_os = "linux")]
use std::ops::Range;

/// Runs `map`, and gives small pages to each new writable mapping of at least this size.
#[cfg(target_os = "linux")]
pub(crate) fn avoid<T>(bytes: u64, map: impl FnOnce() -> T) -> T {
    let before = writable_mappings();
    let mapped = map();
    for mut new in writable_mappings().into_iter().filter(|range| range.len() as u64 >= bytes) {
        // Linux joins a new mapping with its neighbours, which belong to the service.
        new.start = before.iter().find(|old| old.start == new.start).map_or(new.start, |old| old.end);
        new.end = before.iter().find(|old| old.end == new.end).map_or(new.end, |old| old.start);
        if new.len() as u64 >= bytes {
            // SAFETY: this advice changes neither the contents nor the rights of any memory. For addresses that are not mapped, and
            // on a system without huge pages, it only fails.
            unsafe { libc::madvise(std::ptr::without_provenance_mut(new.start), new.len(), libc::MADV_NOHUGEPAGE) };
        }
    }
    mapped
}

#[cfg(not(target_os = "linux"))]
pub(crate) fn avoid<T>(_: u64, map: impl FnOnce() -> T) -> T {
    map()
}

#[cfg(target_os = "linux")]
fn writable_mappings() -> Vec<Range<usize>> {
    let range = |line: &str| {
        let (start, end) = line.split_once(" rw-p ")?.0.split_once('-')?;
        Some(usize::from_str_radix(start, 16).ok()?..usize::from_str_radix(end, 16).ok()?)
    };
    String::from_utf8_lossy(&std::fs::read("/proc/self/maps").unwrap_or_default()).lines().filter_map(range).collect()
}
