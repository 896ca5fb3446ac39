//! Claims to compute an entry, as every store must handle them.

use bellwether::envelope::{Claim, EntryHeader, Envelope, PayloadKind};
use bellwether::store::{ClaimOutcome, ClaimRelease, ClaimRenewal, ClaimRequest, FillRequest, Presence, WriteCondition};

use super::*;
use crate::entry_calls::EntryCalls as _;

fn claim() -> Claim {
    Claim::random().unwrap()
}

/// A request to recompute an entry, if there is one.
fn bid(lease: u64) -> ClaimRequest {
    ClaimRequest { claim: claim(), lease: ms(lease), cold: false, early: 0, seen: None, largest: None, presence: Presence::Any }
}

/// A request to compute an entry, even if there is none.
fn cold(lease: u64) -> ClaimRequest {
    ClaimRequest { cold: true, ..bid(lease) }
}

/// A value that is stale after `due` ms and kept for `kept` ms.
fn filling(key: &str, payload: &str, claim: Option<Claim>, due: u64, kept: u64) -> FillRequest {
    let envelope = Envelope { created: 1, expires: Some(1), took: 5, ..Envelope::default() };
    let entry = entry(key, envelope.seal(payload.as_bytes()).unwrap());
    let replaces = claim.map_or(WriteCondition::Anything, WriteCondition::Claimed);
    FillRequest { entry, replaces, due: Some(ms(due)), kept: Some(ms(kept)), if_current: Vec::new() }
}

async fn fill(store: &Shared, filling: FillRequest) -> bool {
    store.fill(&[filling]).await.remove(0).unwrap()
}

/// Stores an entry that is stale at once.
async fn due(store: &Shared, name: &str) {
    assert!(fill(store, filling(name, "old", None, 1, LONG)).await);
    until_due(store, name).await;
}

async fn until_due(store: &Shared, name: &str) {
    let expires = EntryHeader::read(&store.get(name).await.unwrap().unwrap()).unwrap().expires.unwrap();
    // This process may estimate the server's clock slightly ahead.
    while store.now() <= expires + 5 {
        sleep(Duration::from_millis(1)).await;
    }
}

fn payload(bytes: &Bytes) -> String {
    String::from_utf8(Envelope::open("entry", bytes.clone()).unwrap().1.to_vec()).unwrap()
}

fn hit(standing: ClaimOutcome) -> String {
    match standing {
        ClaimOutcome::Hit(bytes) => payload(&bytes),
        other => panic!("{other:?} instead of a value"),
    }
}

/// Returns the stale value that is to be recomputed.
fn yours(standing: ClaimOutcome) -> Option<String> {
    match standing {
        ClaimOutcome::Yours { stale } => stale.map(|stale| payload(&stale.bytes)),
        other => panic!("{other:?} instead of a claim"),
    }
}

fn busy(standing: ClaimOutcome) -> Duration {
    match standing {
        ClaimOutcome::Busy { lease_left } => lease_left,
        other => panic!("{other:?} although another caller has the claim"),
    }
}

pub(crate) async fn missing_entry_is_claimed_by_one_caller(store: Shared, name: &str) {
    assert_eq!(store.claim_one(name, &bid(LONG)).await.unwrap(), ClaimOutcome::Absent);
    let bids: Vec<_> = (0..20).map(|_| cold(LONG)).collect();
    let standings = join_all(bids.iter().map(|bid| store.claim_one(name, bid))).await;
    let (claimed, others): (Vec<_>, Vec<_>) =
        bids.iter().zip(standings).partition(|(_, standing)| matches!(standing, Ok(ClaimOutcome::Yours { stale: None })));
    let [(winner, _)] = &claimed[..] else { panic!("{claimed:?}") };
    for (_, standing) in others {
        assert!(busy(standing.unwrap()) > ms(LONG / 2).duration());
    }
    assert_eq!(yours(store.claim_one(name, winner).await.unwrap()), None, "a repeated request should have the same result");
    assert!(fill(&store, filling(name, "new", Some(winner.claim), LONG, LONG)).await);
    assert_eq!(hit(store.claim_one(name, &cold(LONG)).await.unwrap()), "new");
    assert_eq!(hit(store.claim_one(name, &bid(LONG)).await.unwrap()), "new");
}

