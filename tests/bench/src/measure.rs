//! Measures a subject and its raw reference alternately in one run, so that both have the same conditions.

use std::fs::File;
use std::io::Write as _;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use serde::Serialize;

use crate::cost::{Cost, Meter};
use crate::route::Route;

/// The variable that names a file which gets each figure as a line of JSON. `cargo xtask bench` judges a run by that file.
const RECORD: &str = "BELLWETHER_BENCH_RECORD";

/// A figure: the value of a case and of its raw reference from the same run.
#[derive(Debug, Serialize)]
pub(crate) struct Figure {
    /// The name of the case, as in the documentation.
    pub(crate) case: String,
    /// The measured value.
    pub(crate) value: f64,
    /// The unit of `value` and `reference`.
    pub(crate) unit: &'static str,
    /// The raw reference.
    pub(crate) reference: f64,
    /// `value / reference`.
    pub(crate) ratio: f64,
    /// The number of measured calls, rounds or batches.
    pub(crate) n: usize,
    /// A description of the reference.
    pub(crate) against: &'static str,
    /// The goal for this figure.
    pub(crate) goal: &'static str,
    /// Details of the value.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) detail: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    costs: Option<Costs>,
}

/// The cost of a call on both sides.
#[derive(Debug, Serialize)]
struct Costs {
    value: Cost,
    reference: Cost,
    ping_micros: f64,
}

impl Figure {
    /// Creates a figure from two values in the same unit.
    pub(crate) fn new(case: impl Into<String>, unit: &'static str, (value, reference): (f64, f64), n: usize) -> Self {
        Self {
            case: case.into(),
            value,
            unit,
            reference,
            ratio: value / reference,
            n,
            against: "",
            goal: "",
            detail: None,
            costs: None,
        }
    }

    /// Creates a figure from two median times.
    pub(crate) fn of_times(case: impl Into<String>, (ours, theirs): (Duration, Duration), n: usize) -> Self {
        Self::new(case, "µs", (micros(ours), micros(theirs)), n)
    }

    /// Sets the description of the reference.
    pub(crate) fn against(self, against: &'static str) -> Self {
        Self { against, ..self }
    }

    /// Sets the goal. That of a time is a ratio, because machines differ.
    pub(crate) fn goal(self, goal: &'static str) -> Self {
        Self { goal, ..self }
    }

    /// Sets the details of the value.
    pub(crate) fn of(self, detail: impl Into<String>) -> Self {
        Self { detail: Some(detail.into()), ..self }
    }

    /// Sets the cost of a call, and that of the reference.
    pub(crate) fn costs(self, [value, reference]: [Cost; 2], route: &Route) -> Self {
        Self { costs: Some(Costs { value, reference, ping_micros: micros(route.round_trip) }), ..self }
    }

    /// `None` without a goal, and for one that only a reader can judge.
    fn is_missed(&self) -> Option<bool> {
        let words: Vec<_> = self.goal.split(' ').collect();
        let (relation, bound, measured) = match words[..] {
            [bound] => ("exactly", bound, self.value),
            [relation, bound] => (relation, bound, self.value),
            [relation, bound, "×"] => (relation, bound, self.ratio),
            [relation, bound, unit] if unit == self.unit => (relation, bound, self.value),
            [relation, bound, unit, "more"] if unit == self.unit => (relation, bound, self.value - self.reference),
            _ => return None,
        };
        let order = measured.partial_cmp(&bound.replace(',', "").parse().ok()?)?;
        Some(match relation {
            "≤" => order.is_gt(),
            "≥" => order.is_lt(),
            _ => order.is_ne(),
        })
    }

    /// Prints the figure as a line of JSON or of text.
    pub(crate) fn print(&self, json: bool) -> anyhow::Result<()> {
        let mut line = serde_json::to_value(self)?;
        line["missed"] = self.is_missed().into();
        if let Some(record) = std::env::var_os(RECORD) {
            let written = File::options().append(true).open(&record).and_then(|mut file| writeln!(file, "{line}"));
            written.with_context(|| format!("cannot write to {}: create that file, or unset {RECORD}", record.display()))?;
        }
        if json {
            println!("{line}");
        } else {
            let Self { case, value, unit, reference, ratio, n, against, goal, detail, costs } = self;
            let of = detail.as_ref().map_or_default(|detail| format!("; {detail}"));
            let mark = if self.is_missed() == Some(true) { ", open" } else { "" };
            println!(
                "{case:<34} {value:>10.3} {unit:<6} {ratio:>6.2} × {reference:>10.3} ({against}; n = {n}; goal {goal}{mark}{of})"
            );
            if let Some(Costs { value, reference, ping_micros }) = costs {
                println!("    each call: {value}\n    reference: {reference}; a PING takes {ping_micros:.0} µs");
            }
        }
        Ok(())
    }
}

