//! Decides which cases became slower, from several runs of two sides.

use std::collections::BTreeSet;
use std::fmt;

use serde::Serialize;

use super::figure::Figure;

/// Two builds of nearly the same code can differ by this factor in every run, because their functions have other addresses.
const LEAST_CHANGE: f64 = 1.05;

/// The percentage of all pairs of runs that one side has to lose. With five runs each, chance does that once in 126 comparisons.
const LOST_PAIRS: usize = 95;

/// In the order of the list, which ends with what matters most.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Verdict {
    OnlyBefore,
    OnlyNow,
    Same,
    Faster,
    /// The medians differ, but the runs overlap.
    Noisy,
    Slower,
}

/// What became of a case.
#[derive(Debug, Serialize)]
pub(super) struct Change<'a> {
    pub(super) case: &'a str,
    unit: &'a str,
    pub(super) verdict: Verdict,
    before: Runs,
    now: Runs,
}

/// The figures of one case on one side.
#[derive(Debug, Serialize)]
struct Runs {
    values: Vec<f64>,
    ratios: Vec<f64>,
}

/// Compares the times and rates of all runs.
pub(super) fn compare<'a>(before: &'a [Figure], now: &'a [Figure]) -> Vec<Change<'a>> {
    let cases: BTreeSet<_> = before.iter().chain(now).map(|figure| (&*figure.case, &*figure.unit)).collect();
    let mut changes = Vec::new();
    for (case, unit) in cases {
        let is_rate = unit.ends_with("/s");
        if !is_rate && !["ns", "µs", "ms", "s"].contains(&unit) {
            continue;
        }
        let (before, now) = (Runs::of(before, case, unit), Runs::of(now, case, unit));
        let (rose, fell) = if is_rate { (Verdict::Faster, Verdict::Slower) } else { (Verdict::Slower, Verdict::Faster) };
        let verdict = match (median(&before.values), median(&now.values)) {
            (None, None) => continue,
            (_, None) => Verdict::OnlyBefore,
            (None, _) => Verdict::OnlyNow,
            _ if now.exceed(&before) => rose,
            _ if before.exceed(&now) => fell,
            (Some(before), Some(now)) if before.max(now) > before.min(now) * LEAST_CHANGE => Verdict::Noisy,
            _ => Verdict::Same,
        };
        changes.push(Change { case, unit, verdict, before, now });
    }
    changes.sort_by_key(|change| change.verdict);
    changes
}

impl Runs {
    fn of(figures: &[Figure], case: &str, unit: &str) -> Self {
        let own = || figures.iter().filter(|figure| figure.case == case && figure.unit == unit);
        Self {
            values: own().filter_map(|figure| figure.value).collect(),
            ratios: own().filter_map(|figure| figure.ratio).collect(),
        }
    }

    /// Ratios show a change on a machine whose speed varies. They do not decide alone, because some references use the library too.
    fn exceed(&self, other: &Self) -> bool {
        is_higher(&self.values, &other.values)
            && (is_steadily_higher(&self.values, &other.values) || is_steadily_higher(&self.ratios, &other.ratios))
    }
}

fn is_higher(one: &[f64], other: &[f64]) -> bool {
    median(one).zip(median(other)).is_some_and(|(one, other)| one > other * LEAST_CHANGE)
}

/// The count of pairs is that of the Mann-Whitney test, which assumes nothing about the distribution of the noise.
fn is_steadily_higher(one: &[f64], other: &[f64]) -> bool {
    let pairs = one.iter().flat_map(|one| other.iter().filter(move |other| one > *other)).count();
    is_higher(one, other) && pairs * 100 >= one.len() * other.len() * LOST_PAIRS
}

fn median(numbers: &[f64]) -> Option<f64> {
    let mut sorted = numbers.to_vec();
    sorted.sort_by(f64::total_cmp);
    sorted.get(sorted.len() / 2).copied()
}

impl fmt::Display for Change<'_> {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { case, unit, verdict, before, now } = self;
        let verdict = match verdict {
            Verdict::OnlyBefore => "only before",
            Verdict::OnlyNow => "only now",
            Verdict::Same => "same",
            Verdict::Faster => "faster",
            Verdict::Noisy => "noisy",
            Verdict::Slower => "SLOWER",
        };
        let [before, now, ratio_before, ratio_now] = [&before.values, &now.values, &before.ratios, &now.ratios]
            .map(|numbers| median(numbers).map_or_else(|| "-".to_owned(), |median| format!("{median:.2}")));
        write!(to, "{verdict:<11} {case:<44} {before:>10} → {now:>10} {unit:<8} {ratio_before:>6} → {ratio_now:>6} ×")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const QUIET: [f64; 5] = [100.0, 101.0, 99.0, 100.5, 99.5];
    const LOUD: [f64; 5] = [100.0, 160.0, 70.0, 130.0, 90.0];

    /// Runs on a machine with these times, of a case and a reference that take a multiple of them.
    fn runs(unit: &str, machine: [f64; 5], ours: f64, reference: f64) -> [Figure; 5] {
        machine.map(|time| Figure {
            case: "case".into(),
            unit: unit.into(),
            value: Some(time * ours),
            ratio: Some(ours / reference),
            ..Figure::default()
        })
    }

    fn verdicts(before: &[Figure], now: &[Figure]) -> Vec<Verdict> {
        compare(before, now).iter().map(|change| change.verdict).collect()
    }

    #[test]
    fn comparison_knows_the_direction_of_times_and_rates_and_ignores_small_changes() {
        let of = |unit, factor| verdicts(&runs(unit, QUIET, 1.0, 1.0), &runs(unit, QUIET, factor, 1.0));
        assert_eq!([of("µs", 1.1), of("1/s", 0.9)], [[Verdict::Slower]; 2]);
        assert_eq!([of("ms", 0.9), of("op/s", 1.1)], [[Verdict::Faster]; 2]);
        assert_eq!(of("µs", 1.04), [Verdict::Same]);
        assert_eq!(of("KiB", 2.0), []);
    }

    #[test]
    fn comparison_on_a_loud_machine_follows_the_ratios() {
        assert_eq!(verdicts(&runs("µs", LOUD, 1.0, 1.0), &runs("µs", LOUD, 1.2, 1.0)), [Verdict::Slower]);
        assert_eq!(verdicts(&runs("µs", LOUD, 1.0, 1.0), &runs("µs", LOUD, 1.2, 1.2)), [Verdict::Noisy]);
    }

    #[test]
    fn comparison_is_not_misled_by_a_reference_that_changes() {
        assert_eq!(verdicts(&runs("µs", QUIET, 1.0, 1.0), &runs("µs", QUIET, 1.0, 0.5)), [Verdict::Same]);
        assert_eq!(verdicts(&runs("µs", QUIET, 1.0, 1.0), &runs("µs", QUIET, 1.2, 1.2)), [Verdict::Slower]);
    }

    #[test]
    fn comparison_names_cases_of_one_side() {
        assert_eq!(verdicts(&runs("µs", QUIET, 1.0, 1.0), &[]), [Verdict::OnlyBefore]);
        assert_eq!(verdicts(&[], &runs("µs", QUIET, 1.0, 1.0)), [Verdict::OnlyNow]);
    }
}
