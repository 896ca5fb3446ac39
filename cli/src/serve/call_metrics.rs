//! Counts the calls of plugins by guest, function and outcome.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use bellwether::runtime::PluginErr;
use http::Response;
use metrics::{Unit, counter, describe_counter};
use parking_lot::Mutex;

use super::routes::App;

const CALLS: &str = "bellwether_plugin_calls_total";
const PROCESSOR: &str = "bellwether_plugin_processor_microseconds_total";

/// How many functions of a guest have their own label, over all its builds. The author of a plugin chooses their number and names.
const MAX_LABELS: usize = 64;

/// The longest name that is a label.
const MAX_NAME: usize = 128;

/// The label of all further functions, and of unknown ones. No name in WIT has an underscore.
const OTHER: &str = "_other";

/// The functions of a guest that have a label: those that were called first.
#[derive(Default)]
pub(super) struct FunctionLabels(Mutex<HashSet<Arc<str>>>);

impl FunctionLabels {
    fn of(&self, function: Option<&Arc<str>>) -> Arc<str> {
        let mut labels = self.0.lock();
        match function.filter(|name| name.len() <= MAX_NAME) {
            Some(name) if labels.contains(name) || labels.len() < MAX_LABELS && labels.insert(Arc::clone(name)) => {
                Arc::clone(name)
            }
            _ => OTHER.into(),
        }
    }
}

pub(super) fn describe() {
    describe_counter!(CALLS, Unit::Count, "answered calls of plugins");
    describe_counter!(PROCESSOR, Unit::Microseconds, "CPU time of those calls");
}

pub(super) fn count<B>(app: &App, function: Option<&Arc<str>>, response: &Response<B>, time: Duration) {
    // These are the last words of the types of problem details.
    let outcome = match response.status().as_u16() {
        200 if response.extensions().get::<PluginErr>().is_some() => "err",
        200 => "ok",
        429 | 503 => "refused",
        501 => "not-implemented",
        502 => "platform",
        504 => "timeout",
        500.. => "trap",
        _ => "bad-request",
    };
    let (guest, function) = (&app.name, app.slot.function_labels.of(function));
    counter!(CALLS, "guest" => Arc::clone(guest), "function" => Arc::clone(&function), "outcome" => outcome).increment(1);
    let micros = u64::try_from(time.as_micros()).unwrap_or(u64::MAX);
    counter!(PROCESSOR, "guest" => Arc::clone(guest), "function" => function).increment(micros);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_of_functions_have_a_bound() {
        let labels = FunctionLabels::default();
        let label = |name: &str| labels.of(Some(&name.into())).to_string();
        assert_eq!(label(&"f".repeat(MAX_NAME + 1)), OTHER);
        let all: HashSet<_> = (0..1000).map(|number| label(&format!("f{number}"))).collect();
        assert_eq!((all.len(), label("f0"), label("f999")), (MAX_LABELS + 1, "f0".to_owned(), OTHER.to_owned()));
    }
}
