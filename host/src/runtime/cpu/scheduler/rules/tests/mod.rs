//! What the rules promise in overload and to holders. [`round_robin`] compares them with the plain way.

use self::simulation::{End, Job, Outcome, THREADS, ms, simulate};
use super::{Answer, GuestId, Rules, Terms, Turn};

mod clients;
mod round_robin;
mod simulation;
mod workloads;

/// Quotas, and the capacities that they give, in percent of a core.
const QUOTAS: [(Option<u32>, u32); 3] = [(None, ALL), (Some(50), 50), (Some(10), 10)];
const ALL: u32 = THREADS * 100;

/// How long a load lasts.
const LONG: u32 = 20_000;

const ENDLESS: u32 = u32::MAX;

fn usual() -> Job {
    Job { cost: 50, deadline: Some(3_000), ..Job::default() }
}

/// The work of the calls that were served during the load, in percent of the capacity. The first deadlines only teach the rules.
fn goodput(outcomes: &[Outcome], capacity: u32) -> u32 {
    let served = outcomes.iter().filter(|it| it.end == End::Served && (LONG / 4..LONG).contains(&it.at));
    served.map(|it| it.job.cost).sum::<u32>() * 100 / (LONG * 3 / 400 * capacity)
}

/// The percentage of some jobs that had this end.
fn percent(outcomes: &[Outcome], end: End, which: impl Fn(&Job) -> bool) -> usize {
    let some = || outcomes.iter().filter(|it| which(&it.job));
    some().filter(|it| it.end == end).count() * 100 / some().count()
}

#[track_caller]
fn assert_served(quota: Option<u32>, jobs: impl Iterator<Item = Job>, which: impl Fn(&Job) -> bool) {
    let failed = simulate(quota, jobs).into_iter().find(|it| which(&it.job) && it.end != End::Served);
    assert!(failed.is_none(), "{quota:?}: {failed:?}");
}

fn overloads() -> impl Iterator<Item = (Option<u32>, u32, u32)> {
    QUOTAS.into_iter().flat_map(|(quota, capacity)| [2, 5, 10].map(|times| (quota, capacity, times * capacity)))
}

#[test]
fn overload_costs_only_the_excess_and_most_of_that_is_refused_at_once() {
    for (quota, capacity, load) in overloads() {
        let outcomes = simulate(quota, usual().load(load, 0..LONG));
        let [at_once, later, lost] =
            [End::RefusedAtOnce, End::RefusedLater, End::Lost].map(|end| percent(&outcomes, end, |_| true));
        let goodput = goodput(&outcomes, capacity);
        assert!(goodput >= 90 && at_once > 2 * (later + lost), "{quota:?}, {load}: {goodput}, {at_once}, {later}, {lost}");
    }
}

#[test]
fn overload_keeps_the_goodput_of_any_kind_of_call() {
    for (quota, capacity, load) in overloads() {
        for (kind, job) in [
            ("retries", Job { retries: 2, ..usual() }),
            ("gives up", Job { patience: Some(1_000), ..usual() }),
            ("no deadline", Job { patience: Some(2_000), deadline: None, ..usual() }),
            ("waits first", Job { wait: Some((1, 200)), ..usual() }),
            ("waits last", Job { wait: Some((49, 1_000)), ..usual() }),
            ("holds a lock", Job { holds_lock: true, wait: Some((1, 2)), ..usual() }),
            ("long", Job { cost: 7 * capacity.min(100), ..usual() }),
        ] {
            let goodput = goodput(&simulate(quota, job.load(load, 0..LONG)), capacity);
            assert!(goodput >= 80, "{kind}, {quota:?}, {load}: {goodput}");
        }
    }
}

#[test]
fn overload_of_many_guests_keeps_the_goodput_of_their_tenant() {
    for (quota, capacity, load) in overloads() {
        let jobs = usual().load(load, 0..LONG).zip((0..8).cycle()).map(|(job, guest)| Job { guest, ..job });
        let goodput = goodput(&simulate(quota, jobs), capacity);
        assert!(goodput >= 80, "{quota:?}, {load}: {goodput}");
    }
}

