//! Turns scrapes into what the screen shows: rates, ratios and waits, with their recent past.

use std::collections::{BTreeMap, VecDeque};

use super::exposition::{Series, Values};
use super::scrape::{Scrape, Scrapes};

/// How many intervals are kept for the graphs.
const KEPT: usize = 120;

/// How many caches and tenants are kept of an interval.
const BUSIEST: usize = 50;

/// The recent activity of some processes.
#[derive(Debug)]
pub(super) struct History {
    /// The name of each address.
    pub(super) names: Vec<String>,
    last: Scrapes,
    /// The newest is first. `None` for an interval without figures.
    intervals: VecDeque<Option<Activity>>,
}

impl History {
    pub(super) fn new(names: Vec<String>) -> Self {
        Self { names, last: Vec::new(), intervals: VecDeque::new() }
    }

    /// Ends an interval. A process that failed to answer at its start or its end, or was restarted within it, does not count.
    pub(super) fn add(&mut self, scrapes: Scrapes) {
        let pairs = self.last.iter().zip(&scrapes).filter_map(|(before, now)| before.as_ref().ok().zip(now.as_ref().ok()));
        let rates: Vec<_> = pairs.filter_map(|(before, now)| rates(before, now)).collect();
        self.intervals.truncate(KEPT - 1);
        self.intervals.push_front((!rates.is_empty()).then(|| Activity::of(&Samples(rates.concat()))));
        self.last = scrapes;
    }

    /// The last interval.
    pub(super) fn now(&self) -> Option<&Activity> {
        self.intervals.front()?.as_ref()
    }

    /// One figure of each interval, the newest first.
    pub(super) fn graph(&self, figure: impl Fn(&Activity) -> Option<f64>) -> Vec<Option<f64>> {
        self.intervals.iter().map(|interval| interval.as_ref().and_then(&figure)).collect()
    }

    /// The faults of the processes that answer, since they were started.
    pub(super) fn fault_totals(&self) -> BTreeMap<String, f64> {
        faults(&self.values())
    }

    /// Whether a process has metrics of tenants, which are off by default.
    pub(super) fn has_tenants(&self) -> bool {
        self.values().0.iter().any(|(series, _)| series.name.starts_with("tenant_"))
    }

    /// What is wrong right now, each in a sentence.
    pub(super) fn problems(&self) -> Vec<String> {
        let failed = self.names.iter().zip(&self.last).filter_map(|(name, scrape)| Some((name, scrape.as_ref().err()?)));
        let mut problems: Vec<_> = failed.map(|(name, why)| format!("no metrics from {name}: {why}")).collect();
        let values = self.values();
        for (server, down) in values.by("store_down", "server") {
            if down > 0.0 {
                problems.push(format!("processes that cannot use the server {server}: {down:.0}"));
            }
        }
        for (name, what) in [("lock_long_waits", "a lock"), ("cache_long_waits", "a value")] {
            let waiting = values.sum(name, |_| true);
            if waiting > 0.0 {
                problems.push(format!("calls in a long wait for {what}: {waiting:.0}"));
            }
        }
        problems
    }

    fn values(&self) -> Samples<'_> {
        let pages = self.last.iter().flatten().map(|scrape| &scrape.values);
        Samples(pages.flat_map(Values::iter).map(|(series, value)| (series, *value)).collect())
    }
}

/// How much each counter has risen in a second. `None` if one has fallen, because then the process is a new one.
fn rates<'a>(before: &Scrape, now: &'a Scrape) -> Option<Vec<(&'a Series, f64)>> {
    let seconds = now.at.checked_duration_since(before.at).filter(|time| !time.is_zero())?.as_secs_f64();
    let rate = |(series, value): (&'a Series, &f64)| {
        // A counter appears with its first event.
        let rise = value - before.values.get(series).unwrap_or(&0.0);
        (rise >= 0.0).then_some((series, rise / seconds))
    };
    now.values.iter().filter(|(series, _)| series.is_counter()).map(rate).collect()
}

/// Values or rates of several processes. A series can be there once for each.
struct Samples<'a>(Vec<(&'a Series, f64)>);

impl Samples<'_> {
    fn sum(&self, name: &str, counts: impl Fn(&Series) -> bool) -> f64 {
        // The `sum` of no floats would be shown as -0.
        self.0.iter().filter(|(series, _)| series.name == name && counts(series)).fold(0.0, |sum, (_, value)| sum + value)
    }

    /// The sums of a metric for each value of a label.
    fn by(&self, name: &str, label: &str) -> BTreeMap<&str, f64> {
        let mut sums = BTreeMap::new();
        for (series, value) in self.0.iter().filter(|(series, _)| series.name == name) {
            *sums.entry(series.label(label)).or_default() += value;
        }
        sums
    }
}

