//! `lock` at a terminal, with a shell that has job control.

use std::process::Command;

use crate::support::{PROGRAM, redis};

/// A shell at a terminal. Each pair of arguments is a text to wait for and the input to type then. Empty input waits until the command has
/// stopped too. A command that reads and has not stopped yet would get the next input instead of the shell.
const TERMINAL: &str = r#"
import os, pty, select, signal, subprocess, sys, time
pid, fd = pty.fork()
if pid == 0:
    # Tests in the background of a script start with SIGINT ignored, and the shell would pass that on.
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    os.environ["PS1"] = "$> "
    os.execvp("bash", ["bash", "--norc", "--noprofile", "-i"])
def reads():
    for line in subprocess.check_output("ps -A -o pid= -o state= -o ucomm=".split(), errors="replace").splitlines():
        process, state, *name = line.split()
        try: session = os.getsid(int(process))
        except OSError: continue
        if name == ["bash"] and session == pid != int(process) and state[0] != "T": return True
steps, seen, at, end = sys.argv[1:], b"", 0, time.time() + 60
while time.time() < end:
    if steps and (found := seen.find(steps[0].encode(), at)) >= 0:
        at = found + len(steps[0].encode())
        while not steps[1] and reads() and time.time() < end: time.sleep(0.01)
        os.write(fd, steps[1].encode())
        steps = steps[2:]
        continue
    if select.select([fd], [], [], 0.2)[0]:
        try: more = os.read(fd, 4096)
        except OSError: break
        if not more: break
        seen += more
os.close(fd)
print(seen.decode(errors="replace"))
"#;

/// Returns all output of the terminal. `LOCK` in the input stands for the program and its subcommand.
fn at_terminal(steps: &[&str]) -> String {
    let redis = redis();
    let program = format!("{PROGRAM} lock");
    // The terminal does not echo the input, so that only its effects are found. A terminal also drops pending output when it sends a signal,
    // including what the shell prints at that moment.
    let steps = ["$> ", "stty -echo noflsh\n", "$> "].iter().chain(steps).map(|step| step.replace("LOCK", &program));
    let mut python = Command::new("python3");
    python.args(["-c", TERMINAL]).args(steps).env("BELLWETHER_STORE", redis.url()).env_remove("BELLWETHER_HELD");
    let shown = python.output().expect("python3 is installed");
    String::from_utf8_lossy(&shown.stdout).into_owned()
}

#[test]
fn command_can_use_the_terminal_while_its_standard_input_is_a_pipe() {
    let ask = r#"printf "Password: " >/dev/tty; read -r word </dev/tty; echo "it is $word, with $(cat)"; exit"#;
    let command = format!("echo data | LOCK job -- bash -c '{ask}'; exit\n");
    let shown = at_terminal(&[&command, "Password: ", "secret\n"]);
    assert!(shown.contains("it is secret, with data"), "{shown}");
}

#[test]
fn ctrl_z_stops_program_and_command_and_fg_continues_both() {
    let shown = at_terminal(&[
        "LOCK job -- bash -c 'echo begun; read -r word; echo \"it is $word\"'\n",
        "begun",
        "\x1a",
        "Stopped",
        "",
        "$> ",
        "fg\n",
        "lock job",
        "hello\n",
        "it is hello",
        "exit\n",
    ]);
    assert!(shown.contains("it is hello"), "{shown}");
}

#[test]
fn lease_that_ended_while_the_command_was_stopped_is_reported() {
    let shown = at_terminal(&[
        "LOCK job --lease 3s -- bash -c 'echo begun; read -r word'\n",
        "begun",
        "\x1a",
        "Stopped",
        "",
        "$> ",
        "sleep 4; fg; echo \"status $?\"; exit\n",
    ]);
    assert!(shown.contains("was lost while the command ran") && shown.contains("status 79"), "{shown}");
}