#[test]
fn overload_ends_soon_after_its_burst_although_clients_retry() {
    for (quota, capacity) in QUOTAS {
        let job = Job { retries: 2, ..usual() };
        let jobs = job.load(capacity * 6 / 10, 0..30_000).chain(job.load(capacity * 10, 5_000..8_000));
        assert_served(quota, jobs, |job| job.at > 13_000);
    }
}

#[test]
fn overload_spares_other_tenants_and_other_guests() {
    for (quota, capacity, load) in overloads() {
        let quiet = Job { tenant: 1, deadline: Some(200), ..usual() }.load(50, 0..LONG);
        let sibling = Job { guest: 1, ..usual() }.load(capacity / 5, 0..LONG);
        assert_served(quota, usual().load(load, 0..LONG).chain(quiet).chain(sibling), |job| job.tenant + job.guest > 0);
    }
}

#[test]
fn overload_by_long_calls_spares_the_short_ones() {
    let jobs = Job { cost: 300, ..usual() }.load(3 * ALL, 0..LONG).chain(Job { cost: 2, ..usual() }.load(10, 0..LONG));
    let outcomes = simulate(None, jobs);
    let (short, goodput) = (percent(&outcomes, End::Served, |job| job.cost == 2), goodput(&outcomes, ALL));
    assert!(short == 100 && goodput >= 75, "{short}, {goodput}");
}

#[test]
fn endless_loops_do_not_starve_short_calls() {
    for ((quota, capacity), loops) in QUOTAS.into_iter().zip([30, 8, 3]) {
        for (deadline, at) in [(None, 0), (None, 5_000), (Some(3_000), 0), (Some(3_000), 5_000)] {
            let endless = Job { at, cost: ENDLESS, deadline, patience: deadline.or(Some(LONG)), ..usual() };
            let loops = Job { retries: if deadline.is_some() { 5 } else { 0 }, ..endless }.times(loops);
            assert_served(quota, loops.chain(usual().load(capacity / 5, 500..LONG)), |job| job.cost != ENDLESS);
        }
    }
}

#[test]
fn holder_of_a_lock_passes_the_calls_before_it() {
    let batch = Job { deadline: None, ..usual() };
    let holder = Job { at: 1_000, cost: 500, holds_lock: true, patience: Some(1_000), ..batch };
    assert_served(None, batch.times(400).chain([holder]), |_| true);
}

#[test]
fn long_call_goes_on_during_overload() {
    let long = Job { cost: 1_500, deadline: None, patience: Some(LONG), ..usual() };
    assert_served(None, long.times(1).chain(usual().load(5 * ALL, 0..LONG)), |job| job.deadline.is_none());
}

#[test]
fn burst_that_fits_is_served_whatever_came_before() {
    for (quota, capacity) in QUOTAS {
        for (cost, count) in [(50, 0), (1, 20), (50, 500), (20 * capacity.min(100), 1), (ENDLESS, 4)] {
            let burst = Job { at: 3_500, ..usual() }.times(capacity as usize * 27 / 50);
            assert_served(quota, Job { cost, ..usual() }.times(count).chain(burst), |job| job.at > 0);
        }
    }
}

#[test]
fn costs_of_earlier_calls_refuse_no_cheaper_ones() {
    let earlier = Job { cost: 300, ..usual() }.load(ALL / 2, 0..LONG);
    assert_served(None, earlier.chain(usual().load(2 * ALL, LONG..LONG + 2_000)), |_| true);
}

#[test]
fn uneven_load_below_the_capacity_is_served() {
    for (quota, capacity) in QUOTAS {
        let jobs =
            Job { cost: capacity, ..usual() }.load(capacity * 9 / 10, 0..LONG).zip([1, 2, 30, 1, 10, 6, 20].iter().cycle());
        assert_served(
            quota,
            jobs.map(|(job, tenths)| Job { at: job.at / 900 * 900, cost: job.cost * tenths / 10, ..job }),
            |_| true,
        );
    }
}

#[test]
fn calls_that_mostly_wait_are_no_backlog() {
    for (quota, capacity) in QUOTAS {
        assert_served(quota, Job { cost: 2, wait: Some((1, 2_500)), ..usual() }.load(capacity * 8 / 10, 0..6_000), |_| true);
    }
}