/// What the processes did in one interval. Counts are per second.
#[derive(Debug)]
pub(super) struct Activity {
    /// HTTP requests, and those of them with a status from 500.
    pub(super) requests: f64,
    /// With the requests whose clients have given up.
    pub(super) server_errors: f64,
    /// The reads of all caches.
    pub(super) reads: Reads,
    pub(super) lock_waits: Waits,
    pub(super) cache_waits: Waits,
    pub(super) fallbacks: f64,
    /// Fallbacks, lost locks, failed calls of caches and refused calls of guests, by their names on the screen.
    pub(super) faults: BTreeMap<String, f64>,
    /// The busiest are first in these two.
    pub(super) caches: Vec<(String, Reads)>,
    pub(super) tenants: Vec<(String, Usage)>,
}

impl Activity {
    fn of(rates: &Samples) -> Self {
        let (mut reads, mut caches, mut tenants) = (Reads::default(), BTreeMap::<_, Reads>::new(), BTreeMap::<_, Usage>::new());
        for &(series, rate) in &rates.0 {
            let (cache, tenant) = (series.label("cache"), series.label("tenant"));
            match series.name.as_str() {
                "cache_reads_total" => {
                    reads.add(series, rate);
                    caches.entry(cache.to_owned()).or_default().add(series, rate);
                }
                "http_cache_requests_total" => caches.entry(format!("{cache} (HTTP)")).or_default().add(series, rate),
                "tenant_processor_microseconds_total" => tenants.entry(tenant.to_owned()).or_default().cores += rate / 1e6,
                "tenant_calls_total" => tenants.entry(tenant.to_owned()).or_default().calls += rate,
                "tenant_refusals_total" => tenants.entry(tenant.to_owned()).or_default().refusals += rate,
                _ => {}
            }
        }
        Self {
            requests: rates.sum("http_requests_total", |_| true),
            server_errors: rates
                .sum("http_requests_total", |series| series.label("status").starts_with('5') || series.label("status") == "499"),
            reads,
            lock_waits: Waits::of(rates, "lock_wait_seconds"),
            cache_waits: Waits::of(rates, "cache_wait_seconds"),
            fallbacks: rates.sum("fallbacks_total", |_| true),
            faults: faults(rates),
            caches: busiest(caches, |reads| reads.all),
            tenants: busiest(tenants, |usage| usage.cores),
        }
    }
}

fn busiest<T>(all: BTreeMap<String, T>, load: impl Fn(&T) -> f64) -> Vec<(String, T)> {
    let mut all: Vec<_> = all.into_iter().collect();
    all.sort_by(|(_, one), (_, other)| load(other).total_cmp(&load(one)));
    all.truncate(BUSIEST);
    all.shrink_to_fit();
    all
}

fn faults(samples: &Samples) -> BTreeMap<String, f64> {
    let kinds = [
        ("fallbacks_total", "kind", ""),
        ("lock_lost_total", "reason", "lost lock: "),
        ("cache_errors_total", "stage", "cache error: "),
        ("guest_refusals_total", "reason", "refused: "),
    ];
    let named = kinds.into_iter().flat_map(|(metric, label, title)| {
        samples.by(metric, label).into_iter().map(move |(kind, count)| (format!("{title}{kind}"), count))
    });
    named.collect()
}

/// Reads of caches, and those of them that were answered from an entry.
#[derive(Debug, Default, Clone, Copy)]
pub(super) struct Reads {
    pub(super) all: f64,
    hits: f64,
}

impl Reads {
    fn add(&mut self, series: &Series, rate: f64) {
        self.all += rate;
        if matches!(series.label("outcome"), "hit" | "stale") {
            self.hits += rate;
        }
    }

    /// From 0 to 1; `None` without reads.
    pub(super) fn hit_ratio(self) -> Option<f64> {
        (self.all > 0.0).then(|| self.hits / self.all)
    }
}

/// What a tenant has used.
#[derive(Debug, Default, Clone, Copy)]
pub(super) struct Usage {
    pub(super) cores: f64,
    pub(super) calls: f64,
    pub(super) refusals: f64,
}

/// The waits that have ended.
#[derive(Debug, Clone, Copy)]
pub(super) struct Waits {
    pub(super) count: f64,
    /// In seconds; `None` without waits, and if the exporter has no buckets.
    pub(super) p99: Option<f64>,
}

impl Waits {
    fn of(rates: &Samples, histogram: &str) -> Self {
        let buckets = rates.by(&format!("{histogram}_bucket"), "le");
        let mut buckets: Vec<(f64, f64)> =
            buckets.into_iter().filter_map(|(end, count)| Some((end.parse().ok()?, count))).collect();
        buckets.sort_by(|one, other| one.0.total_cmp(&other.0));
        Self { count: rates.sum(&format!("{histogram}_count"), |_| true), p99: quantile(0.99, &buckets) }
    }
}

/// Estimates a quantile as `histogram_quantile` of Prometheus does, from the ends of buckets and the counts up to them.
fn quantile(quantile: f64, buckets: &[(f64, f64)]) -> Option<f64> {
    let rank = quantile * buckets.last().map(|&(_, all)| all).filter(|all| *all > 0.0)?;
    let (mut start, mut below) = (0.0, 0.0);
    for &(end, count) in buckets.iter().filter(|(end, _)| end.is_finite()) {
        if count >= rank {
            return Some(start + (end - start) * (rank - below) / (count - below));
        }
        (start, below) = (end, count);
    }
    Some(start)
}

