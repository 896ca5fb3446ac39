//! Information about locks for clients that do not hold them, and breaking a lock.

use super::shared_locks::{granted, permit, release_lock, rw, takes, waits};
use super::*;
use bellwether::names::{Holder, LockType};
use bellwether::store::{BreakOutcome, Fingerprint, HolderAccess, HolderInfo, LockInfo, LockSelection, MAX_HOLDERS};

async fn seen(store: &Shared, lock: &LockKeys) -> LockInfo {
    store.lock_info(lock).await.unwrap().expect("the lock is held")
}

/// Returns the only holder of a lock.
async fn holder(store: &Shared, lock: &LockKeys) -> HolderInfo {
    let seen = seen(store, lock).await;
    assert_eq!((seen.holders.len(), seen.count), (1, 1), "{seen:?}");
    seen.holders.into_iter().next().unwrap()
}

pub(crate) async fn fingerprint(store: &Shared, lock: &LockKeys) -> Fingerprint {
    holder(store, lock).await.fingerprint
}

fn labelled(label: &str) -> Token {
    Token::of(&Holder::new(label).unwrap()).unwrap()
}

pub(crate) async fn time_held_counts_from_when_each_holder_got_the_lock(store: Shared, name: &str) {
    const PAUSE: Duration = Duration::from_millis(50);
    let locks = bellwether::Locks::new(store);
    // Fences follow the wall clock, also where a test has paused that of the runtime.
    let (now, pause) = (std::time::SystemTime::now, || std::thread::sleep(PAUSE));
    let times = async || {
        let lock = locks.inspect(name).await.unwrap().pop().unwrap();
        lock.holders().iter().map(|holder| lock.held_for(holder).unwrap()).collect::<Vec<_>>()
    };
    let assert_held_since = async |began: std::time::SystemTime| {
        pause();
        let held = *times().await.last().unwrap();
        assert!((PAUSE..=began.elapsed().unwrap()).contains(&held), "{held:?}");
    };

    let (lock, began) = (locks.lock(name), now());
    let first = lock.acquire().await.unwrap();
    assert_held_since(began).await;
    first.renew().await.unwrap();
    assert!(times().await[0] >= PAUSE, "a renewal does not begin a new hold");

    let hand_off = async {
        while lock.waiting_for().is_none() {
            tokio::task::yield_now().await;
        }
        pause();
        let began = now();
        first.release().await.map(|()| began).unwrap()
    };
    let (second, began) = tokio::join!(lock.acquire(), hand_off);
    assert_held_since(began).await;

    let (token, began) = (second.unwrap().hand_over().await.unwrap(), now());
    let third = lock.adopt(&token).await.unwrap();
    assert_held_since(began).await;
    third.release().await.unwrap();

    let early = locks.read_lock(name).acquire().await.unwrap();
    pause();
    let began = now();
    let late = locks.read_lock(name).acquire().await.unwrap();
    assert_held_since(began).await;
    assert!(matches!(times().await[..], [early, late] if early >= late + PAUSE));
    tokio::try_join!(early.release(), late.release()).unwrap();
}

pub(crate) async fn lock_info_does_not_reveal_the_token(store: Shared, name: &str) {
    let (lock, mine, next) = (lock(name), labelled("web-1:17"), token());
    assert_eq!(store.lock_info(&lock).await.unwrap(), None);
    let first = fence(store.acquire(&lock, &mine, Some(ms(LONG))).await.unwrap());
    let sighting = seen(&store, &lock).await;
    assert_eq!((sighting.fence, sighting.waiters, &sighting.lock), (Some(first), 0, &lock));
    let before = holder(&store, &lock).await;
    assert_eq!(
        (before.label.as_ref().map(Holder::as_str), before.fence, before.part),
        (Some("web-1:17"), Some(first), HolderAccess::All)
    );
    assert!(before.lease_left.unwrap() <= ms(LONG).duration() && before.lease_left.unwrap() > ms(LONG / 2).duration());
    assert_eq!(fingerprint(&store, &lock).await, before.fingerprint);
    assert!(!format!("{sighting:?}").contains(&mine.as_str()[..32]));
    assert_eq!(store.release(&lock, Release::of(&mine)).await.unwrap(), ReleaseOutcome::Now);
    assert_eq!(store.lock_info(&lock).await.unwrap(), None);
    let second = fence(store.acquire(&lock, &next, None).await.unwrap());
    let after = holder(&store, &lock).await;
    assert_eq!((after.label, after.fence, after.lease_left), (None, Some(second), None));
    assert_ne!(after.fingerprint, before.fingerprint);
}

