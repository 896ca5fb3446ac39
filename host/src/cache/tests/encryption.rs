use futures_util::future::join_all;
use tokio::time::sleep;

use super::*;
use crate::envelope::{Digest, Digests, digests, key_id};
use crate::store::unreliable::{Fault, Op, UnreliableStore};
use crate::telemetry::test_log::TestLog;

const HERD: Herd = Herd { herd_timeout: HOUR, extend_timeout: HOUR };

pub(super) fn key(byte: u8) -> EncryptionKey {
    EncryptionKey::from_bytes([byte; 32])
}

fn keyring(byte: u8) -> Keyring {
    Keyring::new(key(byte))
}

fn encrypted(keyring: impl Into<Option<Keyring>>) -> CacheSettings {
    CacheSettings::default().encryption(keyring)
}

fn open(caches: &Caches, keyring: impl Into<Option<Keyring>>) -> Cache {
    caches.cache("pages").settings(encrypted(keyring)).open().unwrap()
}

async fn stored(caches: &Caches) -> Bytes {
    caches.store.get(KEY).await.unwrap().unwrap()
}

async fn put(caches: &Caches, key: &str, bytes: impl Into<Bytes>) {
    caches.store.set(&[Entry { key: key.to_owned(), bytes: bytes.into() }], None).await.unwrap();
}

#[tokio::test]
async fn encrypted_entry_has_a_new_nonce_and_63_more_bytes() {
    let (caches, mut entries) = (caches(), Vec::new());
    for keyring in [None, Some(keyring(1)), Some(keyring(1))] {
        open(&caches, keyring).set("a", &page(1), None).await.unwrap();
        entries.push(stored(&caches).await);
    }
    assert_eq!((entries[0][4], entries[1][4], entries[1].len() - entries[0].len()), (1, 5, 63));
    assert_ne!(entries[1][61..85], entries[2][61..85]);
}

#[tokio::test]
async fn encrypted_entry_that_is_changed_is_never_returned() {
    let (pipeline, recorded) =
        (&open(&caches(), keyring(1)).inner.pipeline, Digests { key: Some(Digest::of_code(b"")), ..Digests::default() });
    let tags = [crate::envelope::Tag { name: "t".into(), generation: crate::envelope::Generation::random().unwrap() }];
    let whole = pipeline.seal(KEY, Envelope::default(), recorded, &tags, b"value").unwrap();
    assert_eq!((digests(&whole), crate::envelope::tags(&whole)), (recorded, tags.to_vec()));
    for (at, bit) in (0..whole.len()).flat_map(|at| (0..8).map(move |bit| (at, bit))) {
        let mut changed = whole.to_vec();
        changed[at] ^= 1 << bit;
        let sum = crc32fast::hash(&[&changed[..22], &changed[38..46], &changed[50..]].concat());
        changed[46..50].copy_from_slice(&sum.to_le_bytes());
        // Scripts change the expiry and the claim, and the checksum was just repaired.
        assert_eq!(pipeline.unseal(KEY, changed.into()).is_ok(), matches!(at, 22..38 | 46..50), "byte {at}");
        assert!(pipeline.unseal(KEY, whole.slice(..at)).is_err());
    }
}

#[tokio::test]
async fn encrypted_entry_that_is_copied_is_refused_and_computed_again() {
    let caches = caches();
    open(&caches, keyring(1)).set("a", &1, None).await.unwrap();
    for (prefix, name) in [("", "b"), ("other:", "a")] {
        let cache = open(&caches.with_prefix(Prefix::new(prefix).unwrap()), keyring(1));
        put(&caches, &cache.entry_key(name).await.unwrap(), stored(&caches).await).await;
        assert!(matches!(cache.get::<u8>(name).await, Err(Error::Corrupt(Corrupt::NotAuthentic { .. }))));
        assert_eq!((cache.get_or_insert_with(name, || async { 2 }).await, cache.get(name).await), (Ok(2), Ok(Some(2))));
    }
}