#[cfg(test)]
pub(super) mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    #![allow(clippy::float_cmp, reason = "the numbers of these tests are exact")]

    use std::time::{Duration, Instant};

    use super::*;
    use crate::top::exposition::parse;

    /// The history of rounds two seconds apart, each with a page for each process. The page "down" stands for a failure.
    pub(in crate::top) fn history<const N: usize>(rounds: &[[&str; N]]) -> History {
        let (mut history, mut at) = (History::new((0..N).map(|n| format!("web-{n}")).collect()), Instant::now());
        for pages in rounds {
            at += Duration::from_secs(2);
            let values = |page: &str| parse(&format!("bellwether_{}", page.replace("; ", "\nbellwether_")));
            let scrape = |page| if page == "down" { Err("refused".to_owned()) } else { Ok(Scrape { at, values: values(page) }) };
            history.add(pages.map(scrape).into());
        }
        history
    }

    fn requests(history: &History) -> Vec<Option<f64>> {
        history.graph(|activity| Some(activity.requests)).into_iter().rev().collect()
    }

    #[test]
    fn rates_have_a_gap_for_an_outage_or_a_restart_and_no_peak_after_it() {
        let pages = ["100", "120", "", "9000", "9004", "6", "12"].map(|count| format!("http_requests_total {count}"));
        let mut rounds = pages.each_ref().map(|page| [page.as_str()]);
        rounds[2] = ["down"];
        assert_eq!(requests(&history(&rounds)), [None, Some(10.0), None, None, Some(2.0), None, Some(3.0)]);
        assert_eq!(history(&rounds[..3]).problems(), ["no metrics from web-0: refused"]);
    }

    #[test]
    fn rates_of_processes_are_added_and_a_restart_of_one_leaves_the_others() {
        let [low, middle, high] = ["http_requests_total 2", "http_requests_total 10", "http_requests_total 30"];
        assert_eq!(requests(&history(&[[low, middle], [middle, high], [high, low]])), [None, Some(14.0), Some(10.0)]);
    }

    #[test]
    fn rates_count_the_first_event_of_a_counter_and_ignore_a_falling_gauge() {
        let history = history(&[["lock_long_waits 3"], ["lock_long_waits 1; fallbacks_total{kind=\"reconnect\"} 1"]]);
        assert_eq!((history.now().unwrap().fallbacks, history.fault_totals()["reconnect"]), (0.5, 1.0));
        assert_eq!(history.problems(), ["calls in a long wait for a lock: 1"]);
    }

    #[test]
    fn refusals_are_shown_by_reason() {
        let page = |count| format!("guest_refusals_total{{reason=\"overload\"}} {count}");
        let history = history(&[[&page(10)], [&page(16)]]);
        assert_eq!(
            (history.now().unwrap().faults["refused: overload"], history.fault_totals()["refused: overload"]),
            (3.0, 16.0)
        );
    }

    #[test]
    fn hit_ratio_is_that_of_the_last_interval_and_counts_stale_values() {
        let page = |hit, stale, miss| {
            let line = |(outcome, count)| format!("cache_reads_total{{cache=\"a\",outcome=\"{outcome}\"}} {count}");
            [("hit", hit), ("stale", stale), ("miss", miss)].map(line).join("; ")
        };
        let (first, second) = (page(0, 0, 1000), page(4, 2, 1002));
        let history = history(&[[&first], [&second], [&second]]);
        assert_eq!(history.graph(|activity| activity.reads.hit_ratio()), [None, Some(0.75), None]);
    }

    #[test]
    fn tenants_are_ordered_by_processor_time_and_their_history_is_bounded() {
        let page: Vec<_> =
            (1..=60).map(|n| format!("tenant_processor_microseconds_total{{tenant=\"t{n}\"}} {n}000000")).collect();
        let page = page.join("; ");
        let mut rounds = vec![["ready 1"]; 2 * KEPT];
        rounds.push([&page]);
        let history = history(&rounds);
        let tenants = &history.now().unwrap().tenants;
        assert_eq!((tenants[0].0.as_str(), tenants[0].1.cores, tenants.len()), ("t60", 30.0, BUSIEST));
        assert_eq!(history.intervals.len(), KEPT);
    }

    #[test]
    fn quantile_is_interpolated_within_its_bucket() {
        let buckets = |counts: [f64; 3]| [(1.0, counts[0]), (2.0, counts[1]), (f64::INFINITY, counts[2])];
        assert_eq!(quantile(0.75, &buckets([4.0, 8.0, 8.0])), Some(1.5));
        assert_eq!(quantile(0.75, &buckets([0.0, 0.0, 8.0])), Some(2.0));
        assert_eq!((quantile(0.75, &buckets([0.0; 3])), quantile(0.75, &[])), (None, None));
    }
}
