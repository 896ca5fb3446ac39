//! The fields of the configuration file. Their doc comments are the descriptions in the schema, which editors show to users.
//!
//! No type here has `Debug`, because many fields can be secret.

use std::collections::BTreeMap;
use std::num::NonZeroU32;
use std::path::PathBuf;

use schemars::JsonSchema;
use serde::Deserialize;

use super::units::{OrNone, PerPeriod, Size, Time};

/// Only the version. All other fields are ignored.
#[derive(Deserialize)]
pub(super) struct Version {
    pub(super) version: Option<u32>,
}

/// The configuration of bellwether. Relative paths are relative to this file.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(title = "bellwether.toml")]
pub(super) struct File {
    /// The version of this file's format.
    #[serde(rename = "version")]
    pub(super) _version: u32,
    /// The store of locks and cache entries.
    #[serde(default)]
    pub(super) store: Store,
    /// A store for locks alone. It takes `prefix` and `holder` from `[store]`, and nothing else.
    pub(super) lock_store: Option<Store>,
    /// The settings of all locks.
    #[serde(default)]
    pub(super) lock: Lock,
    /// The settings of all caches.
    #[serde(default)]
    pub(super) cache: Cache,
    /// Caches with settings of their own, by name.
    #[serde(default)]
    pub(super) caches: BTreeMap<String, OwnCache>,
    /// Components that provide stages.
    #[serde(default, rename = "stage")]
    pub(super) stages: Vec<Stage>,
    /// What guests without a table in `[guests]` may do and use. Its limits and quotas are also the defaults of those tables.
    #[serde(default)]
    pub(super) guest: Guest,
    /// Guests with settings of their own, by name, for `bellwether run NAME` and for routes. Each is a tenant, unless it names one.
    #[serde(default)]
    pub(super) guests: BTreeMap<String, Guest>,
    /// What the tenants of the admin API may do and use, by the name of their plan. A plan has the settings of a guest, without those
    /// that name a component, a tenant, a prefix or a token.
    #[serde(default)]
    pub(super) plans: BTreeMap<String, Guest>,
    /// The API by which a backend adds tenants and uploads their plugins. By default there is none.
    pub(super) admin: Option<Admin>,
    /// The settings of `bellwether serve`.
    #[serde(default)]
    pub(super) http: Http,
    /// How components are compiled, and where their code is kept.
    #[serde(default)]
    pub(super) code: Code,
    /// The OCI registries from which components may be pulled, by `HOST` or `HOST:PORT`. Those that this file's components name need
    /// no table.
    #[serde(default)]
    pub(super) registries: BTreeMap<String, Registry>,
    /// What appears in metrics.
    #[serde(default)]
    pub(super) metrics: Metrics,
}

#[derive(Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, expecting = "a table")]
pub(super) struct Store {
    /// The address: `memory:` for the memory of this process; `redis://[user:password@]host[:port][/db]` for a single server, or
    /// `rediss://` with TLS; `unix://[user:password@]/path[?db=…]` for its Unix socket;
    /// `redis+sentinel://host[:port],host…/service[/db]` for the primary that Sentinels name; `redis+cluster://host[:port],host…`
    /// for a Redis Cluster. `bellwether serve` needs an address if its guests have locks or caches. Otherwise the default is `memory:`.
    pub(super) url: Option<String>,
    /// The environment variable with the address, instead of `url`. It keeps a password out of this file.
    pub(super) url_env: Option<String>,
    /// The user, if the address names none.
    pub(super) user: Option<String>,
    /// The environment variable with the password, if the address has none. The password is not percent-encoded.
    pub(super) password_env: Option<String>,
    /// The file with the password, if the address has none. It is read at each login, so the password can change.
    pub(super) password_file: Option<PathBuf>,
    /// A program that prints the password, and its arguments. It runs at each login, so the password can change.
    pub(super) password_command: Option<Vec<String>>,
    /// The user for Sentinels.
    pub(super) sentinel_user: Option<String>,
    /// As `password_env`, for Sentinels.
    pub(super) sentinel_password_env: Option<String>,
    /// As `password_file`, for Sentinels.
    pub(super) sentinel_password_file: Option<PathBuf>,
    /// As `password_command`, for Sentinels.
    pub(super) sentinel_password_command: Option<Vec<String>>,
    /// Whether a program can start while its store cannot be reached. By default `serve` can. `run` always can.
    pub(super) lazy: Option<bool>,
    /// Whether to grant locks on a server that may delete them when its memory is full. A second caller can then get a lock that
    /// is held. By default such a server grants none.
    pub(super) allow_lock_eviction: Option<bool>,
    /// The start of the names of all locks and caches in the store.
    pub(super) prefix: Option<String>,
    /// The label of this program as a lock holder, shown by `bellwether locks`: one word of at most 64 characters without `@`.
    /// The default is the host's name and the process id, such as "web-1:4711".
    pub(super) holder: Option<String>,
    /// How long to wait for a connection.
    pub(super) connect_timeout: Option<Time>,
    /// How long to wait for an answer.
    pub(super) response_timeout: Option<Time>,
}