#[tokio::test(start_paused = true)]
async fn encryption_key_that_is_missing_or_wrong_destroys_no_entry() {
    let caches =
        Caches::new(Arc::new(UnreliableStore::slow())).with_defaults(CacheSettings::default().herd(HERD).near(true)).unwrap();
    let (owner, unknown) =
        (open(&caches, keyring(1)), Error::from(Corrupt::UnknownEncryptionKey { key: KEY.into(), id: key(1).id() }));
    assert!(unknown.to_string().contains(&key(1).id().to_string()));
    for (keyring, age) in [None, Some(keyring(2))].iter().flat_map(|keyring| [(keyring, Duration::ZERO), (keyring, HOUR)]) {
        owner.set("a", &1, Some(HOUR / 2)).await.unwrap();
        assert_eq!(owner.get("a").await, Ok(Some(1)));
        sleep(age).await;
        let (before, other) = (stored(&caches).await, open(&caches, keyring.clone()));
        assert_eq!(other.get::<u8>("a").await, Err(unknown.clone()));
        assert_eq!(other.increment("a", 1, None).await, Err(unknown.clone()));
        assert_eq!(other.set_if_absent("a", &2, None).await, Err(unknown.clone()));
        assert_eq!(other.get_or_insert_with("a", || async { 2 }).await, Ok(2));
        assert_eq!(other.get_or_insert_many_with(["a", "a"], |_| async { vec![2] }).await, Ok(vec![2, 2]));
        assert_eq!(stored(&caches).await, before);
    }
    let later = open(&caches, Keyring::new(KeySet::new(key(2)).retired(key(1).id())));
    owner.set("a", &1, None).await.unwrap();
    assert_eq!((later.get_or_insert_with("a", || async { 3 }).await, later.get("a").await), (Ok(3), Ok(Some(3))));
}

#[tokio::test]
async fn encrypted_read_is_not_shared_with_a_handle_without_the_key() {
    let store = Arc::new(UnreliableStore::default());
    store.fail(Op::OtherRead, Fault::Late(Duration::from_millis(5)), usize::MAX);
    let caches = Caches::new(store);
    let (owner, other) = (open(&caches, keyring(1)), open(&caches, None));
    owner.set("a", &1, None).await.unwrap();
    let values = join_all([&owner, &owner, &other].map(|cache| cache.get::<u8>("a"))).await;
    assert!(matches!(values[..], [Ok(Some(1)), Ok(Some(1)), Err(_)]), "{values:?}");
}

#[tokio::test]
async fn encryption_is_turned_on_without_losing_a_count() {
    let caches = caches();
    let [writes, reads, refuses] =
        [PlainEntries::Write, PlainEntries::Read, PlainEntries::Refuse].map(|it| open(&caches, keyring(1).plain_entries(it)));
    let plain = open(&caches, None);
    for (sum, cache) in (1..).zip([&plain, &writes, &plain, &reads, &writes, &reads, &refuses, &reads]) {
        assert_eq!(cache.increment("a", 1, None).await, Ok(sum));
    }
    plain.set("b", &5, None).await.unwrap();
    assert!(matches!(refuses.increment("b", 1, None).await, Err(Error::Corrupt(Corrupt::NotEncrypted { .. }))));
    let stats = plain.stats(9).await.unwrap();
    let key_ids = stats.key_ids.clone();
    assert_eq!((stats.entries, key_ids, reads.get("b").await), (2, [(key(1).id(), 1)].into(), Ok(Some(5))));
    let vacancy = vacancy_of(&plain, "c", Duration::ZERO).await;
    vacancy.fail("forged", HOUR).await.unwrap();
    assert_eq!(refuses.get_or_insert_with("c", || async { 1 }).await, Ok(1));
}

#[tokio::test(start_paused = true)]
async fn reencryption_keeps_values_expiries_and_tags() {
    let caches = caches();
    let cache = open(&caches, Keyring::new(KeySet::new(key(2)).reads(key(1))).plain_entries(PlainEntries::Read));
    for (name, keyring) in [("a", None), ("b", Some(keyring(1))), ("c", Some(keyring(2))), ("unknown", Some(keyring(3)))] {
        open(&caches, keyring).with_tags((name == "b").then_some("t")).unwrap().set(name, &page(1), Some(HOUR)).await.unwrap();
    }
    sleep(HOUR / 2).await;
    assert!(matches!(cache.reencrypt().await, Err(Error::Corrupt(Corrupt::UnknownEncryptionKey { .. }))));
    assert_eq!(cache.stats(9).await.unwrap().key_ids, [(key(2).id(), 3), (key(3).id(), 1)].into());
    for name in ["a", "b", "c"] {
        assert_eq!((cache.get(name).await, cache.ttl(name).await), (Ok(Some(page(1))), Ok(Ttl::Remaining(HOUR / 2))));
    }
    cache.invalidate_tag("t").await.unwrap();
    assert_eq!(cache.exists("b").await, Ok(false));
}

