//! Caches on a tenant's account.

use std::pin::pin;

use futures_util::future::join_all;
use tokio::time::{Instant, sleep};

use super::*;
use crate::account::TenantQuotas;
use crate::error::TenantClosed;
use crate::stage::{MaybeReady, Serializer};
use crate::store::unreliable::{Fault, Op, UnreliableStore};
use crate::store::{Claim, ClaimRequest, Millis, Presence};

fn platform() -> (Arc<UnreliableStore>, Caches) {
    let store = Arc::new(UnreliableStore::default());
    (store.clone(), Caches::new(store))
}

fn limited(platform: &Caches, id: &str, quotas: TenantQuotas) -> (Arc<Account>, Caches) {
    let account = Account::new(id, quotas, true, None);
    let caches = platform.with_prefix(Prefix::new(&format!("{id}:")).unwrap()).with_account(id, &account);
    (account, caches)
}

fn tenant(platform: &Caches, id: &str) -> (Arc<Account>, Caches) {
    limited(platform, id, TenantQuotas::default())
}

fn removed() -> TenantClosed {
    TenantClosed::Removed { tenant: "a".to_owned() }
}

fn near(caches: &Caches, name: usize) -> Cache {
    caches.cache(&name.to_string()).near(true).open().unwrap()
}

/// Asks for places, and returns how many there are.
fn places(caches: &Caches, wanted: usize) -> usize {
    (0..wanted).filter(|name| near(caches, *name).near_cache().is_some()).count()
}

/// A serializer that reads every entry as this.
#[derive(Debug)]
pub(super) struct Reads(pub(super) Result<u8, StageFault>);

impl Serializer for Reads {
    fn serialize(&self, value: Bytes) -> MaybeReady<'_, Bytes> {
        MaybeReady::done(Ok(value))
    }

    fn deserialize(&self, _: Bytes) -> MaybeReady<'_, Bytes> {
        MaybeReady::done(self.0.clone().map(|value| vec![value].into()))
    }
}

fn reading(caches: &Caches, value: Result<u8, StageFault>) -> Cache {
    let stages = Stages::builtin().with_serializer("own", Arc::new(Reads(value))).unwrap();
    near(&caches.with_own_stages(stages, &[(StageKind::Serializer, "own".to_owned())]), 0)
}

#[tokio::test(start_paused = true)]
async fn tenant_without_requests_fills_its_vacancy_and_fails_no_other_waiter() {
    let (_, platform) = platform();
    let (account, caches) = limited(&platform, "a", TenantQuotas::default().requests(6, HOUR));
    let cache = caches.cache("c").open().unwrap().with_tags(["tag"]).unwrap();
    let neighbour = tenant(&platform, "a").1.cache("c").open().unwrap();
    let vacancy = vacancy_of(&cache, "k", Duration::ZERO).await;
    let fill = async {
        sleep(100 * SECOND).await;
        vacancy.fill(&1, None).await
    };
    // The newest waiter polls the store, and pays for that.
    let (other, own, filled) =
        tokio::join!(neighbour.get_or_insert_with("k", || async { 3 }), cache.get_or_insert_with("k", || async { 2 }), fill);
    assert!(matches!(own, Err(Error::Limit(Limit::Quota(_)))), "{own:?}");
    assert_eq!((other, filled, account.usage().requests), (Ok(1), Ok(true), 6));
}

#[tokio::test(start_paused = true)]
async fn tenant_requests_take_turns_except_in_an_outage() {
    let (store, platform) = platform();
    let caches = limited(&platform, "a", TenantQuotas::default().requests_at_once(1)).1;
    let (native, cache) = (caches.cache("c").open().unwrap(), caches.for_guest(1 << 30).cache("c").open().unwrap());
    // Two keys, because the reads of one key would share a request.
    let reads = |count| join_all((0..count).map(|_| cache.get_many::<u8, _>(["k", "l"])));
    store.fail(Op::GetMany, Fault::Late(SECOND), usize::MAX);
    let mut unpolled = Box::pin(native.get_many::<u8, _>(["k", "l"]));
    assert!((&mut unpolled).now_or_never().is_none(), "native code takes no turn, so this delays nobody");
    let began = Instant::now();
    assert!(reads(10).await.iter().all(Result::is_ok));
    assert_eq!(began.elapsed().as_secs(), 10);
    store.fail(Op::Claim, Fault::RequestLost, 1);
    let request = ClaimRequest {
        claim: Claim::random().unwrap(),
        lease: Millis::seconds(10),
        cold: true,
        early: 0,
        seen: None,
        largest: None,
        presence: Presence::Any,
    };
    let (_, mut replies, _) = tokio::join!(reads(1), cache.inner.store.claim(&["other"], &request), reads(10));
    let failed = replies.remove(0);
    assert!(failed.is_err());
    assert_eq!(began.elapsed().as_secs(), 12);
}

