//! Judges a run by its counts. Times and goals are only reported.

use anyhow::{Result, ensure};

use super::bounds::Bound;
use super::figure::Figure;

/// What a run has shown, as lines of text.
#[derive(Debug, Default)]
pub(super) struct Verdict {
    /// The counts within their bounds.
    pub(super) kept: Vec<String>,
    pub(super) open_goals: Vec<String>,
    failures: Vec<String>,
}

impl Verdict {
    /// Each of the `bounds` and each of the `quoted` cases needs a figure.
    pub(super) fn of(figures: &[Figure], bounds: &[Bound], quoted: &[&str]) -> Self {
        // Every bounded call costs something, so a count of 0 means that the counting is broken.
        let value = |case: &str| figures.iter().find(|figure| figure.case == case)?.value.filter(|value| *value > 0.0);
        let missing = |case: &str, file| format!("{case} was not measured: repair the case, or change xtask/src/bench/{file}");
        let mut verdict = Self::default();
        for bound @ Bound { case, most } in bounds {
            match value(case) {
                Some(count) if bound.allows(count) => verdict.kept.push(format!("{case:<44} {count:>8.1} of at most {most}")),
                Some(count) => verdict.failures.push(format!(
                    "{case} is {count:.1}, beyond its bound of {most}: undo the rise, or allow it in xtask/src/bench/bounds.rs"
                )),
                None => verdict.failures.push(missing(case, "bounds.rs")),
            }
        }
        verdict.failures.extend(quoted.iter().filter(|case| value(case).is_none()).map(|case| missing(case, "published.rs")));
        for Figure { case, unit, value, ratio, goal, .. } in figures.iter().filter(|figure| figure.missed == Some(true)) {
            let [value, ratio] = [value, ratio].map(|number| number.unwrap_or(f64::NAN));
            verdict.open_goals.push(format!("{case:<44} {value:>8.1} {unit:<8} {ratio:>7.3} ×, goal {goal}"));
        }
        verdict
    }

    pub(super) fn result(&self) -> Result<()> {
        ensure!(self.failures.is_empty(), "the bench has failed:\n    {}", self.failures.join("\n    "));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::figure::parse;
    use super::*;

    fn of_count(case: &str, value: Option<f64>) -> Verdict {
        let figure = Figure { case: case.into(), value, ..Figure::default() };
        Verdict::of(&[figure], &[Bound { case: "trips".into(), most: 2 }], &[])
    }

    fn fails_with(verdict: &Verdict, words: &str) -> bool {
        verdict.result().is_err_and(|why| why.to_string().contains(words))
    }

    #[test]
    fn verdict_fails_only_for_a_count_beyond_its_bound() {
        for count in [1.0, 2.0, 2.0625] {
            let verdict = of_count("trips", Some(count));
            assert!(verdict.result().is_ok() && verdict.kept.len() == 1, "{verdict:?}");
        }
        assert!(fails_with(&of_count("trips", Some(3.0)), "trips is 3.0, beyond its bound of 2"));
        assert!(fails_with(&of_count("trips", Some(2.25)), "beyond its bound"));
    }

    #[test]
    fn verdict_fails_for_a_case_that_has_vanished() {
        let quoted = Verdict::of(&[], &[], &["trips"]);
        for verdict in [of_count("renamed", Some(2.0)), of_count("trips", None), of_count("trips", Some(0.0)), quoted] {
            assert!(fails_with(&verdict, "trips was not measured"), "{verdict:?}");
        }
    }

    #[test]
    fn verdict_lists_a_missed_goal_and_passes() -> Result<()> {
        let figures = parse(
            r#"{"case":"slow","unit":"µs","value":900,"ratio":9,"goal":"≤ 2 ×","missed":true}
               {"case":"fast","unit":"µs","value":100,"ratio":1,"goal":"≤ 2 ×","missed":false}
               {"case":"free","unit":"µs","value":900,"ratio":9,"goal":"none","missed":null}"#,
        )?;
        let verdict = Verdict::of(&figures, &[], &["slow"]);
        assert!(matches!(&verdict.open_goals[..], [line] if line.starts_with("slow") && line.ends_with("9.000 ×, goal ≤ 2 ×")));
        verdict.result()
    }
}
