//! The former ways to take locks, and the former names of functions.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use bellwether::error::Invalid;
use bellwether::lock::{BoxFuture, HeldLock, Hold, Kind, LockClass, LockOptions, LockType, Wait, WaitReason};
use bellwether::runtime::CodeCache;
use bellwether::store::memory::MemoryStore;
use bellwether::store::{LockKeys, LockMode, Notification, Token, Watch};
use bellwether::{Error, GuestPolicy, Locks, Prefix, Runtime};
use tokio::time::{Instant, sleep};

const SECOND: Duration = Duration::from_secs(1);
const LEASE: Duration = Duration::from_secs(7);

fn locks() -> Locks {
    Locks::new(Arc::new(MemoryStore::new()))
}

/// The lease differs from the default, so a guard shows that the options have reached it.
fn options() -> LockOptions {
    LockOptions::default().lease(LEASE)
}

#[tokio::test(start_paused = true)]
async fn opened_lock_is_the_lock_of_a_handle_with_the_same_name() {
    let locks = locks();
    let lock = locks.open("stock", options()).unwrap();
    let guard = lock.acquire(Wait::None).await.unwrap().unwrap();
    assert_eq!((lock.name(), guard.remaining().await), ("stock", Ok(Some(LEASE))));
    assert!(locks.lock("stock").try_acquire().await.unwrap().is_none());
    let began = Instant::now();
    assert!(lock.acquire(Wait::UpTo(SECOND)).await.unwrap().is_none());
    assert!((SECOND..2 * SECOND).contains(&began.elapsed()), "{:?}", began.elapsed());
    // The waiter gives up its place in the background. Until then, a release would hand the lock to it.
    locks.wait_idle().await;
    guard.release().await.unwrap();
    assert!(!lock.is_locked().await.unwrap());
}

#[test]
fn opening_refuses_bad_names_and_options_before_any_acquire() {
    let locks = locks();
    let quorum = options().kind(Kind::Quorum);
    assert!(matches!(locks.open("", options()), Err(Error::Invalid(Invalid::Empty { .. }))));
    assert!(matches!(locks.open("stock", quorum), Err(Error::Invalid(Invalid::NoReplicas { .. }))));
    assert!(matches!(locks.open_as("unknown", "stock", None, options()), Err(Error::Invalid(Invalid::UnknownClass { .. }))));
    assert!(matches!(locks.open_rw("stock", quorum), Err(Error::Invalid(Invalid::NotYet { .. }))));
    assert!(matches!(locks.open_semaphore("stock", 1, quorum), Err(Error::Invalid(Invalid::NotYet { .. }))));
    assert_eq!(locks.open_semaphore("stock", 0, options()).unwrap_err(), Invalid::NoPermits.into());
    assert_eq!(locks.open_many([""; 0], options()).unwrap_err(), Invalid::NoNames.into());
}

#[tokio::test(start_paused = true)]
async fn lock_opened_as_a_class_gives_the_class_its_name_and_note() {
    #[derive(Debug, Default)]
    struct LastHold(Mutex<Option<Hold>>);
    impl LockClass for LastHold {
        fn acquired<'a>(&'a self, hold: &'a Hold) -> BoxFuture<'a, Result<(), Error>> {
            *self.0.lock().unwrap() = Some(hold.clone());
            Box::pin(async { Ok(()) })
        }
    }
    let class = Arc::new(LastHold::default());
    let locks = locks().with_class("audited", class.clone()).unwrap();
    let lock = locks.open_as("audited", "stock", Some("inventory"), options()).unwrap();
    let guard = lock.acquire(Wait::None).await.unwrap().unwrap();
    assert_eq!(guard.remaining().await, Ok(Some(LEASE)));
    let hold = class.0.lock().unwrap().take().unwrap();
    assert_eq!((hold.lock.as_str(), hold.note.as_deref(), hold.fence), ("stock", Some("inventory"), guard.fence()));
}

#[tokio::test(start_paused = true)]
async fn opened_read_write_lock_has_many_readers_or_one_writer() {
    let locks = locks();
    let lock = locks.open_rw("stock", options()).unwrap();
    assert_eq!((lock.name(), lock.is_locked().await, lock.waiting_for()), ("stock", Ok(false), None));
    let first = lock.read(Wait::None).await.unwrap().unwrap();
    let second = locks.read_lock("stock").try_acquire().await.unwrap().unwrap();
    assert_eq!((lock.is_locked().await, first.remaining().await), (Ok(true), Ok(Some(LEASE))));
    assert!(lock.write(Wait::None).await.unwrap().is_none());

    let (writer, ()) = tokio::join!(lock.write(Wait::UpTo(5 * SECOND)), async {
        sleep(SECOND).await;
        assert_eq!(lock.waiting_for(), Some(WaitReason::Others));
        first.release().await.unwrap();
        second.release().await.unwrap();
    });
    let writer = writer.unwrap().unwrap();
    assert_eq!(writer.remaining().await, Ok(Some(LEASE)));
    assert!(locks.read_lock("stock").try_acquire().await.unwrap().is_none());

    let (reader, ()) = tokio::join!(lock.read(Wait::UpTo(5 * SECOND)), async {
        sleep(SECOND).await;
        assert_eq!(lock.waiting_for(), Some(WaitReason::Others));
        writer.release().await.unwrap();
    });
    assert!(reader.unwrap().is_some());
}

