//! Made-up histories that keep each rule, and that break it. Times are in ms, and the id of a call is when it begins.

use bellwether_chaos::history::Span;
use bellwether_soak_host::protocol::{Answer, Entry, Operation, Usage};

use super::{check, work};
use crate::history::{Call, History, Host, MILLISECOND, SECOND, StoreUsage};
use crate::settings::{PAGES, PROFILES};

#[track_caller]
fn keeps(rule: &str, history: &History) {
    assert_eq!(check(history)[rule], [""; 0]);
}

#[track_caller]
fn breaks(rule: &str, history: &History, text: &str) {
    let violations = &check(history)[rule];
    assert!(violations.iter().any(|line| line.contains(text)), "{violations:?}");
}

fn of(calls: impl IntoIterator<Item = Call>) -> History {
    History { calls: calls.into_iter().collect(), ..History::default() }
}

fn with_host(host: Host) -> History {
    History { hosts: [(0, host)].into(), ..History::default() }
}

fn call(at: u64, time: u64, operation: Operation, answer: Answer) -> Call {
    Call {
        id: at,
        process: 0,
        tenant: 0,
        operation,
        span: Span { from: at * MILLISECOND, to: (at + time) * MILLISECOND },
        answer,
    }
}

fn elsewhere(call: Call) -> Call {
    Call { process: 1, ..call }
}

fn hold(name: &str, at: u64, fence: u64, kept: bool) -> Call {
    let held = Answer::Held { fence, acquired: (at + 10) * MILLISECOND, checked: (at + 99) * MILLISECOND, kept };
    call(at, 100, Operation::Hold { name: name.into(), quorum: false, work_ms: 80, release: true }, held)
}

fn entry(cache: &str) -> Entry {
    Entry { cache: cache.into(), key: "key".into() }
}

/// A fetch that gets the value of `writer`. It computes if that is its own id.
fn fetch(at: u64, writer: u64) -> Call {
    let answer = Answer::Value { writer, computed: (at == writer).then_some((at + 5) * MILLISECOND) };
    call(at, 100, Operation::Fetch { entry: entry(PAGES), tag: Some("tag".into()), size: 100, work_ms: 90 }, answer)
}

fn invalidate(at: u64, tag: &str) -> Call {
    call(at, 10, Operation::Invalidate { cache: PAGES.into(), tag: tag.into() }, Answer::Done)
}

fn delete(at: u64, cache: &str) -> Call {
    call(at, 10, Operation::Delete { entry: entry(cache) }, Answer::Done)
}

fn set(at: u64) -> Call {
    call(at, 10, Operation::Set { entry: entry(PROFILES), size: 100 }, Answer::Done)
}

fn get(at: u64, writer: Option<u64>) -> Call {
    call(
        at,
        10,
        Operation::Get { entry: entry(PROFILES) },
        writer.map_or(Answer::Missing, |writer| Answer::Value { writer, computed: None }),
    )
}

#[test]
fn error_of_a_call_or_a_process_fails_the_run() {
    keeps("errors", &of([set(0)]));
    breaks("errors", &of([Call { answer: Answer::Failed("damaged".into()), ..set(0) }]), "damaged");
    breaks("errors", &History { failures: vec!["exited".into()], ..History::default() }, "exited");
}

#[test]
fn lock_excludes_within_a_tenant_with_rising_fences() {
    let after_first = |second| of([hold("a", 0, 1, true), elsewhere(second)]);
    keeps("locks", &after_first(hold("a", 95, 2, true)));
    keeps("locks", &after_first(Call { tenant: 1, ..hold("a", 50, 1, true) }));
    breaks("locks", &after_first(hold("a", 50, 2, true)), "overlapped");
    breaks("locks", &after_first(hold("a", 200, 1, true)), "no larger fence");
    breaks("locks", &after_first(hold("a", 200, 2, false)), "was lost");
}

#[test]
fn value_belongs_to_its_tenant_and_entry() {
    keeps("caches", &of([fetch(0, 0), fetch(200, 0)]));
    breaks("caches", &of([fetch(0, 0), Call { tenant: 1, ..fetch(200, 0) }]), "another tenant or key");
    breaks("caches", &of([set(0), fetch(200, 0)]), "another tenant or key");
    breaks("caches", &of([fetch(200, 0)]), "nobody wrote");
}

#[test]
fn value_is_stale_only_within_the_herd_timeout() {
    keeps("caches", &of([fetch(0, 0), fetch(14_000, 0)]));
    breaks("caches", &of([fetch(0, 0), fetch(17_000, 0)]), "expired");
    breaks("caches", &of([set(0), get(7_000, Some(0))]), "expired");
}

#[test]
fn value_ends_with_an_acknowledged_change() {
    let around = |change| of([fetch(0, 0), elsewhere(change), fetch(200, 0)]);
    for change in [invalidate(150, "tag"), invalidate(50, "tag"), delete(150, PAGES)] {
        breaks("caches", &around(change), "outdated");
    }
    for change in
        [invalidate(1, "tag"), invalidate(195, "tag"), invalidate(150, "other"), Call { tenant: 1, ..delete(150, PAGES) }]
    {
        keeps("caches", &around(change));
    }
}

#[test]
fn value_stays_until_it_expires_or_is_deleted() {
    breaks("caches", &of([set(0), get(100, None)]), "found nothing");
    keeps("caches", &of([set(0), delete(105, PROFILES), get(100, None)]));
    keeps("caches", &of([set(0), get(5, None), get(5_000, None)]));
}

