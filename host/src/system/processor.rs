//! The clocks that run only while a processor is used. They return `None` on other systems than Linux and macOS.

use std::time::Duration;

/// How long this thread has had a processor.
#[must_use]
pub fn thread_time() -> Option<Duration> {
    cfg_select! {
        all(any(target_os = "linux", target_os = "macos"), feature = "component") => {
            rustix::time::clock_gettime(rustix::time::ClockId::ThreadCPUTime).try_into().ok()
        }
        _ => None,
    }
}

/// How long all threads together have had one.
#[cfg(feature = "component")]
pub(crate) fn process_time() -> Option<Duration> {
    cfg_select! {
        any(target_os = "linux", target_os = "macos") => {
            rustix::time::clock_gettime(rustix::time::ClockId::ProcessCPUTime).try_into().ok()
        }
        _ => None,
    }
}

/// How long this thread has been ready to run, and has waited for a CPU. Only Linux tells that.
#[cfg(feature = "component")]
pub(crate) fn thread_wait() -> Option<Duration> {
    let figures = cfg!(target_os = "linux").then(|| std::fs::read_to_string("/proc/thread-self/schedstat"))?.ok()?;
    figures.split(' ').nth(1)?.parse().ok().map(Duration::from_nanos)
}