#[test]
fn turn_that_is_blocked_or_never_claimed_holds_up_no_other() {
    let (mut rules, guest) = (Rules::new(1), GuestId { tenant: 0, number: 0 });
    let calls = [0, 20, 200].map(|now| {
        let call = rules.arrive(guest, Terms::default(), None, ms(now));
        assert!(now == 0 || rules.grant(ms(now)).is_none());
        rules.tick(ms(now));
        assert_eq!(rules.grant(ms(now)), Some(call));
        assert!(now == 20 || rules.claim(call, ms(now)) == Answer::Compute);
        call
    });
    assert_eq!(rules.claim(calls[1], ms(200)), Answer::Wait);
    rules.leave(calls[2], true, ms(200));
    assert_eq!(rules.grant(ms(200)), Some(calls[1]));
    for call in calls {
        rules.leave(call, false, ms(200));
    }
    rules.forget(guest);
    rules.tick(ms(200));
    assert!(rules.tenants.is_empty() && rules.calls.is_empty() && !rules.needs_ticks());
}

#[test]
fn overload_of_mixed_calls_keeps_the_goodput() {
    for (quota, capacity, load) in overloads() {
        let jobs = usual().load(load, 0..LONG).flat_map(|job| [job, Job { cost: 1, ..job }]);
        let goodput = goodput(&simulate(quota, jobs), capacity);
        assert!(goodput >= 80, "mixed, {quota:?}, {load}: {goodput}");
    }
}

#[test]
fn call_with_a_deadline_passes_a_batch_without_one() {
    for ((quota, capacity), cost) in QUOTAS.into_iter().flat_map(|quota| [(quota, 2), (quota, 50)]) {
        let batch = Job { deadline: None, ..usual() }.times(capacity as usize * 3);
        assert_served(quota, batch.chain(Job { cost, ..usual() }.load(capacity / 5, 1_000..9_000)), |_| true);
    }
}

#[test]
fn batch_without_deadlines_goes_on_during_overload() {
    let batch = Job { deadline: None, patience: Some(LONG), ..usual() };
    assert_served(None, batch.times(20).chain(usual().load(5 * ALL, 0..LONG)), |job| job.deadline.is_none());
}

#[test]
fn endless_loop_after_a_long_call_starves_no_short_ones() {
    let endless = Job { at: 4_000, cost: ENDLESS, deadline: None, patience: Some(LONG), ..usual() };
    let jobs = usual().load(70, 3_000..LONG).chain([Job { cost: 2_500, ..usual() }, endless]);
    assert_served(Some(100), jobs, |job| job.cost != ENDLESS);
}

#[test]
fn holder_of_a_lock_passes_waiters_that_keep_waking() {
    let waiter = Job { cost: 10, wait: Some((1, 1_000)), deadline: None, ..usual() };
    let holder = Job { at: 1_500, cost: 200, holds_lock: true, wait: None, patience: Some(600), ..waiter };
    assert_served(None, waiter.times(800).chain([holder]), |_| true);
}

#[test]
fn tenant_that_blocks_gets_more_threads_until_it_pauses() {
    let (mut rules, guest, cores) = (Rules::new(2), GuestId { tenant: 0, number: 0 }, Some(0.1));
    for _ in 0..9 {
        rules.arrive(guest, Terms::default(), cores, ms(0));
    }
    let first: Vec<_> = std::iter::from_fn(|| rules.grant(ms(0))).collect();
    rules.end_turn(first[0], Turn { used: ms(1), is_urgent: false, cores }, ms(12));
    let next: Vec<_> = std::iter::from_fn(|| rules.grant(ms(12))).collect();
    rules.pause(next[0]);
    assert_eq!((first.len(), next.len(), rules.grant(ms(12))), (1, 2, None));
}

#[test]
fn first_call_of_a_batch_ends_early() {
    let outcomes = simulate(Some(10), Job { cost: 30, deadline: None, ..usual() }.times(12));
    assert!(outcomes[0].at < outcomes[11].at / 3, "{outcomes:?}");
}

#[test]
fn holder_that_waits_for_the_store_does_not_wait_for_a_round_each_time() {
    let worker = Job { repeats_until: 2_000, deadline: Some(30_000), ..usual() };
    let holder = Job { at: 1_000, cost: 4, wait: Some((1, 1)), is_stream: true, patience: Some(150), ..usual() };
    assert_served(None, worker.times(32).chain([holder]), |_| true);
}

