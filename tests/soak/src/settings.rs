//! The configuration of the hosts, and the parts of it that workload and checks rely on.

use std::path::Path;

use bellwether_soak_host::protocol::LEASE_MS;

/// A cache with herd protection, whose entries have tags or are read all the time.
pub(crate) const PAGES: &str = "pages";
/// A cache with near copies.
pub(crate) const PROFILES: &str = "profiles";
/// A cache for large values. They are not compressed, so that all their bytes cross the connection.
pub(crate) const FILES: &str = "files";

/// When entries expire.
pub(crate) const EXPIRE_MS: u64 = 5_000;
/// For how much longer entries of [`PAGES`] are served.
pub(crate) const HERD_MS: u64 = 10_000;

/// How many tags each tenant has. Their number is fixed, because the store remembers a tag for up to two hours.
pub(crate) const TAGS: usize = 16;

/// The sizes of values.
pub(crate) const SMALLEST: usize = 100;
pub(crate) const LARGEST: usize = 4_000_000;

/// The text of the configuration file. Its time limits are for unoptimised code on a busy machine.
pub(crate) fn config(store: &str, serializer: &Path, code_cache: &Path) -> String {
    let [serializer, code_cache] = [serializer, code_cache].map(|path| serde_json::Value::from(path.to_string_lossy()));
    format!(
        r#"version = 1

[store]
url = "{store}"
prefix = "soak:"
connect_timeout = "5s"
response_timeout = "5s"

[cache]
expire = "{EXPIRE_MS}ms"
serializer = "msgpack"
in_metrics = ["{PAGES}", "{PROFILES}", "{FILES}"]

[caches.{PAGES}]
herd = {{ timeout = "{HERD_MS}ms", extend_timeout = "{LEASE_MS}ms" }}

[caches.{PROFILES}]
near = true

[caches.{FILES}]
compressor = "none"

[[stage]]
name = "msgpack"
file = {serializer}
deadline = "30s"
wait = "30s"

[code]
cache = true
directory = {code_cache}
"#
    )
}
