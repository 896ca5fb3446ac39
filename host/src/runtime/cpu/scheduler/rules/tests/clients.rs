//! What the rules promise to streams, and to calls whose clients have left. `cargo xtask release-check scheduler` runs the slow tests.

use super::simulation::{End, Job, Machine, Outcome, simulate};
use super::workloads::DURATION;
use super::{ALL, ENDLESS, LONG, QUOTAS, assert_served, crowd, goodput, overloads, percent, usual};

const GRACE: Option<u32> = Some(10_000);

/// A request with the defaults of `serve`.
pub(super) fn page() -> Job {
    Job { deadline: None, timeout: Some(30_000), ..usual() }
}

/// Responds at once, and then sends 20 events, one each second.
pub(super) fn feed() -> Job {
    let wait = Some((6, 1_000));
    Job { kind: "feed", route: 1, cost: 120, timeout: Some(8_000), responds_after: Some(1), wait, is_stream: true, ..page() }
}

pub(super) fn impatient(job: Job) -> Job {
    Job { patience: Some(1_500), grace: GRACE, ..job }
}

#[track_caller]
fn assert_all_responses_finish(outcomes: &[Outcome]) {
    let cut_off: Vec<_> = outcomes.iter().filter(|it| it.job.is_stream && it.has_responded && it.end == End::Lost).collect();
    assert!(cut_off.is_empty(), "{} were cut off: {:?}", cut_off.len(), cut_off[0]);
}

#[test]
fn feeds_below_the_capacity_are_all_served() {
    for deadline in [None, Some(40_000), Some(3_600_000)] {
        for timeout in [1_000, 8_000, 60_000].map(Some) {
            // All send their events at about the same time.
            let jobs = Job { deadline, timeout, ..feed() }.load(30, 0..60_000).map(|it| Job { at: it.at / 1_000 * 1_000, ..it });
            assert_served(Some(50), jobs, |_| true);
        }
    }
}

#[test]
#[ignore = "a named check"]
fn overload_with_a_grace_period_serves_as_much_as_without() {
    for (quota, capacity, load) in overloads() {
        let mut kinds = vec![page(), Job { deadline: Some(5_000), ..page() }, Job { wait: Some((1, 200)), ..page() }];
        // The responses that begin before clients show impatience have to finish, which takes long at a higher load.
        let responds_first = [None, Some((1, 1))].map(|wait| Job { responds_after: Some(1), wait, ..page() });
        kinds.extend(responds_first.into_iter().filter(|_| load == 2 * capacity));
        for job in kinds {
            let run = |grace| simulate(quota, Job { grace, ..impatient(job) }.load(load, 0..LONG));
            let [with, without] = [GRACE, None].map(|grace| goodput(&run(grace), capacity));
            assert!(with >= 70 && with * 10 >= without * 8, "{quota:?}, {load}: {with}, {without} for {job:?}");
        }
    }
}

#[test]
fn overload_by_responses_that_begin_at_once_keeps_the_goodput_of_impatient_clients() {
    for (quota, capacity, load) in overloads() {
        for wait in [None, Some((1, 1)), Some((1, 200))] {
            let job = Job { responds_after: Some(1), wait, grace: None, ..impatient(page()) };
            let goodput = goodput(&simulate(quota, job.load(load, 0..LONG)), capacity);
            assert!(goodput >= 70, "{quota:?}, {load}, {wait:?}: {goodput}");
        }
    }
}

/// Exports in three forms: in one piece, in rows, and after a call to an upstream.
fn exports() -> [Job; 3] {
    let export = Job { kind: "export", route: 1, timeout: Some(3_000), responds_after: Some(1), ..page() };
    [export, Job { wait: Some((5, 1)), is_stream: true, ..export }, Job { wait: Some((1, 100)), ..export }]
}

#[test]
#[ignore = "a named check"]
fn overload_by_exports_or_by_pages_spares_the_others_and_keeps_the_goodput() {
    for (export, (patience, grace)) in exports().into_iter().flat_map(|export| {
        [(None, None), (Some(10_000), None), (Some(1_500), None), (Some(1_500), GRACE)].map(|client| (export, client))
    }) {
        let pages = Job { kind: "page", cost: 20, timeout: Some(3_000), ..page() };
        for (many, few) in [(export, pages), (pages, export)] {
            let jobs =
                many.load(2 * ALL, 0..DURATION).chain(few.load(ALL / 5, 0..DURATION)).map(|job| Job { patience, grace, ..job });
            let outcomes = simulate(None, jobs);
            // Patient clients show the overload late, so the whole load counts.
            let served = outcomes.iter().filter(|it| it.end == End::Served && it.at < DURATION);
            let goodput = served.map(|it| it.job.cost).sum::<u32>() * 100 / (DURATION / 100 * ALL);
            let spared = percent(&outcomes, End::Served, |job| job.kind == few.kind);
            assert!(goodput >= 80 && spared >= 90, "{goodput}, {spared} with {patience:?}, {grace:?} for {many:?}");
        }
    }
}

#[test]
fn overload_by_exports_spares_a_cheap_stream() {
    let [export, rows, _] = exports().map(impatient);
    let cheap = Job { kind: "cheap", route: 2, cost: 4, wait: Some((1, 1)), ..rows };
    let outcomes = simulate(None, export.load(2 * ALL, 0..LONG).chain(cheap.load(2, 0..LONG)));
    let is_refused = |kind| outcomes.iter().any(|it| it.job.kind == kind && it.end == End::RefusedAtOnce);
    assert!(is_refused("export") && !is_refused("cheap"));
}

