use tokio::time::sleep;

use super::encryption::key;
use super::*;
use crate::stage::{MaybeReady, Serializer};

fn under(caches: &Caches, prefix: &str) -> Caches {
    caches.with_prefix(Prefix::new(prefix).unwrap())
}

fn open(caches: &Caches) -> Cache {
    caches.cache("c").open().unwrap()
}

/// Takes a second, and turns the number 13 into 0.
#[derive(Debug)]
struct SlowAndLossy;

impl Serializer for SlowAndLossy {
    fn serialize(&self, value: Bytes) -> MaybeReady<'_, Bytes> {
        MaybeReady::later(async move {
            sleep(Duration::from_secs(1)).await;
            Ok(if value[..] == [13] { Bytes::from_static(&[0]) } else { value })
        })
    }

    fn deserialize(&self, bytes: Bytes) -> MaybeReady<'_, Bytes> {
        MaybeReady::done(Ok(bytes))
    }
}

/// The same caches before and after a change of the key, the serializer and the compressor.
fn old_and_new() -> [Caches; 2] {
    let caches = caches().with_stages(Stages::builtin().with_serializer("new", Arc::new(SlowAndLossy)).unwrap());
    let both = CacheSettings::default().reads_serializers(["cbor", "new"]).reads_compressors(["zlib", "lz4"]);
    let both = both.herd(Herd { herd_timeout: HOUR, extend_timeout: HOUR });
    [(both.clone(), 1, 2), (both.serializer("new").compressor("lz4"), 2, 1)].map(|(settings, writes, reads)| {
        let keyring = Keyring::new(KeySet::new(key(writes)).reads(key(reads))).plain_entries(PlainEntries::Read);
        caches.with_defaults(settings.encryption(keyring)).unwrap()
    })
}

/// Returns how many entries are rewritten, and how many are left.
async fn rewrite(inventory: &Inventory, options: RewriteOptions) -> (u64, u64) {
    let report = inventory.rewrite(options).await.unwrap();
    (report.rewritten, report.left.iter().map(|left| left.entries).sum())
}

async fn states(caches: &Caches) -> Vec<(u64, EntryState)> {
    let groups = caches.inventory().list().await.unwrap().into_iter().flat_map(|cache| cache.groups);
    groups.map(|group| (group.entries, group.format.state)).collect()
}

#[tokio::test]
async fn inventory_finds_each_cache_with_its_exact_size() {
    let layout = ForeignLayout::default().key_prefixes(KeyPrefixes::new(["user:"]).unwrap());
    let foreign = CacheSettings::default().layout(layout).envelope(EnvelopeChoice::None).identity("none").compressor("none");
    let platform = under(&caches(), "live:").with_settings("users", foreign).unwrap();
    let tags: Vec<_> = (0..16).map(|number| format!("{number:128}")).collect();
    let mut expected = Vec::new();
    for (prefix, name, version) in [
        ("live:", "a:{b}", "2:x"),
        ("live:", "cache", ""),
        ("live:", "users", ""),
        ("live:mycache:", "c", ""),
        ("live:tenant:cache:", "cache", "1"),
        ("live:{x}", "c", ""),
    ] {
        let cache = under(&platform, prefix).cache(name).version(version).open().unwrap();
        let tags = tags.iter().filter(|_| cache.has_envelope());
        cache.with_tags(tags).unwrap().set("user:1", &"x".repeat(9_000), None).await.unwrap();
        let stored = platform.store.get(&cache.entry_key("user:1").await.unwrap()).await.unwrap().unwrap();
        expected.push((prefix, name, version, 1, stored.len() as u64));
    }
    open(&under(&platform, "other:")).set("k", &1, None).await.unwrap();
    let _placeholder = open(&platform).lookup::<u8>("k", Duration::ZERO).await.unwrap();
    let listed = platform.inventory().list().await.unwrap();
    let groups = listed.iter().flat_map(|it| it.groups.iter().map(move |group| (it, group)));
    let found: Vec<_> = groups.map(|(it, group)| (&*it.prefix, &*it.name, &*group.version, group.entries, group.bytes)).collect();
    assert_eq!(found, expected);
    assert_eq!((&listed[4].tenants[..], listed[4].has_known_owner), (&["cache".to_owned()][..], false));
}