#[tokio::test]
async fn tenant_cleanup_awaits_the_release_of_a_vacancy() {
    let (_, platform) = platform();
    let (account, caches) = tenant(&platform, "a");
    let held = vacancy_of(&near(&caches, 0), "k", Duration::ZERO).await;
    account.close(removed());
    drop(held);
    assert!(account.cleaned_up().now_or_never().is_none());
    account.cleaned_up().await;
    vacancy_of(&near(&tenant(&platform, "a").1, 0), "k", Duration::ZERO).await;
}

#[tokio::test]
async fn tenant_buckets_count_as_written_and_are_cleared() {
    let (account, caches) = limited(&platform().1, "a", TenantQuotas::default().write_bytes(100, HOUR));
    let bucket = caches.bucket("b").unwrap();
    bucket.increment_in_store("n", 1).await.unwrap();
    assert!(matches!(bucket.replace("k", None, vec![0; 80].into()).await, Err(Error::Limit(Limit::Quota(_)))));
    assert_eq!((account.usage().written_bytes, caches.clear_all().await), (31, Ok(1)));
}

#[tokio::test]
async fn tenant_stage_gets_no_copies_of_its_namesake_and_its_refusals_leave_the_entry() {
    let (account, caches) = tenant(&platform().1, "a");
    let first = reading(&caches, Ok(1));
    first.set("k", &1, None).await.unwrap();
    assert_eq!(first.get("k").await, Ok(Some(1)));
    let quota = account.refusal("memory", String::new(), None);
    let fails = async |fault| reading(&caches, Err(fault)).get_or_insert_with("k", || async { 9 }).await.unwrap_err();
    assert_eq!(fails(StageFault::Quota(quota.clone())).await, quota.into());
    assert_eq!(fails(StageFault::Closed(removed())).await, removed().into());
    assert!(matches!(fails(StageFault::Removed).await, Error::Stage(_)));
    assert_eq!(reading(&caches, Ok(2)).get("k").await, Ok(Some(2)));
}

#[test]
fn tenant_default_stage_does_not_replace_a_pinned_one() {
    let pinned = || CacheSettings::default().pin([Pinned::Serializer]);
    for caches in [
        caches().with_defaults(pinned()).unwrap(),
        caches().with_settings("0", pinned()).unwrap(),
        caches().with_settings("0", pinned().serializer("default")).unwrap(),
    ] {
        assert_eq!(reading(&caches, Ok(1)).stage(StageKind::Serializer), "cbor");
    }
}

#[tokio::test(start_paused = true)]
async fn near_places_are_capped_and_shared_fairly() {
    let (_, platform) = platform();
    let tenants = ["a", "b", "c", "d"].map(|id| tenant(&platform, id).1);
    assert_eq!(places(&tenants[0], 64), 32);
    for caches in tenants.iter().cycle().take(40) {
        sleep(SECOND).await;
        places(caches, 64);
    }
    assert_eq!(tenants.each_ref().map(|caches| places(caches, 64)), [16; 4]);
}

#[tokio::test(start_paused = true)]
async fn near_places_of_closed_dropped_and_idle_tenants_give_way() {
    let (_, platform) = platform();
    let mut holders: Vec<_> = (0..64).map(|id| tenant(&platform, &id.to_string())).collect();
    assert!(holders.iter().all(|(_, caches)| places(caches, 1) == 1));
    let late = ["a", "b", "c"].map(|id| near(&tenant(&platform, id).1, 0));
    let served = async |after| {
        sleep(after).await;
        late.iter().filter(|cache| cache.near_cache().is_some()).count()
    };
    assert_eq!(served(SECOND).await, 0);
    holders[0].0.close(removed());
    assert_eq!(served(SECOND).await, 1);
    holders.pop();
    assert_eq!(served(SECOND).await, 2);
    assert_eq!(served(58 * SECOND).await, 3);
}