pub(crate) async fn held_locks_are_listed_by_prefix(store: Shared, name: &str) {
    let prefix = Prefix::new(&format!("{name}:")).unwrap();
    let within = |name: &str| LockKeys::new(&prefix, name).unwrap();
    assert_eq!(store.inspect(LockSelection::Under(&prefix)).await.unwrap(), []);
    // There are more than one batch of locks, in all slots, and other keys.
    let mut expected = HashSet::new();
    for number in 0..600 {
        let held = within(&format!("{number}"));
        let mine = labelled(&format!("h{number}"));
        fence(store.acquire(&held, &mine, (number % 2 == 0).then(|| ms(LONG))).await.unwrap());
        if number % 3 == 0 {
            assert_eq!(store.release(&held, Release::of(&mine)).await.unwrap(), ReleaseOutcome::Now);
        } else {
            expected.insert((held.name().to_owned(), LockType::Plain, format!("h{number}")));
        }
    }
    for odd in ["{tag}", "a{tag}b", "*", "a b:bellwether", "é"] {
        fence(store.acquire(&within(odd), &labelled("odd"), None).await.unwrap());
        expected.insert((odd.to_owned(), LockType::Plain, "odd".to_owned()));
        for form in [LockType::ReadWrite, LockType::Semaphore] {
            let held = LockKeys::for_type(&prefix, &format!("{odd}{form}"), form).unwrap();
            fence(store.acquire(&held, &labelled(form.as_str()), Some(ms(LONG))).await.unwrap());
            expected.insert((held.name().to_owned(), form, form.as_str().to_owned()));
            let released = LockKeys::for_type(&prefix, &format!("{odd}released"), form).unwrap();
            let token = token();
            fence(store.acquire(&released, &token, None).await.unwrap());
            assert_eq!(release_lock(&store, &released, &token).await, ReleaseOutcome::Now);
        }
    }
    for other in [lock(name), lock(&format!("x{name}:1")), lock(&format!("{name}*1"))] {
        fence(store.acquire(&other, &token(), None).await.unwrap());
        let other = LockKeys::for_type(&Prefix::default(), &format!("{}-pool", other.name()), LockType::Semaphore).unwrap();
        fence(store.acquire(&other, &token(), None).await.unwrap());
    }
    store.set(&[entry(within("entry").fence(), "1")], None).await.unwrap();
    let found = store.inspect(LockSelection::Under(&prefix)).await.unwrap();
    assert_eq!(found.len(), expected.len());
    let found: HashSet<_> = found
        .into_iter()
        .map(|seen| {
            let label = seen.holders[0].label.as_ref().unwrap().as_str().to_owned();
            (seen.lock.name().to_owned(), seen.lock.form(), label)
        })
        .collect();
    assert_eq!(found, expected);
}

pub(crate) async fn prefix_of_listed_locks_is_literal(store: Shared, name: &str) {
    let wild = Prefix::new(&format!("{name}*[a]?")).unwrap();
    fence(store.acquire(&lock(&format!("{name}*a1x")), &token(), None).await.unwrap());
    let meant = LockKeys::new(&wild, "x").unwrap();
    fence(store.acquire(&meant, &token(), None).await.unwrap());
    let found: Vec<_> = store.inspect(LockSelection::Under(&wild)).await.unwrap().into_iter().map(|seen| seen.lock).collect();
    assert_eq!(found, [meant]);
}