pub(crate) async fn claim_ends_with_its_lease(store: Shared, name: &str) {
    let (first, second) = (cold(30), cold(LONG));
    yours(store.claim_one(name, &first).await.unwrap());
    let end = Instant::now() + PATIENCE;
    while let ClaimOutcome::Busy { lease_left } = store.claim_one(name, &second).await.unwrap() {
        assert!(lease_left <= ms(30).duration() && Instant::now() < end, "a claim of 30 ms does not end");
        sleep(Duration::from_millis(2)).await;
    }
    assert!(!fill(&store, filling(name, "late", Some(first.claim), LONG, LONG)).await);
    assert!(!store.release_claim(ClaimRelease::of(name, first.claim)).await.unwrap());
    assert!(fill(&store, filling(name, "new", Some(second.claim), LONG, LONG)).await);

    // The same applies to a stale value.
    let name = &format!("{name}-due");
    due(&store, name).await;
    let (first, second) = (bid(20), bid(LONG));
    yours(store.claim_one(name, &first).await.unwrap());
    until_due(&store, name).await;
    assert_eq!(yours(store.claim_one(name, &second).await.unwrap()).unwrap(), "old");
    assert!(!fill(&store, filling(name, "late", Some(first.claim), LONG, LONG)).await);
    assert!(fill(&store, filling(name, "new", Some(second.claim), LONG, LONG)).await);
    assert_eq!(payload(&store.get(name).await.unwrap().unwrap()), "new");
}

pub(crate) async fn claim_is_prolonged(store: Shared, name: &str) {
    let holder = cold(2_000);
    yours(store.claim_one(name, &holder).await.unwrap());
    let prolonging = |key, lease, serves| ClaimRenewal { key, claim: holder.claim, lease: ms(lease), serves };
    assert!(store.renew_claim(prolonging(name, LONG, true)).await.unwrap());
    assert!(busy(store.claim_one(name, &cold(LONG)).await.unwrap()) > ms(LONG / 2).duration());
    assert_eq!(store.delete(&[name.to_owned()]).await.unwrap(), 0);
    assert!(!store.renew_claim(prolonging(name, LONG, true)).await.unwrap());

    let other = &format!("{name}-due");
    due(&store, other).await;
    assert_eq!(yours(store.claim_one(other, &holder).await.unwrap()).unwrap(), "old");
    assert!(store.renew_claim(prolonging(other, LONG, true)).await.unwrap());
    let expires = EntryHeader::read(&store.get(other).await.unwrap().unwrap()).unwrap().expires.unwrap();
    assert!(expires > store.now() + LONG / 2);
    assert_eq!(hit(store.claim_one(other, &cold(LONG)).await.unwrap()), "old");
    assert!(store.renew_claim(prolonging(other, LONG, false)).await.unwrap());
    busy(store.claim_one(other, &cold(LONG)).await.unwrap());
    assert!(!store.exists(other).await.unwrap(), "the stale value should have expired");
    assert!(fill(&store, filling(other, "new", Some(holder.claim), LONG, LONG)).await);
}

pub(crate) async fn fresh_entry_is_a_hit(store: Shared, name: &str) {
    assert!(fill(&store, filling(name, "value", None, LONG, 2 * LONG)).await);
    let seen = store.get(name).await.unwrap();
    for bid in
        [bid(LONG), cold(LONG), ClaimRequest { seen: seen.clone(), ..bid(LONG) }, ClaimRequest { early: LONG / 2, ..bid(LONG) }]
    {
        assert_eq!(hit(store.claim_one(name, &bid).await.unwrap()), "value");
    }
    // The reader has seen another value than the current one.
    assert!(fill(&store, filling(name, "other", None, LONG, 2 * LONG)).await);
    assert_eq!(hit(store.claim_one(name, &ClaimRequest { seen, ..bid(LONG) }).await.unwrap()), "other");
    // An entry can be claimed shortly before it is stale, but only by one caller.
    let early = ClaimRequest { early: 2 * LONG, ..bid(LONG) };
    assert_eq!(yours(store.claim_one(name, &early).await.unwrap()).unwrap(), "other");
    assert_eq!(hit(store.claim_one(name, &ClaimRequest { claim: claim(), ..early }).await.unwrap()), "other");
}

