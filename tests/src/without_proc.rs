//! Imitates what a process on macOS lacks.

use std::io::Write as _;
use std::process::Command;

/// A command that runs its arguments with 256 descriptors, and with an empty `/proc` in a mount namespace of their own.
///
/// `None` on a Linux that allows this user no namespace. A note then says that the test is left out.
#[must_use]
pub fn without_proc() -> Option<Command> {
    let restricted = || {
        let mut command = Command::new("env");
        if cfg!(target_os = "linux") {
            command.args([
                "unshare",
                "--map-root-user",
                "--mount",
                "sh",
                "-c",
                r#"mount -t tmpfs none /proc && exec "$@""#,
                "sh",
            ]);
        }
        command.args(["sh", "-c", r#"test ! -e /proc/self && ulimit -n 256 && exec "$@""#, "sh"]);
        command
    };
    if restricted().arg("true").output().is_ok_and(|ended| ended.status.success()) {
        return Some(restricted());
    }
    // The harness would capture `eprint!`.
    let _ = std::io::stderr().write_all(b"\nnote: a test is left out, because `unshare --mount` is refused here\n");
    None
}
