//! Entries of earlier stages, and entries without an envelope.

use super::*;
use crate::stage::{Compressor, MaybeReady};

fn with(serializer: &str, compressor: &str) -> CacheSettings {
    CacheSettings::default().serializer(serializer).compressor(compressor)
}

fn plain(serializer: &str, compressor: &str) -> CacheSettings {
    with(serializer, compressor).envelope(EnvelopeChoice::None)
}

#[tokio::test]
async fn former_stages_are_read_while_the_present_ones_write() {
    let caches = caches();
    let old = caches.cache("pages").settings(with("json", "none")).open().unwrap();
    old.set("old", &page(1), None).await.unwrap();
    let older = caches.cache("pages").settings(with("none", "zlib")).open().unwrap();
    older.set_bytes("older", &[7; 1_000], None).await.unwrap();
    let moving = with("postcard", "zlib").reads_serializers(["json", "none"]).reads_compressors(["none"]);
    let new = caches.cache("pages").settings(moving).open().unwrap();
    assert_eq!(new.get::<Page>("old").await.unwrap(), Some(page(1)));
    assert_eq!(new.get_bytes("older").await.unwrap().unwrap(), [7; 1_000][..]);
    assert_eq!(new.get_many::<Page, _>(["old", "none"]).await.unwrap(), [Some(page(1)), None]);
    new.set("old", &page(2), None).await.unwrap();
    assert!(matches!(old.get::<Page>("old").await, Err(Error::Corrupt(Corrupt::OtherStage { .. }))), "it was overwritten");
    assert_eq!(caches.cache("pages").settings(with("postcard", "zlib")).open().unwrap().get("old").await.unwrap(), Some(page(2)));
    // An entry of any other stage is still an error.
    caches.cache("pages").settings(with("cbor", "zlib")).open().unwrap().set("cbor", &1, None).await.unwrap();
    let Err(Error::Corrupt(Corrupt::OtherStage { wrote, reads, .. })) = new.get::<u8>("cbor").await else { panic!() };
    assert_eq!((wrote.as_str(), reads.as_str()), ("`cbor`", "`postcard`, `json`, `none`"));
}

#[tokio::test]
async fn lz4_and_a_stage_of_that_name_read_only_their_own_entries() {
    let built_in = caches();
    let own = Stages::builtin().with_compressor("lz4", Arc::new(crate::stage::builtin::ZlibStage)).unwrap();
    let own = built_in.clone().with_stages(own);
    let moving = with("cbor", "builtin:lz4").reads_compressors(["lz4"]);
    let moving = own.cache("pages").settings(moving).open().unwrap();
    let [built_in, own] = [built_in, own].map(|caches| caches.cache("pages").settings(with("cbor", "lz4")).open().unwrap());
    let text = "bellwether ".repeat(100);
    for (writer, other) in [(&built_in, &own), (&own, &built_in)] {
        writer.set("a", &text, None).await.unwrap();
        assert!(matches!(other.get::<String>("a").await, Err(Error::Corrupt(Corrupt::OtherStage { .. }))));
        assert_eq!(moving.get("a").await.unwrap(), Some(text.clone()));
    }
    moving.set("a", &text, None).await.unwrap();
    assert_eq!(built_in.get("a").await.unwrap(), Some(text));
}

#[test]
fn platform_decides_which_former_stages_are_read() {
    let defaults = with("postcard", "none").reads_serializers(["default", "json"]);
    let caches = caches().with_defaults(defaults.pin([Pinned::ReadsSerializers, Pinned::Envelope])).unwrap();
    caches.cache("pages").open().unwrap();
    caches.cache("pages").settings(with("default", "default").envelope(EnvelopeChoice::Default)).open().unwrap();
    let spelt = CacheSettings::default().reads_serializers(["postcard", "json"]);
    caches.cache("pages").settings(spelt).open().unwrap();
    let other = CacheSettings::default().reads_serializers(Vec::<StageChoice>::new());
    let Err(Error::Denied(Denied::Pinned { part, pinned, wish })) = caches.cache("pages").settings(other).open() else {
        panic!()
    };
    assert_eq!((part, pinned.as_str(), wish.as_str()), ("reads-serializers", "[`postcard`, `json`]", "[]"));
    let Err(Error::Denied(Denied::Pinned { part, pinned, wish })) = caches.cache("pages").settings(plain("json", "none")).open()
    else {
        panic!()
    };
    assert_eq!((part, pinned.as_str(), wish.as_str()), ("envelope", "`standard`", "`none`"));
    let unknown = CacheSettings::default().reads_compressors(["nobody"]);
    assert!(matches!(caches.cache("pages").settings(unknown).open(), Err(Error::Invalid(Invalid::UnknownStage { .. }))));
}

