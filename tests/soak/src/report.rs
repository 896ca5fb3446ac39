//! The printed report of a run.

use crate::check::{Verdict, fallbacks, resources, work};
use crate::history::History;

/// How many broken promises of each rule are printed.
const MAX_PRINTED: usize = 10;

pub(crate) fn print(history: &History, verdict: &Verdict) {
    println!("  {:>7} calls", history.calls.len());
    for work::Work { what, done, .. } in work::count(history) {
        println!("  {done:>7} {what}");
    }
    println!("  median of each quarter:");
    for series in resources::series(history) {
        let note = if series.is_judged() { "" } else { "  (too short to judge)" };
        print_quarters(&series.name, &series.samples, note);
    }
    print_quarters("servers: keys", &history.store.iter().map(|usage| usage.keys).collect::<Vec<_>>(), "");
    for (number, host) in history.hosts.iter().filter(|(_, host)| host.other_release) {
        for line in fallbacks::used(*number, host) {
            println!("  other release, not judged: {line}");
        }
    }
    println!("  promises broken: {}", verdict.values().map(Vec::len).sum::<usize>());
    for (rule, violations) in verdict {
        for line in violations.iter().take(MAX_PRINTED) {
            println!("    {rule}: {line}");
        }
        if violations.len() > MAX_PRINTED {
            println!("    {rule}: and {} more", violations.len() - MAX_PRINTED);
        }
    }
}

fn print_quarters(name: &str, samples: &[u64], note: &str) {
    let medians = resources::quarters(samples).map(|quarter| format!("{:>8}", resources::median(quarter)));
    println!("    {name:<30}{}{note}", medians.concat());
}
