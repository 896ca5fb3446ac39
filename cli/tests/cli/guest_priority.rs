//! `--guest-priority`, beside other work that keeps all cores busy.
#![cfg(target_os = "linux")]

mod floods {
    use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

    use crate::run::guest;
    use crate::support::{bellwether, finish};

    /// What the program prints when a loop has run until its timeout.
    fn loop_with(priority: &str) -> String {
        let (guest, has_ended) = (guest("(loop br 0) i32.const 0"), AtomicBool::new(false));
        let mut command = bellwether(&["run", guest.path().to_str().unwrap(), "--timeout", "8s", "--guest-priority", priority]);
        let program = command.env_remove("BELLWETHER_TEST_USUAL_PRIORITY").spawn().unwrap();
        std::thread::scope(|scope| {
            for _ in 0..2 * std::thread::available_parallelism().unwrap().get() {
                scope.spawn(|| {
                    while !has_ended.load(Relaxed) {
                        std::hint::spin_loop();
                    }
                });
            }
            let ended = finish(program);
            has_ended.store(true, Relaxed);
            ended
        })
        .failed(124)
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
