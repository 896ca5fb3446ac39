//! This program's session, and its terminal.
//!
//! The system reports a session or a process group as 0 if its leader is outside this program's PID namespace, as in some sandboxes.
//! rustix puts that number into a type that cannot be 0, which is undefined behaviour. So these functions ask the C library.

use std::fs::File;
use std::os::fd::AsRawFd as _;

use rustix::process::getpid;

/// The terminal of the session, also if the standard streams are redirected.
pub(crate) fn terminal() -> Option<File> {
    File::open("/dev/tty").ok()
}

/// Whether this program is known to be in the foreground of the terminal.
pub(crate) fn is_in_foreground(terminal: &File) -> bool {
    // SAFETY: the function takes no pointer and changes nothing. The file keeps its descriptor open.
    let (foreground, own) = (unsafe { libc::tcgetpgrp(terminal.as_raw_fd()) }, group());
    // Two groups outside the namespace are both 0, and need not be the same.
    own > 0 && own == foreground
}

/// This program's process group.
pub(crate) fn group() -> i32 {
    // SAFETY: the function takes no pointer and changes nothing.
    unsafe { libc::getpgrp() }
}

/// Whether this program is the leader of its session.
pub(crate) fn is_leader() -> bool {
    // SAFETY: the function takes no pointer and changes nothing.
    let leader = unsafe { libc::getsid(0) };
    leader == getpid().as_raw_pid()
}
