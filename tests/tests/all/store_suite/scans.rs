//! Scans over many entries, with and without details.

use std::ops::ControlFlow;

use bellwether::envelope::{Claim, Envelope, PayloadKind, has_no_value};
use bellwether::store::browse::{Browse, HEAD, ScannedDetails, ScannedEntry};
use bellwether::store::{ClaimOutcome, ClaimRequest, FillRequest, Presence, WriteCondition};

use super::*;
use crate::entry_calls::EntryCalls as _;

async fn seen(store: &Shared, prefix: &str, pattern: &str, closely: u64) -> HashMap<String, Option<ScannedDetails>> {
    let pattern = Glob::new(pattern).unwrap();
    let mut all = HashMap::new();
    let chosen = |rest: &str| pattern.matches(rest);
    let which = Browse { prefix, hint: &pattern, chosen: &chosen, closely };
    let mut collect = |batch: Vec<ScannedEntry>| {
        all.extend(batch.into_iter().map(|seen| (seen.key, seen.about)));
        ControlFlow::Continue(())
    };
    store.browse(which, &mut collect).await.unwrap();
    all
}

pub(crate) async fn scan_returns_all_entries_and_details_of_some(store: Shared, name: &str) {
    let prefix = format!("{name}*:");
    let entries: Vec<_> = (0..2_000).map(|number| entry(&format!("{prefix}{number}"), format!("{number}"))).collect();
    store.set(&entries, None).await.unwrap();
    store.set(&[entry(&format!("{name}x:1"), "outside")], None).await.unwrap();
    store.set(&[entry(&format!("{prefix}1"), vec![7; 100_000])], Some(ms(LONG))).await.unwrap();
    store.set(&[entry(&format!("{prefix}19"), "")], None).await.unwrap();

    let met = seen(&store, &prefix, "*", 0).await;
    assert_eq!(met.len(), 2_000);
    assert!(met.values().all(Option::is_none), "no details should be read");
    let some = seen(&store, &prefix, "*", 10).await;
    let looked_at = some.values().flatten().count();
    assert!((10..2_000).contains(&looked_at) && some.len() == 2_000, "details of {looked_at} entries were read");

    let about = seen(&store, &prefix, "1*", 10_000).await;
    assert_eq!(about.len(), 1 + 10 + 100 + 1000);
    let of = |rest: &str| about[&format!("{prefix}{rest}")].clone().unwrap();
    let large = of("1");
    assert_eq!((large.bytes, large.head.as_ref()), (100_000, &[7; HEAD][..]));
    assert!(matches!(large.ttl, Ttl::Remaining(left) if left <= Duration::from_millis(LONG) && !left.is_zero()), "{large:?}");
    assert_eq!(of("1234"), ScannedDetails { bytes: 4, head: "1234".into(), ttl: Ttl::Persistent, tags: Vec::new() });
    assert_eq!(of("19"), ScannedDetails { bytes: 0, head: Bytes::new(), ttl: Ttl::Persistent, tags: Vec::new() });
    assert!(seen(&store, &format!("{name}-nothing:"), "*", 10).await.is_empty());
}

pub(crate) async fn scan_recognises_placeholders_and_failures(store: Shared, name: &str) {
    let prefix = format!("{name}:");
    let [value, vacant, failed] = ["value", "vacant", "failed"].map(|rest| format!("{prefix}{rest}"));
    let bytes = Envelope::default().seal(b"value").unwrap();
    store.set(&[entry(&value, bytes.clone())], None).await.unwrap();
    for key in [&vacant, &failed] {
        let bid = ClaimRequest {
            claim: Claim::random().unwrap(),
            lease: ms(LONG),
            cold: true,
            early: 0,
            seen: None,
            largest: None,
            presence: Presence::Any,
        };
        assert_eq!(store.claim_one(key, &bid).await.unwrap(), ClaimOutcome::Yours { stale: None });
    }
    let failure = Envelope { holds: PayloadKind::Failure, ..Envelope::default() }.seal(b"no").unwrap();
    let filling = FillRequest {
        entry: entry(&failed, failure.clone()),
        replaces: WriteCondition::Anything,
        due: None,
        kept: Some(ms(LONG)),
        if_current: Vec::new(),
    };
    assert_eq!(store.fill(&[filling]).await, [Ok(true)]);

    assert_eq!(seen(&store, &prefix, "*", 0).await.len(), 3);
    let about = seen(&store, &prefix, "*", 10).await;
    let about = |key| about[key].clone().unwrap();
    assert_eq!(about(&value), ScannedDetails { bytes: 43, head: bytes, ttl: Ttl::Persistent, tags: Vec::new() });
    assert_eq!((about(&vacant).bytes, has_no_value(&about(&vacant).head)), (50, true));
    assert_eq!((about(&failed).bytes, about(&failed).head), (52, failure));
    for key in [&vacant, &failed] {
        assert!(matches!(about(key).ttl, Ttl::Remaining(left) if left <= Duration::from_millis(LONG)), "{:?}", about(key));
        assert_eq!(store.ttl_and_tags(key).await.unwrap(), (Ttl::Absent, Vec::new()), "{key} should not exist for readers");
    }
}

pub(crate) async fn scan_can_be_stopped(store: Shared, name: &str) {
    let prefix = format!("{name}:");
    let entries: Vec<_> = (0..5_000).map(|number| entry(&format!("{prefix}{number}"), "x")).collect();
    store.set(&entries, None).await.unwrap();
    let mut met = 0;
    let which = Browse { prefix: &prefix, hint: &Glob::any(), chosen: &|_| true, closely: 0 };
    let mut collect = |batch: Vec<ScannedEntry>| {
        met += batch.len();
        ControlFlow::Break(())
    };
    store.browse(which, &mut collect).await.unwrap();
    assert!((1..4_000).contains(&met), "{met} entries were scanned");
}
