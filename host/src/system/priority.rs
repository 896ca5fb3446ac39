//! Gives the processors to other work first.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// How much lower the priority becomes. Other work gets ten times the processor time, if it wants that.
#[cfg(any(target_os = "linux", target_os = "macos"))]
const NICENESS: i32 = 10;

static IS_NORMAL: AtomicBool = AtomicBool::new(false);
static WAS_LOWERED: AtomicBool = AtomicBool::new(false);

/// The priority of guests that compute, and of their compiler. See [`set_guest_priority`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
#[doc(alias = "nice")]
pub enum GuestPriority {
    /// Other threads and processes come first, so a guest in a loop delays no request. On a busy machine, guests starve.
    #[default]
    Low,
    /// They share the CPU equally with other threads and processes.
    Normal,
}

/// Sets the priority of guests that compute, for all runtimes of this process. Use [`GuestPriority::Normal`] on a machine that other
/// processes keep busy.
///
/// Call it before the first guest is loaded: a thread cannot raise its priority again, so a later call logs a warning.
pub fn set_guest_priority(priority: GuestPriority) {
    IS_NORMAL.store(priority == GuestPriority::Normal, Relaxed);
    if priority == GuestPriority::Normal && WAS_LOWERED.load(Relaxed) {
        tracing::warn!("guests keep their low priority, because their threads have started: call `set_guest_priority` earlier");
    }
}

/// The variable is for tests, whose many processes would each need the setting.
pub(crate) fn is_wanted_low() -> bool {
    !(IS_NORMAL.load(Relaxed) || (cfg!(debug_assertions) && std::env::var_os("BELLWETHER_TEST_USUAL_PRIORITY").is_some()))
}

/// Whether the threads for guests have a low priority.
pub(crate) fn is_low() -> bool {
    WAS_LOWERED.load(Relaxed)
}

/// On Linux, this covers the calling thread and those that it starts later.
pub(crate) fn lower_for_process() -> io::Result<()> {
    cfg_select! {
        any(target_os = "linux", target_os = "macos") => Ok(rustix::process::setpriority_process(None, NICENESS)?),
        _ => Err(io::ErrorKind::Unsupported.into()),
    }
}

pub(crate) fn lower_for_thread() -> io::Result<()> {
    if !is_wanted_low() {
        return Ok(());
    }
    WAS_LOWERED.store(cfg!(any(target_os = "linux", target_os = "macos")), Relaxed);
    cfg_select! {
        target_os = "linux" => {
            rustix::process::setpriority_process(Some(rustix::thread::gettid()), NICENESS)?;
            lengthen_time_slice()
        }
        target_os = "macos" => {
            // The next lower class would confine the thread to the slow cores.
            // SAFETY: the function takes no pointer, and changes only how this thread is scheduled.
            match unsafe { libc::pthread_set_qos_class_self_np(libc::qos_class_t::QOS_CLASS_UTILITY, 0) } {
                0 => Ok(()),
                error => Err(io::Error::from_raw_os_error(error)),
            }
        }
        _ => Err(io::ErrorKind::Unsupported.into()),
    }
}

/// Whatever its priority, a thread may finish its time slice, unless one with a shorter slice wakes. Linux before 6.12 ignores this.
#[cfg(target_os = "linux")]
fn lengthen_time_slice() -> io::Result<()> {
    const KEEP_POLICY: u64 = 0x08;
    const SLICE_NANOS: u64 = 20_000_000;
    let attributes = libc::sched_attr {
        // 0 stands for the first version of this struct.
        size: 0,
        sched_policy: 0,
        sched_flags: KEEP_POLICY,
        sched_nice: NICENESS,
        sched_priority: 0,
        sched_runtime: SLICE_NANOS,
        sched_deadline: 0,
        sched_period: 0,
    };
    let (this_thread, no_flags): (libc::c_long, libc::c_long) = (0, 0);
    // SAFETY: the kernel reads the 48 bytes of the first version, which `attributes` has, and keeps no pointer. It writes to the
    // struct only if it does not accept the size, and it accepts 0.
    let result = unsafe { libc::syscall(libc::SYS_sched_setattr, this_thread, &raw const attributes, no_flags) };
    if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}