#[derive(Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, expecting = "a table")]
pub(super) struct Lock {
    /// How many of the replicas in service have to confirm each lock: "one", the "majority", "all", or a fixed number, such as
    /// { at-least = 2 }. With "off", a failover can give a held lock to a second holder. A lock of kind quorum needs at least the majority.
    #[serde(default, deserialize_with = "quorum")]
    pub(super) quorum: Option<Quorum>,
}

/// Serde's own errors name no form for a number, and would suggest "one" for "none".
fn quorum<'de, D: serde::Deserializer<'de>>(written: D) -> Result<Option<Quorum>, D::Error> {
    let forms = r#"quorum is "off", "one", "majority", "all", or a number of replicas above 0, as in { at-least = 2 }"#;
    Quorum::deserialize(written).map(Some).map_err(|_| serde::de::Error::custom(forms))
}

#[derive(Clone, Copy, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Quorum {
    Off,
    One,
    Majority,
    All,
    AtLeast(NonZeroU32),
}

#[derive(Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, expecting = "a table")]
pub(super) struct Cache {
    /// Keeps entries apart from those of other versions, for example "2" in a release whose values have another type. "" is no
    /// version.
    pub(super) version: Option<String>,
    /// Herd protection for caches that do not choose their own. When an entry expires, one reader computes the new value,
    /// within `extend_timeout`. The other readers get the old value, for at most `timeout`. By default there is none.
    pub(super) herd: Option<OrNone<Herd>>,
    /// How long entries live that have no expiry of their own. By default a computed value lives for 24 hours, and any other entry
    /// until it is deleted. With "none", computed values stay too.
    pub(super) expire: Option<OrNone<Time>>,
    /// The longest expiry of an entry. A longer one, or none, is shortened to this. By default there is no limit.
    pub(super) max_expire: Option<OrNone<Time>>,
    /// Entries expire earlier by a random part of up to this percentage, so that they do not all expire at once.
    pub(super) jitter: Option<u8>,
    /// How early caches with herd protection refresh entries before they expire, in percent of the theoretical optimum.
    pub(super) refresh_ahead: Option<u16>,
    /// How long after its expiry an old value is still served if computing a new one fails, in caches with herd protection. By
    /// default it is not served.
    pub(super) stale_if_error: Option<OrNone<Time>>,
    /// How long to wait after a failed computation before the next one. By default there is no wait.
    pub(super) failures: Option<OrNone<Time>>,
    /// The identity of caches that do not name one: "default", the name of a `[[stage]]`, or "none".
    pub(super) identity: Option<String>,
    /// The serializer of caches that do not name one: "cbor", "json", "postcard", the name of a `[[stage]]`, or "none".
    pub(super) serializer: Option<String>,
    /// The compressor of caches that do not name one: "zlib", "lz4", the name of a `[[stage]]`, or "none".
    pub(super) compressor: Option<String>,
    /// Smaller values are stored uncompressed, which takes more memory and less time. For a compressor that is not built in, the
    /// cache's own table has to give both settings.
    pub(super) compress_from: Option<Size>,
    /// Whether a caller in Rust gets its computed value while that is being stored. Guests always wait for the store.
    pub(super) fill_in_background: Option<bool>,
    /// Whether this process keeps local copies of the entries that it reads. The store reports changes, so a copy can be out of
    /// date for a moment after another process has written; see `bellwether::cache::NearLimits`.
    pub(super) near: Option<bool>,
    /// The total size of all local copies.
    pub(super) near_size: Option<Size>,
    /// The highest age of a local copy, even if the store reports no change.
    pub(super) near_age: Option<Time>,
    /// Whether to compute values while the store cannot be reached: once at a time in each process, and without storing them.
    /// Otherwise readers get the store's error.
    pub(super) compute_without_store: Option<bool>,
    /// Whether an entry that cannot be read is computed again and replaced. Otherwise readers with a computation get the error,
    /// too.
    pub(super) replace_unreadable: Option<bool>,
    /// How old a local copy can be that is served while the store cannot be reached. "0ms" allows no older copies than usual,
    /// "5m" those of the last five minutes.
    pub(super) stale_copies: Option<Time>,
    /// How long a reader waits for a refresh in the background (`Cache::get_or_refresh_with`) before it gets the old value.
    pub(super) soft_timeout: Option<Time>,
    /// How long a refresh in the background can take.
    pub(super) refresh_timeout: Option<Time>,
    /// How long a reader waits for another one's computation, before it computes the value for its own process. By default there is no limit.
    pub(super) max_wait: Option<OrNone<Time>>,
    /// How long an update waits for its turn and begins new attempts.
    pub(super) update_timeout: Option<Time>,
    /// Earlier serializers whose entries are still read. New entries are written with `serializer`.
    #[serde(default)]
    pub(super) reads_serializers: Vec<String>,
    /// Earlier compressors whose entries are still read. New entries are written with `compressor`.
    #[serde(default)]
    pub(super) reads_compressors: Vec<String>,
    /// The envelope around the payload of each entry: "standard", or "none", so that other programs can read and write entries
    /// directly. Without it there is no herd protection, and every value is compressed.
    pub(super) envelope: Option<Envelope>,
    /// The keys that encrypt values, or "none". By default values are not encrypted.
    pub(super) encryption: Option<OrNone<Encryption>>,
    /// The settings that caches cannot override.
    #[serde(default)]
    pub(super) pin: Vec<Part>,
    /// The largest key of an entry.
    pub(super) max_key: Option<Size>,
    /// The largest content of an entry.
    pub(super) max_content: Option<Size>,
    /// The largest value of an entry.
    pub(super) max_value: Option<Size>,
    /// The most entries in one call.
    pub(super) max_batch: Option<usize>,
    /// The total size of the values in one call.
    pub(super) max_batch_bytes: Option<Size>,
    /// The caches whose names appear in metrics. All others appear as `other`.
    #[serde(default)]
    pub(super) in_metrics: Vec<String>,
}