pub(crate) async fn stale_entry_is_claimed_by_one_caller_and_served_to_the_others(store: Shared, name: &str) {
    for round in 0..3 {
        let name = &format!("{name}-{round}");
        due(&store, name).await;
        let seen = store.get(name).await.unwrap();
        let bids: Vec<_> = (0..20).map(|n| ClaimRequest { seen: seen.clone().filter(|_| n % 2 == 0), ..bid(LONG) }).collect();
        let standings = join_all(bids.iter().map(|bid| store.claim_one(name, bid))).await;
        let mut claims = 0;
        for standing in standings {
            match standing.unwrap() {
                ClaimOutcome::Yours { stale: Some(stale) } => {
                    claims += 1;
                    assert_eq!(payload(&stale.bytes), "old");
                    assert!(stale.kept.unwrap() > ms(LONG / 2).duration());
                }
                other => assert_eq!(hit(other), "old"),
            }
        }
        assert_eq!(claims, 1);
    }
}

pub(crate) async fn late_fill_does_not_replace_another_value(store: Shared, name: &str) {
    // The entry is deleted or set during the computation.
    let (first, second) = (cold(LONG), cold(LONG));
    yours(store.claim_one(name, &first).await.unwrap());
    assert_eq!(store.delete(&[name.to_owned()]).await.unwrap(), 0, "a placeholder should not count as an entry");
    assert!(!fill(&store, filling(name, "late", Some(first.claim), LONG, LONG)).await);
    assert_eq!(store.get(name).await.unwrap(), None);
    yours(store.claim_one(name, &second).await.unwrap());
    store.set(&[entry(name, "set")], None).await.unwrap();
    assert!(!fill(&store, filling(name, "late", Some(second.claim), LONG, LONG)).await);
    assert!(!store.renew_claim(ClaimRenewal { key: name, claim: second.claim, lease: ms(1), serves: false }).await.unwrap());
    assert!(!store.release_claim(ClaimRelease::of(name, second.claim)).await.unwrap());
    assert_eq!(store.get(name).await.unwrap().unwrap(), "set");
    assert_eq!(store.ttl(name).await.unwrap(), Ttl::Persistent);
}

pub(crate) async fn late_fill_restores_a_missing_entry(store: Shared, name: &str) {
    let late = |key: &str, claim| FillRequest {
        replaces: WriteCondition::ClaimedOrNothing(claim),
        ..filling(key, "late", None, LONG, LONG)
    };
    let holder = cold(LONG);
    let filled = late(name, holder.claim);
    assert!(fill(&store, filled.clone()).await);
    assert!(fill(&store, filled.clone()).await, "a repeated request should have the same result");
    assert_eq!(payload(&store.get(name).await.unwrap().unwrap()), "late");
    assert!(matches!(store.ttl(name).await.unwrap(), Ttl::Remaining(left) if left <= ms(LONG).duration()));
    // The fill also works if the claim still exists.
    let claimed = &format!("{name}-claimed");
    yours(store.claim_one(claimed, &holder).await.unwrap());
    assert!(fill(&store, late(claimed, holder.claim)).await);
    // The fill never replaces a claim or value of another caller, a failure, or a value that cannot be claimed.
    let other = cold(LONG);
    let computed = &format!("{name}-computed");
    yours(store.claim_one(computed, &other).await.unwrap());
    assert!(!fill(&store, late(computed, holder.claim)).await);
    assert!(fill(&store, filling(computed, "fresh", Some(other.claim), LONG, LONG)).await);
    assert!(!fill(&store, late(computed, holder.claim)).await);
    assert_eq!(payload(&store.get(computed).await.unwrap().unwrap()), "fresh");
    let failure = Envelope { holds: PayloadKind::Failure, created: 1, ..Envelope::default() }.seal(b"no luck").unwrap();
    for there in [failure, Bytes::new(), Bytes::from_static(b"another program's")] {
        store.set(&[entry(computed, there.clone())], None).await.unwrap();
        assert!(!fill(&store, late(computed, holder.claim)).await);
        assert_eq!(store.get(computed).await.unwrap().unwrap(), there);
    }
}