/// Converts a duration to microseconds.
pub(crate) fn micros(time: Duration) -> f64 {
    time.as_secs_f64() * 1e6
}

/// Returns the median.
pub(crate) fn median(times: &mut [Duration]) -> Duration {
    percentile(times, 50)
}

/// Returns the time below which `percent` of the times are.
pub(crate) fn percentile(times: &mut [Duration], percent: usize) -> Duration {
    times.sort_unstable();
    times.get(times.len() * percent / 100).copied().unwrap_or_default()
}

/// Measures two synchronous subjects alternately, `rounds` times with `calls` calls of each. Returns the median time of a call.
#[cfg(feature = "components")]
pub(crate) fn in_turn<E>(
    rounds: usize,
    calls: u32,
    mut subject: impl FnMut() -> Result<(), E>,
    mut reference: impl FnMut() -> Result<(), E>,
) -> Result<(Duration, Duration), E> {
    let (mut first, mut second) = (Vec::new(), Vec::new());
    for _ in 0..rounds {
        for (times, call) in [(&mut first, &mut subject as &mut dyn FnMut() -> Result<(), E>), (&mut second, &mut reference)] {
            let start = Instant::now();
            for _ in 0..calls {
                call()?;
            }
            times.push(start.elapsed() / calls);
        }
    }
    Ok((median(&mut first), median(&mut second)))
}

/// Measures two asynchronous subjects alternately, `rounds` times with `calls` calls of each. Returns the median of all calls.
pub(crate) async fn in_turn_async(
    rounds: usize,
    calls: usize,
    mut subject: impl AsyncFnMut() -> anyhow::Result<()>,
    mut reference: impl AsyncFnMut() -> anyhow::Result<()>,
) -> anyhow::Result<(Duration, Duration)> {
    let (mut first, mut second) = (Vec::new(), Vec::new());
    for _ in 0..rounds {
        first.extend(each(calls, &mut subject).await?);
        second.extend(each(calls, &mut reference).await?);
    }
    Ok((median(&mut first), median(&mut second)))
}

/// Like [`in_turn_async`], but returns a figure that also has the cost of a call on both sides.
pub(crate) async fn in_turn_with_costs(
    case: &str,
    route: &Route,
    rounds: usize,
    calls: usize,
    mut subject: impl AsyncFnMut() -> anyhow::Result<()>,
    mut reference: impl AsyncFnMut() -> anyhow::Result<()>,
) -> anyhow::Result<Figure> {
    let (mut first, mut second) = (Vec::new(), Vec::new());
    let mut meters = [Meter::connect(&route.url)?, Meter::connect(&route.url)?];
    for _ in 0..rounds {
        first.extend(meters[0].count(each(calls, &mut subject)).await?);
        second.extend(meters[1].count(each(calls, &mut reference)).await?);
    }
    let figure = Figure::of_times(case, (median(&mut first), median(&mut second)), rounds * calls);
    Ok(figure.costs(meters.map(|meter| meter.per_call(rounds * calls)), route))
}

/// Returns the times of `calls` consecutive calls.
pub(crate) async fn each(calls: usize, mut subject: impl AsyncFnMut() -> anyhow::Result<()>) -> anyhow::Result<Vec<Duration>> {
    let mut times = Vec::with_capacity(calls);
    for _ in 0..calls {
        let start = Instant::now();
        subject().await?;
        times.push(start.elapsed());
    }
    Ok(times)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn figure_is_compared_with_its_goal_in_the_unit_of_that() {
        let is_missed = |goal| Figure::new("case", "bytes", (3000.0, 2000.0), 1).goal(goal).is_missed();
        assert_eq!(["≤ 1.4 ×", "≥ 2 ×", "≤ 2000 bytes", "≤ 999 bytes more", "0"].map(is_missed), [Some(true); 5]);
        assert_eq!(["≤ 1.5 ×", "≥ 1 ×", "≤ 3,000 bytes", "≤ 1000 bytes more", "exactly 3000"].map(is_missed), [Some(false); 5]);
        assert_eq!(["", "none", "≤ 1 ×, and the computation"].map(is_missed), [None; 3]);
    }
}