#[tokio::test(start_paused = true)]
async fn opened_semaphore_shares_its_permits_with_handles() {
    let locks = locks();
    let pool = locks.open_semaphore("pool", 2, options()).unwrap();
    assert_eq!((pool.name(), pool.permits(), pool.available().await, pool.waiting_for()), ("pool", 2, Ok(2), None));
    let first = pool.acquire(Wait::None).await.unwrap().unwrap();
    assert_eq!((pool.available().await, first.remaining().await), (Ok(1), Ok(Some(LEASE))));
    let _second = locks.permit("pool", 2).try_acquire().await.unwrap().unwrap();
    assert_eq!((pool.permits(), pool.available().await), (2, Ok(0)));
    assert!(pool.acquire(Wait::None).await.unwrap().is_none());
    let (third, ()) = tokio::join!(pool.acquire(Wait::UpTo(5 * SECOND)), async {
        sleep(SECOND).await;
        assert_eq!(pool.waiting_for(), Some(WaitReason::Others));
        first.release().await.unwrap();
    });
    assert!(third.unwrap().is_some());
}

#[tokio::test(start_paused = true)]
async fn opened_multi_lock_holds_each_name_once() {
    let locks = locks();
    let both = locks.open_many(["b", "a", "b"], options()).unwrap();
    assert_eq!(both.names().collect::<Vec<_>>(), ["a", "b"]);
    let guard = both.acquire(Wait::None).await.unwrap().unwrap();
    assert_eq!(guard.remaining().await, Ok(Some(LEASE)));
    for name in ["a", "b"] {
        assert!(locks.lock(name).is_locked().await.unwrap(), "{name}");
    }
}

#[tokio::test(start_paused = true)]
async fn look_shows_the_held_locks_of_a_name() {
    let locks = locks();
    let _held = (locks.lock("stock").acquire().await.unwrap(), locks.read_lock("stock").acquire().await.unwrap());
    let seen = locks.look("stock").await.unwrap();
    assert_eq!(seen.iter().map(HeldLock::form).collect::<Vec<_>>(), [LockType::Plain, LockType::ReadWrite]);
    assert_eq!(locks.look_at("stock", LockType::ReadWrite).await.unwrap().as_ref(), Some(&seen[1]));
    assert_eq!(locks.look_at("stock", LockType::Semaphore).await, Ok(None));
}

#[tokio::test]
async fn settled_and_shutdown_wait_for_dropped_guards_and_stop_nothing() {
    let runtime = Runtime::builder().code_cache(CodeCache::Off).build().await.unwrap();
    let lock = runtime.locks().lock("stock");
    drop(lock.acquire().await.unwrap());
    runtime.shutdown().await;
    assert!(!lock.is_locked().await.unwrap());
    assert!(runtime.tenant("shop", GuestPolicy::default()).is_ok());
    drop(lock.acquire().await.unwrap());
    runtime.locks().settled().await;
    assert!(!lock.is_locked().await.unwrap());
}

#[tokio::test]
async fn heard_returns_the_next_notification() {
    let (sender, notifications) = tokio::sync::mpsc::unbounded_channel();
    let granted = Notification::Granted { token: Token::random().unwrap(), fence: 7 };
    sender.send(granted.clone()).unwrap();
    assert_eq!(Watch::new(notifications, Box::new(())).heard().await, granted);
}

#[test]
fn lock_keys_are_the_same_under_the_former_names() {
    let prefix = Prefix::new("shop:").unwrap();
    for lock_type in LockType::ALL {
        let keys = LockKeys::for_type(&prefix, "stock", lock_type).unwrap();
        assert_eq!(LockKeys::whole(&prefix, "stock", lock_type).unwrap().key(), keys.key());
        assert_eq!(keys.trace(), keys.discovery_key());
        assert_eq!(LockKeys::of_trace(&prefix, keys.trace()).unwrap().key(), keys.key());
    }
    let reader = LockKeys::shared(&prefix, "stock", LockMode::Reader).unwrap();
    assert_eq!(reader.key(), LockKeys::with_mode(&prefix, "stock", LockMode::Reader).unwrap().key());
    assert_eq!(reader.share(), LockMode::Reader);
}