pub(crate) async fn fill_can_be_repeated(store: Shared, name: &str) {
    let holder = cold(LONG);
    yours(store.claim_one(name, &holder).await.unwrap());
    let new = filling(name, "new", Some(holder.claim), LONG, LONG);
    assert!(fill(&store, new.clone()).await);
    assert!(fill(&store, new.clone()).await, "a repeated request should have the same result");
    // The value may also be one that cannot have a claim.
    let plain = &format!("{name}-plain");
    yours(store.claim_one(plain, &holder).await.unwrap());
    let value = entry(plain, Envelope { created: 1, ..Envelope::default() }.seal(b"plain").unwrap());
    let new = FillRequest {
        entry: value,
        replaces: WriteCondition::Claimed(holder.claim),
        due: None,
        kept: None,
        if_current: Vec::new(),
    };
    assert!(fill(&store, new.clone()).await);
    assert!(fill(&store, new).await);
    assert_eq!(payload(&store.get(plain).await.unwrap().unwrap()), "plain");
    assert_eq!(store.ttl(plain).await.unwrap(), Ttl::Persistent);
}

pub(crate) async fn abandoned_claim_can_be_taken(store: Shared, name: &str) {
    let (first, second) = (cold(LONG), cold(LONG));
    yours(store.claim_one(name, &first).await.unwrap());
    assert!(store.release_claim(ClaimRelease::of(name, first.claim)).await.unwrap());
    assert!(!store.release_claim(ClaimRelease::of(name, first.claim)).await.unwrap());
    yours(store.claim_one(name, &second).await.unwrap());

    let name = &format!("{name}-due");
    due(&store, name).await;
    yours(store.claim_one(name, &first).await.unwrap());
    assert!(store.release_claim(ClaimRelease::of(name, first.claim)).await.unwrap());
    assert_eq!(
        yours(store.claim_one(name, &second).await.unwrap()).unwrap(),
        "old",
        "the stale value should be claimable again at once"
    );
    assert!(store.release_claim(ClaimRelease { rest: Some(ms(LONG)), ..ClaimRelease::of(name, second.claim) }).await.unwrap());
    assert_eq!(
        hit(store.claim_one(name, &first).await.unwrap()),
        "old",
        "the stale value should not be claimable during the pause"
    );
}

pub(crate) async fn abandoned_claim_does_not_prolong_the_value(store: Shared, name: &str) {
    assert!(fill(&store, filling(name, "old", None, 1, 30_000)).await);
    until_due(&store, name).await;
    let (first, second) = (cold(LONG), cold(LONG));
    let ClaimOutcome::Yours { stale: Some(stale) } = store.claim_one(name, &first).await.unwrap() else {
        panic!("the entry is not stale")
    };
    assert!(
        matches!(store.ttl(name).await.unwrap(), Ttl::Remaining(left) if left > ms(30_000).duration()),
        "the stale value should be kept as long as the claim"
    );
    let giving_up = |claim, left| ClaimRelease { left, ..ClaimRelease::of(name, claim) };
    assert!(store.release_claim(giving_up(first.claim, stale.kept)).await.unwrap());
    assert!(matches!(store.ttl(name).await.unwrap(), Ttl::Remaining(left) if left <= ms(30_000).duration()));
    let ClaimOutcome::Yours { stale: Some(stale) } = store.claim_one(name, &second).await.unwrap() else {
        panic!("the entry is not stale")
    };
    assert!(stale.kept.unwrap() <= ms(30_000).duration(), "{:?} are left", stale.kept);
    assert!(store.release_claim(giving_up(second.claim, Some(Duration::ZERO))).await.unwrap());
    assert_eq!(store.get(name).await.unwrap(), None, "the value should have expired");

    let name = &format!("{name}-endless");
    assert!(fill(&store, FillRequest { kept: None, ..filling(name, "old", None, 1, 1) }).await);
    until_due(&store, name).await;
    yours(store.claim_one(name, &first).await.unwrap());
    assert!(store.release_claim(ClaimRelease::of(name, first.claim)).await.unwrap());
    assert_eq!(store.ttl(name).await.unwrap(), Ttl::Persistent);
}