pub(crate) async fn lock_is_broken_and_its_holder_fenced_out(store: Shared, name: &str) {
    let (lock, mine) = (lock(name), labelled("slow"));
    let before = fence(store.acquire(&lock, &mine, Some(ms(LONG))).await.unwrap());
    let holder = fingerprint(&store, &lock).await;
    let broken = store.break_lock(&lock, &holder).await.unwrap();
    let BreakOutcome::Yes { fence: raised, handed_on: false } = broken else { panic!("{broken:?}") };
    assert!(raised > before);
    assert!(!store.is_locked(&lock).await.unwrap());
    assert_eq!(store.holding(&lock, &mine).await.unwrap(), LeaseStatus::No);
    assert_eq!(store.extend(&lock, &mine, ms(LONG)).await.unwrap(), LeaseStatus::No);
    // The holder's late attempt fails, and so does its release.
    assert!(matches!(store.acquire(&lock, &mine, None).await, Err(Error::Unavailable(_))));
    assert_eq!(store.release(&lock, Release::of(&mine)).await.unwrap(), ReleaseOutcome::NotHeld);
    // The request is repeated because its reply was lost, and again after the next client has acquired the lock.
    assert!(
        matches!(store.break_lock(&lock, &holder).await.unwrap(), BreakOutcome::Yes { fence, handed_on: false } if fence >= raised)
    );
    let next = token();
    let risen = fence(store.acquire(&lock, &next, Some(ms(LONG))).await.unwrap());
    assert!(risen > raised);
    let BreakOutcome::Yes { fence: stale, handed_on: true } = store.break_lock(&lock, &holder).await.unwrap() else { panic!() };
    assert!(raised <= stale && stale < risen, "the fence of the next holder should not be reported as stale");
    assert!(left(store.holding(&lock, &next).await.unwrap()) > ms(LONG / 2).duration());
}

pub(crate) async fn broken_lock_goes_to_the_first_waiter(store: Shared, name: &str) {
    let (lock, mine) = (lock(name), token());
    fence(store.acquire(&lock, &mine, None).await.unwrap());
    let mut watch = store.watch(&lock).await.unwrap();
    let waiters = [store.queue(&lock).await, store.queue(&lock).await];
    let holder = seen(&store, &lock).await;
    assert_eq!(holder.waiters, 2);
    let fingerprint = &holder.holders[0].fingerprint;
    let broken = store.break_lock(&lock, fingerprint).await.unwrap();
    let BreakOutcome::Yes { fence: raised, handed_on: true } = broken else { panic!("{broken:?}") };
    match timeout(PATIENCE, next_but_calls(&mut watch)).await.unwrap() {
        Notification::Granted { token, fence, .. } => assert!(token == waiters[0] && fence > raised),
        other => panic!("{other:?} instead of a grant"),
    }
    let next = seen(&store, &lock).await;
    assert!(next.fence > Some(raised) && next.waiters == 1 && next.holders[0].fingerprint != *fingerprint, "{next:?}");
}

pub(crate) async fn break_affects_only_the_holder_that_was_seen(store: Shared, name: &str) {
    let (lock, first, second) = (lock(name), token(), token());
    fence(store.acquire(&lock, &first, Some(ms(LONG))).await.unwrap());
    let holder = fingerprint(&store, &lock).await;
    assert_eq!(store.release(&lock, Release::of(&first)).await.unwrap(), ReleaseOutcome::Now);
    assert_eq!(store.break_lock(&lock, &holder).await.unwrap(), BreakOutcome::Free);
    let before = fence(store.acquire(&lock, &second, Some(ms(LONG))).await.unwrap());
    assert_eq!(store.break_lock(&lock, &holder).await.unwrap(), BreakOutcome::ChangedHands);
    assert!(left(store.holding(&lock, &second).await.unwrap()) > ms(LONG / 2).duration());
    assert_eq!(seen(&store, &lock).await.fence, Some(before));
    let third = token();
    store.adopt(&lock, &second, &third).await.unwrap().unwrap();
    let holder = fingerprint(&store, &lock).await;
    assert!(matches!(store.break_lock(&lock, &holder).await.unwrap(), BreakOutcome::Yes { .. }));
    assert_eq!(store.holding(&lock, &third).await.unwrap(), LeaseStatus::No);
}

