use std::sync::Mutex;

use futures_util::future::BoxFuture;

use super::*;
use crate::error::{Denied, Invalid, LossReason};
use crate::lock::{Hold, LockClass, Request};

/// A class that records what it is notified of, and refuses some locks.
#[derive(Debug, Default)]
struct Recorder {
    events: Mutex<Vec<String>>,
    /// Another lock to acquire in place of the requested one.
    other: Option<LockHandle>,
}

impl Recorder {
    fn record(&self, event: String) {
        self.events.lock().unwrap().push(event);
    }

    fn events(&self) -> Vec<String> {
        std::mem::take(&mut *self.events.lock().unwrap())
    }
}

impl LockClass for Recorder {
    fn acquire<'a>(&'a self, request: Request<'a>) -> BoxFuture<'a, Result<Option<Guard>, Error>> {
        Box::pin(async move {
            if request.note == Some("never") {
                return Err(Denied::ByClass { why: "it is closed".to_owned() }.into());
            }
            match &self.other {
                Some(other) => other.acquire_with(request.wait).await,
                None => request.lock.acquire(request.wait).await,
            }
        })
    }

    fn acquired<'a>(&'a self, hold: &'a Hold) -> BoxFuture<'a, Result<(), Error>> {
        Box::pin(async move {
            self.record(format!("{} is held: {:?}", hold.lock, hold.note));
            match hold.note.as_deref() {
                Some("fail") => Err(Denied::ByClass { why: "it has no room".to_owned() }.into()),
                Some("hang") => std::future::pending().await,
                _ => Ok(()),
            }
        })
    }

    fn ended<'a>(&'a self, hold: &'a Hold, why: LossReason) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            // Not at once, as what it records takes its time too.
            tokio::task::yield_now().await;
            self.record(format!("{} ended: {why}", hold.lock));
            if hold.note.as_deref() == Some("for ever") {
                std::future::pending::<()>().await;
            }
        })
    }
}

/// Locks with the class `recorder`.
fn recorder(other: Option<LockHandle>, locks: &Locks) -> (Arc<Recorder>, Locks) {
    let recorder = Arc::new(Recorder { other, ..Recorder::default() });
    let locks = locks.with_class("recorder", Arc::clone(&recorder) as Arc<dyn LockClass>).unwrap();
    (recorder, locks)
}

fn with_note(locks: &Locks, note: &str) -> LockHandle {
    locks.lock("lock").class("recorder", Some(note))
}

#[tokio::test(start_paused = true)]
async fn class_is_notified_of_every_hold_and_of_its_end() {
    let (_, locks) = setup();
    let (recorder, locks) = recorder(None, &locks);
    let lock = with_note(&locks, "a note");
    let guard = hold(&lock).await;
    assert_eq!(recorder.events(), ["lock is held: Some(\"a note\")"]);
    assert!(lock.try_acquire().await.unwrap().is_none() && recorder.events().is_empty(), "nobody holds it twice");
    guard.release().await.unwrap();
    drop(guard);
    locks.wait_idle().await;
    assert_eq!(recorder.events(), ["lock ended: it was released"], "once");

    drop(hold(&lock).await);
    locks.wait_idle().await;
    assert_eq!(recorder.events()[1..], ["lock ended: it was released"]);

    let token = hold(&lock).await.hand_over().await.unwrap();
    locks.wait_idle().await;
    assert_eq!(recorder.events()[1..], ["lock ended: it was handed over"]);
    let adopted = lock.adopt(&token).await.unwrap();
    assert_eq!(recorder.events(), ["lock is held: Some(\"a note\")"]);
    drop(adopted);
}

#[tokio::test(start_paused = true)]
async fn class_is_notified_of_a_loss_that_nothing_else_checks() {
    let (_, locks) = setup();
    let (recorder, locks) = recorder(None, &locks);
    let passing = locks.lock("lock").class("recorder", None).lease(3 * SECOND).renew(false);
    let guard = hold(&passing).await;
    tokio::time::sleep(4 * SECOND).await;
    assert_eq!(recorder.events(), ["lock is held: None", "lock ended: its lease ended"]);
    drop(guard);
    locks.wait_idle().await;
    assert!(recorder.events().is_empty());
}

