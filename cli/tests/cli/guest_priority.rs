//! `--guest-priority`, beside other work that keeps all cores busy.
#![cfg(target_os = "linux")]

mod floods {
    use std::time::{Duration, Instant};

    use crate::run::guest;
    use crate::support::{Ended, bellwether, finish};

    /// Runs a guest beside threads that keep all cores busy for 8 s.
    fn run_beside_other_work(body: &str, args: &[&str]) -> Ended {
        let (guest, began) = (guest(body), Instant::now());
        let mut command = bellwether(&[&["run", guest.path().to_str().unwrap()], args].concat());
        let program = command.env_remove("BELLWETHER_TEST_USUAL_PRIORITY").spawn().unwrap();
        std::thread::scope(|scope| {
            for _ in 0..2 * std::thread::available_parallelism().unwrap().get() {
                scope.spawn(|| {
                    while began.elapsed() < Duration::from_secs(8) {
                        std::hint::spin_loop();
                    }
                });
            }
            finish(program)
        })
    }

    /// What the program prints when a loop has run until its timeout.
    fn loop_with(priority: &str) -> String {
        run_beside_other_work("(loop br 0) i32.const 0", &["--timeout", "8s", "--guest-priority", priority]).failed(124)
    }

    #[test]
    fn guest_that_starves_and_succeeds_leaves_stderr_empty_unless_asked() {
        let counts = "(local i32) (loop (br_if 0 (i32.lt_u (local.tee 0 (i32.add (local.get 0) (i32.const 1))) (i32.const 2000000000)))) \
                      i32.const 0";
        let verbose = run_beside_other_work(counts, &["-v"]);
        assert!(verbose.status == 0 && verbose.stderr.contains("`--guest-priority normal`"), "{verbose:?}");
        run_beside_other_work(counts, &[]).ok();
    }

    #[test]
    fn guest_that_starves_gets_one_warning_whose_remedy_ends_it() {
        let starved = loop_with("low");
        assert_eq!(starved.matches("`--guest-priority normal`").count(), 1, "{starved}");
        assert!(starved.contains("other processes are busy"), "{starved}");
        let normal = loop_with("normal");
        assert!(!normal.contains("priority"), "{normal}");
    }
}

#[test]
fn guest_priority_normal_lowers_no_thread() {
    let guest = crate::run::guest("(loop br 0) i32.const 0");
    for (priority, is_low) in [("low", true), ("normal", false)] {
        let mut command = crate::support::bellwether(&["run", guest.path().to_str().unwrap()]);
        command.env_remove("BELLWETHER_TEST_USUAL_PRIORITY").env("BELLWETHER_GUEST_PRIORITY", priority);
        let mut program = bellwether_tests::process::Process::spawn(&mut command).unwrap();
        let threads = format!("/proc/{}/task", program.child().id());
        let mut niceness = None;
        crate::support::until("a thread for guests that has computed", || {
            let stats =
                std::fs::read_dir(&threads).unwrap().filter_map(|it| std::fs::read_to_string(it.ok()?.path().join("stat")).ok());
            niceness = stats.filter_map(|stat| nice_after_work(&stat)).max();
            niceness.is_some()
        });
        assert_eq!(niceness >= Some(10), is_low, "{priority}: {niceness:?}");
    }
}

/// The niceness of a thread for guests that has used the CPU.
fn nice_after_work(stat: &str) -> Option<i8> {
    let fields: Vec<_> = stat.split_once("(bellwether-gues) ")?.1.split(' ').collect();
    (fields[11].parse::<u32>().ok()? > 5).then(|| fields[16].parse().ok())?
}
