//! Lock classes of an embedder, used by guests.

use std::sync::{Arc, Mutex};

use bellwether::Error;
use bellwether::error::{Denied, LossReason};
use bellwether::guest::Names;
use bellwether::lock::{BoxFuture, Guard, Hold, LockClass, Request};

use super::*;

/// A lock class that records its holders, and rejects the note `closed`.
#[derive(Debug, Default)]
struct RecordingClass(Mutex<Vec<String>>);

impl RecordingClass {
    fn lines(&self) -> Vec<String> {
        std::mem::take(&mut *self.0.lock().unwrap())
    }
}

impl LockClass for RecordingClass {
    fn acquire<'a>(&'a self, request: Request<'a>) -> BoxFuture<'a, Result<Option<Guard>, Error>> {
        Box::pin(async move {
            if request.note == Some("closed") {
                return Err(Denied::ByClass { why: "come back tomorrow".to_owned() }.into());
            }
            request.lock.acquire(request.wait).await
        })
    }

    fn acquired<'a>(&'a self, hold: &'a Hold) -> BoxFuture<'a, Result<(), Error>> {
        self.0.lock().unwrap().push(format!("{}: {}", hold.lock, hold.note.as_deref().unwrap_or("-")));
        Box::pin(async { Ok(()) })
    }

    fn ended<'a>(&'a self, hold: &'a Hold, why: LossReason) -> BoxFuture<'a, ()> {
        self.0.lock().unwrap().push(format!("{}: {why}", hold.lock));
        Box::pin(async {})
    }
}

async fn noted() -> (Arc<RecordingClass>, Runtime, Guest) {
    let noted = Arc::new(RecordingClass::default());
    let (runtime, guest) = load(builder().lock_class("noted", Arc::clone(&noted) as Arc<dyn LockClass>)).await;
    (noted, runtime, guest)
}

#[tokio::test]
async fn lock_class_is_notified_of_each_release() {
    let (noted, runtime, guest) = noted().await;
    for how in ["release", "drop", "leave", "trap"] {
        let ran = run(&guest, &format!("class noted a {how} {how}-it")).await;
        assert!(ran.stdout.starts_with("held\n"), "{ran:?}");
        assert_eq!(matches!(ran.end, Err(GuestError::Trapped { .. })), how == "trap", "{ran:?}");
        runtime.wait_idle().await;
        assert_eq!(noted.lines(), [format!("a: {how}-it"), "a: it was released".to_owned()], "{how}");
        assert!(!is_held(&runtime.locks(), "a").await, "{how}");
    }
    assert_eq!(run(&guest, "class noted a adopt").await.lines(), ["held", "release Ok(())"]);
    runtime.wait_idle().await;
    let lines = noted.lines();
    assert_eq!(lines.iter().filter(|line| *line == "a: -").count(), 2, "{lines:?}");
    assert!(lines.contains(&"a: it was handed over".to_owned()) && lines.contains(&"a: it was released".to_owned()));
}

#[tokio::test]
async fn lock_of_a_class_excludes_locks_without_one() {
    let (noted, runtime, guest) = noted().await;
    let native = runtime.locks().lock("a").class("noted", Some("native"));
    let guard = native.try_acquire().await.unwrap().unwrap();
    assert_eq!(run(&guest, "lock try a").await.lines(), ["Ok(false)"]);
    let (ran, released) = tokio::join!(run(&guest, "class noted a release guest"), guard.release());
    released.unwrap();
    assert_eq!(ran.lines(), ["held", "release Ok(())"]);
    runtime.wait_idle().await;
    assert_eq!(noted.lines()[..1], ["a: native"]);
}

#[tokio::test]
async fn lock_class_rejection_contains_its_own_reason() {
    let (noted, runtime, guest) = noted().await;
    assert_eq!(
        run(&guest, "class noted a release closed").await.lines(),
        ["Error::Denied(\"the lock class refused: come back tomorrow\")"]
    );
    assert!(noted.lines().is_empty() && !is_held(&runtime.locks(), "a").await);
}

#[tokio::test]
async fn lock_class_must_be_registered_and_granted() {
    let (_noted, runtime, guest) = noted().await;
    assert_eq!(
        run(&guest, "class knotted a release").await.lines(),
        ["Error::Invalid(\"no lock class is registered as \\\"knotted\\\": the registered ones are `noted`\")"]
    );
    let plain = Grant { locks: Names::All, ..Grant::none() };
    for class in ["noted", "knotted"] {
        assert_eq!(
            run_under(&runtime, &format!("class {class} a release"), GuestPolicy::default().grant(plain.clone())).await.lines(),
            [format!("Error::Denied(\"the lock class \\\"{class}\\\" is not granted to this guest: ask the platform for it\")")]
        );
    }
    let others = Grant { lock_classes: Names::All, locks: Names::matching(["b"]).unwrap(), ..Grant::none() };
    let ran = run_under(&runtime, "class noted a release", GuestPolicy::default().grant(others)).await;
    assert!(ran.lines()[0].starts_with("Error::Denied(\"the lock \\\"a\\\""), "{ran:?}");
    let long = format!("class noted a release {}", "n".repeat(1025));
    assert_eq!(run(&guest, &long).await.lines(), ["Error::Limit(\"the note has 1025 bytes, and at most 1024 are allowed\")"]);
    let (_runtime, guest) = probe().await;
    assert!(run(&guest, "class noted a release").await.lines()[0].contains("there are none"));
}

#[tokio::test]
async fn lock_classes_with_the_same_name_are_rejected() {
    let twice = builder()
        .lock_class("noted", Arc::new(RecordingClass::default()))
        .lock_class("noted", Arc::new(RecordingClass::default()));
    assert!(twice.build().await.unwrap_err().to_string().contains("the lock class name \"noted\" is taken"));
}
