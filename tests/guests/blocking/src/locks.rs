//! Tests of locks.

use std::time::Duration;

use bellwether_guest::blocking::{Error, Lock, LockOptions, MultiLock, Result, RwLock, Semaphore, Token};

const MINUTE: Duration = Duration::from_mins(1);

pub(crate) fn holding() -> Result<()> {
    let lock = Lock::open("holding", LockOptions::default())?;
    assert!(!lock.is_locked()?);
    let guard = lock.acquire()?;
    assert!(lock.is_locked()? && guard.held()?);
    assert!(lock.try_acquire()?.is_none() && lock.acquire_within(Duration::from_millis(20))?.is_none());
    guard.extend(MINUTE)?;
    assert!(guard.remaining()? > Some(MINUTE));
    guard.renew()?;
    assert!(guard.remaining()? <= Some(Duration::from_secs(30)));
    let fence = guard.fence();
    drop(guard);
    let next = lock.acquire()?;
    assert!(next.fence() > fence);
    next.release()?;
    assert!(!lock.is_locked()?);

    let short = LockOptions::default().lease(Duration::from_millis(30)).retry(Duration::from_millis(20)).renew(false);
    let lock = Lock::open("losing", short)?;
    let lost = lock.acquire()?;
    let next = lock.acquire()?;
    assert_eq!(lost.release(), Err(Error::NotHeld));
    drop(next);
    Ok(())
}

pub(crate) fn handing_over() -> Result<()> {
    let lock = Lock::open("handing over", LockOptions::default())?;
    let token = lock.acquire()?.hand_over()?;
    assert!(lock.is_locked()?);
    lock.adopt(&Token::from(token.as_str().to_owned()))?.release()?;
    assert!(matches!(lock.adopt(&token), Err(Error::NotHeld)));
    Ok(())
}

pub(crate) fn kinds() -> Result<()> {
    let lock = RwLock::open("read-write", LockOptions::default())?;
    let (one, other) = (lock.read()?, lock.try_read()?);
    assert!(other.is_some() && lock.try_write()?.is_none() && lock.is_locked()?);
    drop((one, other));
    lock.write()?.release()?;

    let semaphore = Semaphore::open("semaphore", 2, LockOptions::default())?;
    let permit = semaphore.acquire()?;
    assert_eq!(semaphore.available()?, 1);
    permit.release()?;

    let both = MultiLock::open(["one", "other"], LockOptions::default())?;
    let guard = both.acquire()?;
    assert!(both.try_acquire()?.is_none() && guard.held()?);
    guard.release()?;
    assert!(both.acquire_within(MINUTE)?.is_some());
    Ok(())
}

pub(crate) fn own_holds() -> Result<()> {
    fn is_refused<T>(acquired: Result<T>) -> bool {
        acquired.is_err_and(|why| matches!(why, Error::Invalid(_)) && why.to_string().contains(r#"holds the lock "own" already"#))
    }
    for options in [LockOptions::default(), LockOptions::default().no_lease()] {
        let (lock, both) = (Lock::open("own", options.clone())?, MultiLock::open(["another", "own"], options)?);
        let guard = lock.acquire()?;
        assert!(is_refused(lock.acquire()) && is_refused(lock.acquire_within(MINUTE)) && is_refused(both.acquire()));
        assert!(is_refused(Semaphore::open("own", 2, LockOptions::default())?.acquire()));
        guard.release()?;
        let guard = both.acquire()?;
        assert!(is_refused(lock.acquire()));
        guard.release()?;
    }

    let lock = RwLock::open("own", LockOptions::default())?;
    let readers = (lock.read()?, lock.read()?);
    assert!(is_refused(lock.write()));
    drop(readers);
    let writer = lock.write()?;
    assert!(is_refused(lock.read()) && is_refused(lock.write()));
    writer.release()?;

    let semaphore = Semaphore::open("own", 2, LockOptions::default())?;
    let _permits = (semaphore.acquire()?, semaphore.acquire()?);
    assert!(is_refused(semaphore.acquire()));
    Ok(())
}