#[test]
fn exports_are_refused_only_while_their_clients_give_up_in_overload() {
    for export in exports() {
        let batch = Job { timeout: Some(8_000), ..export }.load(3 * ALL, 0..LONG);
        assert_served(None, batch, |_| true);
        let (overload, later) =
            (impatient(export).load(3 * ALL, 0..LONG), export.times(200).map(|job| Job { at: 2 * LONG, ..job }));
        assert_served(None, overload.chain(later), |job| job.patience.is_none());
    }
}

#[test]
#[ignore = "a named check"]
fn overload_lets_each_response_finish_in_its_grace_period() {
    for (quota, capacity, load) in overloads() {
        for pages in [page(), impatient(page()), Job { timeout: Some(3_000), ..page() }] {
            let feeds = Job { patience: Some(4_000), grace: GRACE, ..feed() }.load(capacity * 2, 0..LONG);
            let outcomes = simulate(quota, pages.load(load, 0..LONG).chain(feeds));
            assert!(outcomes.iter().any(|it| it.job.is_stream && it.end == End::FinishedInGrace));
            assert_all_responses_finish(&outcomes);
        }
    }
}

#[test]
fn overload_lets_a_response_finish_in_a_short_grace_period() {
    let feed = Job { cost: 200, wait: Some((2, 100)), patience: Some(2_000), grace: Some(1_000), ..feed() };
    let feeds = (0..100).map(|number| Job { at: number * 200, ..feed });
    let outcomes = simulate(Some(25), Job { cost: 10, ..impatient(page()) }.load(50, 0..LONG).chain(feeds));
    assert!(percent(&outcomes, End::FinishedInGrace, |job| job.is_stream) > 50);
    assert_all_responses_finish(&outcomes);
}

#[test]
fn crowd_lets_each_response_finish_in_its_grace_period() {
    let feeds = (1..=40).map(|tenant| Job { tenant, at: 100, patience: Some(6_000), grace: GRACE, ..feed() });
    let outcomes = simulate(None, crowd().chain(feeds));
    assert!(outcomes.iter().any(|it| it.job.is_stream && it.end == End::FinishedInGrace));
    assert_all_responses_finish(&outcomes);
}

#[test]
fn overload_by_responses_that_begin_at_once_is_refused_for_their_deadline() {
    for (quota, capacity, load) in overloads() {
        for timeout in [2_000, 30_000].map(Some) {
            let job = Job { timeout, responds_after: Some(1), wait: Some((1, 1)), ..usual() };
            let outcomes = simulate(quota, job.load(load, 0..LONG));
            let [at_once, lost] = [End::RefusedAtOnce, End::Lost].map(|end| percent(&outcomes, end, |_| true));
            let goodput = goodput(&outcomes, capacity);
            assert!(goodput >= 80 && at_once > 2 * lost, "{quota:?}, {load}, {timeout:?}: {goodput}, {at_once}, {lost}");
        }
    }
}

#[test]
fn slow_value_is_stored_for_impatient_clients() {
    let slow = Job { kind: "slow", cost: 2_000, patience: Some(1_000), grace: GRACE, ..page() };
    let endless = Job { route: 2, cost: ENDLESS, patience: Some(100), grace: Some(LONG), ..page() };
    let pages = || Job { route: 1, cost: 20, ..page() }.load(40, 0..LONG);
    for (name, others) in [("alone", Vec::new()), ("beside pages", pages().collect()), ("behind a loop", vec![endless])] {
        let outcomes = simulate(Some(100), others.into_iter().chain(slow.load(40, 200..LONG)));
        assert_eq!(percent(&outcomes, End::FinishedInGrace, |job| job.kind == "slow"), 100, "{name}");
    }
}

#[test]
fn slow_value_is_stored_although_its_client_keeps_asking() {
    let slow = Job { cost: 2_000, patience: Some(1_000), grace: GRACE, ..page() };
    for known in [0, 1] {
        let earlier = Job { patience: None, ..slow }.times(known);
        let outcomes = simulate(Some(100), earlier.chain(slow.load(200, 3_000..LONG)));
        assert_eq!(percent(&outcomes, End::FinishedInGrace, |job| job.at == 3_000), 100, "{known}");
    }
}

#[test]
fn abandoned_calls_together_delay_a_client_less_than_one_call_in_round_robin() {
    for (quota, capacity) in QUOTAS {
        let abandoned = Job { route: 1, cost: ENDLESS, patience: Some(3_000), grace: Some(LONG), ..page() };
        let client = Job { at: 8_000, cost: capacity.min(100) * 2, ..page() };
        let time = |is_round_robin, others| {
            let outcomes = Machine { quota, is_round_robin, ..Machine::default() }.run(abandoned.times(others).chain([client]));
            outcomes.iter().find(|it| it.end == End::Served).map(|it| it.at - it.job.at)
        };
        let (ours, reference) = (time(false, 30), time(true, if quota.is_none() { 3 } else { 1 }));
        assert!(ours.is_some() && ours <= reference, "{quota:?}: {ours:?}, {reference:?}");
    }
}

#[test]
fn abandoned_call_that_gets_a_lock_releases_it_in_overload() {
    let holder = Job { route: 1, cost: 10, takes_lock: true, patience: Some(4_000), ..page() };
    let (first, abandoned) =
        (Job { cost: 2_000, patience: None, ..holder }, Job { at: 10, patience: Some(100), grace: Some(LONG), ..holder });
    let jobs = [first, abandoned, Job { at: 4_000, ..holder }].into_iter().chain(impatient(page()).load(3 * ALL, 100..LONG));
    assert_served(None, jobs, |job| job.takes_lock && job.grace.is_none());
}
