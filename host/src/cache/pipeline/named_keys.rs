//! The keys that names of entries stand for, in caches whose identity is a component.
//!
//! An identity that gives two keys the same name would have the reader of one get the other's value. So this process remembers for which key
//! it used each name, and refuses the name for another key. That covers all that it shares by name: copies, claims, and values that are being
//! computed. What other processes wrote is checked by the digest in each entry.

use std::collections::HashMap;
use std::collections::hash_map::RandomState;
use std::hash::BuildHasher as _;
use std::sync::Mutex;

use crate::envelope::Digest;
use crate::util::lock;

/// The names that were used recently, with their keys. All sets of stages share the room.
#[derive(Debug, Default)]
pub(in crate::cache) struct NamedKeys {
    hasher: RandomState,
    names: Mutex<Names>,
}

/// Names by their hash, so that long ones take no more room.
#[derive(Debug, Default)]
struct Names {
    /// Those that were used since the last change of generations.
    recent: HashMap<u64, Digest>,
    /// Those that were used in the generation before.
    former: HashMap<u64, Digest>,
}

/// How many names a generation has: as many as fit into a table of 4 MiB.
const GENERATION: usize = if cfg!(test) { 7 << 8 } else { 7 << 15 };

impl NamedKeys {
    /// Records that a name stands for a key. False if it stands for another one already.
    pub(in crate::cache) fn record(&self, stage_set: u64, name: &str, key: Digest) -> bool {
        let name = self.hasher.hash_one((stage_set, name));
        let mut names = lock(&self.names);
        if let Some(known) = names.recent.get(&name) {
            return *known == key;
        }
        let known = names.former.get(&name).copied().unwrap_or(key);
        if names.recent.len() >= GENERATION {
            names.former = std::mem::take(&mut names.recent);
        }
        names.recent.insert(name, known);
        known == key
    }

    /// The key that a name stands for; `None` if it was not used recently.
    pub(in crate::cache) fn key_of(&self, stage_set: u64, name: &str) -> Option<Digest> {
        let name = self.hasher.hash_one((stage_set, name));
        let names = lock(&self.names);
        names.recent.get(&name).or_else(|| names.former.get(&name)).copied()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]

    use std::sync::Arc;
    use std::time::Duration;

    use bytes::Bytes;

    use super::*;
    use crate::cache::{Cache, CacheSettings, Caches, Herd, Key};
    use crate::envelope::{Envelope, StageId, digests};
    use crate::error::{Corrupt, Error, StageKind};
    use crate::stage::{Compressor, Identity, MaybeReady, Serializer, Stages};
    use crate::store::memory::MemoryStore;
    use crate::store::{Entry, EntryStore as _};

    /// An identity that ignores the case of keys, and a serializer and compressor whose format has this version.
    #[derive(Debug)]
    struct Wrong(Option<&'static str>);

    impl Identity for Wrong {
        fn must_separate_keys(&self) -> bool {
            true
        }

        fn generate<'a>(&'a self, _: &'a str, key: &'a str, _: Option<&'a [u8]>) -> MaybeReady<'a, String> {
            MaybeReady::done(Ok(key.to_lowercase()))
        }
    }

    impl Serializer for Wrong {
        fn serialize(&self, value: Bytes) -> MaybeReady<'_, Bytes> {
            MaybeReady::done(Ok(value))
        }

        fn deserialize(&self, bytes: Bytes) -> MaybeReady<'_, Bytes> {
            MaybeReady::done(Ok(bytes))
        }