/// The settings of one cache. Those that are left out come from `[cache]`; "none" turns off a time or `herd`.
#[derive(Clone, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, expecting = "a table")]
pub(super) struct OwnCache {
    pub(super) version: Option<String>,
    pub(super) herd: Option<OrNone<Herd>>,
    pub(super) expire: Option<OrNone<Time>>,
    pub(super) max_expire: Option<OrNone<Time>>,
    pub(super) max_wait: Option<OrNone<Time>>,
    pub(super) jitter: Option<u8>,
    pub(super) refresh_ahead: Option<u16>,
    pub(super) stale_if_error: Option<OrNone<Time>>,
    pub(super) failures: Option<OrNone<Time>>,
    pub(super) identity: Option<String>,
    pub(super) serializer: Option<String>,
    pub(super) compressor: Option<String>,
    pub(super) compress_from: Option<Size>,
    pub(super) fill_in_background: Option<bool>,
    pub(super) near: Option<bool>,
    pub(super) reads_serializers: Option<Vec<String>>,
    pub(super) reads_compressors: Option<Vec<String>>,
    pub(super) envelope: Option<Envelope>,
    pub(super) encryption: Option<OrNone<Encryption>>,
    pub(super) pin: Option<Vec<Part>>,
    /// The rate of this cache's rate limiters, unless they are opened with their own.
    pub(super) rate: Option<Rate>,
    /// The starts of the keys that this cache shares with another program. Its keys are then only the prefix of the store and the text
    /// of the identity. No lock's name can begin with one of them. Needs `envelope = "none"`.
    #[serde(default)]
    pub(super) key_prefixes: Vec<String>,
    /// Whether payloads without an envelope are compressed only sometimes. One that cannot be decompressed is read as it is.
    #[serde(default)]
    pub(super) optional_compression: bool,
}