#[tokio::test(start_paused = true)]
async fn rewrite_keeps_values_expiries_tags_and_a_running_refresh() {
    let ([old, new], options) = (old_and_new(), RewriteOptions::default());
    let large: Vec<u32> = (0..400_000_u32).map(|number| number.wrapping_mul(2_654_435_761)).collect();
    let (cache, end) = (open(&old), tokio::time::Instant::now() + HOUR);
    cache.with_tags(["t"]).unwrap().set("large", &large, Some(HOUR)).await.unwrap();
    cache.set_many([("stale", 1), ("refreshed", 1)], Some(HOUR / 4)).await.unwrap();
    sleep(HOUR / 2).await;
    let refresh = vacancy_of(&cache, "refreshed", Duration::ZERO).await;
    assert_eq!(
        (rewrite(&new.inventory(), options.dry_run(true)).await, states(&new).await),
        ((3, 0), vec![(3, EntryState::Outdated)])
    );
    assert_eq!((rewrite(&new.inventory(), options).await, states(&new).await), ((3, 0), vec![(3, EntryState::Current)]));
    assert_eq!(rewrite(&new.inventory(), options).await, (0, 0));
    let left = end - tokio::time::Instant::now();
    assert_eq!(cache.lifetime("large").await, Ok(Some(Lifetime { fresh: Some(left), kept: Some(left + HOUR) })));
    assert!(cache.get("large").await == Ok(Some(large)) && cache.peek_cbor("stale", None).await.unwrap().unwrap().due);
    assert_eq!((refresh.fill(&2, None).await, cache.get("refreshed").await), (Ok(true), Ok(Some(2))));
    cache.invalidate_tag("t").await.unwrap();
    assert_eq!(cache.exists("large").await, Ok(false));
}

#[tokio::test(start_paused = true)]
async fn rewrite_undoes_nothing_that_happens_between_its_read_and_its_write() {
    let [old, new] = old_and_new();
    let (cache, inventory) = (open(&old), new.inventory());
    cache.set_many([("added", 1), ("deleted", 1), ("touched", 1)], Some(HOUR)).await.unwrap();
    cache.with_tags(["t"]).unwrap().set("invalidated", &1, None).await.unwrap();
    // The call can move to another thread.
    let rewriting = tokio::spawn(async move { rewrite(&inventory, RewriteOptions::default()).await });
    sleep(Duration::from_millis(500)).await;
    cache.increment("added", 1, None).await.unwrap();
    cache.delete("deleted").await.unwrap();
    cache.touch("touched", Some(9 * HOUR)).await.unwrap();
    cache.invalidate_tag("t").await.unwrap();
    assert_eq!((rewriting.await.unwrap(), states(&new).await), ((3, 0), vec![(3, EntryState::Current)]));
    assert_eq!(cache.get_many(["added", "deleted", "invalidated"]).await, Ok(vec![Some(2), None, None]));
    assert!(cache.lifetime("touched").await.unwrap().unwrap().fresh > Some(8 * HOUR));
}

#[tokio::test(start_paused = true)]
async fn rewrite_changes_only_the_key_of_what_it_cannot_convert() {
    let ([old, new], options) = (old_and_new(), RewriteOptions::default());
    open(&old).set("changed", &13, None).await.unwrap();
    let chosen = old.cache("d").serializer("json").open().unwrap();
    chosen.set("k", &1, None).await.unwrap();
    let report = new.inventory().rewrite(options).await.unwrap();
    assert!(matches!(&report.left[0].why, Error::Stage(it) if it.why == StageFault::Inexact), "{report:?}");
    assert!(matches!(&report.left[1].why, Error::Corrupt(Corrupt::OtherStage { .. })) && report.rewritten == 2, "{report:?}");
    assert_eq!(rewrite(&new.inventory(), options).await, (0, 2));
    assert_eq!(rewrite(&new.inventory(), options.keys_only(true)).await, (0, 0));
    assert_eq!((open(&old).get("changed").await, chosen.get("k").await), (Ok(Some(13)), Ok(Some(1))));
}

#[tokio::test]
async fn rewrite_vouches_for_no_entry_that_its_cache_refuses() {
    let plain = caches();
    open(&plain).set("forged", &1, None).await.unwrap();
    open(&plain.with_keyring(&Keyring::new(key(1)))).set("k", &1, None).await.unwrap();
    let whole = plain.store.get("cache:c:k").await.unwrap().unwrap();
    for size in 1..=whole.len() {
        plain.store.set(&[Entry { key: format!("cache:c:{size}"), bytes: whole.slice(..size) }], None).await.unwrap();
    }
    let inventory = plain.with_keyring(&Keyring::new(KeySet::new(key(2)).reads(key(1)))).inventory();
    assert_eq!(rewrite(&inventory, RewriteOptions::default()).await, (1, whole.len() as u64 + 1));
}

#[tokio::test(start_paused = true)]
async fn rewrite_leaves_unknown_tenants_unless_it_is_told_their_settings() {
    let ([old, new], options) = (old_and_new(), RewriteOptions::default());
    let plain = open(&under(&Caches::new(old.store.free.clone()), "staging:"));
    plain.set("k", &1, None).await.unwrap();
    open(&under(&old, "tenant:a:")).set("k", &1, None).await.unwrap();
    assert_eq!((rewrite(&new.inventory(), options).await, plain.get("k").await), ((0, 2), Ok(Some(1))));
    assert_eq!(rewrite(&new.inventory().with_tenant("a", under(&new, "tenant:a:")), options).await, (1, 1));
    assert_eq!(rewrite(&new.inventory(), options.unknown_tenants(true)).await, (1, 0));
}