#[tokio::test]
async fn entry_without_an_envelope_is_the_bare_payload() {
    let store = Arc::new(MemoryStore::new());
    let caches = Caches::new(store.clone());
    for (serializer, compressor) in [("json", "none"), ("cbor", "zlib"), ("json", "zlib"), ("json", "lz4"), ("postcard", "none")]
    {
        let cache = caches.cache("pages").settings(plain(serializer, compressor)).open().unwrap();
        for value in [page(1), Page { links: vec![], ..page(2) }] {
            cache.set("a", &value, None).await.unwrap();
            assert_eq!(cache.get("a").await.unwrap(), Some(value), "{serializer} and {compressor}");
        }
        cache.set("a", &None::<u8>, None).await.unwrap();
        assert_eq!(cache.get::<Option<u8>>("a").await.unwrap(), Some(None), "however small it is");
    }
    let bare = caches.cache("pages").settings(plain("none", "none")).open().unwrap();
    bare.set_bytes("a", b"", None).await.unwrap();
    assert_eq!(bare.get_bytes("a").await.unwrap().unwrap(), b""[..]);
    assert_eq!(store.get("cache:pages:a").await.unwrap().unwrap(), b""[..]);
    caches.cache("pages").settings(plain("json", "none")).open().unwrap().set("a", &(1, "b"), None).await.unwrap();
    assert_eq!(store.get("cache:pages:a").await.unwrap().unwrap(), br#"[1,"b"]"#[..]);
}

#[tokio::test]
async fn bare_payloads_are_always_compressed() {
    let caches = caches();
    let bare = caches.cache("pages").settings(plain("none", "zlib")).open().unwrap();
    // Neither random nor short values get smaller.
    let noise: Vec<u8> = (0_u32..50_000).map(|n| n.wrapping_mul(2_654_435_761).to_be_bytes()[0] ^ n.to_be_bytes()[3]).collect();
    let zeros = vec![0; 70_000];
    for bytes in [&b""[..], b"a", &zeros, &noise, &noise[..100]] {
        bare.set_bytes("a", bytes, None).await.unwrap();
        assert_eq!(bare.get_bytes("a").await.unwrap().unwrap(), bytes);
        let stored = caches.cache("pages").settings(plain("none", "none")).open().unwrap().get_bytes("a").await.unwrap().unwrap();
        assert_eq!(miniz_oxide::inflate::decompress_to_vec_zlib(&stored).unwrap(), bytes, "it is compressed");
    }
}

#[tokio::test]
async fn foreign_bare_payloads_are_limited_and_at_worst_an_error() {
    let store = Arc::new(MemoryStore::new());
    let limits = CacheLimits { value_bytes: 1_000, ..CacheLimits::default() };
    let caches = Caches::new(store.clone()).with_defaults(CacheSettings::default().limits(limits)).unwrap();
    let stage = async |serializer, compressor, bytes: &[u8]| {
        store.set(&[Entry { key: "cache:pages:a".to_owned(), bytes: Bytes::copy_from_slice(bytes) }], None).await.unwrap();
        caches.cache("pages").settings(plain(serializer, compressor)).open().unwrap().get_cbor("a", None).await
    };
    for (serializer, bytes) in [("json", &b""[..]), ("json", b"{"), ("json", b"NaN"), ("json", b"\xff"), ("json", &[b'['; 900])] {
        let Err(Error::Stage(why)) = stage(serializer, "none", bytes).await else { panic!("{bytes:?}") };
        assert_eq!(why.kind, StageKind::Serializer);
    }
    for bytes in [&b""[..], b"\x01\x01", b"\x61\xff", &[0x81; 200]] {
        let Err(Error::Stage(why)) = stage("cbor", "none", bytes).await else { panic!("{bytes:?}") };
        assert!(matches!(why.why, StageFault::NotCbor(_)), "{why}");
    }
    assert!(matches!(stage("postcard", "none", b"\xff\xff").await, Err(Error::Stage(_))));
    for bytes in [&b""[..], b"{}", b"\x78\x9c"] {
        let Err(Error::Stage(why)) = stage("json", "zlib", bytes).await else { panic!("{bytes:?}") };
        assert_eq!(why.kind, StageKind::Compressor);
    }
    let bomb = miniz_oxide::deflate::compress_to_vec_zlib(&vec![b' '; 100_000], 9);
    let Err(Error::Stage(why)) = stage("json", "zlib", &bomb).await else { panic!() };
    assert_eq!(why.why, StageFault::Output { size: 1_001, max: 1_000 });
    assert!(matches!(stage("none", "none", &[0; 1_001]).await, Err(Error::Limit(Limit::Size { what: "stored value", .. }))));
    // Null is a value here too.
    assert_eq!(stage("json", "none", b" null\n").await.unwrap().unwrap(), b"\xf6"[..]);
}

#[tokio::test]
async fn entries_with_and_without_an_envelope_are_not_confused() {
    let caches = caches();
    let enveloped = caches.cache("pages").settings(with("json", "zlib")).open().unwrap();
    let bare = caches.cache("pages").settings(plain("json", "zlib")).open().unwrap();
    enveloped.set("a", &1, None).await.unwrap();
    let key = || "cache:pages:a".to_owned();
    assert_eq!(bare.get::<u8>("a").await, Err(Corrupt::Enveloped { key: key() }.into()));
    bare.set("a", &1, None).await.unwrap();
    assert_eq!(enveloped.get::<u8>("a").await, Err(Corrupt::Foreign { key: key() }.into()));
    // A value that looks like an envelope can still be stored and read.
    let bytes = caches.cache("pages").settings(plain("none", "none")).open().unwrap();
    enveloped.set("a", &1, None).await.unwrap();
    let stored = bytes.get_bytes("a").await.unwrap().unwrap();
    bytes.set_bytes("a", &stored, None).await.unwrap();
    assert_eq!(enveloped.get("a").await.unwrap(), Some(1));
}

#[test]
fn options_that_need_an_envelope_are_refused_without_one() {
    let needs = |settings| match caches().cache("pages").settings(settings).open() {
        Err(Error::Invalid(Invalid::NeedsEnvelope { what })) => what,
        other => panic!("{other:?}"),
    };
    let herd = Herd { herd_timeout: Duration::from_secs(1), extend_timeout: Duration::from_secs(1) };
    assert_eq!(needs(plain("json", "none").herd(herd)), "herd");
    assert_eq!(needs(plain("json", "none").reads_serializers(["cbor"])), "reads-serializers");
    let second = Duration::from_secs(1);
    assert_eq!(needs(plain("json", "none").cache_failures(second)), "failures");
    assert_eq!(needs(plain("json", "none").stale_if_error(second)), "stale-if-error");
    assert_eq!(needs(plain("json", "none").refresh_ahead(1)), "refresh-ahead");
    caches().cache("pages").settings(plain("json", "none").expiry_jitter(9)).open().unwrap();
}

#[test]
fn platform_tuning_that_needs_an_envelope_is_ignored_without_one() {
    let under = |defaults: CacheSettings| {
        caches().with_defaults(defaults.cache_failures(Duration::from_secs(1)).refresh_ahead(1)).unwrap()
    };
    under(CacheSettings::default()).cache("pages").settings(plain("json", "none")).open().unwrap();
    // But it is an error if the platform requests both.
    let contradiction = under(plain("json", "none")).cache("pages").open();
    assert!(matches!(contradiction, Err(Error::Invalid(Invalid::NeedsEnvelope { .. }))), "{contradiction:?}");
}

#[tokio::test]
async fn bare_entries_are_never_claimed() {
    let cache = caches().cache("pages").settings(plain("json", "none")).open().unwrap();
    cache.set("a", &1, None).await.unwrap();
    let refused = Error::from(Invalid::NeedsEnvelope { what: "lookup" });
    assert_eq!(cache.lookup::<u8>("a", Duration::ZERO).await.unwrap_err(), refused);
    assert_eq!(cache.guest_lookup("a", Duration::MAX).await.unwrap_err(), refused);
    let computed = cache.get_or_try_insert_with("b", || async { panic!("it cannot be stored") as Result<u8, &str> }).await;
    assert_eq!(computed, Err(ComputeError::Cache(refused)));
}

/// A compressor that declines every value.
#[derive(Debug)]
struct Idle;

impl Compressor for Idle {
    fn compress(&self, _: Bytes) -> MaybeReady<'_, Option<Bytes>> {
        MaybeReady::done(Ok(None))
    }

    fn decompress(&self, bytes: Bytes, _: u64) -> MaybeReady<'_, Bytes> {
        MaybeReady::done(Ok(bytes))
    }
}

