//! The counts of one served guest. They end with the guest, whereas the recorder would keep each series for ever.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::BUCKETS;
use super::process::family;

/// How many functions of a guest have their own label, over all its builds. The author of a plugin chooses their number and names.
const MAX_LABELS: usize = 64;

/// The longest name that is a label.
const MAX_NAME: usize = 128;

/// The label of all further functions, and of unknown ones. No name in WIT has an underscore.
const OTHER: &str = "_other";

/// A guest can choose its status, so those outside the standard share this one.
const OTHER_STATUS: u16 = 600;

#[derive(Clone, Default)]
pub(crate) struct GuestCounts {
    by_status: BTreeMap<u16, u64>,
    /// The responses that took at most each of [`BUCKETS`].
    within: [u64; BUCKETS.len()],
    time: Duration,
    incomplete: BTreeMap<&'static str, u64>,
    /// The functions that were called first.
    functions: BTreeMap<Arc<str>, Calls>,
}

#[derive(Clone, Default)]
struct Calls {
    by_outcome: BTreeMap<&'static str, u64>,
    cpu_time: Duration,
}

impl GuestCounts {
    pub(crate) fn request(&mut self, status: u16, took: Duration) {
        *self.by_status.entry(status.min(OTHER_STATUS)).or_default() += 1;
        self.within.iter_mut().zip(BUCKETS).for_each(|(count, bound)| *count += u64::from(took.as_secs_f64() <= bound));
        self.time += took;
    }

    pub(crate) fn incomplete_response(&mut self, ended_by: &'static str) {
        *self.incomplete.entry(ended_by).or_default() += 1;
    }

    pub(crate) fn call(&mut self, function: Option<&Arc<str>>, outcome: &'static str, cpu_time: Duration) {
        let has_room = self.functions.len() - usize::from(self.functions.contains_key(OTHER)) < MAX_LABELS;
        let label = function.filter(|name| name.len() <= MAX_NAME && (has_room || self.functions.contains_key(*name)));
        let calls = self.functions.entry(label.map_or_else(|| OTHER.into(), Arc::clone)).or_default();
        *calls.by_outcome.entry(outcome).or_default() += 1;
        calls.cpu_time += cpu_time;
    }

    fn statuses(&self) -> impl Iterator<Item = (String, u64)> {
        let label = |status: u16| if status == OTHER_STATUS { "other".to_owned() } else { status.to_string() };
        self.by_status.iter().map(move |(status, count)| (label(*status), *count))
    }

    /// The ends of the names of a histogram's series, with their labels and values.
    fn histogram(&self, guest: &str) -> Vec<(String, String)> {
        let count = self.by_status.values().sum::<u64>();
        let bounds = BUCKETS.iter().map(f64::to_string).zip(self.within).chain([("+Inf".to_owned(), count)]);
        let buckets = bounds.map(|(bound, count)| (format!("_bucket{{{guest},le=\"{bound}\"}}"), count.to_string()));
        let totals = [("_sum", self.time.as_secs_f64().to_string()), ("_count", count.to_string())];
        buckets.chain(totals.map(|(end, value)| (format!("{end}{{{guest}}}"), value))).filter(|_| count > 0).collect()
    }
}

/// Adds their series to a page. Each guest comes with its label.
pub(super) fn append(page: &mut String, guests: &[(String, GuestCounts)]) {
    let requests = guests.iter().flat_map(|(guest, counts)| {
        counts.statuses().map(move |(status, count)| (format!("{{{guest},status=\"{status}\"}}"), count))
    });
    let help = "requests whose response has begun, or whose client has left before that";
    family(page, "bellwether_http_requests_total", "counter", help, requests);
    let times = guests.iter().flat_map(|(guest, counts)| counts.histogram(guest));
    family(page, "bellwether_http_response_seconds", "histogram", "time until a response begins, or its client leaves", times);
    let incomplete = guests.iter().flat_map(|(guest, counts)| {
        counts.incomplete.iter().map(move |(by, count)| (format!("{{{guest},ended_by=\"{by}\"}}"), count))
    });
    let help = "responses that have begun, and that their handler did not complete";
    family(page, "bellwether_http_incomplete_responses_total", "counter", help, incomplete);

    // A name in WIT needs no escape.
    let functions = guests.iter().flat_map(|(guest, counts)| {
        counts.functions.iter().map(move |(function, calls)| (format!("{guest},function=\"{function}\""), calls))
    });
    let calls = functions.clone().flat_map(|(labels, calls)| {
        calls.by_outcome.iter().map(move |(outcome, count)| (format!("{{{labels},outcome=\"{outcome}\"}}"), count))
    });
    family(page, "bellwether_plugin_calls_total", "counter", "answered calls of plugins", calls);
    let times = functions.map(|(labels, calls)| (format!("{{{labels}}}"), calls.cpu_time.as_micros()));
    family(page, "bellwether_plugin_processor_microseconds_total", "counter", "CPU time of those calls", times);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_of_functions_have_a_bound() {
        let mut counts = GuestCounts::default();
        for name in ["f".repeat(MAX_NAME + 1)].into_iter().chain((0..1000).chain([0]).map(|number| format!("f{number}"))) {
            counts.call(Some(&name.into()), "ok", Duration::ZERO);
        }
        let calls = |label: &str| counts.functions[label].by_outcome["ok"];
        assert_eq!((counts.functions.len(), calls("f0"), calls(OTHER)), (MAX_LABELS + 1, 2, 1001 - MAX_LABELS as u64));
    }

    #[test]
    fn buckets_count_all_responses_up_to_their_bound() {
        let (mut counts, mut page) = (GuestCounts::default(), String::new());
        counts.request(200, Duration::from_micros(100));
        counts.request(999, Duration::from_mins(1));
        append(&mut page, &[("guest=\"a\"".to_owned(), counts), ("guest=\"idle\"".to_owned(), GuestCounts::default())]);
        for line in [
            r#"_total{guest="a",status="other"} 1"#,
            r#"_seconds_bucket{guest="a",le="0.000064"} 0"#,
            r#"_seconds_bucket{guest="a",le="33.554432"} 1"#,
            r#"_seconds_bucket{guest="a",le="+Inf"} 2"#,
            r#"_seconds_sum{guest="a"} 60.0001"#,
        ] {
            assert!(page.contains(&format!("{line}\n")) && !page.contains("idle"), "{line}: {page}");
        }
    }
}
