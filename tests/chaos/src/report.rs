//! The printed report of a run.

use std::fmt::Write;

use crate::check::{Figures, ReadFigures, Verdict, Wakeups};
use crate::history::EntryEventKind::{Incremented, MaybeIncremented, NotIncremented};
use crate::test_run::{RunResult, TestRun};

/// How many broken promises are printed in full.
const MAX_PRINTED: usize = 20;

/// The report of one run.
pub(crate) fn report(run: &TestRun, result: &RunResult) -> String {
    let mut text = String::new();
    // Writing to a string cannot fail.
    let _ = write(&mut text, run, result);
    text
}

/// The part of the report that the checker decides.
pub(crate) fn verdict(verdict: &Verdict) -> String {
    let mut text = String::new();
    let _ = write_verdict(&mut text, verdict);
    text
}

fn write(text: &mut String, run: &TestRun, result: &RunResult) -> std::fmt::Result {
    let TestRun { topology, seed, time, .. } = run;
    writeln!(text, "\n{} · seed {seed} · {} s of faults", topology.name(), time.as_secs())?;
    let faults: Vec<_> = result.faults.iter().map(|(name, count)| format!("{name} {count}")).collect();
    writeln!(text, "  faults: {}", faults.join(", "))?;
    writeln!(text, "  stalls of servers, with or without a fault: {}", result.history.server_stalls.len())?;
    let kinds = || result.history.counters.values().flatten().map(|event| event.kind);
    let confirmed = kinds().filter(|kind| matches!(kind, Incremented { .. })).count();
    let [uncertain, refused] = [MaybeIncremented, NotIncremented].map(|end| kinds().filter(|kind| *kind == end).count());
    writeln!(text, "  increments and takes: confirmed {confirmed}, uncertain {uncertain}, not done {refused}")?;
    write_verdict(text, &result.verdict)
}

fn write_verdict(text: &mut String, verdict: &Verdict) -> std::fmt::Result {
    let columns = [
        "kind",
        "acquired",
        "adopted",
        "refused",
        "cancelled",
        "failed",
        "extended",
        "unsure",
        "overlaps",
        "worst",
        "gone",
        "written",
        "stale",
        "max wait",
        "late",
        "notified",
        "polled",
        "passed",
    ];
    row(text, &columns.map(ToOwned::to_owned))?;
    for (kind, figures) in &verdict.kinds {
        row(text, &cells(kind, figures))?;
    }
    for (kind, figures) in verdict.kinds.iter().filter(|(_, figures)| figures.overlaps > 0) {
        let overlaps_by_fault: Vec<_> =
            figures.overlaps_by_fault.iter().map(|(fault, count)| format!("{fault} {count}")).collect();
        writeln!(text, "  overlaps of {kind}: {}", overlaps_by_fault.join(", "))?;
    }
    match verdict.wakeups_between_faults {
        Some(Wakeups { notified, polled }) => writeln!(text, "  hand-offs between faults: notified {notified}, polled {polled}")?,
        None => writeln!(text, "  wake-ups are not judged, because the run had no calm phase")?,
    }
    let ReadFigures { reads, judged, computed } = verdict.reads;
    writeln!(text, "  reads of cached values: {reads}, judged {judged}, computed {computed}")?;
    let violations = &verdict.violations;
    writeln!(text, "  promises broken: {}", violations.len())?;
    for line in violations.iter().take(MAX_PRINTED) {
        writeln!(text, "    {line}")?;
    }
    if violations.len() > MAX_PRINTED {
        writeln!(text, "    and {} more", violations.len() - MAX_PRINTED)?;
    }
    Ok(())
}

fn cells(kind: &str, figures: &Figures) -> [String; 18] {
    let ms = |nanos: u64| format!("{} ms", nanos / 1_000_000);
    [
        kind.to_owned(),
        figures.acquired.to_string(),
        figures.adopted.to_string(),
        figures.refused.to_string(),
        figures.cancelled.to_string(),
        figures.failed.to_string(),
        figures.extended.to_string(),
        figures.unanswered_extensions.to_string(),
        figures.overlaps.to_string(),
        ms(figures.longest_overlap),
        figures.gone.to_string(),
        figures.accepted.to_string(),
        figures.rejected.to_string(),
        ms(figures.longest_wait),
        ms(figures.longest_lateness),
        figures.wakeups.notified.to_string(),
        figures.wakeups.polled.to_string(),
        figures.most_overtaken.to_string(),
    ]
}

fn row(text: &mut String, cells: &[String; 18]) -> std::fmt::Result {
    for (number, cell) in cells.iter().enumerate() {
        if number == 0 { write!(text, "  {cell:<11}")? } else { write!(text, "{cell:>10}")? }
    }
    writeln!(text)
}
