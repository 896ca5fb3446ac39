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

/// The same for all threads together.
#[cfg(feature = "component")]
pub(crate) fn process_time() -> Option<Duration> {
    cfg_select! {
        any(target_os = "linux", target_os = "macos") => {
            rustix::time::clock_gettime(rustix::time::ClockId::ProcessCPUTime).try_into().ok()
        }
        _ => None,
    }
}
