//! The series that describe the process at the moment of a scrape.
//!
//! They do not pass through the recorder. Its counters have no fractions, and it would keep former builds and guests.

use std::fmt::{Display, Write as _};
use std::sync::{Arc, LazyLock};

use bellwether::runtime::ComponentDigest;
use metrics_exporter_prometheus::formatting::sanitize_label_value;
use parking_lot::Mutex;

use super::{GuestCounts, exact_labels, guest_counts};

/// The guests that have routes, by their names.
pub(crate) type GuestStates = std::collections::BTreeMap<Arc<str>, GuestState>;

pub(crate) struct GuestState {
    /// That of the build that it serves.
    pub(crate) digest: Option<ComponentDigest>,
    /// Whether its last load has failed.
    pub(crate) has_failed: bool,
    pub(crate) counts: GuestCounts,
}

/// The requests that have reached no guest.
pub(crate) static WITHOUT_ROUTE: LazyLock<Arc<Mutex<GuestCounts>>> = LazyLock::new(Arc::default);

/// Adds the series to a page of metrics.
pub(super) fn append(page: &mut String, guests: GuestStates) {
    let process = metrics_process::collector::collect();
    let seconds = process.cpu_seconds_total.map(|seconds| ("", seconds));
    family(page, "process_cpu_seconds_total", "counter", "processor time in the program and in the system", seconds);
    // The collector gives 0 for no limit.
    let limit = |limit: Option<u64>| limit.filter(|limit| *limit > 0);
    for (name, help, value) in [
        ("process_open_fds", "open file descriptors", process.open_fds),
        ("process_max_fds", "the limit of open file descriptors", limit(process.max_fds)),
        ("process_resident_memory_bytes", "memory in use", process.resident_memory_bytes),
        ("process_virtual_memory_bytes", "address space in use", process.virtual_memory_bytes),
        ("process_virtual_memory_max_bytes", "the limit of address space", limit(process.virtual_memory_max_bytes)),
        ("process_start_time_seconds", "the start of the process in Unix time", process.start_time_seconds),
        ("process_threads", "threads", process.threads),
    ] {
        family(page, name, "gauge", help, value.map(|value| ("", value)));
    }
    let version = concat!("{version=\"", env!("CARGO_PKG_VERSION"), "\"}");
    family(page, "bellwether_build_info", "gauge", "the version of the program", [(version, 1)]);
    let label = |name: &str| format!("guest=\"{}\"", sanitize_label_value(&exact_labels::for_exporter(name)));
    let builds =
        guests.iter().filter_map(|(name, it)| Some((format!("{{{},digest=\"sha256:{}\"}}", label(name), it.digest?), 1)));
    family(page, "bellwether_guest_info", "gauge", "the build that new requests get", builds);
    let loads = guests.iter().map(|(name, it)| (format!("{{{}}}", label(name)), u8::from(!it.has_failed)));
    family(page, "bellwether_guest_last_load_successful", "gauge", "0 if a guest has its former build or none", loads);
    let counts = guests.into_iter().map(|(name, it)| (label(&name), it.counts));
    guest_counts::append(page, &counts.chain([(label(""), WITHOUT_ROUTE.lock().clone())]).collect::<Vec<_>>());
}

/// Each series has its labels in braces, and its value.
pub(super) fn family(
    page: &mut String,
    name: &str,
    kind: &str,
    help: &str,
    series: impl IntoIterator<Item = (impl Display, impl Display)>,
) {
    // Writing to a string cannot fail.
    for (index, (labels, value)) in series.into_iter().enumerate() {
        if index == 0 {
            let _ = writeln!(page, "# HELP {name} {help}\n# TYPE {name} {kind}");
        }
        let _ = writeln!(page, "{name}{labels} {value}");
    }
}
