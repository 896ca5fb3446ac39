//! The fields of the configuration file. `sample.toml` explains them.

use std::collections::BTreeMap;
use std::num::NonZeroU32;
use std::path::PathBuf;

use serde::Deserialize;

use super::units::{OrNone, Size, Time};

/// Only the version. All other fields are ignored.
#[derive(Debug, Deserialize)]
pub(super) struct Version {
    pub(super) version: Option<u32>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct File {
    #[serde(rename = "version")]
    pub(super) _version: u32,
    #[serde(default)]
    pub(super) store: Store,
    #[serde(default)]
    pub(super) lock: Lock,
    #[serde(default)]
    pub(super) cache: Cache,
    #[serde(default)]
    pub(super) caches: BTreeMap<String, OwnCache>,
    #[serde(default, rename = "stage")]
    pub(super) stages: Vec<Stage>,
    #[serde(default)]
    pub(super) guest: Guest,
    #[serde(default)]
    pub(super) guests: BTreeMap<String, Guest>,
    #[serde(default)]
    pub(super) http: Http,
    #[serde(default)]
    pub(super) code: Code,
}

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Store {
    pub(super) url: Option<String>,
    pub(super) url_env: Option<String>,
    pub(super) user: Option<String>,
    pub(super) password_env: Option<String>,
    pub(super) password_file: Option<PathBuf>,
    pub(super) password_command: Option<Vec<String>>,
    pub(super) sentinel_user: Option<String>,
    pub(super) sentinel_password_env: Option<String>,
    pub(super) sentinel_password_file: Option<PathBuf>,
    pub(super) sentinel_password_command: Option<Vec<String>>,
    #[serde(default)]
    pub(super) lazy: bool,
    pub(super) prefix: Option<String>,
    pub(super) holder: Option<String>,
    pub(super) connect_timeout: Option<Time>,
    pub(super) response_timeout: Option<Time>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Lock {
    pub(super) quorum: Option<Quorum>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Quorum {
    Majority,
    All,
    AtLeast(NonZeroU32),
}

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Cache {
    pub(super) version: Option<String>,
    pub(super) herd: Option<OrNone<Herd>>,
    pub(super) expire: Option<OrNone<Time>>,
    pub(super) jitter: Option<u8>,
    pub(super) refresh_ahead: Option<u16>,
    pub(super) stale_if_error: Option<OrNone<Time>>,
    pub(super) failures: Option<OrNone<Time>>,
    pub(super) identity: Option<String>,
    pub(super) serializer: Option<String>,
    pub(super) compressor: Option<String>,
    pub(super) near: Option<bool>,
    pub(super) near_size: Option<Size>,
    pub(super) near_age: Option<Time>,
    pub(super) compute_without_store: Option<bool>,
    pub(super) replace_unreadable: Option<bool>,
    pub(super) stale_copies: Option<Time>,
    pub(super) soft_timeout: Option<Time>,
    pub(super) refresh_timeout: Option<Time>,
    #[serde(default)]
    pub(super) reads_serializers: Vec<String>,
    #[serde(default)]
    pub(super) reads_compressors: Vec<String>,
    pub(super) envelope: Option<Envelope>,
    #[serde(default)]
    pub(super) pin: Vec<Part>,
    pub(super) max_key: Option<Size>,
    pub(super) max_content: Option<Size>,
    pub(super) max_value: Option<Size>,
    pub(super) max_batch: Option<usize>,
    pub(super) max_batch_bytes: Option<Size>,
    #[serde(default)]
    pub(super) in_metrics: Vec<String>,
}

/// A table of `[caches]`: those settings of `[cache]` that one cache can have for itself.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(deny_unknown_fields, expecting = "a table")]
pub(super) struct OwnCache {
    pub(super) version: Option<String>,
    pub(super) herd: Option<OrNone<Herd>>,
    pub(super) expire: Option<OrNone<Time>>,
    pub(super) jitter: Option<u8>,
    pub(super) refresh_ahead: Option<u16>,
    pub(super) stale_if_error: Option<OrNone<Time>>,
    pub(super) failures: Option<OrNone<Time>>,
    pub(super) identity: Option<String>,
    pub(super) serializer: Option<String>,
    pub(super) compressor: Option<String>,
    pub(super) near: Option<bool>,
    pub(super) reads_serializers: Option<Vec<String>>,
    pub(super) reads_compressors: Option<Vec<String>>,
    pub(super) envelope: Option<Envelope>,
    pub(super) pin: Option<Vec<Part>>,
}

#[derive(Debug, Clone, Copy, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Herd {
    pub(super) timeout: Time,
    pub(super) extend_timeout: Time,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Part {
    Herd,
    Expire,
    Near,
    Identity,
    Serializer,
    Compressor,
    ReadsSerializers,
    ReadsCompressors,
    Envelope,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Envelope {
    Standard,
    None,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Stage {
    pub(super) name: String,
    pub(super) file: PathBuf,
    pub(super) deadline: Option<Time>,
    pub(super) wait: Option<Time>,
    pub(super) memory: Option<Size>,
    pub(super) output: Option<Size>,
    pub(super) instances: Option<usize>,
    pub(super) fresh: Option<bool>,
    #[serde(default)]
    pub(super) shared: bool,
    pub(super) format: Option<String>,
}

/// `[guest]`, or a table of `[guests]`. Only the latter can have the first three settings.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, expecting = "a table")]
pub(super) struct Guest {
    pub(super) component: Option<PathBuf>,
    pub(super) sha256: Option<String>,
    pub(super) prefix: Option<String>,
    #[serde(default)]
    pub(super) locks: Vec<String>,
    #[serde(default)]
    pub(super) lock_classes: Vec<String>,
    #[serde(default)]
    pub(super) caches: Vec<String>,
    #[serde(default)]
    pub(super) network: bool,
    #[serde(default)]
    pub(super) allow: Vec<String>,
    #[serde(default)]
    pub(super) env: BTreeMap<String, String>,
    #[serde(default, rename = "directory")]
    pub(super) directories: Vec<Directory>,
    pub(super) deadline: Option<Time>,
    pub(super) memory: Option<Size>,
    pub(super) table: Option<u64>,
    pub(super) call_bytes: Option<Size>,
    pub(super) resources: Option<u64>,
    pub(super) calls: Option<u64>,
    pub(super) bytes: Option<Size>,
    pub(super) output: Option<Size>,
    pub(super) write_bytes: Option<Size>,
    pub(super) lock_names: Option<u64>,
    pub(super) max_lease: Option<Time>,
    pub(super) min_retry: Option<Time>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Directory {
    pub(super) host: PathBuf,
    pub(super) guest: String,
    #[serde(default)]
    pub(super) write: bool,
}

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Http {
    pub(super) listen: Option<String>,
    pub(super) timeout: Option<Time>,
    pub(super) max_body: Option<Size>,
    pub(super) concurrency: Option<usize>,
    #[serde(default, rename = "route")]
    pub(super) routes: Vec<Route>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Route {
    pub(super) host: Option<String>,
    pub(super) path: Option<String>,
    pub(super) guest: String,
    pub(super) cache: Option<String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Code {
    pub(super) cache: Option<bool>,
    pub(super) directory: Option<PathBuf>,
}
