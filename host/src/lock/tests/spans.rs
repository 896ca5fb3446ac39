//! What a subscriber to traces receives.

use std::fmt;
use std::fmt::Write as _;
use std::sync::{Arc, Mutex};

use tracing::field::{Field, Visit};
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Metadata, Subscriber};

use super::*;

/// The spans of locks: the name of each with its fields, its parent, and whether it ended.
#[derive(Clone, Default)]
struct Spans(Arc<Mutex<Vec<(String, bool)>>>);

impl Spans {
    fn told(&self) -> Vec<(String, bool)> {
        self.0.lock().unwrap().clone()
    }
}

impl Subscriber for Spans {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.is_span() && metadata.target().starts_with("bellwether::lock")
    }

    fn new_span(&self, attributes: &Attributes<'_>) -> Id {
        let mut spans = self.0.lock().unwrap();
        let mut told = attributes.metadata().name().to_owned();
        attributes.record(&mut Fields(&mut told));
        if let Some(parent) = attributes.parent() {
            write!(told, " within #{}", parent.into_u64()).unwrap();
        }
        spans.push((told, false));
        Id::from_u64(spans.len() as u64)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}
    fn record_follows_from(&self, _: &Id, _: &Id) {}
    fn event(&self, _: &Event<'_>) {}
    fn enter(&self, _: &Id) {}
    fn exit(&self, _: &Id) {}

    fn try_close(&self, id: Id) -> bool {
        let at = usize::try_from(id.into_u64()).unwrap() - 1;
        self.0.lock().unwrap()[at].1 = true;
        true
    }
}

/// Prints the fields, except for fences, which differ each time.
struct Fields<'a>(&'a mut String);

impl Visit for Fields<'_> {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        match field.name() {
            "fence" => write!(self.0, " fence"),
            name => write!(self.0, " {name}={value:?}"),
        }
        .unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn spans_cover_waits_holds_renewals_and_releases() {
    // With one subscriber in the process, the first thread to reach a span would decide for all whether it is of interest, and
    // the threads of other tests have no subscriber.
    let _other = tracing::Dispatch::new(Spans::default());
    let spans = Spans::default();
    let _installed = tracing::subscriber::set_default(spans.clone());
    let (_store, locks) = setup();
    let lock = lock(&locks);
    let acquired = r#"acquire lock="lock" type="lock" kind="simple""#;
    let holds = r#"hold lock="lock" type="lock" kind="simple" fence"#;

    let guard = lock.try_acquire().await.unwrap().unwrap();
    assert_eq!(spans.told(), [(acquired.to_owned(), true), (holds.to_owned(), false)]);
    tokio::time::sleep(15 * SECOND).await;
    assert_eq!(spans.told()[2..], [("renew guards=1".to_owned(), true)]);
    guard.release().await.unwrap();
    drop(guard);
    locks.wait_idle().await;
    let released = r#"release lock="lock" fence within #2"#;
    assert_eq!(spans.told()[1], (holds.to_owned(), true), "it lasted as long as the guard");
    assert_eq!(spans.told()[3..], [(released.to_owned(), true)]);

    let several = locks.multi_lock(["a", "b"]);
    drop(several.try_acquire().await.unwrap().unwrap());
    assert_eq!(spans.told()[4].0, r#"acquire lock="a" type="lock" kind="simple" names=2"#);
}