pub(crate) async fn lock_info_lists_all_holders_of_a_shared_lock(store: Shared, name: &str) {
    let ((reader, writer), three) = (rw(name), permit(&format!("{name}-pool"), 3));
    let [one, two] = [labelled("web-1"), labelled("web-2")];
    let first = takes(&store, &reader, &one, LONG).await.unwrap();
    let second = fence(store.acquire(&reader, &two, None).await.unwrap());
    waits(&store, &writer, LONG).await;
    let seen = seen(&store, &writer).await;
    assert_eq!((seen.count, seen.waiters, seen.fence, seen.lock.name()), (2, 1, Some(second), name));
    let listed = |holder: &HolderInfo| (holder.label.as_ref().unwrap().as_str().to_owned(), holder.part, holder.fence.unwrap());
    let listed: Vec<_> = seen.holders.iter().map(listed).collect();
    assert_eq!(
        listed,
        [("web-1".to_owned(), HolderAccess::Reads, first), ("web-2".to_owned(), HolderAccess::Reads, second)],
        "holders should be sorted by the end of their lease"
    );
    assert!(seen.holders[0].lease_left.unwrap() > ms(LONG / 2).duration() && seen.holders[1].lease_left.is_none());
    assert!(!format!("{seen:?}").contains(&one.as_str()[..32]));
    assert_eq!(store.lock_info(&three).await.unwrap(), None);

    // A renewal and an extension keep the fence. Only a new attempt gets a new one.
    let left = |of: &LockInfo| of.holders.iter().find(|holder| holder.fence == Some(first)).unwrap().lease_left.unwrap();
    store.extend(&reader, &one, ms(LONG)).await.unwrap();
    assert!(left(&store.lock_info(&reader).await.unwrap().unwrap()) > ms(LONG).duration());
    let renewal = Renewal { lock: reader.clone(), token: one.clone(), lease: Some(ms(LONG)), may_shorten: true };
    store.renew(&[renewal]).await.pop().unwrap().unwrap();
    assert!(left(&store.lock_info(&reader).await.unwrap().unwrap()) <= ms(LONG).duration());
    let again = takes(&store, &reader, &one, LONG).await.unwrap();
    let seen = store.lock_info(&reader).await.unwrap().unwrap();
    assert_eq!((seen.holders[0].fence, seen.holders[1].fence), (Some(again), Some(second)));

    // The lease of one holder ends, and the other one releases.
    takes(&store, &three, &token(), 50).await.unwrap();
    let last = takes(&store, &three, &two, LONG).await.unwrap();
    outlast(50).await;
    assert!(store.lock_info(&three).await.unwrap().unwrap().count <= 1, "a lease of 50 ms does not end");
    let holder = holder(&store, &three).await;
    assert_eq!((holder.part, holder.fence), (HolderAccess::Permit, Some(last)));
    assert_eq!(release_lock(&store, &three, &two).await, ReleaseOutcome::Now);
    assert_eq!(store.lock_info(&three).await.unwrap(), None);
}

pub(crate) async fn lock_info_counts_more_holders_than_it_lists(store: Shared, name: &str) {
    let many = permit(name, 5000);
    let tokens: Vec<_> = (0..=MAX_HOLDERS).map(|_| token()).collect();
    for taken in join_all(tokens.iter().map(|token| takes(&store, &many, token, LONG))).await {
        taken.unwrap();
    }
    let seen = seen(&store, &many).await;
    assert_eq!((seen.holders.len(), seen.count), (MAX_HOLDERS, MAX_HOLDERS as u64 + 1));
}

pub(crate) async fn break_affects_one_of_many_holders(store: Shared, name: &str) {
    let two = permit(name, 2);
    let (mine, other) = (labelled("slow"), labelled("other"));
    let before = takes(&store, &two, &mine, LONG).await.unwrap();
    let beside = takes(&store, &two, &other, LONG).await.unwrap();
    let mut watch = store.watch(&two).await.unwrap();
    let waiter = waits(&store, &two, LONG).await;
    let held = seen(&store, &two).await;
    let slow = held.holders.iter().find(|holder| holder.fence == Some(before)).unwrap();
    let broken = store.break_lock(&two, &slow.fingerprint).await.unwrap();
    let BreakOutcome::Yes { fence: raised, handed_on: true } = broken else { panic!("{broken:?}") };
    let (granted, fence) = granted(&mut watch).await;
    assert!(granted == waiter.token && fence > raised && raised > beside);
    assert_eq!(store.holding(&two, &mine).await.unwrap(), LeaseStatus::No);
    assert_eq!(store.extend(&two, &mine, ms(LONG)).await.unwrap(), LeaseStatus::No);
    assert!(left(store.holding(&two, &other).await.unwrap()) > ms(LONG / 2).duration());
    // The holder's late attempt fails, and so does its release.
    assert!(matches!(store.acquire(&two, &mine, None).await, Err(Error::Unavailable(_))));
    assert_eq!(release_lock(&store, &two, &mine).await, ReleaseOutcome::NotHeld);
    // The request is repeated because its reply was lost.
    let again = store.break_lock(&two, &slow.fingerprint).await.unwrap();
    assert!(matches!(again, BreakOutcome::Yes { fence, .. } if fence >= raised), "{again:?}");
    assert_eq!(store.count_holders(&two, u32::MAX).await.unwrap(), 2);
}

