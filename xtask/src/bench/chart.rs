//! Draws the README's chart: our cost against that of each peer.

use std::fmt::Write as _;

use anyhow::{Context as _, Result};

use super::figure::{self, Figure};

pub(super) const FILE: &str = "docs/peers.svg";

/// The label, our case, and the peer's case with the same reference. Without the latter, the peer is our case's reference.
type Bar = (&'static str, &'static str, Option<&'static str>);

/// The heading, the words for a lower and a higher cost, and the bars.
const GROUPS: [(&str, [&str; 2], &[Bar]); 4] = [
    (
        "Stampede: computations of an expired value that 256 readers in 4 processes want",
        ["fewer", "more"],
        &[("against the Rust crate moka in front of Redis", "herd-cold", Some("herd-moka"))],
    ),
    (
        "Hand-off: time until a waiter among 8 processes has a released lock",
        TIME,
        &[
            ("against the Rust crate rslock, which polls", "lock-handoff-8", Some("lock-handoff-8-rslock")),
            ("against redis-py, which polls", "lock-handoff-8", Some("lock-handoff-8-redis-py")),
        ],
    ),
    (
        "One call without contention",
        TIME,
        &[
            ("lock and unlock, against rslock", "lock-acquire-release", Some("lock-acquire-release-rslock")),
            ("lock and unlock, against redis-py", "lock-acquire-release", Some("lock-acquire-release-redis-py")),
            ("a hit, against cached, which does not compress", "cache-hit", Some("cache-hit-cached")),
        ],
    ),
    (
        "A plugin that locks and updates, against Extism with redis-rs",
        TIME,
        &[
            ("new instances, one caller", "extism-new", None),
            ("new instances, 64 callers on 64 locks", "extism-new-64", None),
            ("new instances, 64 callers on one lock", "extism-new-one-show", None),
            ("reused instances, one caller", "extism-pool", None),
            ("reused instances, 64 callers on 64 locks", "extism-pool-64", None),
            ("reused instances, 64 callers on one lock", "extism-pool-one-show", None),
        ],
    ),
];

const TIME: [&str; 2] = ["faster", "slower"];

/// In pixels: the height of a row, the place of the ratio 1, and the length of a factor of 10.
const ROW: usize = 22;
const EQUAL: f64 = 400.0;
const DECADE: f64 = 90.0;

/// The cases of the chart.
pub(super) fn cases() -> impl Iterator<Item = &'static str> {
    GROUPS.into_iter().flat_map(|(.., bars)| bars).flat_map(|&(_, ours, theirs)| [Some(ours), theirs]).flatten()
}

/// An SVG file. Its scale is logarithmic, so that half the time is as long a bar as twice the time.
pub(super) fn draw(figures: &[Figure]) -> Result<String> {
    let ratio_of = |case: &str| {
        let ratio = figure::find(figures, case)?.ratio.filter(|ratio| *ratio > 0.0);
        ratio.with_context(|| format!("the chart needs a ratio of {case}: run the bench with --readme"))
    };
    let (mut body, mut y) = (String::new(), ROW);
    writeln!(
        body,
        r#"<text x="10" y="{y}">Bellwether against other libraries. Redis is on loopback, and the scale is logarithmic.</text>"#
    )?;
    for (heading, [less, more], bars) in GROUPS {
        y += ROW + ROW / 2;
        writeln!(body, r#"<text x="10" y="{y}" font-weight="bold">{heading}</text>"#)?;
        for &(label, ours, theirs) in bars {
            y += ROW;
            let gain = theirs.map_or(Ok(1.0), ratio_of)? / ratio_of(ours)?;
            let (factor, word, colour) = if gain >= 1.0 { (gain, less, "steelblue") } else { (gain.recip(), more, "chocolate") };
            let (end, digits) = (EQUAL + DECADE * gain.log10(), usize::from(factor < 10.0));
            writeln!(body, r#"<text x="24" y="{y}">{label}</text>"#)?;
            writeln!(body, r#"<path d="M{EQUAL} {}H{end:.0}" stroke="{colour}" stroke-width="14"/>"#, y - 5)?;
            writeln!(body, r#"<path d="M{EQUAL} {}v{ROW}" stroke="gray"/>"#, y - 5 - ROW / 2)?;
            let value = if factor < 1.05 { "the same".to_owned() } else { format!("{factor:.digits$} × {word}") };
            writeln!(body, r#"<text x="{:.0}" y="{y}">{value}</text>"#, end.max(EQUAL) + 6.0)?;
        }
    }
    let size = format!(r#"width="760" height="{height}" viewBox="0 0 760 {height}""#, height = y + ROW);
    Ok(format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" {size} font-family=\"sans-serif\" font-size=\"13\">\n\
         <rect width=\"100%\" height=\"100%\" fill=\"white\"/>\n{body}</svg>\n"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chart_divides_by_the_peer_and_names_a_missing_case() -> Result<()> {
        let figure = |case: &str, ratio| Figure { case: case.to_owned(), ratio: Some(ratio), ..Figure::default() };
        let bars = || GROUPS.iter().flat_map(|(.., bars)| *bars);
        let mut figures: Vec<_> = bars().map(|(_, ours, _)| figure(ours, 2.0)).collect();
        assert!(draw(&figures).is_err_and(|why| why.to_string().contains("herd-moka")));
        figures.extend(bars().filter_map(|(.., theirs)| Some(figure((*theirs)?, 200.0))));
        let svg = draw(&figures)?;
        assert_eq!([r#"H580" stroke="steelblue""#, r#"H373" stroke="chocolate""#].map(|bar| svg.matches(bar).count()), [6, 6]);
        assert_eq!([">100 × faster<", ">2.0 × slower<", ">100 × fewer<"].map(|value| svg.matches(value).count()), [5, 6, 1]);
        Ok(())
    }
}