#[test]
fn response_that_outlives_its_limit_goes_on_during_overload() {
    let stream = Job { route: 1, cost: 200, wait: Some((10, 500)), is_stream: true, patience: Some(LONG), ..usual() };
    assert_served(None, stream.times(1).chain(usual().load(5 * ALL, 1..LONG)), |job| job.is_stream);
}

/// Tenants that each ask for a tenth of a core, and together for far more than there is.
fn crowd() -> impl Iterator<Item = Job> {
    (1..=40).flat_map(|tenant| Job { tenant: tenant.into(), ..usual() }.load(10, tenant * 12..LONG))
}

#[test]
fn tenant_with_several_overloaded_guests_gets_only_its_share_of_a_crowd() {
    let greedy = (0..4).flat_map(|guest| Job { guest, cost: 90 + 7 * u32::from(guest > 1), ..usual() }.load(ALL, 0..LONG));
    let outcomes = simulate(None, greedy.chain(crowd()));
    let others: Vec<_> = outcomes.into_iter().filter(|it| it.job.tenant > 0).collect();
    assert!(goodput(&others, ALL) >= 80, "{}", goodput(&others, ALL));
}

#[test]
fn crowd_leaves_holders_and_cheap_routes_their_tenants_share() {
    let holder = Job { at: 8_000, cost: 40, holds_lock: true, wait: Some((1, 2_000)), deadline: Some(3_500), ..usual() };
    assert_served(None, crowd().chain([holder]), |job| job.holds_lock);
    let cheap = Job { route: 1, cost: 1, patience: Some(500), ..usual() };
    let own = usual().load(2, 0..LONG).chain((0..40).map(|number| Job { at: number * 500, ..cheap }));
    assert_served(None, crowd().chain(own), |job| job.route == 1);
}

#[test]
fn calls_that_are_tried_in_overload_hold_up_no_call_without_a_deadline() {
    let flood = usual().load(10 * ALL, 0..LONG).flat_map(|job| [job, Job { cost: 1, ..job }]);
    let untimed = Job { at: 6_000, deadline: None, patience: Some(4_000), ..usual() };
    assert_served(None, flood.chain([untimed]), |job| job.deadline.is_none());
}

#[test]
fn burst_with_one_deadline_has_its_unstarted_calls_refused() {
    let outcomes = simulate(Some(5), Job { cost: 10, deadline: Some(4_000), ..usual() }.times(100));
    assert!(percent(&outcomes, End::RefusedLater, |_| true) >= 50, "{outcomes:?}");
}

#[test]
fn client_that_gives_up_causes_no_refusal() {
    let (earlier, leaves) = (usual().load(ALL / 2, 0..2_000), Job { at: 3_000, patience: Some(100), ..usual() });
    let burst = [leaves].into_iter().chain(Job { at: 3_000, ..usual() }.times(80)).chain(usual().load(ALL / 2, 3_110..4_000));
    assert_served(None, earlier.chain(burst), |job| job.patience.is_none());
}

#[test]
fn tenants_that_pause_for_their_quotas_are_no_crowd() {
    let mut rules = Rules::new(1);
    for tenant in (0..50).flat_map(|tenant| [tenant; 2]) {
        rules.arrive(GuestId { tenant, number: 0 }, Terms::default(), Some(0.001), ms(0));
    }
    let is_crowded = |rules: &mut Rules, now| (now..now + 2).map(|now| (rules.tick(ms(now)), rules.is_crowded()).1).last();
    assert_eq!(is_crowded(&mut rules, 0), Some(true));
    while let Some(call) = rules.grant(ms(10)) {
        rules.pause(call);
    }
    assert_eq!(is_crowded(&mut rules, 10), Some(false));
}

#[test]
fn overload_refuses_arrivals_although_its_first_call_ends_late() {
    // Costlier calls of the burst are all too late by then, and hold up no arrival.
    for cost in (20..=100).step_by(10) {
        let job = Job { cost, deadline: Some(LONG), ..usual() };
        let outcomes = simulate(Some(2), job.times(100).chain((8..16).map(|second| Job { at: second * 1_000, ..job })));
        let first_end = outcomes[0].at;
        let next = outcomes.iter().filter(|it| it.job.at > first_end).min_by_key(|it| it.job.at);
        assert!(next.is_some_and(|it| it.end == End::RefusedAtOnce), "{first_end}: {next:?}");
    }
}
