//! Shows in the log and in a metric which encryption keys a process has.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::{Inner, Runtime};
use crate::cache::encryption::{Keyring, PlainEntries};
use crate::cache::{KeyId, metrics};
use crate::telemetry::recorders::{Metric, to_recorders};

const KEYS: &str = "bellwether_encryption_key_info";

/// Recorders never forget a series, and each tenant can have keys.
const MAX_SERIES: usize = 4096;

const PAUSE: Duration = Duration::from_millis(250);

/// With many tenants, the pause is this many times as long as a report takes.
const PAUSE_FACTOR: u32 = 100;

impl Runtime {
    /// Logs the ids of its encryption keys and of its tenants', and sets the gauge `bellwether_encryption_key_info`. The future repeats
    /// that for each change, also while no cache is used, and ends with the runtime. Spawn it once.
    pub fn report_keys(&self) -> impl Future<Output = ()> + Send + use<> {
        to_recorders! {
            describe_gauge!(KEYS, "1 while the process has an encryption key in this role");
        }
        metrics::start_undecryptable();
        let (runtime, mut report) = (Arc::downgrade(&self.inner), KeyReport::default());
        let mut took = report.update(&self.inner);
        async move {
            loop {
                tokio::time::sleep(PAUSE.max(took * PAUSE_FACTOR).min(20 * PAUSE)).await;
                let Some(runtime) = runtime.upgrade() else { return };
                // It reads files.
                let Ok(next) = tokio::task::spawn_blocking(move || (report.update(&runtime), report)).await else { return };
                (took, report) = next;
            }
        }
    }
}

/// The labels `id`, `role` and `plain_entries`.
type Labels = (KeyId, &'static str, &'static str);

#[derive(Default)]
struct KeyReport {
    /// By the owners of the keyrings.
    logged: BTreeSet<(String, Vec<Labels>)>,
    series: BTreeMap<Labels, Metric>,
}

impl KeyReport {
    /// Returns how long it took.
    fn update(&mut self, runtime: &Inner) -> Duration {
        let (began, caches) = (Instant::now(), runtime.caches().clone());
        let of_platform = caches.keyrings().map(|(cache, keyring)| {
            (cache.map_or_else(|| "all caches".to_owned(), |cache| format!("the cache {cache:?}")), labels(keyring))
        });
        let of_tenants = runtime.tenants.all().into_iter().filter(|it| it.account.check_open().is_ok()).filter_map(|tenant| {
            let keys = labels(tenant.policy().keyring.as_ref()?);
            Some((format!("the tenant {:?}", tenant.account.id()), keys))
        });
        let present: BTreeSet<_> = of_platform.chain(of_tenants).collect();
        for (owner, keys) in present.difference(&self.logged) {
            let roles: Vec<_> = keys.iter().map(|(id, role, _)| format!("{id} {role}")).collect();
            let plain_entries = keys.first().map(|(.., plain_entries)| *plain_entries);
            tracing::info!(plain_entries, "the encryption keys of {owner}: {}", roles.join(", "));
        }
        let in_use: BTreeSet<_> = present.iter().flat_map(|(_, keys)| keys).copied().collect();
        for labels @ (id, role, plain_entries) in &in_use {
            if self.series.len() < MAX_SERIES {
                let metric = || Metric::new(KEYS, &[("id", &id.to_string()), ("role", role), ("plain_entries", plain_entries)]);
                self.series.entry(*labels).or_insert_with(metric);
            }
        }
        for (labels, metric) in &self.series {
            metric.set(in_use.contains(labels).into());
        }
        self.logged = present;
        began.elapsed()
    }
}

fn labels(keyring: &Keyring) -> Vec<Labels> {
    let Ok(keys) = keyring.keys() else { return Vec::new() };
    let (first_role, plain_entries) = match keyring.plain_entries {
        PlainEntries::Write => ("decrypts", "write"),
        PlainEntries::Read => ("encrypts", "read"),
        PlainEntries::Refuse => ("encrypts", "refuse"),
    };
    let active = keys.ids().zip(std::iter::once(first_role).chain(std::iter::repeat("decrypts")));
    active.chain(keys.retired_ids().map(|id| (id, "retired"))).map(|(id, role)| (id, role, plain_entries)).collect()
}