        fn format(&self) -> Option<Digest> {
            self.0.map(Digest::of_format)
        }
    }

    impl Compressor for Wrong {
        fn compress(&self, bytes: Bytes) -> MaybeReady<'_, Option<Bytes>> {
            MaybeReady::done(Ok(bytes.strip_suffix(b"0").map(Bytes::copy_from_slice)))
        }

        fn decompress(&self, bytes: Bytes, _: u64) -> MaybeReady<'_, Bytes> {
            MaybeReady::done(Ok([&bytes[..], b"0"].concat().into()))
        }

        fn format(&self) -> Option<Digest> {
            self.0.map(Digest::of_format)
        }
    }

    /// The caches of another process.
    fn caches(store: &Arc<MemoryStore>, version: Option<&'static str>) -> Caches {
        let stage = Arc::new(Wrong(version));
        let stages = Stages::builtin().with_identity("wrong", stage.clone()).unwrap();
        let stages = stages.with_serializer("wrong", stage.clone()).unwrap().with_compressor("wrong", stage).unwrap();
        Caches::new(store.clone()).with_stages(stages)
    }

    fn with_identity(store: &Arc<MemoryStore>) -> Cache {
        let herd = Herd { herd_timeout: Duration::from_secs(1), extend_timeout: Duration::from_secs(1) };
        let settings = CacheSettings::default().identity("wrong").herd(herd);
        caches(store, None).cache("pages").settings(settings).open().unwrap()
    }

    fn is_another_keys<T: std::fmt::Debug>(result: Result<T, Error>) -> bool {
        let Err(Error::Corrupt(why @ Corrupt::OtherKey { .. })) = result else { panic!("{result:?}") };
        let text = why.to_string();
        text.contains(r#"the entry "cache:pages:home" belongs to another key"#) && text.contains(r#"the identity "wrong""#)
    }

    #[tokio::test]
    async fn entry_of_another_key_with_the_same_name_is_never_returned() {
        let store = Arc::new(MemoryStore::new());
        let cache = with_identity(&store);
        cache.set("Home", &1, None).await.unwrap();
        assert_eq!(cache.get("Home").await.unwrap(), Some(1));
        assert!(is_another_keys(cache.get::<u8>("home").await));
        assert!(is_another_keys(cache.set("home", &2, None).await), "it would replace the other entry");
        assert!(is_another_keys(cache.get::<u8>(Key::with_content("Home", &1).unwrap()).await));
        assert!(is_another_keys(cache.get_many::<u8, _>(["Home", "HOME"]).await));
        // Another process finds out when it reads the entry, and can delete it.
        let other = with_identity(&store);
        assert!(is_another_keys(other.get::<u8>("home").await));
        assert!(is_another_keys(other.lookup::<u8>("home", Duration::ZERO).await));
        assert!(is_another_keys(other.get_many::<u8, _>(["home"]).await));
        assert!(is_another_keys(other.peek_cbor("home", None).await));
        assert!(other.delete("home").await.unwrap());
        assert_eq!(other.get_or_insert_with("home", async || 2).await.unwrap(), 2);
        assert!(is_another_keys(cache.get::<u8>("Home").await), "and its own entry has a digest, too");
    }

    #[tokio::test]
    async fn entry_without_a_digest_is_read_by_any_key() {
        let store = Arc::new(MemoryStore::new());
        let envelope = Envelope { serializer: StageId::CBOR, compressor: StageId::ZLIB, ..Envelope::default() };
        let entry = Entry { key: "cache:pages:home".to_owned(), bytes: envelope.seal(b"\x07").unwrap() };
        store.set(std::slice::from_ref(&entry), None).await.unwrap();
        for key in ["Home", "home"] {
            assert_eq!(with_identity(&store).get(key).await.unwrap(), Some(7));
        }
    }

    #[tokio::test]
    async fn entry_in_another_format_of_the_same_stage_is_reported() {
        let store = Arc::new(MemoryStore::new());
        for (serializer, compressor, kind) in [("wrong", "none", StageKind::Serializer), ("cbor", "wrong", StageKind::Compressor)]
        {
            let of =
                |version| caches(&store, version).cache("pages").serializer(serializer).compressor(compressor).open().unwrap();
            of(Some("1")).set("a", "0", None).await.unwrap();
            assert_eq!(of(Some("1")).get::<String>("a").await.unwrap().unwrap(), "0");
            assert_eq!(of(None).get::<String>("a").await.unwrap().unwrap(), "0", "its format never changes");
            let Err(Error::Corrupt(why)) = of(Some("2")).get::<String>("a").await else { panic!() };
            let Corrupt::OtherFormat { kind: found, name, format, .. } = &why else { panic!("{why}") };
            assert_eq!((*found, name.as_str()), (kind, "wrong"));
            assert!(why.to_string().contains("was written by another build of the"), "{why}");
            // The error has the name by which the new build can keep the format.
            let kept: &'static str = format.clone().leak();
            assert_eq!(of(Some(kept)).get::<String>("a").await.unwrap().unwrap(), "0");
            // A value that is not compressed has nothing of the compressor.
            of(Some("1")).set("a", "1", None).await.unwrap();
            assert_eq!(of(Some("2")).get::<String>("a").await.is_ok(), kind == StageKind::Compressor);
            // Entries of a stage without a version can be read by one with a version.
            of(None).set("a", "0", None).await.unwrap();
            assert_eq!(of(Some("2")).get::<String>("a").await.unwrap().unwrap(), "0");
        }
    }

    #[tokio::test]
    async fn entry_of_built_in_stages_has_no_digests() {
        let store = Arc::new(MemoryStore::new());
        let recorded = async || {
            let stored = store.get("cache:pages:a").await.unwrap().unwrap();
            (stored[4], digests(&stored).key.is_some())
        };
        Caches::new(store.clone()).cache("pages").open().unwrap().set("a", &1, None).await.unwrap();
        assert_eq!(recorded().await, (1, false));
        with_identity(&store).set("a", &1, None).await.unwrap();
        assert_eq!(recorded().await, (4, true));
    }

    #[test]
    fn name_stands_for_one_key_as_long_as_it_is_in_use() {
        let names = NamedKeys::default();
        let [one, other] = ["one", "other"].map(|key| Digest::of_key("pages", key, None));
        assert!(names.record(0, "name", one) && !names.record(0, "name", other));
        for number in 0..3 * GENERATION {
            assert!(names.record(0, &number.to_string(), other));
            if number % 100 == 0 {
                assert!(!names.record(0, "name", other), "{number}");
            }
        }
        assert_eq!(names.key_of(0, "name"), Some(one));
        assert_eq!(names.key_of(0, "0"), None);
        assert!(lock(&names.names).recent.len() <= GENERATION && lock(&names.names).former.len() <= GENERATION);
    }
}