#[test]
fn computation_is_repeated_only_for_a_reason() {
    breaks("caches", &of([fetch(0, 0), fetch(50, 50)]), "repeated");
    breaks("caches", &of([invalidate(0, "tag"), fetch(20, 20), fetch(900, 900)]), "repeated");
    keeps("caches", &of([fetch(0, 0), invalidate(20, "tag"), fetch(50, 50)]));
    keeps("caches", &of([fetch(0, 0), fetch(5_100, 5_100)]));
}

#[test]
fn near_copy_lags_only_behind_other_processes_and_only_briefly() {
    breaks("caches", &of([set(0), set(20), get(40, Some(0))]), "outdated");
    let lagging = |count| {
        let reads = (0..10).map(|read| get(500 + read, Some(if read < count { 0 } else { 20 })));
        of([set(0), elsewhere(set(20)), get(40, Some(0))].into_iter().chain(reads))
    };
    keeps("caches", &lagging(2));
    breaks("caches", &lagging(8), "8 of 10 near copies");
}

#[test]
fn fallback_of_this_release_fails_the_run() {
    let counted = |name: &str, count, other_release| {
        with_host(Host { other_release, counters: [(name.into(), count)].into(), usage: Vec::new() })
    };
    for name in [
        r#"bellwether_fallbacks_total{kind="any"}"#,
        r#"bellwether_store_failures_total{server="a",cause="timeout"}"#,
        r#"bellwether_lock_lost_total{reason="gone"}"#,
        r#"bellwether_cache_reads_total{cache="pages",outcome="outage_compute"}"#,
    ] {
        breaks("fallbacks", &counted(name, 1, false), name);
        keeps("fallbacks", &counted(name, 0, false));
        keeps("fallbacks", &counted(name, 1, true));
    }
    keeps("fallbacks", &counted(r#"bellwether_cache_reads_total{cache="pages",outcome="hit"}"#, 1, false));
}

#[test]
fn resources_may_warm_up_and_peak_but_not_grow() {
    let using = |samples, level: fn(u64) -> u64| {
        let levels = (0..samples).map(level);
        let usage =
            levels.clone().map(|n| Usage { memory_kib: n << 10, allocations: 10 * n, threads: n, descriptors: n }).collect();
        let store = levels.map(|n| StoreUsage { subscriptions: n, connections: n, ..StoreUsage::default() }).collect();
        History { store, ..with_host(Host { usage, ..Host::default() }) }
    };
    for name in ["memory", "allocations", "threads", "file descriptors", "subscriptions", "connections"] {
        breaks("resources", &using(400, |at| at), name);
    }
    keeps("resources", &using(400, |at| at.min(100)));
    keeps("resources", &using(400, |at| if at > 350 { 900 } else { 10 }));
    keeps("resources", &using(20, |at| 100 * at));
}

#[test]
fn required_growth_check_needs_enough_samples_of_each_own_host() {
    let host = |samples| Host { usage: vec![Usage::default(); samples], ..Host::default() };
    let beside = |second| History {
        requires_growth_check: true,
        hosts: [(0, host(100)), (1, second)].into(),
        store: vec![StoreUsage::default(); 200],
        ..History::default()
    };
    keeps("resources", &beside(host(100)));
    breaks("resources", &beside(host(99)), "cannot be judged from 99 samples");
    breaks("resources", &History { store: Vec::new(), ..beside(host(100)) }, "cannot be judged from 0 samples");
    keeps("resources", &beside(Host { other_release: true, ..host(1) }));
    keeps("resources", &History { requires_growth_check: false, ..beside(host(99)) });
}

#[test]
fn subscription_of_an_idle_host_fails_the_run() {
    breaks("resources", &History { idle_channels: vec!["page-1".into()], ..History::default() }, "page-1");
}

#[test]
fn keys_are_limited_by_the_names_of_the_last_minutes() {
    let after = |seconds, keys| History {
        store: vec![StoreUsage { at: seconds * SECOND, keys, ..StoreUsage::default() }],
        ..of((0..seconds).map(|second| hold(&second.to_string(), second * 1_000, 1, true)))
    };
    keeps("keys", &after(200, 200));
    keeps("keys", &after(900, 300));
    breaks("keys", &after(900, 900), "900 keys");
}

#[test]
fn keys_that_are_left_end_soon() {
    const FENCE: &str = "{soak:a}:bellwether:fence";
    let left = |key: &str, ms| History { leftovers: vec![(key.into(), ms)], ..History::default() };
    keeps("keys", &left(FENCE, Some(300_000)));
    keeps("keys", &left("soak:cache:pages:{}tag:a", Some(7_200_000)));
    breaks("keys", &left(FENCE, Some(86_400_000)), "stays for 86400 s");
    breaks("keys", &left(FENCE, None), "never expires");
    breaks("keys", &left("soak:cache:pages:a", Some(60_000)), "stays for 60 s");
    breaks("keys", &left("soak:a", Some(1_000)), "still held");
}

#[test]
fn work_of_every_kind_is_needed() {
    let idle = History { quorum: true, ..with_host(Host { other_release: true, ..Host::default() }) };
    assert_eq!(check(&idle)["work"].len(), work::count(&idle).len());
    breaks("work", &idle, "only 0 tenants added, used and removed");
    breaks("work", &idle, "only 0 values from the other release");
}

#[test]
fn work_counts_only_waits_for_another_process() {
    let turns = |gap, processes| {
        of((0..20).map(|turn: u32| Call { process: turn % processes, ..hold("a", u64::from(turn) * gap, 1, true) }))
    };
    assert!(!work::check(&turns(95, 2)).iter().any(|line| line.contains("plain locks")));
    breaks("work", &turns(95, 1), "only 0 hand-offs of plain locks");
    breaks("work", &turns(200, 2), "only 0 hand-offs of plain locks");
    breaks("work", &History { seconds: 900, ..turns(95, 2) }, "only 19 hand-offs of plain locks");
}