#[tokio::test]
async fn rewrite_decrypts_only_on_request() {
    let (plain, keyring, options) = (caches(), Keyring::new(key(1)), RewriteOptions::default());
    open(&plain.with_keyring(&keyring)).set("k", &1, None).await.unwrap();
    let inventory = plain.with_keyring(&keyring.plain_entries(PlainEntries::Write)).inventory();
    assert_eq!([rewrite(&inventory, options).await, rewrite(&inventory, options.decrypt(true)).await], [(0, 1), (1, 0)]);
    assert_eq!(open(&plain).get("k").await, Ok(Some(1)));
}

#[cfg(feature = "component")]
#[tokio::test]
async fn inventory_of_a_runtime_has_the_keys_of_its_tenants_and_spends_no_quota() {
    let (runtime, keyring) = (crate::Runtime::builder().pooled_instances(0).build().await.unwrap(), Keyring::new(key(1)));
    let tenant = runtime.tenant("a", crate::GuestPolicy::default().encryption(keyring.clone())).unwrap();
    open(&tenant.caches()).set("k", &1, None).await.unwrap();
    keyring.replace(KeySet::new(key(2)).reads(key(1)));
    assert_eq!((rewrite(&runtime.inventory(), RewriteOptions::default()).await, tenant.usage().requests), ((1, 0), 1));
    keyring.replace(key(2));
    assert_eq!(open(&tenant.caches()).get("k").await, Ok(Some(1)));
}

/// Drops the field `paid`, makes `note` null, and refuses a value with the field `card`.
#[derive(Debug)]
struct WithSchema;

impl Serializer for WithSchema {
    fn serialize(&self, value: Bytes) -> MaybeReady<'_, Bytes> {
        let mut fields: serde_json::Map<_, _> = crate::cbor::from_slice(&value).unwrap();
        if let Some(card) = fields.get("card") {
            return MaybeReady::done(Err(StageFault::Refused(format!("{card} does not fit `card`"))));
        }
        fields.remove("paid");
        fields.insert("note".to_owned(), serde_json::Value::Null);
        MaybeReady::done(Ok(crate::cbor::to_vec(&fields).unwrap().into()))
    }

    fn deserialize(&self, bytes: Bytes) -> MaybeReady<'_, Bytes> {
        MaybeReady::done(Ok(bytes))
    }
}

#[tokio::test]
async fn rewrite_accepts_only_added_fields_and_plans_without_values() {
    let old = caches().with_stages(Stages::builtin().with_serializer("new", Arc::new(WithSchema)).unwrap());
    let new = old.with_defaults(CacheSettings::default().serializer("new").reads_serializers(["cbor"])).unwrap();
    for field in ["id", "paid", "card", "note"] {
        open(&old).set(field, &serde_json::json!({ field: "secret" }), None).await.unwrap();
    }
    for (accepts, added) in [(false, RewriteAction::Leave), (true, RewriteAction::Rewrite)] {
        let report = new.inventory().rewrite(RewriteOptions::default().accept_added_fields(accepts)).await.unwrap();
        let found = |field: &str| {
            let group = report.plan.iter().find(|group| group.first_key.ends_with(field)).unwrap();
            (group.action, group.difference.as_ref().map(ToString::to_string).or(group.refused_path.clone()).unwrap())
        };
        assert_eq!(found("id"), (added, "`.note` is added".to_owned()));
        assert_eq!(found("paid"), (RewriteAction::Leave, "`.paid` is lost".to_owned()));
        assert_eq!(found("note"), (RewriteAction::Leave, "`.note` is changed".to_owned()));
        assert_eq!(found("card"), (RewriteAction::Leave, ".card".to_owned()));
        assert_eq!((report.rewritten, report.left[0].entries), (u64::from(accepts), 4 - u64::from(accepts)));
        assert!(!format!("{:?}", report.plan).contains("secret"), "{report:?}");
    }
}

#[tokio::test]
async fn caller_with_a_former_stage_reads_what_a_rewrite_makes_unless_the_list_is_pinned() {
    let (former, caches) = (CacheSettings::default().reads_serializers(["json"]).reads_compressors(["lz4"]), caches());
    let platform = caches.with_defaults(former.clone()).unwrap();
    let caller = |caches: &Caches| caches.cache("c").serializer("json").compressor("lz4").open().unwrap();
    caller(&platform).set("k", &1, None).await.unwrap();
    assert_eq!(rewrite(&platform.inventory(), RewriteOptions::default()).await, (1, 0));
    assert_eq!(caller(&platform).get("k").await, Ok(Some(1)));
    let with_own_list = platform.cache("c").serializer("json").compressor("lz4").reads_compressors(["none"]).open().unwrap();
    assert_eq!(with_own_list.get("k").await, Ok(Some(1)));
    for other in [caches.with_defaults(former.pin([Pinned::ReadsCompressors])).unwrap(), caches] {
        assert!(matches!(caller(&other).get::<u8>("k").await, Err(Error::Corrupt(Corrupt::OtherStage { .. }))));
    }
}
