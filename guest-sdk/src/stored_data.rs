//! What this SDK stored in each release still opens, and it stores the same as in the last release.
//!
//! The fixtures are in `tests/stored/` of the repository, whose README has the format. The values below never change.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{Debug, Write as _};
use std::fs;
use std::io::Write as _;
use std::net::Ipv4Addr;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use bellwether::cache::EnvelopeChoice;
use bellwether::stage::{Identity, MaybeReady, Stages};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::testing::{Host, block_on};
use crate::{Cache, CacheOptions, StageChoice};

const FOLDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/stored/rust-sdk");

/// How the store's keys of all entries begin.
const KEYS: &str = "cache:shop:";

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
enum Payment {
    Cash,
    Card { digits: u16 },
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Order<T> {
    id: u64,
    #[serde(flatten)]
    details: Option<Details<T>>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Details<T> {
    items: T,
}

#[derive(Clone, Copy, PartialEq)]
enum Step {
    Write,
    Read,
}

/// Each value is also the content of its entry, so its key is derived from it.
fn value<T: Clone + Debug + PartialEq + Serialize + DeserializeOwned>(step: Step, serializer: &str, value: &T) {
    let options = CacheOptions::default().serializer(serializer).compressor(StageChoice::None);
    let cache = Cache::open_with("shop", options).unwrap().with_content(value).unwrap();
    if step == Step::Write {
        assert_eq!(&block_on(cache.get_or_insert_with(serializer, async || value.clone())).unwrap(), value);
    }
    assert_eq!(block_on(cache.get(serializer)).unwrap().as_ref(), Some(value), "under {serializer}");
}

fn values(step: Step) {
    for serializer in ["cbor", "json", "postcard"] {
        value(step, serializer, &None::<u8>);
        value(step, serializer, &vec![("tea".to_owned(), u64::MAX, i64::MIN, 0.1_f32, 'é')]);
        value(step, serializer, &[Payment::Cash, Payment::Card { digits: 7 }]);
        value(step, serializer, &(BTreeSet::from([1, 2]), Duration::from_millis(1500), Ipv4Addr::LOCALHOST));
        value(step, serializer, &Order { id: 1, details: Some(Details { items: BTreeMap::from([("7".to_owned(), 1)]) }) });
        value(step, serializer, &Order::<u8> { id: 1, details: None });
    }
    for serializer in ["cbor", "postcard"] {
        value(step, serializer, &(u128::MAX, f64::INFINITY));
        value(step, serializer, &BTreeMap::from([((1, 2), 3)]));
        value(step, serializer, &Order { id: 1, details: Some(Details { items: BTreeMap::from([(7, 1)]) }) });
    }
}

/// The test's host as a cache that changes neither keys nor bytes.
fn raw_entries() -> bellwether::Cache {
    #[derive(Debug)]
    struct Unchanged;

    impl Identity for Unchanged {
        fn generate<'a>(&'a self, _: &'a str, key: &'a str, _: Option<&'a [u8]>) -> MaybeReady<'a, String> {
            MaybeReady::done(Ok(key.to_owned()))
        }
    }

    let caches = Host::current().caches.with_stages(Stages::builtin().with_identity("unchanged", Arc::new(Unchanged)).unwrap());
    caches
        .cache("shop")
        .identity("unchanged")
        .serializer("none")
        .compressor("none")
        .envelope(EnvelopeChoice::None)
        .open()
        .unwrap()
}

/// The library needs a runtime of tokio.
fn on_tokio<T>(call: impl Future<Output = Result<T, bellwether::Error>>) -> T {
    tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap().block_on(call).unwrap()
}

/// The entries of the test's host, as the text of a fixture.
fn dump() -> String {
    let (raw, mut text) = (raw_entries(), format!("written {}\n\nvalues\n", UNIX_EPOCH.elapsed().unwrap().as_secs()));
    for entry in on_tokio(raw.list("*", 1000)).entries {
        write!(text, "{} - ", entry.stored).unwrap();
        on_tokio(raw.get_bytes(&entry.key)).unwrap().iter().for_each(|byte| write!(text, "{byte:02x}").unwrap());
        text.push('\n');
    }
    text
}

/// The entries of a fixture, by their keys after [`KEYS`].
fn parse(fixture: &str) -> BTreeMap<&str, Vec<u8>> {
    let entries = fixture.lines().filter_map(|line| line.strip_prefix(KEYS)?.split_once(" - "));
    let byte = |digits| u8::from_str_radix(str::from_utf8(digits).unwrap(), 16).unwrap();
    entries.map(|(key, hex)| (key, hex.as_bytes().chunks(2).map(byte).collect())).collect()
}

/// The texts of the fixtures, by the names of their files.
fn fixtures() -> BTreeMap<String, String> {
    let files = fs::read_dir(FOLDER).unwrap().map(Result::unwrap);
    files.map(|file| (file.file_name().into_string().unwrap(), fs::read_to_string(file.path()).unwrap())).collect()
}

#[test]
fn stored_data_of_every_release_opens() {
    for (name, fixture) in fixtures() {
        println!("reading {name}");
        Host::new().enter(|| {
            for (key, bytes) in parse(&fixture) {
                on_tokio(raw_entries().set_bytes(key, &bytes, None));
            }
            values(Step::Read);
        });
    }
}

#[test]
fn stored_data_is_written_as_by_the_last_release() {
    values(Step::Write);
    let present = dump();
    if let Ok(name) = std::env::var("FREEZE_AS") {
        fs::File::create_new(Path::new(FOLDER).join(format!("{name}.txt"))).unwrap().write_all(present.as_bytes()).unwrap();
    }
    // The envelope has times, and the library's tests compare it. Its size depends on its version.
    let payloads = |fixture| {
        let payload = |entry: Vec<u8>| entry[if entry[4] == 1 { 38 } else { 50 }..].escape_ascii().to_string();
        parse(fixture).into_iter().map(|(key, entry)| (key, payload(entry))).collect::<Vec<_>>()
    };
    let (_, last) = fixtures().pop_last().unwrap();
    assert_eq!(payloads(&present), payloads(&last));
}