#[tokio::test]
async fn declining_compressor_fails_without_an_envelope() {
    let stages = Stages::builtin().with_compressor("idle", Arc::new(Idle)).unwrap();
    let cache = caches().with_stages(stages).cache("pages").settings(plain("json", "idle")).open().unwrap();
    let Err(Error::Stage(why)) = cache.set("a", &1, None).await else { panic!() };
    assert_eq!((why.name.as_str(), why.why), ("idle", StageFault::Declined));
}

#[tokio::test]
async fn compressor_that_accepts_a_plain_value_is_named_as_the_cause() {
    let stages = Stages::builtin().with_compressor("idle", Arc::new(Idle)).unwrap();
    let optional = CacheSettings::default().layout(ForeignLayout::default().optional_compression(true));
    let caches = caches().with_stages(stages).with_settings("pages", optional).unwrap();
    let cache = caches.cache("pages").settings(plain("json", "idle")).open().unwrap();
    let why = cache.set("a", &1, None).await.unwrap_err().to_string();
    assert!(why.contains("would decompress this uncompressed value"), "{why}");
}

#[tokio::test]
async fn typed_values_have_a_form_that_their_serializer_reads_back() {
    #[derive(Debug, Clone, Copy, PartialEq, serde::Serialize, serde::Deserialize)]
    #[serde(untagged)]
    enum Peer {
        Address(std::net::Ipv4Addr),
    }
    let peer = Peer::Address([192, 0, 2, 1].into());
    let stock = std::collections::BTreeMap::from([(12, 3)]);
    for settings in [with("cbor", "none"), with("json", "none"), plain("json", "none")] {
        let cache = caches().cache("pages").settings(settings).open().unwrap();
        cache.set("stock", &stock, None).await.unwrap();
        assert_eq!(cache.get("stock").await.unwrap(), Some(stock.clone()));
    }
    let cache = caches().cache("pages").open().unwrap();
    cache.get_or_insert_with("peer", || async { peer }).await.unwrap();
    assert_eq!(cache.get("peer").await.unwrap(), Some(peer));
    let bare = caches().cache("pages").settings(plain("json", "none")).open().unwrap();
    bare.set("peer", &peer, None).await.unwrap();
    assert_eq!(bare.get::<String>("peer").await.unwrap().unwrap(), "192.0.2.1");
}