#[tokio::test(start_paused = true)]
async fn class_can_refuse_and_leaves_the_lock_free() {
    let (_, locks) = setup();
    let (recorder, locks) = recorder(None, &locks);
    let refused = |why: &str| Err(Denied::ByClass { why: why.to_owned() }.into());
    assert_eq!(with_note(&locks, "never").acquire().await.map(|_| ()), refused("it is closed"));
    assert!(recorder.events().is_empty());
    let lock = with_note(&locks, "fail");
    assert_eq!(lock.acquire().await.map(|_| ()), refused("it has no room"));
    locks.wait_idle().await;
    assert!(!lock.is_locked().await.unwrap());
    assert_eq!(recorder.events()[1..], ["lock ended: it was released"], "it is told of all that it was told of");
}

#[tokio::test(start_paused = true)]
async fn cancelled_acquire_of_a_class_leaves_the_lock_to_others() {
    let (_, locks) = setup();
    let (recorder, locks) = recorder(None, &locks);
    let lock = with_note(&locks, "hang");
    assert!(tokio::time::timeout(SECOND, lock.acquire()).await.is_err());
    locks.wait_idle().await;
    assert!(!lock.is_locked().await.unwrap());
    assert_eq!(recorder.events(), ["lock is held: Some(\"hang\")", "lock ended: it was released"]);
}

#[tokio::test(start_paused = true)]
async fn class_that_hangs_delays_others_only_briefly() {
    let (_, locks) = setup();
    let (_, locks) = recorder(None, &locks);
    let lock = with_note(&locks, "for ever");
    drop(hold(&lock).await);
    let next = lock.acquire_within(SECOND).await.unwrap();
    assert!(next.is_some(), "the lock is released whatever its class does");
    drop(next);
    locks.wait_idle().await;
}

#[tokio::test(start_paused = true)]
async fn class_cannot_return_the_guard_of_another_lock() {
    let (_, locks) = setup();
    let other = locks.lock("other");
    let (recorder, locks) = recorder(Some(other.clone()), &locks);
    let given = with_note(&locks, "a note").try_acquire().await.map(|_| ());
    assert!(matches!(&given, Err(Error::Invalid(Invalid::ForeignGuard { given, .. })) if given == "other"), "{given:?}");
    locks.wait_idle().await;
    assert!(!other.is_locked().await.unwrap() && recorder.events().is_empty());

    // Nor the lock of the same name in another store.
    let ((_, here), (_, elsewhere)) = (setup(), setup());
    let (_, here) = self::recorder(Some(lock(&elsewhere)), &here);
    let given = with_note(&here, "a note").try_acquire().await.map(|_| ());
    assert!(matches!(given, Err(Error::Invalid(Invalid::ForeignGuard { .. }))), "{given:?}");
}

#[tokio::test(start_paused = true)]
async fn classes_within_classes_are_all_notified() {
    let (_, locks) = setup();
    let (inner, locks) = recorder(None, &locks);
    let outer = Arc::new(Recorder { other: Some(with_note(&locks, "inner")), ..Recorder::default() });
    let locks = locks.with_class("outer", Arc::clone(&outer) as Arc<dyn LockClass>).unwrap();
    drop(hold(&locks.lock("lock").class("outer", Some("outer"))).await);
    locks.wait_idle().await;
    assert_eq!(inner.events(), ["lock is held: Some(\"inner\")", "lock ended: it was released"]);
    assert_eq!(outer.events(), ["lock is held: Some(\"outer\")", "lock ended: it was released"]);
}

#[test]
fn class_names_and_notes_are_checked() {
    let (_, locks) = setup();
    let refused =
        |locks: &Locks, class: &str, note: Option<&str>| locks.lock("lock").class(class, note).check().unwrap_err().to_string();
    assert!(refused(&locks, "dairy", None).ends_with("no lock class is registered as \"dairy\": there are none"));
    let (_, locks) = recorder(None, &locks);
    assert!(refused(&locks, "dairy", None).ends_with("the registered ones are `recorder`"));
    assert!(refused(&locks, "recorder", Some(&"n".repeat(1025))).contains("the note has 1025 bytes"));
    assert!(locks.lock("lock").class("recorder", Some(&"n".repeat(1024))).check().is_ok());
    assert!(matches!(locks.lock("").class("recorder", None).check(), Err(Error::Invalid(Invalid::Empty { .. }))));
    let again = locks.with_class("recorder", Arc::new(Recorder::default()));
    assert!(matches!(again, Err(Error::Invalid(Invalid::ClassTaken { .. }))));
    assert!(matches!(locks.with_class("", Arc::new(Recorder::default())), Err(Error::Invalid(Invalid::Empty { .. }))));
}