/// Runs a script that starts `work` and then does `end`. The pipe closes only when all of the work has ended.
fn assert_work_ends(work: &str, end: &str) {
    let script = format!("{work}; {end}; wait; sleep 30");
    let shown = at_terminal(&[&format!("LOCK job --lease 3s --grace 1s -- bash -c '{script}' | (cat; echo spared); exit\n")]);
    assert!(shown.contains("spared") && !shown.contains("survived"), "{shown}");
}

const LOSE_THE_LOCK: &str = "redis-cli -u $BELLWETHER_STORE del job";

#[test]
fn lost_lock_ends_the_children_of_a_script_and_spares_its_pipeline() {
    assert_work_ends(r#"trap "" TERM; (sleep 20; echo survived) & trap - TERM"#, LOSE_THE_LOCK);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "only Linux has /proc")]
fn lost_lock_ends_the_orphans_of_a_script() {
    assert_work_ends("( (sleep 20; echo survived) & )", LOSE_THE_LOCK);
}

#[test]
fn killed_program_ends_the_children_of_a_script_and_spares_its_pipeline() {
    assert_work_ends(r#"trap "" TERM; (sleep 20; echo survived) & trap - TERM"#, "kill -KILL $PPID");
}

#[test]
fn signal_to_the_program_reaches_the_children_of_a_script() {
    // The script is still starting them when the signal is passed on.
    assert_work_ends("kill $PPID", "for n in $(seq 200); do (sleep 20; echo survived) & sleep 0.002; done");
}

#[test]
fn ctrl_c_reaches_a_command_that_has_left_the_foreground() {
    let script = r#"import os, time; os.setpgid(0, 0); print("begun", flush=True); time.sleep(20)"#;
    let shown = at_terminal(&[&format!("LOCK job -- python3 -c '{script}'\n"), "begun", "\x03", "$> ", "exit\n"]);
    assert!(shown.contains("KeyboardInterrupt"), "{shown}");
}

#[test]
fn background_command_can_be_brought_to_the_foreground() {
    let shown = at_terminal(&[
        "LOCK job -- bash -c 'echo begun; read -r word; echo \"it is $word\"; read -r word; echo \"now $word\"' &\n",
        "begun",
        // The command has asked for input by then, which stops it. A shell does not continue a job that stops while it is brought to the foreground.
        "sleep 1; fg\n",
        "lock job",
        "hello\n",
        "it is hello",
        "\x1a",
        "Stopped",
        "",
        "$> ",
        "fg\n",
        "lock job",
        "goodbye\n",
        "now goodbye",
        "exit\n",
    ]);
    assert!(shown.contains("now goodbye"), "{shown}");
}

#[test]
fn background_command_that_reads_continues_in_the_foreground() {
    let shown = at_terminal(&[
        "LOCK job -- cat &\n",
        "$> ",
        // The command has asked for input by then, which stops it.
        "sleep 1; fg\n",
        "lock job",
        "hello\n",
        "hello",
        "\x04",
        "$> ",
        "exit\n",
    ]);
    assert!(shown.contains("hello"), "{shown}");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "only Linux has PID namespaces")]
fn pid_1_ends_a_command_that_is_stopped_at_the_terminal_and_releases_the_lock() {
    use std::io::Write as _;

    let is_allowed =
        |unshare: &&str| Command::new("sh").args(["-c", &format!("{unshare} true")]).output().is_ok_and(|it| it.status.success());
    let Some(unshare) = ["unshare --pid --kill-child", "unshare --pid --kill-child --map-root-user"].into_iter().find(is_allowed)
    else {
        // The harness would capture `eprint!`.
        std::io::stderr().write_all(b"\nnote: a test is left out, because `unshare --pid` is refused here\n").unwrap();
        return;
    };
    for command in ["cat", "sh -c 'stty sane; true'"] {
        let shown = at_terminal(&[&format!("{unshare} LOCK job -- {command}; LOCK job -n -- echo \"free after $?\"; exit\n")]);
        assert!(shown.contains("as PID 1") && shown.contains("free after 71"), "{shown}");
    }
}
