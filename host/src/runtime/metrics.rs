//! Metrics of guests, reported through the [`metrics`](https://docs.rs/metrics) facade.
//!
//! They count and time runs of programs, calls of plugins, and HTTP requests that guests handle. `docs/reference/metrics.md` lists their
//! names and labels.

use std::sync::{LazyLock, Mutex, PoisonError};
use std::time::Instant;

use futures_util::FutureExt as _;

use super::error::GuestError;
use crate::spans::ErrorType;
use crate::telemetry::recorders::{Metric, to_recorders};

const RUNNING: &str = "bellwether_guests_running";
const STARTS: &str = "bellwether_guest_starts_total";
const RUNS: &str = "bellwether_guest_runs_total";
const SECONDS: &str = "bellwether_guest_run_seconds";

const RETURNED: &str = "returned";

/// Describes the metrics to the recorder. [`super::RuntimeBuilder::build`] does that; call it again if the recorder is installed later.
pub fn describe() {
    crate::account::metrics::describe();
    crate::engine::budget::metrics::describe();
    super::call::refusal::describe();
    to_recorders! {
        describe_counter!(STARTS, Unit::Count, "instances of guests that were started");
        describe_gauge!(RUNNING, Unit::Count, "guests that run");
        describe_counter!(RUNS, Unit::Count, "runs of guests that have ended");
        describe_histogram!(SECONDS, Unit::Seconds, "duration of runs of guests");
    }
}

pub(super) fn count_start(is_pooled: bool) {
    static COUNTERS: LazyLock<[Metric; 2]> =
        LazyLock::new(|| ["on_demand", "pooled"].map(|memory| Metric::new(STARTS, &[("memory", memory)])));
    COUNTERS[usize::from(is_pooled)].count(1);
}

/// How many run in this process.
static NUMBER: Mutex<i32> = Mutex::new(0);

/// Some exporters can only set gauges. The lock keeps their values in order.
fn change_running(by: i32) {
    let mut number = NUMBER.lock().unwrap_or_else(PoisonError::into_inner);
    *number += by;
    to_recorders!(gauge!(RUNNING).set(*number));
}

/// Counts a run.
pub(super) fn counted<R>(run: impl Future<Output = Result<R, GuestError>>) -> impl Future<Output = Result<R, GuestError>> {
    let counted = Running::begin();
    run.inspect(move |end| counted.end(end.as_ref().err()))
}

/// Counts a run that ends before it begins.
pub(super) fn count_refused(why: &GuestError) {
    Running::begin().end(Some(why));
}

/// A run that is counted. One that is dropped was cancelled.
struct Running {
    began: Instant,
    end: &'static str,
}

impl Running {
    fn begin() -> Self {
        change_running(1);
        Self { began: Instant::now(), end: "cancelled" }
    }

    fn end(mut self, why: Option<&GuestError>) {
        self.end = why.map_or(RETURNED, ErrorType::error_type);
    }
}

/// Spans and the label `end` have the same words.
impl ErrorType for GuestError {
    fn error_type(&self) -> &'static str {
        match self {
            Self::Trapped { .. } | Self::Platform { .. } | Self::Exception { .. } => "trapped",
            Self::Memory { .. } => "memory",
            Self::Deadline { .. } | Self::ProcessorTime { .. } => "deadline",
            Self::Output { .. } => "output",
            Self::Start { .. } | Self::NoRoom { .. } | Self::Directory { .. } => "start",
            Self::Quota { .. } | Self::TooDeep { .. } => "quota",
            Self::Closed { .. } | Self::Withdrawn { .. } => "closed",
            Self::Overloaded { .. } => "overloaded",
        }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // Most runs return, and putting labels together would take a tenth of the time of a short call.
        static OF_RETURNED: LazyLock<[Metric; 2]> = LazyLock::new(|| of_end(RETURNED));
        change_running(-1);
        let [runs, seconds] = if self.end == RETURNED { &*OF_RETURNED } else { &of_end(self.end) };
        runs.count(1);
        seconds.record(self.began.elapsed());
    }
}

fn of_end(end: &str) -> [Metric; 2] {
    [RUNS, SECONDS].map(|name| Metric::new(name, &[("end", end)]))
}
