//! What differs between Linux and macOS, and the calls of both that the standard library lacks.

use std::mem::MaybeUninit;
use std::time::Duration;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Elsewhere, the tests and checks that need `/proc`, libfaketime, a registry or qemu-user are skipped.
pub(crate) const IS_LINUX: bool = cfg!(target_os = "linux");

/// Enough for tests that run at once. It is `OPEN_MAX` of macOS, which can refuse more although its hard limit is infinite.
const DESCRIPTORS: u64 = 10_240;

/// Lets this process and its children open enough files. A shell on macOS allows only 256.
pub(crate) fn raise_descriptor_limit() -> std::io::Result<()> {
    Ok(setrlimit(Resource::Nofile, raised(getrlimit(Resource::Nofile)))?)
}

fn raised(limit: Rlimit) -> Rlimit {
    let wanted = limit.maximum.unwrap_or(u64::MAX).min(DESCRIPTORS);
    Rlimit { current: limit.current.map(|current| current.max(wanted)), ..limit }
}

/// Gives this thread and its children the lowest priority. Only Linux can do that without slowing the other threads too.
pub(crate) fn lower_thread_priority() {
    if IS_LINUX {
        // A refusal only makes the other threads slower.
        let _ = rustix::process::nice(19);
    }
}

/// The processor time of the programs that this one has started and waited for, and of theirs.
pub(crate) fn processor_time() -> Option<Duration> {
    let mut usage = MaybeUninit::zeroed();
    // SAFETY: the pointer is valid for one `rusage`, which consists of integers.
    let usage = unsafe { (libc::getrusage(libc::RUSAGE_CHILDREN, usage.as_mut_ptr()) == 0).then(|| usage.assume_init()) }?;
    let duration = |time: libc::timeval| {
        Some(Duration::from_secs(time.tv_sec.try_into().ok()?) + Duration::from_micros(time.tv_usec.try_into().ok()?))
    };
    Some(duration(usage.ru_utime)? + duration(usage.ru_stime)?)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[test]
    fn descriptor_limit_rises_within_the_hard_limit_and_never_falls() {
        for (current, maximum, expected) in [
            (Some(256), None, Some(DESCRIPTORS)),
            (Some(256), Some(4096), Some(4096)),
            (Some(65_536), Some(1 << 20), Some(65_536)),
            (None, None, None),
        ] {
            assert_eq!(raised(Rlimit { current, maximum }), Rlimit { current: expected, maximum });
        }
    }

    #[test]
    fn processor_time_includes_programs_that_have_ended() {
        let before = processor_time().unwrap();
        // The system ends this loop after a second of processor time.
        let status = std::process::Command::new("sh").args(["-c", "ulimit -t 1; while :; do :; done"]).status().unwrap();
        assert!(!status.success());
        assert!(processor_time().unwrap() >= before + Duration::from_millis(500));
    }
}