/// Stands in for a cipher: it hides the bytes, and puts this many others before them. It accepts whatever is long enough.
#[derive(Debug)]
struct Mask(usize);

impl Compressor for Mask {
    fn compress(&self, bytes: Bytes) -> MaybeReady<'_, Option<Bytes>> {
        MaybeReady::done(Ok(Some(std::iter::repeat_n(0, self.0).chain(bytes.iter().map(|byte| !byte)).collect())))
    }

    fn decompress(&self, bytes: Bytes, _: u64) -> MaybeReady<'_, Bytes> {
        let plain = bytes.get(self.0..).map(|masked| masked.iter().map(|byte| !byte).collect());
        MaybeReady::done(plain.ok_or_else(|| StageFault::Refused("it is cut off".to_owned())))
    }
}

fn with_masks(store: &Arc<MemoryStore>) -> Caches {
    let masks = [("mask", 8), ("other", 4), ("wide", 100_000)];
    let stages =
        masks.into_iter().try_fold(Stages::builtin(), |stages, (name, size)| stages.with_compressor(name, Arc::new(Mask(size))));
    Caches::new(store.clone()).with_stages(stages.unwrap())
}

#[tokio::test]
async fn compressor_output_is_stored_even_if_it_is_longer() {
    let store = Arc::new(MemoryStore::new());
    let optional = CacheSettings::default().layout(ForeignLayout::default().optional_compression(true));
    let limits = CacheSettings::default().limits(CacheLimits { value_bytes: 1_000, ..CacheLimits::default() });
    let caches = with_masks(&store).with_defaults(limits).unwrap().with_settings("optional", optional).unwrap();
    for (name, settings) in [("kept", with as fn(&str, &str) -> CacheSettings), ("bare", plain), ("optional", plain)] {
        let cache = caches.cache(name).settings(settings("none", "mask")).open().unwrap();
        for value in [&b""[..], b"secret", &[b's'; 997]] {
            cache.set_bytes("a", value, None).await.unwrap();
            assert_eq!(cache.get_bytes("a").await.unwrap().unwrap(), value);
            let masked = Mask(8).compress(Bytes::copy_from_slice(value)).await.unwrap().unwrap();
            assert!(store.get(&format!("cache:{name}:a")).await.unwrap().unwrap().ends_with(&masked), "{name}");
        }
        let too_long =
            caches.cache(name).settings(settings("none", "wide")).open().unwrap().set_bytes("b", b"secret", None).await;
        assert!(
            matches!(&too_long, Err(Error::Stage(failed)) if matches!(failed.why, StageFault::Output { .. })),
            "{too_long:?}"
        );
        assert_eq!(cache.exists("b").await, Ok(false));
    }
}