pub(crate) async fn broken_readers_and_writers_make_way_for_each_other(store: Shared, name: &str) {
    let (reader, writer) = rw(name);
    let readers = [token(), token()];
    for token in &readers {
        takes(&store, &reader, token, LONG).await.unwrap();
    }
    let mut watch = store.watch(&reader).await.unwrap();
    let (first, next) = (waits(&store, &writer, LONG).await, waits(&store, &reader, LONG).await);
    let holders = seen(&store, &writer).await.holders;
    for (holder, last) in holders.iter().zip([false, true]) {
        let broken = store.break_lock(&writer, &holder.fingerprint).await.unwrap();
        assert!(matches!(broken, BreakOutcome::Yes { handed_on, .. } if handed_on == last), "{broken:?}");
    }
    assert!(granted(&mut watch).await.0 == first.token);
    let now = holder(&store, &reader).await;
    assert_eq!(now.part, HolderAccess::Writes);
    let other = Fingerprint::of(&token());
    assert_eq!(store.break_lock(&reader, &other).await.unwrap(), BreakOutcome::ChangedHands);
    assert!(matches!(store.break_lock(&reader, &now.fingerprint).await.unwrap(), BreakOutcome::Yes { handed_on: true, .. }));
    assert!(granted(&mut watch).await.0 == next.token);
    assert_eq!(release_lock(&store, &reader, &next.token).await, ReleaseOutcome::Now);
    assert_eq!(store.break_lock(&reader, &other).await.unwrap(), BreakOutcome::Free);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn locks_of_other_programs_are_listed_and_broken() {
    let store = opened(&SERVER.url()).await;
    let prefix = Prefix::new("outside-seen-").unwrap();
    let held = LockKeys::new(&prefix, "held").unwrap();
    let mine = token();
    fence(store.acquire(&held, &mine, None).await.unwrap());
    let before = holder(&store, &held).await;
    for foreign in [&b"1"[..], b"two words", b"\xff\x00\n", b"0123456789abcdef0123456789abcdef@a b"] {
        let mut eye = SERVER.connection().unwrap();
        redis::cmd("SET").arg(held.key()).arg(foreign).exec(&mut eye).unwrap();
        assert_eq!(store.break_lock(&held, &before.fingerprint).await.unwrap(), store::BreakOutcome::ChangedHands);
        let seen = store.inspect(LockSelection::Under(&prefix)).await.unwrap().pop().unwrap();
        let foreign = &seen.holders[0];
        assert!(foreign.label.is_none() && seen.lock == held && seen.fence == before.fence.max(seen.fence), "{seen:?}");
        assert!(matches!(store.break_lock(&held, &foreign.fingerprint).await.unwrap(), store::BreakOutcome::Yes { .. }));
        assert!(!store.is_locked(&held).await.unwrap());
    }
    // The store still remembers that our token was released.
    assert_eq!(store.release(&held, Release::of(&mine)).await.unwrap(), ReleaseOutcome::NotHeld);
    assert!(store.acquire(&held, &mine, None).await.is_err());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lock_list_skips_keys_that_are_not_locks() {
    let store = opened(&SERVER.url()).await;
    let prefix = Prefix::new("outside-sightings-").unwrap();
    let [held, list, bad] = ["held", "list", "bad"].map(|name| LockKeys::new(&prefix, name).unwrap());
    fence(store.acquire(&held, &token(), None).await.unwrap());
    SERVER.command::<()>(&["RPUSH", list.key(), "x"]).unwrap();
    SERVER.command::<()>(&["SET", list.fence(), "1"]).unwrap();
    SERVER.command::<()>(&["SET", bad.key(), "held"]).unwrap();
    SERVER.command::<()>(&["RPUSH", bad.fence(), "x"]).unwrap();
    let mut found: Vec<_> = store
        .inspect(LockSelection::Under(&prefix))
        .await
        .unwrap()
        .into_iter()
        .map(|seen| (seen.lock.name().to_owned(), seen.fence.is_some()))
        .collect();
    found.sort();
    assert_eq!(found, [("bad".to_owned(), false), ("held".to_owned(), true)]);
    assert!(matches!(store.lock_info(&list).await, Err(Error::Invalid(Invalid::ForeignKey { key, .. })) if key == list.key()));
    let refused = store.break_lock(&bad, &fingerprint(&store, &bad).await).await;
    assert!(matches!(refused, Err(Error::Invalid(Invalid::ForeignKey { key, .. })) if key == bad.fence()));
    assert!(store.is_locked(&bad).await.unwrap(), "a failed attempt should change nothing");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fence_outlasts_the_lock_however_long_it_is_held() {
    const DAY: i64 = 86_400_000;
    const RETENTION: i64 = 300_000;
    let store = opened(&SERVER.url()).await;
    let [endless, long, renewed] = ["endless", "long", "renewed"].map(|name| lock(&format!("sightings-{name}")));
    let [mine, next] = [token(), token()];
    let left = |lock: &LockKeys| SERVER.command::<i64>(&["PTTL", lock.fence()]).unwrap();
    fence(store.acquire(&endless, &mine, None).await.unwrap());
    assert_eq!(left(&endless), -1, "the fence of a lock without a lease should not expire");
    store.release(&endless, Release::of(&token())).await.unwrap();
    assert_eq!(left(&endless), -1, "a waiter that gives up should not give it an expiry");
    store.adopt(&endless, &mine, &next).await.unwrap().unwrap();
    assert_eq!(left(&endless), -1);
    assert_eq!(store.release(&endless, Release::of(&next)).await.unwrap(), ReleaseOutcome::Now);
    assert!((RETENTION / 2..=RETENTION).contains(&left(&endless)), "the fence of a free lock should expire");

    let week = Millis::new("lease", Duration::from_hours(7 * 24)).unwrap();
    fence(store.acquire(&long, &mine, Some(week)).await.unwrap());
    assert!(left(&long) > 7 * DAY);
    store.extend(&long, &mine, week).await.unwrap();
    assert!(left(&long) > 14 * DAY);
    store.release(&long, Release::of(&token())).await.unwrap();
    assert!(left(&long) > 14 * DAY, "a waiter that gives up should not shorten it");
    fence(store.acquire(&long, &mine, Some(ms(LONG))).await.unwrap());
    assert!(left(&long) > 14 * DAY, "a late attempt should not shorten it");

    fence(store.acquire(&renewed, &mine, Some(ms(LONG))).await.unwrap());
    SERVER.command::<()>(&["PEXPIRE", renewed.fence(), "1000"]).unwrap();
    let renewal = |lease| [Renewal { lock: renewed.clone(), token: mine.clone(), lease, may_shorten: true }];
    store.renew(&renewal(Some(ms(LONG)))).await.pop().unwrap().unwrap();
    assert!(left(&renewed) > RETENTION);
    store.renew(&renewal(None)).await.pop().unwrap().unwrap();
    assert_eq!(left(&renewed), -1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lock_info_ignores_foreign_entries_of_a_shared_lock() {
    let store = opened(&SERVER.url()).await;
    let three = permit("sightings-strange", 3);
    takes(&store, &three, &token(), 9_000).await.unwrap();
    for other_data in ["x", "", "p\u{1b}[31m"] {
        SERVER.command::<()>(&["ZADD", three.key(), "9999999999999", other_data]).unwrap();
    }
    let seen = seen(&store, &three).await;
    assert_eq!((seen.holders.len(), seen.count), (2, 4), "only entries that look like permits should be counted: {seen:?}");
    SERVER.command::<()>(&["DEL", three.key()]).unwrap();
    assert!(expires_soon(three.fences()), "the fences of holders do not expire");
    let endless = permit("sightings-endless", 3);
    let token = token();
    fence(store.acquire(&endless, &token, None).await.unwrap());
    assert_eq!(SERVER.command::<i64>(&["PTTL", endless.fences()]).unwrap(), -1);
    assert_eq!(release_lock(&store, &endless, &token).await, ReleaseOutcome::Now);
    assert_eq!(SERVER.command::<i64>(&["EXISTS", endless.fences(), endless.key()]).unwrap(), 0);
}