#[derive(Clone, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, expecting = "a table with `key_file` or `key_env`")]
pub(super) struct Encryption {
    /// The file with the keys, as `bellwether cache new-key` creates it. A change of that file applies within a second.
    pub(super) key_file: Option<PathBuf>,
    /// The environment variable with the keys, instead of a file.
    pub(super) key_env: Option<String>,
    /// What happens to entries that are not encrypted: "refuse" them, "read" them, or also "write" them in the place of encrypted ones.
    pub(super) plain_entries: Option<PlainEntries>,
}

#[derive(Clone, Copy, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub(super) enum PlainEntries {
    Write,
    Read,
    Refuse,
}

#[derive(Clone, Copy, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, expecting = "a table such as `{ timeout = \"1m\", extend_timeout = \"10s\" }`")]
pub(super) struct Herd {
    /// How long readers get the old value after an entry has expired.
    pub(super) timeout: Time,
    /// How long one reader has to compute the new value.
    pub(super) extend_timeout: Time,
}

#[derive(Clone, Copy, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, expecting = "a table such as `{ count = 5, period = \"1m\" }`")]
pub(super) struct Rate {
    /// How many units a key gains in each period.
    pub(super) count: u32,
    /// The length of that period.
    pub(super) period: Time,
    /// How many units a key can save. By default as many as `count`.
    pub(super) capacity: Option<u32>,
}

#[derive(Clone, Copy, PartialEq, Eq, Deserialize, JsonSchema)]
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
    Rate,
}

#[derive(Clone, Copy, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub(super) enum Envelope {
    Standard,
    None,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, expecting = "a table")]
pub(super) struct Stage {
    /// The name of its stages. It provides one for each kind that it exports.
    pub(super) name: String,
    /// The file of the component, or `oci://REGISTRY/NAME:TAG`.
    pub(super) file: PathBuf,
    /// The digest of the component, as `sha256sum` prints it. Another component is refused.
    pub(super) sha256: Option<String>,
    /// The only tenant that has this stage. Its quotas then apply to the stage. By default all guests have it.
    pub(super) tenant: Option<String>,
    /// Whether the caches of that tenant use this stage if they choose none.
    #[serde(default)]
    pub(super) by_default: bool,
    /// How long one call can take.
    pub(super) deadline: Option<Time>,
    /// How long a call can wait for a free instance.
    pub(super) wait: Option<Time>,
    /// The memory of one instance.
    pub(super) memory: Option<Size>,
    /// The size of the output of one call.
    pub(super) output: Option<Size>,
    /// The number of instances, which is also the number of parallel calls.
    pub(super) instances: Option<usize>,
    /// Whether each call gets a new instance, so that no call can leave anything behind for the next.
    pub(super) fresh: Option<bool>,
    /// Whether all guests use the same instances. Only for a stage that you trust: it could put what it remembers of one guest
    /// into the entries of another.
    #[serde(default)]
    pub(super) shared: bool,
    /// The name of the format that it writes. Builds with the same name read each other's entries. By default each build has its
    /// own.
    pub(super) format: Option<String>,
    /// What it needs besides values, by name: texts, whole numbers, or `{ file = "…" }` for the bytes of a file. They are part of its format.
    #[serde(default)]
    pub(super) settings: BTreeMap<String, Setting>,
}

/// A setting of a stage. The stage gets a number or a truth value as text.
#[derive(Deserialize, JsonSchema)]
#[serde(untagged, deny_unknown_fields, expecting = "a setting is a text, a whole number, true, false, or `{ file = \"…\" }`")]
pub(super) enum Setting {
    Text(String),
    Integer(i64),
    Boolean(bool),
    File { file: PathBuf },
}

/// A text, or the file or the environment variable that has it.
#[derive(Deserialize, JsonSchema)]
#[serde(untagged, deny_unknown_fields, expecting = "expected a string in quotes, `{ file = \"…\" }` or `{ env = \"…\" }`")]
pub(super) enum GuestValue {
    Text(String),
    File { file: PathBuf },
    Variable { env: String },
}