pub(crate) async fn claimed_entry_keeps_its_time_to_live(store: Shared, name: &str) {
    assert!(fill(&store, filling(name, "old", None, 1, 5_000)).await);
    until_due(&store, name).await;
    yours(store.claim_one(name, &bid(LONG)).await.unwrap());
    assert!(matches!(store.ttl(name).await.unwrap(), Ttl::Remaining(left) if left <= ms(5_000).duration()));
    // A caller that would also compute a missing entry needs the stale value until its claim ends.
    let name = &format!("{name}-cold");
    assert!(fill(&store, filling(name, "old", None, 1, 5_000)).await);
    until_due(&store, name).await;
    yours(store.claim_one(name, &cold(LONG)).await.unwrap());
    assert!(matches!(store.ttl(name).await.unwrap(), Ttl::Remaining(left) if left > ms(LONG / 2).duration()));
}

pub(crate) async fn placeholder_does_not_count_as_an_entry(store: Shared, name: &str) {
    yours(store.claim_one(name, &cold(LONG)).await.unwrap());
    assert!(!store.exists(name).await.unwrap());
    assert_eq!(store.ttl(name).await.unwrap(), Ttl::Absent);
    assert_eq!(store.claim_one(name, &bid(LONG)).await.unwrap(), ClaimOutcome::Absent);
    let placeholder = store.get(name).await.unwrap().unwrap();
    assert_eq!(Envelope::open(name, placeholder.clone()).unwrap().0.holds, PayloadKind::Nothing);
    assert_eq!(store.delete_matching(name, &Glob::any(), &|_| true).await.unwrap(), 0);
    assert_eq!(store.get(name).await.unwrap(), None);
}

pub(crate) async fn failure_does_not_count_as_an_entry(store: Shared, name: &str) {
    let holder = cold(LONG);
    yours(store.claim_one(name, &holder).await.unwrap());
    let failure = Envelope { holds: PayloadKind::Failure, created: 1, ..Envelope::default() }.seal(b"no luck").unwrap();
    let replaces = WriteCondition::Claimed(holder.claim);
    let failed = FillRequest { entry: entry(name, failure), replaces, due: None, kept: Some(ms(LONG)), if_current: Vec::new() };
    assert!(fill(&store, failed).await);
    assert!(!store.exists(name).await.unwrap());
    assert_eq!(store.ttl(name).await.unwrap(), Ttl::Absent);
    assert_eq!(
        hit(store.claim_one(name, &cold(LONG)).await.unwrap()),
        "no luck",
        "the failure should be served, not computed again"
    );
    assert_eq!(store.delete(&[name.to_owned()]).await.unwrap(), 0);
    assert_eq!(store.get(name).await.unwrap(), None);
}

pub(crate) async fn entry_waiter_is_notified(store: Shared, name: &str) {
    let mut watches = [store.watch_entry(name).await.unwrap(), store.watch_entry(name).await.unwrap()];
    let mut notified = async |why: &str| {
        for watch in &mut watches {
            assert!(timeout(PATIENCE, watch.next()).await.is_ok(), "{why}");
        }
    };
    let holder = cold(LONG);
    let claimed = async || yours(store.claim_one(name, &holder).await.unwrap());
    claimed().await;
    assert!(store.release_claim(ClaimRelease::of(name, holder.claim)).await.unwrap());
    notified("given up").await;
    claimed().await;
    store.delete(&[name.to_owned()]).await.unwrap();
    notified("deleted").await;
    claimed().await;
    assert!(fill(&store, filling(name, "set", None, 1, LONG)).await);
    notified("set").await;
    until_due(&store, name).await;
    claimed().await;
    assert!(fill(&store, filling(name, "new", Some(holder.claim), LONG, LONG)).await);
    notified("filled").await;
}

