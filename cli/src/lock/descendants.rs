//! Signals the processes that a command has started, if the command shares this program's process group.
//!
//! A signal to that group would also reach the rest of a pipeline, and the script that has started this program.

use std::fs;
use std::process::Command;
use std::sync::Once;

use parking_lot::Mutex;
use rustix::process::{Pid, Signal, getpid, kill_process};

/// Another user's process cannot be stopped, and may go on starting new ones.
const MAX_SEARCHES: usize = 10;

/// The processes that would be in the command's process group if it had one.
pub(super) struct Descendants {
    command: i32,
    /// The process group that the command shares.
    group: i32,
    /// The variables that only the command was given, as `NAME=VALUE`. They identify a process whose parent has ended.
    variables: Vec<String>,
    /// The command and the result of the last search, in which parents come before their children.
    known: Mutex<Vec<i32>>,
}

#[derive(Debug, PartialEq, Eq)]
struct Process {
    id: i32,
    parent: i32,
    group: i32,
}

impl Descendants {
    pub(super) fn of(command: Pid, group: i32, variables: &[(&str, &str)]) -> Self {
        let (command, variables) =
            (command.as_raw_pid(), variables.iter().map(|(name, value)| format!("{name}={value}")).collect());
        Self { command, group, variables, known: Mutex::new(vec![command]) }
    }

    pub(super) fn are_alive(&self) -> bool {
        !self.search().is_empty()
    }

    /// False once a search has found that the command itself has ended.
    pub(super) fn has_command(&self) -> bool {
        self.known.lock().contains(&self.command)
    }

    /// Signals the command by `to_command`, and then the others. As in a group, the processes of other users are left out.
    pub(super) fn send<T>(&self, signal: Signal, to_command: impl FnOnce() -> T) -> T {
        // Other signals must not continue a command that somebody has paused.
        let is_final = matches!(signal, Signal::TERM | Signal::KILL);
        let all = if is_final { self.stop_all() } else { self.search() };
        let sent = to_command();
        send_each(all.iter().filter(|pid| pid.as_raw_pid() != self.command), signal);
        if is_final {
            // A parent such as `su` would react to a child that is still stopped.
            send_each(all.iter().rev(), Signal::CONT);
        }
        sent
    }

    /// Stops them, so that none starts a process between the search and its signal.
    fn stop_all(&self) -> Vec<Pid> {
        let mut stopped = Vec::new();
        for _ in 0..MAX_SEARCHES {
            let mut new = self.search();
            new.retain(|pid| !stopped.contains(pid));
            if new.is_empty() {
                break;
            }
            send_each(&new, Signal::STOP);
            stopped.extend(new);
        }
        stopped
    }

    /// The living ones, with the command itself. Parents come first, so that a script does not go on after its child has ended.
    fn search(&self) -> Vec<Pid> {
        let mut others = list_processes().unwrap_or_default();
        if others.iter().all(|process| process.id != getpid().as_raw_pid()) {
            static WARNING: Once = Once::new();
            WARNING.call_once(|| {
                tracing::warn!("in this terminal, signals miss the command's children: mount /proc, or use `setsid`");
            });
            return Vec::new();
        }
        others.retain(|process| [self.group, self.command].contains(&process.group));
        let ids: Vec<_> = others.iter().map(|process| process.id).collect();
        let mut known = self.known.lock();
        known.retain(|id| ids.contains(id));
        others.retain(|process| !known.contains(&process.id));
        let is_orphan =
            |process: &mut Process| (process.parent == 1 || !ids.contains(&process.parent)) && self.has_variables(process.id);
        known.extend(others.extract_if(.., is_orphan).map(|orphan| orphan.id));
        while let Some(child) = others.iter().position(|process| known.contains(&process.parent)) {
            known.push(others.swap_remove(child).id);
        }
        known.iter().filter_map(|id| Pid::from_raw(*id)).collect()
    }

    fn has_variables(&self, id: i32) -> bool {
        let environment = fs::read(format!("/proc/{id}/environ")).unwrap_or_default();
        let has = |variable: &String| environment.split(|byte| *byte == 0).any(|found| found == variable.as_bytes());
        !self.variables.is_empty() && self.variables.iter().all(has)
    }
}

impl Process {
    /// `columns` begins with the state, the parent and the group. `None` for a process that has ended.
    fn parse(id: &str, columns: &str) -> Option<Self> {
        let mut columns = columns.split_whitespace();
        columns.next().filter(|state| !state.starts_with('Z'))?;
        Some(Self { id: id.parse().ok()?, parent: columns.next()?.parse().ok()?, group: columns.next()?.parse().ok()? })
    }
}

fn send_each<'a>(processes: impl IntoIterator<Item = &'a Pid>, signal: Signal) {
    for pid in processes {
        let _ = kill_process(*pid, signal);
    }
}

fn list_processes() -> Option<Vec<Process>> {
    // Small images of Linux have no `ps`.
    if cfg!(target_os = "linux") { list_from_proc() } else { list_from_ps() }
}

fn list_from_proc() -> Option<Vec<Process>> {
    // In the /proc of an outer PID namespace, the ids name other processes.
    fs::read_link("/proc/self").ok().filter(|own| *own == std::process::id().to_string())?;
    let read = |entry: fs::DirEntry| {
        let stat = fs::read(entry.path().join("stat")).ok()?;
        // The name of the program comes first, in parentheses, and can have any bytes.
        Process::parse(entry.file_name().to_str()?, String::from_utf8_lossy(&stat).rsplit_once(')')?.1)
    };
    Some(fs::read_dir("/proc").ok()?.flatten().filter_map(read).collect())
}

fn list_from_ps() -> Option<Vec<Process>> {
    let listed = Command::new("ps").args(["-A", "-o", "pid=", "-o", "state=", "-o", "ppid=", "-o", "pgid="]).output().ok()?;
    let lines = str::from_utf8(&listed.stdout).ok()?.lines().filter_map(|line| line.trim().split_once(' '));
    Some(lines.filter_map(|(id, columns)| Process::parse(id, columns)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[cfg_attr(not(target_os = "linux"), ignore = "only Linux has /proc")]
    fn proc_and_ps_list_this_process_alike() {
        let [proc, ps] =
            [list_from_proc(), list_from_ps()].map(|list| list?.into_iter().find(|it| it.id == getpid().as_raw_pid()));
        assert_eq!(proc.as_ref().map(|own| own.parent.cast_unsigned()), Some(std::os::unix::process::parent_id()));
        assert_eq!(proc, ps);
    }
}