#[tokio::test]
async fn near_copies_outlast_a_dropped_tenant_but_not_a_closed_one() {
    let (_, platform) = platform();
    near(&tenant(&platform, "a").1, 0).set("k", &1, None).await.unwrap();
    for (requests, closes) in [(1, false), (0, true), (1, false)] {
        let (account, caches) = tenant(&platform, "a");
        let cache = near(&caches, 0);
        assert_eq!((cache.get("k").await, account.usage().requests), (Ok(Some(1)), requests));
        if closes {
            account.close(removed());
            assert_eq!(cache.get::<u8>("k").await, Err(removed().into()));
        }
    }
}

/// Text that takes a while to compress.
fn large_text() -> String {
    (0..100_000_u32).flat_map(|n| n.wrapping_mul(2_654_435_761).to_string().into_bytes()).map(char::from).collect()
}

#[tokio::test]
async fn tenant_pays_for_each_step_of_a_large_value() {
    let (platform, text) = (platform().1, large_text());
    // The first has only the check that a value is CBOR.
    for (serializer, compressor) in [("cbor", "none"), ("cbor", "zlib"), ("cbor", "lz4"), ("json", "none"), ("postcard", "none")]
    {
        let (account, caches) = tenant(&platform, "a");
        let cache = caches.cache("c").serializer(serializer).compressor(compressor).open().unwrap();
        cache.set("k", &text.replace('1', "one one one"), None).await.unwrap();
        let written = account.usage().processor_time;
        assert!(!written.is_zero(), "{serializer}, {compressor}");
        cache.get::<String>("k").await.unwrap().unwrap();
        let is_plain = (serializer, compressor) == ("cbor", "none");
        assert!(is_plain || account.usage().processor_time > written, "{serializer}, {compressor}");
    }
}

#[tokio::test]
async fn tenant_without_processor_time_gets_no_large_value_compressed() {
    let (_, caches) = limited(&platform().1, "a", TenantQuotas::default().processor_time(Duration::ZERO, HOUR));
    let refusal = caches.cache("c").open().unwrap().set("k", &large_text(), None).await;
    assert!(matches!(&refusal, Err(Error::Limit(Limit::Quota(quota))) if quota.setting == "processor_time"), "{refusal:?}");
}

#[tokio::test]
async fn tenant_with_many_large_values_does_not_delay_those_of_another() {
    let (platform, text) = (platform().1, large_text());
    let [(busy, flooding), (_, quiet)] = ["a", "b"].map(|id| tenant(&platform, id));
    let (flooding, quiet) = (flooding.cache("c").open().unwrap(), quiet.cache("c").open().unwrap());
    // This is too short for the check of CBOR to be a large job too.
    let (text, count) = (&text[..200_000], 50 * crate::account::machine_cores());
    let mut flood = pin!(join_all((0..count).map(|_| flooding.set("k", text, None))));
    let mut own = pin!(quiet.set("k", text, None));
    assert!(tokio::task::unconstrained(async { futures_util::poll!(&mut flood) }).await.is_pending());
    tokio::select! {
        biased;
        written = &mut own => written.unwrap(),
        _ = flood => panic!("the other tenant's values were all stored first"),
    }
    assert!(busy.usage().requests < count as u64 / 2, "{:?}", busy.usage());
}

#[tokio::test]
async fn tenant_updates_and_rate_limiters_are_separate_charged_and_cleared() {
    let (_, platform) = platform();
    let ((account, a), (_, b)) =
        (limited(&platform, "a", TenantQuotas::default().write_bytes(200, HOUR)), tenant(&platform, "b"));
    let take = async |caches: &Caches| Ok::<_, Error>(caches.rate_limiter("c", Rate::new(1, HOUR))?.take("k", 1).await?.allowed);
    let increment = async |caches: &Caches| caches.cache("c").open()?.increment("k", 1, None).await;
    assert_eq!([take(&a).await, take(&b).await, take(&a).await], [Ok(true), Ok(true), Ok(false)]);
    assert_eq!((increment(&a).await, increment(&b).await, account.usage().requests), (Ok(1), Ok(1), 4));
    assert_eq!((a.clear_all().await, take(&a).await, take(&b).await), (Ok(1), Ok(true), Ok(false)));
    // The refusal has spent nothing, so one more write fits.
    assert_eq!((a.clear_all().await, take(&a).await), (Ok(0), Ok(true)));
    assert!(matches!((take(&a).await, increment(&a).await), (Err(Error::Limit(_)), Err(Error::Limit(_)))));
}