/// What a guest may do and use. A table of `[guests]` inherits the limits and quotas of `[guest]`, and "none" lifts one
/// that has no default. It inherits no grants, no secrets and no `reuse`.
#[derive(Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, expecting = "a table")]
pub(super) struct Guest {
    /// The file of the component, or `oci://REGISTRY/NAME:TAG`.
    pub(super) component: Option<PathBuf>,
    /// The digest of the component, as `sha256sum` prints it. Another component is refused.
    pub(super) sha256: Option<String>,
    /// Its tenant; by default its own name. The guests of one tenant share `prefix`, `shared_prefix`, `encryption` and `quotas`, which
    /// the guest with the tenant's name gives to the others.
    pub(super) tenant: Option<String>,
    /// The start of the names of its locks and caches, after the `prefix` of the store. If several guests have locks or caches, each
    /// needs a prefix that is not the start of another's.
    pub(super) prefix: Option<String>,
    /// Whether its prefix can be missing, or overlap those of other guests that allow it. Such guests can use each other's locks and
    /// entries.
    pub(super) shared_prefix: Option<bool>,
    /// The bearer token that clients of `bellwether serve` need for this guest: `{ file = "…" }` or `{ env = "…" }`. The secret can have
    /// several tokens, each on a line. A line that begins with `#` is a comment. No two tenants can have the same token. By default clients need none.
    pub(super) token: Option<GuestValue>,
    /// The WIT of the world that a served plugin has to fit. That world then decides the API. By default the plugin's own does.
    pub(super) world: Option<PathBuf>,
    /// Which world of that package is meant, if it has several.
    pub(super) world_name: Option<String>,
    /// The backend that answers the imports of that world. By default a plugin that imports a function of its platform is refused.
    pub(super) imports: Option<Imports>,
    /// The locks that a guest may open, as patterns: `*` matches any number of characters, `?` any single one, `[abc]` one of a
    /// set. By default none.
    #[serde(default)]
    pub(super) locks: Vec<String>,
    /// The lock classes that a guest may use, of those that the embedding program has registered.
    #[serde(default)]
    pub(super) lock_classes: Vec<String>,
    /// The caches that a guest may open, as patterns like those of `locks`. By default none.
    #[serde(default)]
    pub(super) caches: Vec<String>,
    /// Whether a guest may use the whole network.
    #[serde(default)]
    pub(super) network: bool,
    /// The hosts to which a guest may connect without `network`, each with a port or `*`, for example
    /// `["api.example.com:443", "10.0.0.7:*", "*.example.com:443"]`. A pattern reaches only public addresses, so `"*:*"` is the
    /// public internet.
    #[serde(default)]
    pub(super) allow: Vec<String>,
    /// The environment variables of a guest. A secret can be `{ file = "…" }` or `{ env = "…" }`.
    #[serde(default)]
    pub(super) env: BTreeMap<String, GuestValue>,
    /// The values that a guest reads through `wasi:config`. A secret can be `{ file = "…" }` or `{ env = "…" }`.
    #[serde(default)]
    pub(super) config: BTreeMap<String, GuestValue>,
    /// The directories that a guest can access. By default there are none.
    #[serde(default, rename = "directory")]
    pub(super) directories: Vec<Directory>,
    /// How long a guest can run. By default there is no limit.
    pub(super) deadline: Option<OrNone<Time>>,
    /// How long one run or request can compute. By default there is no limit.
    pub(super) processor_time: Option<OrNone<Time>>,
    /// How long an HTTP handler can go on after its client has left. By default it is cancelled at once.
    pub(super) disconnect_grace: Option<Time>,
    /// The memory of a guest. What it reads from caches can take as much memory of the host again.
    pub(super) memory: Option<Size>,
    /// The number of elements in the tables of a guest.
    pub(super) table: Option<u64>,
    /// The size of the arguments of one call.
    pub(super) call_bytes: Option<Size>,
    /// How many locks, guards, caches and vacancies a guest can have open at once.
    pub(super) resources: Option<u64>,
    /// How many pending calls a guest can have at once.
    pub(super) calls: Option<u64>,
    /// The total size of the arguments of a guest's pending calls.
    pub(super) bytes: Option<Size>,
    /// What a run can print within a day.
    pub(super) output: Option<Size>,
    /// What a run can write to caches within a day: keys, and values as they are stored. By default there is no limit.
    pub(super) write_bytes: Option<OrNone<Size>>,
    /// How many different lock names a run can use within a day. The store keeps something of each for five minutes.
    pub(super) lock_names: Option<u64>,
    /// The longest lease of a lock. A lock without a lease gets this one, and is renewed.
    pub(super) max_lease: Option<Time>,
    /// The shortest pause between two attempts while a guest waits for a lock. A shorter one counts as this.
    pub(super) min_retry: Option<Time>,
    /// How many HTTP requests or plugin calls an instance serves, one after the other. More than 1 is faster, but a request can
    /// then find in memory what earlier ones have left there.
    #[schemars(range(min = 1))]
    pub(super) reuse: Option<u32>,
    /// The keys that encrypt the values of this guest, in the place of those of `[cache]` and `[caches]`. With "none" it has no
    /// keys of its own.
    pub(super) encryption: Option<OrNone<Encryption>>,
    /// What all runs and HTTP requests of a guest can use together, in each process.
    #[serde(default)]
    pub(super) quotas: Quotas,
}

