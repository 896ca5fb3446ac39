//! Reads the figures that a bench has written as JSON.

use anyhow::{Context, Result};
use serde::Deserialize;

/// A line of the bench. JSON has `null` for a number that is not finite.
#[derive(Debug, Default, Deserialize)]
pub(super) struct Figure {
    pub(super) case: String,
    pub(super) unit: String,
    pub(super) value: Option<f64>,
    pub(super) reference: Option<f64>,
    pub(super) ratio: Option<f64>,
    #[serde(default)]
    pub(super) goal: String,
    pub(super) missed: Option<bool>,
    pub(super) detail: Option<String>,
}

/// The last figure of a case that a page shows.
pub(super) fn find<'a>(figures: &'a [Figure], case: &str) -> Result<&'a Figure> {
    let found = figures.iter().rfind(|figure| figure.case == case);
    found.with_context(|| format!("the record has no figure of {case}: run the bench with --readme"))
}

pub(super) fn parse(lines: &str) -> Result<Vec<Figure>> {
    let figure = |line| serde_json::from_str(line).with_context(|| format!("the bench has printed {line:?} instead of a figure"));
    lines.lines().map(figure).collect()
}