#[tokio::test]
async fn encryption_of_the_platform_cannot_be_avoided() {
    let caches = caches().with_defaults(encrypted(keyring(1))).unwrap().with_settings("raw", encrypted(None)).unwrap();
    for own in [None, Some(keyring(2))] {
        assert!(matches!(caches.cache("pages").settings(encrypted(own)).open(), Err(Error::Denied(_))));
    }
    for refused in [caches.cache("pages").envelope(EnvelopeChoice::None).open(), caches.bucket("pages")] {
        assert!(refused.unwrap_err().to_string().contains("cannot be encrypted"));
    }
    let named = caches.with_settings("pages", encrypted(keyring(2))).unwrap();
    for (caches, byte) in [(&caches, 1), (&named, 2), (&named.with_keyring(&keyring(3)), 3)] {
        caches.cache("pages").open().unwrap().set("a", &1, None).await.unwrap();
        assert_eq!(key_id(&stored(caches).await), Some(key(byte).id()));
        assert!(caches.bucket("raw").is_ok());
    }
}

#[tokio::test(start_paused = true)]
async fn encryption_follows_its_file_and_survives_a_damaged_one() {
    let (log, caches, [first, second]) = (TestLog::install(), caches(), [1, 2].map(|byte| key(byte).expose_secret()));
    let file = std::env::temp_dir().join(format!("bellwether-{}.keys", EncryptionKey::generate().unwrap().id()));
    std::fs::write(&file, &first).unwrap();
    let cache = open(&caches, Keyring::from_file(&file).unwrap());
    let texts = [
        (format!("\u{feff}{first} # old\r\n\r\n{second}"), 1),
        (format!("{second}, {first}"), 2),
        (first[1..].into(), 2),
        (String::new(), 2),
    ];
    for (sum, (text, writes)) in (1..).zip(texts) {
        std::fs::write(&file, text).unwrap();
        sleep(Duration::from_secs(1)).await;
        assert_eq!((cache.increment("a", 1, None).await, key_id(&stored(&caches).await)), (Ok(sum), Some(key(writes).id())));
    }
    std::fs::remove_file(&file).unwrap();
    assert!(matches!(&log.take("stay in use")[..], [only] if only.contains("line 1") && !only.contains(&first[1..])));
}

#[test]
fn encryption_key_appears_in_no_error_or_debug_text() {
    let (secret, caches) = (key(0xab).expose_secret(), caches().with_keyring(&keyring(0xab)));
    let mut texts = vec![format!("{:?}", (key(0xab), KeySet::new(key(0xab)), &caches, caches.cache("a").open().unwrap()))];
    for text in [format!("{secret}0"), format!("retired {secret}"), format!("# {secret}"), format!("{secret} # id 12{secret}")] {
        texts.push(text.parse::<KeySet>().unwrap_err().to_string());
    }
    texts.extend([Keyring::from_env(&secret), Keyring::from_file(&secret)].map(|refused| refused.unwrap_err().to_string()));
    assert!(texts.iter().all(|text| !text.contains("abababab") && !text.contains("171, 171")), "{texts:#?}");
}

#[test]
fn encryption_keys_that_are_joined_all_count_or_are_refused() {
    let [one, two] = [1, 2].map(|byte| key(byte).expose_secret());
    let [first, second] = [1, 2].map(|byte| format!("{} # id {}", key(byte).expose_secret(), key(byte).id()));
    for (text, count) in [
        (format!("{first},{second}"), Some(2)),
        (format!("{first} {second}"), Some(2)),
        (format!("{one} # new, since May, {two}"), Some(2)),
        (format!("{first}\n# {second}\n#{second}\n# old: {second}\n# {one},{second}"), Some(1)),
        (format!("{first},# {second}"), Some(1)),
        (format!("{one} # replaces {two}"), Some(1)),
        (format!("{one} # new {two} # old"), None),
        (format!("{first}, since May{second}"), None),
        (format!("{first}\n# since May{second}"), None),
        (format!("{first}\n{second}\nretired {}", key(1).id()), None),
        (format!("{first},retired {}", key(1).id()), None),
        (format!("{first}\n{second}\nretired {}", key(2).id()), Some(2)),
    ] {
        assert_eq!(text.parse::<KeySet>().ok().map(|keys| keys.ids().count()), count, "{text}");
    }
}

#[tokio::test]
async fn encrypted_entry_that_cannot_be_read_is_counted_even_if_no_call_fails() {
    let recorder = crate::telemetry::test_recorder::TestRecorder::of("bellwether_cache_");
    let _installed = ::metrics::set_default_local_recorder(&recorder);
    let caches = caches();
    open(&caches, keyring(1)).set("a", &1, None).await.unwrap();
    assert_eq!(open(&caches, keyring(2)).get_or_insert_with("a", || async { 2 }).await, Ok(2));
    assert_eq!(recorder.all().get("undecryptable_total reason=unknown_key"), Some(&(1, 0)));
}
