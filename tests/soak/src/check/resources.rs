//! Memory, threads, file descriptors, connections and subscriptions level off.
//!
//! A resource grows if its lowest value in the last quarter of the run exceeds its median in the second quarter by more than
//! an allowance. This rule needs a run of about four minutes, as the check `soak` has. Such a run finds a leak of four
//! allocations per call, but not a leak of one.

use bellwether_soak_host::protocol::Usage;

use crate::history::{History, StoreUsage};

/// With fewer samples, pools and buffers are still filling after the first quarter.
const MIN_SAMPLES: usize = 100;

/// The name of a resource, where a sample has it, and by how much it may grow.
type Resource<T> = (&'static str, fn(&T) -> u64, u64);

const OF_HOSTS: [Resource<Usage>; 4] = [
    // An instance of the serializer and the buffers of a connection grow once, when they first meet a large value.
    ("memory in KiB", |usage| usage.memory_kib, 48 << 10),
    // moka keeps the keys of removed near copies until it rebuilds its tables. That levels off at about this many blocks.
    ("allocations", |usage| usage.allocations, 1_000),
    ("threads", |usage| usage.threads, 4),
    // The connection for renewals to each of the nine nodes of a cluster is opened at its first use, which can be late.
    ("file descriptors", |usage| usage.descriptors, 9),
];

const OF_SERVERS: [Resource<StoreUsage>; 2] =
    [("subscriptions", |usage| usage.subscriptions, 16), ("connections", |usage| usage.connections, 8)];

/// The use of one resource over time.
pub(crate) struct Series {
    pub(crate) name: String,
    pub(crate) samples: Vec<u64>,
    allowance: u64,
}

impl Series {
    pub(crate) fn is_judged(&self) -> bool {
        self.samples.len() >= MIN_SAMPLES
    }

    /// Work in progress causes peaks, but only a leak raises the lowest value. The first quarter is the warm-up.
    fn growth(&self) -> Option<String> {
        let [_, early, _, late] = quarters(&self.samples);
        let (usual, lowest) = (median(early), *late.iter().min()?);
        (lowest > usual + self.allowance).then(|| format!("{} grew from {usual} to at least {lowest}", self.name))
    }
}

pub(super) fn check(history: &History) -> Vec<String> {
    let mut violations: Vec<_> = series(history).iter().filter(|series| series.is_judged()).filter_map(Series::growth).collect();
    violations.extend(lack_of_samples(history));
    if let Some(channel) = history.idle_channels.first() {
        violations.push(format!("idle hosts stay subscribed to {} channels, such as {channel}", history.idle_channels.len()));
    }
    violations
}

/// Why growth cannot be judged, if the run requires that.
pub(crate) fn lack_of_samples(history: &History) -> Option<String> {
    let fewest = series(history).iter().map(|series| series.samples.len()).min().unwrap_or(0);
    (history.requires_growth_check && fewest < MIN_SAMPLES)
        .then(|| format!("growth cannot be judged from {fewest} samples, and {MIN_SAMPLES} are needed: give more --seconds"))
}

pub(crate) fn series(history: &History) -> Vec<Series> {
    fn of<T>(owner: &str, samples: &[T], (name, read, allowance): Resource<T>) -> Series {
        Series { name: format!("{owner}: {name}"), samples: samples.iter().map(read).collect(), allowance }
    }
    let hosts = history
        .own_hosts()
        .flat_map(|(number, host)| OF_HOSTS.map(|resource| of(&format!("process {number}"), &host.usage, resource)));
    // The figures of servers would include the leaks of another release.
    let servers = OF_SERVERS.into_iter().filter(|_| !history.has_other_release());
    hosts.chain(servers.map(|resource| of("servers", &history.store, resource))).collect()
}

pub(crate) fn quarters(samples: &[u64]) -> [&[u64]; 4] {
    std::array::from_fn(|quarter| &samples[samples.len() * quarter / 4..samples.len() * (quarter + 1) / 4])
}

pub(crate) fn median(samples: &[u64]) -> u64 {
    let mut sorted = samples.to_vec();
    sorted.sort_unstable();
    sorted.get(sorted.len() / 2).copied().unwrap_or(0)
}
