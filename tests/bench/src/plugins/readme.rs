//! `plugin-readme*`: the README's plugin and service, compared with the same six calls of the store natively.

use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use tokio::process::Command;

use crate::cost::Cost;
use crate::measure::Figure;
use crate::report::Report;
use crate::route::Route;

/// The name, the callers, the reuse, and the goal. Only the `whole` cases have the serializer and the deadline.
const CASES: [(&str, usize, u32, &str); 9] = [
    ("plugin-readme-whole", 1, 1, "none"),
    ("plugin-readme-whole-64", 64, 1, "none"),
    ("plugin-readme", 1, 1, "≥ 0.59 ×"),
    ("plugin-readme-64", 64, 1, "≥ 0.5 ×"),
    ("plugin-readme-reuse", 1, 128, "≥ 0.7 ×"),
    ("plugin-readme-64-reuse", 64, 128, "≥ 0.6 ×"),
    ("plugin-readme-whole-network", 1, 1, "none"),
    ("plugin-readme-network", 1, 1, "none"),
    ("plugin-readme-64-network", 64, 1, "none"),
];

/// What the service counts for one call, with its unit.
const COUNTS: [(&str, &str); 3] = [("allocations", "blocks"), ("allocated", "bytes"), ("large-allocations", "blocks")];

/// Measures the selected cases. `plugin` is the component `example-tickets`.
pub(crate) async fn run(url: &str, plugin: &Path, rounds: usize, report: &mut Report) -> Result<()> {
    let (service, rounds) = (std::env::current_exe()?.with_file_name("readme-service"), rounds * 3);
    for (case, callers, reuse, goal) in CASES {
        let floor_case = format!("{case}-floor");
        let count_cases = COUNTS.map(|(name, unit)| (format!("{case}-{name}"), unit));
        if !report.wants(case) && !report.wants(&floor_case) && !count_cases.iter().any(|(case, _)| report.wants(case)) {
            continue;
        }
        let route = Route::of(case, url).await?;
        let mut command = Command::new(&service);
        command.arg(&route.url).arg(plugin).args(["plugin", "floor", "native"]);
        command.args([format!("--callers={callers}"), format!("--reuse={reuse}"), format!("--rounds={rounds}")]);
        if case.contains("-whole") {
            command.arg("--serializer").arg(plugin.with_file_name("example_rmp.wasm"));
        }
        let output = command.output().await.with_context(|| format!("cannot start {}", service.display()))?;
        ensure!(output.status.success(), "the service has failed: {}", String::from_utf8_lossy(&output.stderr));
        let [ours, floor, native]: [(f64, [f64; 3], Cost); 3] = serde_json::from_slice(&output.stdout)?;
        for (case, (rate, _, cost), goal) in [(case, ours, goal), (&floor_case, floor, "none")] {
            let figure = Figure::new(case, "1/s", (rate, native.0), rounds).costs([cost, native.2], &route);
            report.print(&figure.against("the same natively").goal(goal))?;
        }
        for ((case, unit), counts) in count_cases.iter().zip(ours.1.into_iter().zip(native.1)) {
            report.print(&Figure::new(case, unit, counts, 1).against("the same natively"))?;
        }
    }
    Ok(())
}
