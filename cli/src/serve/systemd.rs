//! Tells a service manager the state of the server, if `NOTIFY_SOCKET` names one.

use std::os::unix::net::UnixDatagram;

use sd_notify::NotifyState;

use crate::{output, system};

/// The most characters of a status. systemd drops a whole message that has more than 4,096 bytes.
const LONGEST_STATUS: usize = 900;

/// The server has started, or has applied a reload.
pub(super) fn ready(status: &str) {
    ready_with(0, status);
}

pub(super) fn reloading() {
    // `Type=notify-reload` needs the time, to tell this reload from an earlier one.
    notify(&[NotifyState::Reloading].into_iter().chain(NotifyState::monotonic_usec_now().ok()).collect::<Vec<_>>());
}

/// The server goes on as before, so it is ready too.
pub(super) fn reload_failed(status: &str) {
    ready_with(libc::EINVAL.unsigned_abs(), status);
}

pub(super) fn stopping() {
    notify(&[NotifyState::Stopping, NotifyState::Status("answering the last requests")]);
}

fn ready_with(errno: u32, status: &str) {
    // A further line would be read as a further variable.
    let status: String = status.replace(char::is_control, " ").chars().take(LONGEST_STATUS).collect();
    notify(&[NotifyState::Ready, NotifyState::Errno(errno), NotifyState::Status(&status)]);
}

fn notify(states: &[NotifyState<'_>]) {
    if let Err(why) = send(states) {
        output::warn(&format!(
            "cannot notify the service manager: {why}: set NOTIFY_SOCKET to the path of its socket, or unset it"
        ));
    }
}

fn send(states: &[NotifyState<'_>]) -> std::io::Result<()> {
    // The library takes every name for a path.
    if let Some(name) = std::env::var("NOTIFY_SOCKET").unwrap_or_default().strip_prefix('@') {
        let message: String = states.iter().map(|state| state.to_string() + "\n").collect();
        return UnixDatagram::unbound()?.send_to_addr(message.as_bytes(), &system::abstract_socket(name)?).map(drop);
    }
    sd_notify::notify(states)
}
