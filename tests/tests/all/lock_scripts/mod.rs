//! The scripts that acquire and release a lock begin with a fast path for the usual case, and so do those for batches. These must
//! leave the same data and return the same reply as the general path. The test runs the same operations on one lock for each path,
//! and compares them after each step.

mod history;
mod rights;
mod scripts;
mod state;

use std::cell::RefCell;

use bellwether_tests::Server;
use history::{Step, history};
use proptest::test_runner::{Config, RngSeed, TestRunner};
use redis::{Connection, PubSub};
use scripts::{PATHS, ScriptedLock};

#[test]
fn lock_scripts_do_the_same_on_the_fast_path_and_the_general_path() {
    // So few random cases could miss a fast path.
    compare_histories(40, RngSeed::Fixed(1), 0);
}

fn compare_histories(cases: u32, rng_seed: RngSeed, too_few_uses: u64) {
    let server = Server::start().unwrap();
    let (connection, mut listener) = (RefCell::new(server.connection().unwrap()), server.connection().unwrap());
    let notifications = RefCell::new(scripts::listen(&mut listener));
    let config = Config { cases, rng_seed, max_shrink_iters: 2_000, failure_persistence: None, ..Config::default() };
    let outcome = TestRunner::new(config).run(&history(), |steps| {
        compare(&mut connection.borrow_mut(), &mut notifications.borrow_mut(), &steps);
        Ok(())
    });
    outcome.unwrap();
    // If the fast path was rarely taken, little was compared.
    let taken = scripts::fast_path_uses(&mut connection.borrow_mut());
    assert!(taken.iter().all(|times| *times > too_few_uses), "the fast paths were taken {taken:?} times");
}

fn compare(connection: &mut Connection, subscriptions: &mut PubSub<'_>, steps: &[Step]) {
    let mut locks = PATHS.map(|path| ScriptedLock::new(connection, path));
    for (number, step) in steps.iter().enumerate() {
        let context = || format!("step {number}, {step:?}");
        let [with_fast_path, in_batch, general] = locks.each_mut().map(|lock| lock.perform(connection, step));
        assert_eq!([&with_fast_path, &in_batch], [&general; 2], "the replies to {}", context());
        let mut notifications = scripts::notifications(connection, subscriptions);
        // Only the fast path of a release calls the next waiter. A call grants nothing, and `lock_redis::full_grants` tests it.
        for messages in &mut notifications {
            messages.retain(|message| !message.ends_with(" next"));
        }
        let [with_fast_path, in_batch, general] = notifications;
        assert_eq!([&with_fast_path, &in_batch], [&general; 2], "the notifications of {}", context());
        let [with_fast_path, in_batch, general] = locks.each_mut().map(|lock| lock.state(connection));
        with_fast_path.assert_equals(&general, context);
        in_batch.assert_equals(&general, context);
    }
}

mod long_runs {
    #[test]
    fn lock_scripts_do_the_same_on_the_fast_path_and_the_general_path() {
        super::compare_histories(250, super::RngSeed::Random, 20);
    }
}
