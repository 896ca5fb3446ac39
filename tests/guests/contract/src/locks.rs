//! Scenarios with locks.

use crate::bindings::bellwether::sync::lock::{Guard, Lock, LockClass, Options, Semaphore, Target};
use crate::bindings::bellwether::sync::types::{ErrorKind, Expiry, Wait};
use crate::kind;

fn defaults() -> Options<'static> {
    Options { lease: Expiry::Default, renew: None, fair: None, quorum: None, retry: None, lock_class: None, extension: None }
}

fn open(target: &Target) -> Lock {
    Lock::open(target, &defaults()).unwrap()
}

fn take(lock: &Lock) -> Guard {
    lock.acquire(Wait::Forever).unwrap().unwrap()
}

/// Each option works by itself.
pub(crate) fn options() {
    let with_lease = |name: &str, lease| Lock::open(&Target::One(name.into()), &Options { lease, ..defaults() }).unwrap();
    assert!(take(&with_lease("default", Expiry::Default)).remaining().unwrap().is_some_and(|left| left <= 30_000));
    assert!(take(&with_lease("long", Expiry::After(600_000))).remaining().unwrap() > Some(30_000));
    assert_eq!(take(&with_lease("endless", Expiry::Never)).remaining().unwrap(), None);
    // Shorter than the usual `retry`.
    with_lease("short", Expiry::After(100));
    let contradiction = Options { lease: Expiry::Never, renew: Some(true), ..defaults() };
    assert_eq!(kind(Lock::open(&Target::One("endless".into()), &contradiction)), Some(ErrorKind::Invalid));
}

/// The platform allows leases of up to 20 s.
pub(crate) fn default_lease() {
    assert!(take(&open(&Target::One("a".into()))).remaining().unwrap().is_some_and(|left| left <= 20_000));
}

pub(crate) fn targets() {
    let (one, all) = (Target::One("a".into()), Target::All(vec!["b".into(), "a".into(), "b".into()]));
    let (read, write) = (Target::Read("book".into()), Target::Write("book".into()));
    let permit = Target::Permit(Semaphore { name: "pool".into(), permits: 3 });

    let guards = [&all, &read, &read, &permit].map(|target| take(&open(target)));
    assert_eq!([&one, &read, &write, &permit].map(|target| open(target).available().unwrap()), [0, 0, 0, 2]);
    assert!([&one, &all, &write].iter().all(|target| open(target).acquire(Wait::None).unwrap().is_none()));
    assert_eq!(kind(open(&all).available()), Some(ErrorKind::Invalid));
    for guard in guards {
        guard.extend(60_000).unwrap();
        assert!(guard.fence() > 0 && guard.remaining().unwrap() > Some(30_000));
        guard.renew().unwrap();
        assert_eq!(kind(guard.hand_over()), Some(ErrorKind::Invalid));
        guard.release().unwrap();
        guard.lost().unwrap();
        let error = guard.remaining().unwrap_err();
        assert!(error.kind == ErrorKind::NotHeld && !error.transient && error.message.contains("released"), "{error:?}");
    }
    assert_eq!([&one, &read, &write, &permit].map(|target| open(target).available().unwrap()), [1, 1, 1, 3]);

    let token = take(&open(&one)).hand_over().unwrap();
    let class = Options { lock_class: Some(LockClass { name: "audited".into(), note: None }), ..defaults() };
    for target in [&all, &read, &write, &permit] {
        assert_eq!(kind(open(target).adopt(&token)), Some(ErrorKind::Invalid));
        assert_eq!(kind(Lock::open(target, &class)), Some(ErrorKind::Invalid));
        assert_eq!(kind(Lock::open(target, &Options { quorum: Some(true), ..defaults() })), Some(ErrorKind::Invalid));
    }
    open(&one).adopt(&token).unwrap().release().unwrap();
}

/// Prints the flags of a call that the store fails.
pub(crate) fn outage() {
    let error = open(&Target::One("a".into())).available().unwrap_err();
    assert_eq!(error.kind, ErrorKind::Unavailable);
    println!("transient {}, may have happened {}", error.transient, error.may_have_happened);
}