#[tokio::test]
async fn bare_cache_changes_its_compressor_without_a_failed_read() {
    let caches = caches();
    let names = ["none", "zlib", "lz4"];
    for (from, to) in names.into_iter().flat_map(|from| names.map(|to| (from, to))) {
        let open = |writes, reads: &[&str]| {
            caches.cache("pages").settings(plain("json", writes).reads_compressors(reads.iter().copied())).open().unwrap()
        };
        let both = [from, to];
        let steps = [open(from, &[]), open(from, &both), open(to, &both), open(to, &[])];
        for (older, newer) in steps.iter().zip(&steps[1..]) {
            for (writer, reader) in [(older, newer), (newer, older)] {
                for value in [String::new(), "again ".repeat(100)] {
                    writer.set("a", &value, None).await.unwrap();
                    assert_eq!(reader.get("a").await, Ok(Some(value)), "from {from} to {to}");
                }
            }
        }
    }
}

#[tokio::test]
async fn bare_entry_that_two_compressors_accept_is_an_error() {
    let caches = with_masks(&Arc::new(MemoryStore::new()));
    let open = |writes, reads| caches.cache("pages").settings(plain("none", writes).reads_compressors([reads])).open().unwrap();
    open("mask", "other").set_bytes("a", b"secret", None).await.unwrap();
    let (read, written) = (open("other", "mask").get_bytes("a").await, open("none", "mask").set_bytes("b", &[1; 9], None).await);
    for why in [read.unwrap_err(), written.unwrap_err()] {
        assert!(why.to_string().contains("no envelope tells the two apart"), "{why}");
    }
}
