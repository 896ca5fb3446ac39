//! What a check has found.

use std::path::Path;
use std::time::Duration;

use bellwether::runtime::ComponentInfo;
use serde_json::json;

use crate::failure::Failure;
use crate::output;
use crate::stage_times::CallTime;
use crate::time::micros;

/// The longest input that is printed, and the longest result, in characters.
const INPUT: usize = 200;
const RESULT: usize = 1_000;

/// How many inputs are printed for the same fault.
const EXAMPLES: usize = 5;

/// What a check has found about a component.
#[derive(Default)]
pub(super) struct Report {
    file: String,
    kind: String,
    size: u64,
    /// How long a stage took to load, with its code in the cache.
    pub(super) load: Option<Duration>,
    /// How long a run of a guest took, from loading it to its end.
    pub(super) run: Option<Duration>,
    /// The most memory of an instance, in bytes.
    pub(super) memory: Option<u64>,
    /// How many inputs or runs were tried.
    pub(super) tried: usize,
    /// How many of them a serializer has refused to write.
    pub(super) refused: usize,
    pub(super) calls: Vec<CallTime>,
    /// What is no fault, but matters for some uses: a title and a text.
    pub(super) remarks: Vec<(&'static str, String)>,
    pub(super) comparison: Option<Comparison>,
    problems: Vec<Problem>,
    /// What the author can do about the problems.
    advice: Vec<String>,
}

/// How a stage works together with an older build. `None`: no value could be tried.
#[derive(Clone, Copy)]
pub(super) struct Comparison {
    pub(super) new_reads_old: Option<bool>,
    pub(super) old_reads_new: Option<bool>,
    pub(super) may_share_format: bool,
}

/// Something that is wrong.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Problem {
    /// What the component does wrong, after "it".
    pub(super) what: String,
    /// The smallest input that shows it.
    pub(super) input: String,
    /// What came back, or the error.
    pub(super) result: String,
    /// The words before the input and before the result.
    labels: [&'static str; 2],
}

impl Report {
    pub(super) fn of(file: &Path, size: u64, info: &ComponentInfo) -> Self {
        let kinds: Vec<_> = info.stages().iter().map(ToString::to_string).collect();
        let kind = if kinds.is_empty() { info.kind().to_string() } else { kinds.join(", ") };
        Self { file: file.display().to_string(), kind, size, ..Self::default() }
    }

    /// Adds a problem, unless there are enough examples of it.
    pub(super) fn problem(&mut self, what: impl Into<String>, input: impl Into<String>, result: impl Into<String>) {
        let (input, result) = (shortened(&input.into(), INPUT), shortened(&result.into(), RESULT));
        let problem = Problem { what: what.into(), input, result, labels: ["with", "got"] };
        if self.problems.iter().filter(|known| known.what == problem.what).count() < EXAMPLES {
            self.problems.push(problem);
        }
    }

    /// Adds a problem that a comparison with a world has found.
    pub(super) fn difference(&mut self, what: String, in_world: String, in_plugin: String) {
        self.problems.push(Problem { what, input: in_world, result: in_plugin, labels: ["world", "plugin"] });
    }

    /// Adds a remedy, once.
    pub(super) fn advise(&mut self, advice: impl Into<String>) {
        let advice = advice.into();
        if !self.advice.contains(&advice) {
            self.advice.push(advice);
        }
    }

    pub(super) fn is_good(&self) -> bool {
        self.problems.is_empty() && self.comparison.is_none_or(|comparison| comparison.may_share_format)
    }

    pub(super) fn print(&self, json: bool) -> Result<(), Failure> {
        if json {
            return output::json(&self.to_json());
        }
        let mut rows =
            vec![["kind".to_owned(), self.kind.clone()], ["size".to_owned(), format!("{} KiB", self.size.div_ceil(1024))]];
        rows.extend(self.load.map(|load| ["loaded in".to_owned(), format!("{:.1} ms", millis(load))]));
        rows.extend(self.run.map(|run| ["a run takes".to_owned(), format!("{:.1} ms", millis(run))]));
        rows.extend(self.memory.map(|memory| ["memory".to_owned(), format!("{} KiB", memory.div_ceil(1024))]));
        rows.extend(self.calls.iter().map(|CallTime { call, size, time, builtin }| {
            [
                (*call).to_owned(),
                format!("{:.1} µs for {size} bytes; the built-in stage {:.1} µs", micros(*time), micros(*builtin)),
            ]
        }));
        let Self { tried, refused, .. } = self;
        let apart = if *refused == 0 { String::new() } else { format!(": {} accepted, {refused} refused", tried - refused) };
        rows.push(["tried".to_owned(), format!("{tried}{apart}")]);
        rows.extend(self.remarks.iter().map(|(title, text)| [(*title).to_owned(), text.clone()]));
        rows.push(["problems".to_owned(), self.problems.len().to_string()]);
        output::table(&rows)?;
        for Problem { what, input, result, labels: [first, second] } in &self.problems {
            let width = first.len().max(second.len());
            let row =
                |label: &str, text: &str| format!("  {label:width$}  {}", text.replace('\n', &format!("\n    {:width$}", "")));
            output::line(&format!("\nIt {what}:\n{}\n{}", row(first, input), row(second, result)))?;
        }
        self.advice.iter().try_for_each(|advice| output::line(&format!("\n{advice}")))
    }

    fn to_json(&self) -> serde_json::Value {
        let problem = |Problem { what, input, result, .. }: &Problem| json!({ "what": what, "input": input, "result": result });
        json!({
            "file": self.file,
            "kind": self.kind,
            "good": self.is_good(),
            "size": self.size,
            "load_milliseconds": self.load.map(millis),
            "run_milliseconds": self.run.map(millis),
            "memory": self.memory,
            "calls": self.calls.iter().copied().map(CallTime::to_json).collect::<Vec<_>>(),
            "tried": self.tried,
            "accepted": self.tried - self.refused,
            "refused": self.refused,
            "remarks": self.remarks.iter().map(|(what, text)| json!({ "what": what, "text": text })).collect::<Vec<_>>(),
            "problems": self.problems.iter().map(problem).collect::<Vec<_>>(),
            "advice": self.advice,
            "against": self.comparison.map(|Comparison { new_reads_old, old_reads_new, may_share_format }| json!({
                "new_reads_old": new_reads_old,
                "old_reads_new": old_reads_new,
                "may_share_format": may_share_format,
            })),
        })
    }
}

fn millis(time: Duration) -> f64 {
    time.as_secs_f64() * 1e3
}

fn shortened(text: &str, longest: usize) -> String {
    match text.char_indices().nth(longest) {
        Some((end, _)) => format!("{}… ({} characters)", &text[..end], text.chars().count()),
        None => text.to_owned(),
    }
}
