//! Help, man pages, completions and the WIT files.

use crate::support::{bellwether, run};

const COMMANDS: [&str; 23] = [
    "run",
    "call",
    "dev",
    "new",
    "check",
    "get",
    "set",
    "delete",
    "ttl",
    "cache",
    "lock",
    "locks",
    "top",
    "acquire",
    "extend",
    "release",
    "inspect",
    "compile",
    "push",
    "config",
    "completions",
    "man",
    "wit",
];

#[test]
fn help_of_every_command_has_an_example() {
    let help = run(&["--help"]).ok();
    for command in COMMANDS {
        assert!(help.contains(&format!("\n  {command} ")), "{command} in {help}");
        let own = run(&[command, "--help"]).ok();
        assert!(own.contains(&format!("bellwether {command} ")) && own.contains("Example"), "{own}");
    }
    for told in ["redis+cluster://", "unix:///", "valkey://", "BELLWETHER_STORE", "Exit statuses"] {
        assert!(help.contains(told), "{told} in {help}");
    }
}

#[test]
fn help_and_errors_have_no_colours_in_a_pipe() {
    let help = run(&["--help"]).ok();
    let complaint = run(&["get", "c", "k"]).failed(2);
    assert!(!help.contains('\x1b') && !complaint.contains('\x1b'));
    assert!(complaint.starts_with("bellwether: "));
}

#[test]
fn completions_contain_every_command() {
    for shell in ["bash", "zsh", "fish", "elvish", "powershell"] {
        let script = run(&["completions", shell]).ok();
        for command in COMMANDS {
            assert!(script.contains(command), "{command} for {shell}");
        }
    }
}

#[test]
fn man_pages_are_written_for_every_command() {
    let directory = tempfile::tempdir().unwrap();
    let pages = directory.path().join("share/man1");
    run(&["man", pages.to_str().unwrap()]).ok();
    assert!(std::fs::read_to_string(pages.join("bellwether.1")).unwrap().contains("Exit statuses"));
    for command in COMMANDS {
        let page = std::fs::read_to_string(pages.join(format!("bellwether-{command}.1"))).unwrap();
        assert!(page.contains("Example"), "{page}");
    }
}

#[test]
fn wit_files_are_written_and_other_ones_kept() {
    let directory = tempfile::tempdir().unwrap();
    let wit = directory.path().join("wit");
    let arguments = ["wit", wit.to_str().unwrap()];
    run(&arguments).ok();
    assert!(wit.join("deps/wasi-cli.wit").is_file());
    let contract = std::fs::read_to_string(wit.join("lock.wit")).unwrap();
    run(&arguments).ok();

    std::fs::write(wit.join("lock.wit"), "mine").unwrap();
    std::fs::remove_file(wit.join("cache.wit")).unwrap();
    assert!(run(&arguments).failed(2).contains("lock.wit exists and differs, so nothing was written: give --force"));
    assert!(!wit.join("cache.wit").exists());
    run(&[&arguments[..], &["--force"]].concat()).ok();
    assert_eq!(std::fs::read_to_string(wit.join("lock.wit")).unwrap(), contract);
    assert!(wit.join("cache.wit").exists());
}

#[test]
fn closed_output_pipe_is_no_failure() {
    let mut child = bellwether(&["completions", "bash"]).spawn().unwrap();
    drop(child.stdout.take());
    let ended = child.wait_with_output().unwrap();
    assert!(ended.status.success() && ended.stderr.is_empty(), "{ended:?}");
}

#[test]
fn version_names_the_commit_of_a_checkout() {
    let version = run(&["--version"]).ok();
    let rest = version.strip_prefix(concat!("bellwether ", env!("CARGO_PKG_VERSION"))).expect(&version);
    let commit = rest.trim_matches([' ', '(', ')', '\n']);
    if !commit.is_empty() || std::path::Path::new("../.git").exists() {
        assert!(std::process::Command::new("git").args(["cat-file", "-e", commit]).status().unwrap().success(), "{version}");
    }
}
