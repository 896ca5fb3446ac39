//! Random sequences of operations by several clients of one cache have the same results on every store as in a simple model.

mod clients;
mod model;
mod near;
mod operations;
mod tags;
mod time;

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use bellwether_tests::commands::Counting;
use bellwether_tests::wait::PATIENCE;
use bellwether_tests::{Cluster, Sentinel, Server};
use clients::Clients;
use model::Model;
use near::Copies;
use operations::{Operation, Outcome, Update, operations};
use proptest::strategy::{Strategy as _, ValueTree as _};
use proptest::test_runner::{Config, TestCaseError, TestRunner};
use tokio::runtime::Builder;
use tokio::time::{Instant, sleep};

#[test]
fn memory_store_matches_the_model() {
    in_memory(60);
}

#[test]
fn single_server_matches_the_model() {
    on_a_server(4);
}

#[test]
fn sentinel_store_matches_the_model() {
    behind_sentinels(2);
}

#[test]
fn cluster_matches_the_model() {
    on_a_cluster(4);
}

fn in_memory(cases: u32) {
    // With a paused clock, sleeps take no time.
    let mut runtime = Builder::new_current_thread();
    matches_model("memory:", &[], runtime.enable_all().start_paused(true), cases);
}

fn on_a_server(cases: u32) {
    let server = Server::start().unwrap();
    matches_model(&server.url(), &[&server], Builder::new_multi_thread().worker_threads(2).enable_all(), cases);
}

fn behind_sentinels(cases: u32) {
    let set = Sentinel::start().unwrap();
    matches_model(&set.url(), &[set.primary().unwrap()], Builder::new_multi_thread().worker_threads(2).enable_all(), cases);
}

fn on_a_cluster(cases: u32) {
    let cluster = Cluster::start_without_replicas().unwrap();
    matches_model(
        &cluster.url(),
        &cluster.primaries().unwrap(),
        Builder::new_multi_thread().worker_threads(2).enable_all(),
        cases,
    );
}

#[test]
fn model_knows_each_cache_function_of_the_contract() {
    /// These do not access the store.
    const EXCUSED: [&str; 3] = ["open", "value-form", "use-json"];
    let functions = |operation: &Operation| match operation {
        Operation::Set(..) | Operation::SetMany(..) => "set",
        Operation::Get(..) | Operation::GetMany(..) | Operation::GetTogether(_) => "get",
        Operation::Exists(..) | Operation::Ttl(..) => "ttl",
        Operation::Delete(..) | Operation::DeleteMany(..) => "delete",
        Operation::DeletePattern(..) => "delete-pattern",
        Operation::Clear(_) => "clear",
        Operation::Rewrite(_) => "",
        Operation::Lookup(..) | Operation::GiveUp(..) => "lookup",
        Operation::Fill(..) | Operation::Compute(..) => "fill",
        Operation::Fail(..) => "fail",
        Operation::Invalidate(..) => "invalidate-tag",
        Operation::Update(_, _, Update::Set | Update::Delete | Update::Keep, ..) => "revise commit require-held",
        Operation::Update(..) => "apply",
        Operation::Limit(..) => "limit take",
    };
    let mut runner = TestRunner::deterministic();
    let tried = (0..100).flat_map(|_| operations().new_tree(&mut runner).unwrap().current());
    let known: BTreeSet<_> = tried.flat_map(|operation| functions(&operation).split_whitespace()).chain(EXCUSED).collect();
    let declared = include_str!("../../../../wit/cache.wit").lines().filter(|line| line.contains(" func("));
    assert_eq!(declared.map(|line| line.trim().split_once(':').unwrap().0).collect::<BTreeSet<_>>(), known);
}

/// Runs until `cases` cases are decided. Another case takes the place of an ambiguous one.
fn matches_model(url: &str, servers: &[&Server], runtime: &mut Builder, cases: u32) {
    let runtime = runtime.build().unwrap();
    // Each failing case waits for `PATIENCE` when a copy is never invalidated, so shrinking is limited.
    let shrinking = Config { max_shrink_iters: 300, max_shrink_time: 60_000, ..Config::default() };
    let config = Config { cases, max_global_rejects: 2_250, failure_persistence: None, ..shrinking };
    let mut stores = runtime.block_on(clients::stores(url));
    let counting: Vec<_> = servers.iter().map(|server| Counting::on(server).unwrap()).collect();
    let counting = RefCell::new(counting);
    // Every case has a cache name of its own, because entries of earlier cases stay.
    let cases_run = AtomicU32::new(0);
    let outcome = TestRunner::new(config).run(&(operations(), proptest::bool::ANY), |(operations, is_encrypted)| {
        let name = format!("cache {}", cases_run.fetch_add(1, Ordering::Relaxed));
        let clients = Clients::new(&stores, &name, is_encrypted);
        // Without this, a case would end before the server sends invalidation messages.
        if !servers.is_empty() {
            runtime.block_on(clients.has_near_copies(&mut counting.borrow_mut()));
        }
        if !runtime.block_on(run_case(clients, &operations)) {
            return Err(TestCaseError::reject("a slow reply made the case ambiguous"));
        }
        Ok(())
    });
    stores.clear();
    outcome.unwrap();
}

/// Runs one case. Returns false if a slow reply made the expected result ambiguous.
async fn run_case(mut clients: Clients, operations: &[Operation]) -> bool {
    let (mut model, mut copies) = (Model::default(), Copies::default());
    for (step, operation) in operations.iter().enumerate() {
        let allows_either = model.allows_either(operation);
        let expected = model.perform(operation, step as u64);
        let end = Instant::now() + PATIENCE;
        let mut given = clients.perform(operation, step as u64).await;
        while given != expected && Some(&given) == copies.stale_result(operation).as_ref() && Instant::now() < end {
            sleep(Duration::from_millis(1)).await;
            given = clients.perform(operation, step as u64).await;
        }
        if clients.is_ambiguous() {
            return false;
        }
        if !(allows_either && matches!(given, Outcome::Is(_))) {
            assert_eq!(given, expected, "operation {step}, {operation:?}");
        }
        copies.note(operation, step as u64, &given, |key| model.stored(*key));
    }
    true
}

mod long_runs {
    use super::*;

    #[test]
    fn memory_store_matches_the_model() {
        in_memory(940);
    }

    #[test]
    fn single_server_matches_the_model() {
        on_a_server(41);
    }

    #[test]
    fn sentinel_store_matches_the_model() {
        behind_sentinels(43);
    }

    #[test]
    fn cluster_matches_the_model() {
        on_a_cluster(41);
    }
}