pub(crate) async fn many_entries_are_filled_in_one_call(store: Shared, name: &str) {
    let key = |n: usize| format!("{name}-{n}");
    let holder = cold(LONG);
    yours(store.claim_one(&key(3), &holder).await.unwrap());
    let fillings = |claim: Option<Claim>| (0..50).map(|n| filling(&key(n), "many", claim, LONG, LONG)).collect::<Vec<_>>();
    let filled = store.fill(&fillings(Some(holder.claim))).await;
    assert_eq!(filled.iter().enumerate().filter(|(_, filled)| **filled == Ok(true)).map(|(n, _)| n).collect::<Vec<_>>(), [3]);
    assert!(store.fill(&fillings(None)).await.into_iter().all(|filled| filled == Ok(true)));
    assert!(store.fill(&[]).await.is_empty());
    assert!(store.exists(&key(49)).await.unwrap());
}

pub(crate) async fn entry_that_cannot_be_claimed_is_a_hit(store: Shared, name: &str) {
    let plain = Envelope::default().seal(b"plain").unwrap();
    for bytes in [Bytes::from_static(b""), Bytes::from_static(b"another program's"), plain] {
        store.set(&[entry(name, bytes.clone())], None).await.unwrap();
        for bid in [bid(LONG), cold(LONG), ClaimRequest { seen: Some(bytes.clone()), ..bid(LONG) }] {
            assert_eq!(store.claim_one(name, &bid).await.unwrap(), ClaimOutcome::Hit(bytes.clone()));
        }
        assert!(!store.renew_claim(ClaimRenewal { key: name, claim: claim(), lease: ms(1), serves: true }).await.unwrap());
        assert!(!fill(&store, filling(name, "new", Some(claim()), LONG, LONG)).await);
        assert_eq!(store.get(name).await.unwrap().unwrap(), bytes);
        assert!(store.exists(name).await.unwrap());
        assert_eq!(store.delete(&[name.to_owned()]).await.unwrap(), 1);
    }
}

pub(crate) async fn claim_leaves_out_an_entry_that_is_too_large(store: Shared, name: &str) {
    let within = |size| ClaimRequest { largest: Some(size), ..bid(60_000) };
    assert_eq!(store.claim_one(name, &within(10)).await.unwrap(), ClaimOutcome::Absent);
    fill(&store, filling(name, &"a".repeat(1_000), None, 60_000, 90_000)).await;
    let size = store.get(name).await.unwrap().unwrap().len();
    assert_eq!(store.claim_one(name, &within(size - 1)).await.unwrap(), ClaimOutcome::TooLarge(size));
    let due = ClaimRequest { early: 120_000, ..within(size - 1) };
    assert_eq!(store.claim_one(name, &due).await.unwrap(), ClaimOutcome::TooLarge(size), "it should not be claimed either");
    assert_eq!(hit(store.claim_one(name, &within(size)).await.unwrap()).len(), 1_000);
    // The caller has it already, so nothing has to be sent.
    let known = ClaimRequest { seen: store.get(name).await.unwrap(), ..within(10) };
    assert_eq!(hit(store.claim_one(name, &known).await.unwrap()).len(), 1_000);
}

pub(crate) async fn claim_of_only_missing_entries_leaves_others_alone(store: Shared, name: &str) {
    let only_missing = || ClaimRequest { presence: Presence::OnlyMissing, ..cold(LONG) };
    let (holder, stale) = (only_missing(), format!("{name}-stale"));
    assert_eq!(store.claim_one(name, &holder).await, Ok(ClaimOutcome::Yours { stale: None }));
    assert!(fill(&store, filling(&stale, "old", None, 1, LONG)).await);
    until_due(&store, &stale).await;
    assert_eq!(store.claim(&[name, &stale], &only_missing()).await, [Ok(ClaimOutcome::Exists), Ok(ClaimOutcome::Exists)]);
    assert!(fill(&store, filling(name, "new", Some(holder.claim), LONG, LONG)).await);
    yours(store.claim_one(&stale, &bid(LONG)).await.unwrap());
}
