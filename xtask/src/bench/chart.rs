//! Draws the manual's chart: our time against that of each peer.

use std::fmt::Write as _;

use anyhow::{Context as _, Result};

use super::figure::Figure;

pub(super) const FILE: &str = "docs/peers.svg";

/// The label, our case, and the peer's case with the same reference. Without the latter, the peer is our case's reference.
const BARS: [(&str, &str, Option<&str>); 12] = [
    ("a free lock, against rslock", "lock-acquire-release", Some("lock-acquire-release-rslock")),
    ("a free lock, against redis-py", "lock-acquire-release", Some("lock-acquire-release-redis-py")),
    ("a hand-off among 8 processes, against rslock", "lock-handoff-8", Some("lock-handoff-8-rslock")),
    ("a hand-off among 8 processes, against redis-py", "lock-handoff-8", Some("lock-handoff-8-redis-py")),
    ("a cache hit with zlib, against cached without", "cache-hit", Some("cache-hit-cached")),
    ("a call of a stage, against Extism", "stage-extism", None),
    ("the plugin with new instances, against Extism", "extism-new", None),
    ("… with 64 callers", "extism-new-64", None),
    ("… with 64 callers on one show", "extism-new-one-show", None),
    ("the plugin with reuse, against Extism's pool", "extism-pool", None),
    ("… with 64 callers", "extism-pool-64", None),
    ("… with 64 callers on one show", "extism-pool-one-show", None),
];

/// In pixels: the height of a row, the place of the ratio 1, and the length of a factor of 10.
const ROW: usize = 24;
const EQUAL: f64 = 650.0;
const DECADE: f64 = 100.0;

/// An SVG file. Its scale is logarithmic, so that half the time is as long a bar as twice the time.
pub(super) fn draw(figures: &[Figure]) -> Result<String> {
    let ratio_of = |case: &str| {
        let ratio = figures.iter().rfind(|figure| figure.case == case).and_then(|figure| figure.ratio);
        ratio.filter(|ratio| *ratio > 0.0).with_context(|| format!("the chart needs a ratio of {case}: measure that case too"))
    };
    let (mut svg, bottom) = (String::new(), (BARS.len() + 2) * ROW);
    let height = bottom + ROW;
    writeln!(
        svg,
        r#"<svg xmlns="http://www.w3.org/2000/svg" width="780" height="{height}" font-family="sans-serif" font-size="13">"#
    )?;
    writeln!(svg, r#"<rect width="100%" height="100%" fill="white"/>"#)?;
    writeln!(
        svg,
        r#"<text x="10" y="{ROW}" font-weight="bold">Our time against the peer's, on loopback. Left of 1, we are faster.</text>"#
    )?;
    for ratio in [0.001, 0.01, 0.1, 1.0, 10.0] {
        let x = place(ratio);
        writeln!(svg, r#"<path d="M{x:.0} {}V{bottom}" stroke="lightgray"/>"#, 2 * ROW - 8)?;
        writeln!(svg, r#"<text x="{x:.0}" y="{}" text-anchor="middle">{ratio} ×</text>"#, bottom + 16)?;
    }
    for (row, (label, ours, theirs)) in (2..).zip(BARS) {
        let end = place(ratio_of(ours)? / theirs.map_or(Ok(1.0), ratio_of)?);
        let (y, colour) = (row * ROW + 8, if end < EQUAL { "steelblue" } else { "chocolate" });
        writeln!(svg, r#"<text x="340" y="{}" text-anchor="end">{label}</text>"#, y + 4)?;
        writeln!(svg, r#"<path d="M{EQUAL} {y}H{end:.0}" stroke="{colour}" stroke-width="16"/>"#)?;
    }
    Ok(svg + "</svg>\n")
}

fn place(ratio: f64) -> f64 {
    EQUAL + DECADE * ratio.log10()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chart_divides_by_the_peer_and_names_a_missing_case() -> Result<()> {
        let figure = |case: &str, ratio| Figure { case: case.to_owned(), ratio: Some(ratio), ..Figure::default() };
        let mut figures = Vec::from(BARS.map(|(_, ours, _)| figure(ours, 10.0)));
        assert!(draw(&figures).is_err_and(|why| why.to_string().contains("lock-acquire-release-rslock")));
        figures.extend(BARS.iter().filter_map(|(.., theirs)| Some(figure((*theirs)?, 1_000.0))));
        let svg = draw(&figures)?;
        assert_eq!([r#"H450" stroke="steelblue""#, r#"H750" stroke="chocolate""#].map(|bar| svg.matches(bar).count()), [5, 7]);
        Ok(())
    }
}
