//! Compares the rules with plain round robin on mixed work, and with the capacity in overload.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use super::simulation::{End, Job, Machine, Outcome};
use super::workloads::{BELOW_CAPACITY, DEPARTED, DURATION, OVERLOADS, SPARED, Scene, spared};
use super::{ENDLESS, percent, usual};

const QUOTAS: [Option<u32>; 2] = [None, Some(50)];

/// A call that has failed has taken all its time.
fn p95(outcomes: &[Outcome], kind: &str) -> u32 {
    let time = |it: &Outcome| {
        it.job.patience.or(it.job.deadline).or(it.job.timeout).filter(|_| it.end != End::Served).unwrap_or(it.at - it.job.at)
    };
    let mut times: Vec<_> = outcomes.iter().filter(|it| it.job.kind == kind).map(time).collect();
    times.sort_unstable();
    times[(times.len() - 1) * 95 / 100]
}

fn is_awaited(job: &Job) -> bool {
    job.cost != ENDLESS && job.kind != DEPARTED
}

/// Which calls fail in a random burst is chance, so failures are added up for all runs of a workload.
fn compare(seeds: Range<u32>, tells_routes: bool) {
    let (mut missed, mut failures) = (Vec::new(), BTreeMap::<_, [usize; 2]>::new());
    for (name, workload) in BELOW_CAPACITY {
        for (seed, quota) in seeds.clone().flat_map(|seed| QUOTAS.map(|quota| (seed, quota))) {
            let mut scene = Scene::new(seed, quota);
            let jobs = workload(&mut scene);
            if scene.machine.quota != quota || (!tells_routes && jobs.iter().all(|job| job.route == 0)) {
                continue;
            }
            let routed = jobs.iter().map(|job| Job { route: if tells_routes { job.route } else { 0 }, ..*job });
            let both =
                [false, true].map(|is_round_robin| Machine { is_round_robin, ..scene.machine.clone() }.run(routed.clone()));
            for kind in jobs.iter().filter(|job| is_awaited(job)).map(|job| job.kind).collect::<BTreeSet<_>>() {
                let [ours, reference] = both.each_ref().map(|outcomes| p95(outcomes, kind));
                if ours * 4 > reference * 5 {
                    missed.push(format!("{name}, {quota:?}, seed {seed}: the p95 of {kind:?} is {ours} ms, not {reference}"));
                }
            }
            for (sum, outcomes) in failures.entry(name).or_default().iter_mut().zip(both) {
                *sum += outcomes.iter().filter(|it| it.end != End::Served && is_awaited(&it.job)).count();
            }
        }
    }
    // The reference gives a tenant with two calls twice the time. Equal shares can fail such a call, which happens once in these seeds.
    failures.retain(|name, [ours, reference]| *ours > *reference + usize::from(*name == "many tenants"));
    assert!(missed.is_empty() && failures.is_empty(), "{missed:#?}, failures: {failures:?}");
}

/// The whole load counts, with the time in which the rules learn its costs.
#[track_caller]
fn assert_keeps_goodput(name: &str, scene: Scene, jobs: Vec<Job>, least_spared: usize) {
    let (capacity, has_spared) = (scene.capacity(), jobs.iter().any(|job| job.kind == SPARED));
    let outcomes = scene.machine.run(jobs.into_iter());
    let served = outcomes.iter().filter(|it| it.end == End::Served && it.at < DURATION);
    let goodput = served.map(|it| it.job.cost).sum::<u32>() * 100 / (DURATION / 100 * capacity);
    let spared = if has_spared { percent(&outcomes, End::Served, |job| job.kind == SPARED) } else { 100 };
    assert!(goodput >= 80 && spared >= least_spared, "{name}, {capacity}: {goodput} % of the capacity, {spared} % spared");
}

fn overload(seed: u32) {
    for ((name, workload), quota) in OVERLOADS.into_iter().flat_map(|workload| QUOTAS.map(|quota| (workload, quota))) {
        let mut scene = Scene::new(seed, quota);
        let jobs = workload(&mut scene);
        assert_keeps_goodput(&format!("{name}, seed {seed}"), scene, jobs, 95);
    }
}

fn overload_tenants(seed: u32, tenants: u32, cost: u32, load: f64) {
    let mut scene = Scene::new(seed, None);
    let mut jobs = scene.of_tenants(tenants, Job { cost, ..usual() }, load);
    jobs.extend((0..DURATION).step_by(1_000).map(|at| Job { at, tenant: tenants.into(), ..spared(5) }));
    assert_keeps_goodput(&format!("{tenants} tenants, {cost} ms, {load} times, seed {seed}"), scene, jobs, 100);
}

#[test]
fn mixed_work_is_no_worse_than_with_round_robin() {
    compare(0..2, true);
}

#[test]
fn overload_by_many_tenants_spares_the_cheap_route_of_one_of_them() {
    let mut scene = Scene::new(1, None);
    let mut jobs = scene.of_tenants(200, usual(), 3.0);
    jobs.extend((2_000..DURATION).step_by(250).map(|at| Job { at, tenant: 7, route: 1, ..spared(1) }));
    assert_keeps_goodput("200 tenants", scene, jobs, 95);
}

#[test]
fn overload_serves_the_capacity_and_the_cheap_calls() {
    overload(0);
}

#[test]
fn overload_by_many_tenants_serves_the_capacity_and_a_quiet_tenant() {
    overload_tenants(0, 200, 50, 3.0);
    overload_tenants(0, 20, 200, 1.3);
}

/// Minutes in a debug build. `cargo xtask release-check scheduler` runs them.
mod further_seeds {
    use super::*;

    const SEEDS: Range<u32> = 0..8;

    #[test]
    #[ignore = "a named check"]
    fn mixed_work_with_routes() {
        compare(SEEDS, true);
    }

    #[test]
    #[ignore = "a named check"]
    fn mixed_work_on_one_route() {
        compare(SEEDS, false);
    }

    #[test]
    #[ignore = "a named check"]
    fn overloads() {
        SEEDS.for_each(overload);
    }

    #[test]
    #[ignore = "a named check"]
    fn overloads_by_many_tenants() {
        overload_tenants(0, 12, 400, 2.0);
        overload_tenants(0, 200, 50, 6.0);
        for (seed, tenants) in (1..).zip([20, 50, 200]) {
            for (cost, load) in [(50, 1.3), (50, 2.0), (200, 1.3), (200, 2.0)] {
                overload_tenants(seed, tenants, cost, load);
            }
        }
    }
}
