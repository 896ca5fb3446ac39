//! What the library of each release wrote to a server still opens, and the present library writes the same as the last release.

mod comparable;
mod own_stages;
mod samples;

use std::collections::BTreeMap;
use std::time::{Duration, UNIX_EPOCH};

use bellwether::cache::{CacheSettings, Found, Keyring};
use bellwether::store::StoreBuilder;
use bellwether::{Caches, Locks};
use bellwether_tests::Server;
use bellwether_tests::stored::{self, Keys};

use comparable::comparable;
use samples::{Run, SAMPLES, Step};

const FOLDER: &str = "library";

/// Each run has a new store, so that nothing is remembered of the keys before.
async fn run_on(server: &Server, keys: &Keys, step: Step) -> Run {
    stored::load(server, keys).unwrap();
    let store = StoreBuilder::new(server.url()).open().await.unwrap();
    Run { caches: Caches::new(store.clone()), locks: Locks::new(store), key_file: stored::path("cache.keys"), step }
}

/// The keys of a sample in the first release that has it.
fn oldest(sample: &str) -> Keys {
    stored::fixtures(FOLDER).unwrap().into_iter().find_map(|mut fixture| fixture.samples.remove(sample)).unwrap()
}

/// The HTTP cache keeps an entry for at most 30 days, and its envelope has that date. The checksum does not cover the date.
fn postpone_expiries(keys: &mut Keys, by: Duration) {
    for entry in keys.values_mut().filter(|value| value.bytes.starts_with(b"\x8bbwe")) {
        let expiry = entry.bytes[22..].first_chunk_mut().unwrap();
        if *expiry != [0; 8] {
            *expiry = (u64::from_le_bytes(*expiry) + by.as_secs() * 1000).to_le_bytes();
        }
    }
}

#[tokio::test]
async fn stored_data_of_every_release_opens() {
    let server = Server::start().unwrap();
    for mut fixture in stored::fixtures(FOLDER).unwrap() {
        for (name, keys) in &mut fixture.samples {
            println!("reading {name} of {}", fixture.name);
            let (_, sample) = SAMPLES.iter().find(|(known, _)| known == name).expect("a sample must never be removed");
            if name.starts_with("http_") {
                postpone_expiries(keys, UNIX_EPOCH.elapsed().unwrap().saturating_sub(fixture.written));
            }
            let run = run_on(&server, keys, Step::Read { written: fixture.written }).await;
            sample(&run).await;
            run.caches.wait_idle().await;
        }
    }
}

#[tokio::test]
async fn stored_data_is_written_as_by_the_last_release() {
    let server = Server::start().unwrap();
    let mut written = BTreeMap::new();
    for (name, sample) in SAMPLES {
        let run = run_on(&server, &Keys::new(), Step::Write).await;
        sample(&run).await;
        written.insert((*name).to_owned(), stored::dump(&server).unwrap());
    }
    stored::freeze_on_request(FOLDER, &written).unwrap();
    let last = stored::fixtures(FOLDER).unwrap().pop().unwrap();
    // The key of a variant has random bits.
    for (name, frozen) in last.samples.iter().filter(|(name, _)| *name != "http_variants") {
        let present = &written[name];
        assert_eq!(present.keys().collect::<Vec<_>>(), frozen.keys().collect::<Vec<_>>(), "the keys of {name}");
        for (key, frozen) in frozen {
            assert_eq!(comparable(key, &present[key].bytes), comparable(key, &frozen.bytes), "{key}");
            assert_eq!(present[key].ttl.is_some(), frozen.ttl.is_some(), "the TTL of {key}");
        }
    }
}

#[tokio::test]
async fn stored_key_file_opens_with_a_byte_order_mark_and_in_utf16() {
    let (server, file) = (Server::start().unwrap(), tempfile::NamedTempFile::new().unwrap());
    let text = format!("\u{feff}{}", std::fs::read_to_string(stored::path("cache.keys")).unwrap().replace('\n', "\r\n"));
    let utf16 = |bytes: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(bytes).collect();
    let run = run_on(&server, &oldest("encrypted"), Step::Write).await;
    for saved in [text.as_bytes().to_vec(), utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)] {
        std::fs::write(&file, saved).unwrap();
        let settings = CacheSettings::default().encryption(Keyring::from_file(file.path()).unwrap());
        let cards = run.caches.with_defaults(settings).unwrap().cache("cards").open().unwrap();
        assert_eq!(cards.get_many::<u16, _>(["first-key", "second-key"]).await.unwrap(), [Some(4111), Some(4222)]);
    }
}

/// 0.1.0 copies the claim and the TTL of a touched value to a placeholder. Nobody computes under that claim.
#[tokio::test]
async fn stored_placeholder_with_the_mark_of_a_touch_is_claimed_before_it_expires() {
    let (server, mut keys) = (Server::start().unwrap(), oldest("placeholder"));
    keys.get_mut("cache:pages:claimed").unwrap().bytes[34..38].copy_from_slice(b"kept");
    let pages = run_on(&server, &keys, Step::Write).await.caches.cache("pages").open().unwrap();
    let found = pages.lookup::<u8>("claimed", Duration::from_secs(10)).await.unwrap();
    assert!(matches!(found, Found::Vacant(_)), "{found:?}");
}