impl Guest {
    /// The settings that a plan cannot have, and whether each is given.
    pub(super) fn tenant_settings(&self) -> [(&'static str, bool); 6] {
        [
            ("component", self.component.is_some()),
            ("sha256", self.sha256.is_some()),
            ("tenant", self.tenant.is_some()),
            ("prefix", self.prefix.is_some()),
            ("shared_prefix", self.shared_prefix.is_some()),
            ("token", self.token.is_some()),
        ]
    }

    /// The same for `[guest]`.
    pub(super) fn named_settings(&self) -> impl Iterator<Item = (&'static str, bool)> {
        let of_plugins =
            [("world", self.world.is_some()), ("imports", self.imports.is_some()), ("world_name", self.world_name.is_some())];
        self.tenant_settings().into_iter().chain(of_plugins)
    }
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, expecting = "a table with `url`")]
pub(super) struct Imports {
    /// Its address: `http://HOST:PORT`, with a path if the functions are below one, or `unix:PATH` for a Unix socket.
    pub(super) url: String,
    /// The bearer token of each request: `{ file = "…" }` or `{ env = "…" }`. Of several lines, the first counts.
    pub(super) token: Option<GuestValue>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, expecting = "a table")]
pub(super) struct Admin {
    /// Its address: `HOST:PORT`, or `unix:PATH` for a Unix socket.
    pub(super) listen: String,
    /// The bearer token that its clients need: `{ file = "…" }` or `{ env = "…" }`. Only a Unix socket can do without.
    pub(super) token: Option<GuestValue>,
    /// Where it keeps its tenants and their builds, in a folder `bellwether-tenants`. Each process needs a directory of its own.
    pub(super) directory: PathBuf,
}

#[derive(Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, expecting = "a table")]
pub(super) struct Quotas {
    /// What it can write to caches in each period. By default there is no limit.
    pub(super) write_bytes: Option<OrNone<PerPeriod<Size>>>,
    /// Its requests to the store in each period. By default there is no limit.
    pub(super) requests: Option<OrNone<PerPeriod<u64>>>,
    /// Its cache requests at once. Further ones wait. By default 32 for each of its `cores`, or else 64.
    pub(super) requests_at_once: Option<usize>,
    /// Its processor time in each period. Calls end when it is spent. By default there is no limit.
    pub(super) processor_time: Option<OrNone<PerPeriod<Time>>>,
    /// How many cores it can keep busy. It is slowed down to that. By default there is no limit.
    pub(super) cores: Option<OrNone<f64>>,
    /// The memory of all its instances together, including those of stages. By default there is no limit.
    pub(super) memory: Option<OrNone<Size>>,
    /// How many runs and HTTP requests it can have at once. By default there is no limit.
    pub(super) calls: Option<OrNone<usize>>,
    /// How long a further one waits for its turn. Then it fails; an HTTP request gets the status 429.
    pub(super) wait: Option<Time>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, expecting = "a table")]
pub(super) struct Directory {
    /// The path on the host.
    pub(super) host: PathBuf,
    /// The path that the guest sees.
    pub(super) guest: String,
    /// Whether the guest may write there.
    #[serde(default)]
    pub(super) write: bool,
}

#[derive(Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, expecting = "a table")]
pub(super) struct Http {
    /// The address that `bellwether serve` listens on: `HOST:PORT`, or `unix:PATH` for a Unix socket.
    pub(super) listen: Option<String>,
    /// Whether plugins without a `token` are served beyond loopback.
    #[serde(default)]
    pub(super) allow_anonymous: bool,
    /// How long a handler can take until its response begins.
    pub(super) timeout: Option<Time>,
    /// The largest body of a request.
    pub(super) max_body: Option<Size>,
    /// How many requests one guest handles at once. Others wait for a second, and then get the status 503.
    pub(super) concurrency: Option<usize>,
    /// How long a client can stand still before its connection is closed.
    pub(super) idle_timeout: Option<Time>,
    /// How long the server goes on accepting connections after SIGTERM, while `/ready` tells load balancers to send no more.
    pub(super) shutdown_delay: Option<Time>,
    /// The addresses or networks of the proxies whose `X-Forwarded-For` and `X-Forwarded-Proto` are believed. By default none.
    #[serde(default)]
    pub(super) trusted_proxies: Vec<String>,
    /// The settings of HTTP caches, by name.
    #[serde(default)]
    pub(super) caches: BTreeMap<String, HttpCache>,
    /// Which guest answers which requests. The most specific host wins, then the longest path.
    #[serde(default, rename = "route")]
    pub(super) routes: Vec<Route>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, expecting = "a table")]
pub(super) struct HttpCache {
    /// The largest body that is stored.
    pub(super) max_body: Option<Size>,
    /// How long a request waits for the response to another one, and how long that goes on without its client.
    pub(super) max_wait: Option<Time>,
    /// Whether this process keeps copies of the responses that it serves.
    pub(super) near: Option<bool>,
    /// Whether a client's reload reaches the handler while a response is fresh.
    pub(super) client_refresh: Option<bool>,
    /// Whether responses have the header `Cache-Status`.
    pub(super) cache_status: Option<bool>,
    /// The query parameters that do not change a response. A name that ends in `*` stands for all that begin so.
    #[serde(default)]
    pub(super) ignore_parameters: Vec<String>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, expecting = "a table")]
pub(super) struct Route {
    /// The host of the requests, or `*.example.com` for all hosts below that. By default any.
    pub(super) host: Option<String>,
    /// The path of the requests, with all paths below it. By default any.
    pub(super) path: Option<String>,
    /// The guest that answers, by its name in `[guests]`.
    pub(super) guest: String,
    /// Whether the guest is a plugin, whose functions are called with JSON. By default it is an HTTP handler.
    #[serde(default)]
    pub(super) plugin: bool,
    /// The cache that keeps the responses, as their headers say. By default there is none.
    pub(super) cache: Option<String>,
}

#[derive(Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, expecting = "a table")]
pub(super) struct Code {
    /// Whether to keep compiled code between starts.
    pub(super) cache: Option<bool>,
    /// Where to keep compiled code, in a folder `bellwether-code`. The default is the user's cache directory.
    pub(super) directory: Option<PathBuf>,
    /// How much compiled code is kept. What was not used for the longest time is deleted first.
    pub(super) cache_size: Option<Size>,
    /// The largest component.
    pub(super) max_size: Option<Size>,
    /// The processor time that compiling one component can take, on all cores together.
    pub(super) compile_time: Option<Time>,
    /// The memory that compiling one component can take.
    pub(super) compile_memory: Option<Size>,
    /// How long one pull from a registry, or one push, can take.
    pub(super) transfer_time: Option<Time>,
    /// How much memory `serve` keeps ready for guests in Python and TypeScript, so that their calls are faster. Each 8 MiB serve one
    /// call at a time.
    pub(super) interpreter_pool: Option<Size>,
    /// Whether guests are loaded even if they import what this host does not have. They trap if they call it.
    #[serde(default)]
    pub(super) trap_unknown_imports: bool,
    /// Whether components can have the type `map<K, V>`. Wasmtime does not yet call it fit for untrusted code.
    #[serde(default)]
    pub(super) maps: bool,
    /// Whether components can use the instructions for 128-bit integers. Wasmtime does not yet call them fit for untrusted code.
    #[serde(default)]
    pub(super) wide_arithmetic: bool,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, expecting = "a table")]
pub(super) struct Registry {
    /// Whether it is reached without TLS. By default that is so only on loopback.
    pub(super) plain_http: Option<bool>,
    /// The user. Without one, the program `bellwether` uses the credentials of `docker login`.
    pub(super) user: Option<String>,
    /// The environment variable with the user's password or access token.
    pub(super) password_env: Option<String>,
    /// The file with it, instead of `password_env`. It is read for each transfer, so the password can change.
    pub(super) password_file: Option<PathBuf>,
}

#[derive(Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, expecting = "a table")]
pub(super) struct Metrics {
    /// How many tenants have their usage in metrics under their own name. All others appear as `other`.
    /// 0 turns these metrics off.
    #[serde(default)]
    pub(super) tenants: usize,
}
