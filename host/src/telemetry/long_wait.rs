//! Shows a long wait in the log and in a gauge while it lasts. Leases and claims are renewed, so a deadlock has no other sign.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Mutex;
use std::task::Poll;
use std::time::Duration;

use foldhash::HashMap;
use tokio::runtime::Handle;
use tokio::time::{Instant, Sleep, sleep_until};

use crate::clock::after;
use crate::telemetry::recorders::RaisedGauge;
use crate::util::lock;

/// A wait is long from this time on.
const LONG: Duration = Duration::from_secs(10);

/// The longest pause between two warnings of one wait.
const MAX_PAUSE: Duration = Duration::from_hours(1);

/// Within this time, the log mentions each name once, and at most [`MAX_NAMES`] of a tenant.
const PERIOD: Duration = Duration::from_secs(10);
const MAX_NAMES: usize = 10;

/// A call that may have to wait.
pub(crate) trait Waiter {
    /// Whether the call waits for others by now, and not only for its first reply. It has no timer before that.
    fn is_waiting(&self, began: Instant) -> bool;

    /// Adds the call to the gauge of long waits.
    fn count(&self) -> RaisedGauge;

    /// Logs the wait, if [`MentionedNames`] allows that.
    fn warn(&self, waited: Duration);
}

/// Awaits a call that has begun at `began`. It is pinned by the caller, so that its room is not reserved twice.
pub(crate) fn watch<F: Future>(waiter: impl Waiter, began: Instant, mut call: Pin<&mut F>) -> impl Future<Output = F::Output> {
    let mut watched: Option<Box<Watched>> = None;
    poll_fn(move |context| {
        if let Poll::Ready(outcome) = call.as_mut().poll(context) {
            watched = None;
            return Poll::Ready(outcome);
        }
        // A timer would panic outside of a runtime.
        if watched.is_none() && waiter.is_waiting(began) && Handle::try_current().is_ok() {
            watched = Some(Box::new(Watched { timer: Box::pin(sleep_until(after(began, LONG))), counted: None }));
        }
        let Some(Watched { timer, counted }) = watched.as_deref_mut() else { return Poll::Pending };
        while timer.as_mut().poll(context).is_ready() {
            let elapsed = began.elapsed();
            counted.get_or_insert_with(|| waiter.count());
            waiter.warn(Duration::from_secs(elapsed.as_secs()));
            timer.as_mut().reset(after(Instant::now(), pause_after(elapsed)));
        }
        Poll::Pending
    })
}

/// What only a call that waits needs.
struct Watched {
    timer: Pin<Box<Sleep>>,
    counted: Option<RaisedGauge>,
}

/// Warnings come after 10 s, 1 min, 6 min, 36 min, and then each hour.
fn pause_after(waited: Duration) -> Duration {
    waited.saturating_mul(5).clamp(LONG, MAX_PAUSE)
}

/// Limits the warnings of all waits. Each tenant has its own share, so that its waits do not hide those of others.
#[derive(Debug, Default)]
pub(crate) struct MentionedNames(Mutex<Option<Period>>);

#[derive(Debug)]
struct Period {
    began: Instant,
    by_tenant: HashMap<String, Vec<String>>,
}

impl MentionedNames {
    /// Whether the log is to mention a wait for this name now.
    pub(crate) fn admit(&self, tenant: Option<&str>, name: &str, now: Instant) -> bool {
        let mut period = lock(&self.0);
        period.take_if(|period| now.saturating_duration_since(period.began) >= PERIOD);
        let period = period.get_or_insert_with(|| Period { began: now, by_tenant: HashMap::default() });
        let names = period.by_tenant.entry(tenant.unwrap_or_default().to_owned()).or_default();
        let is_admitted = names.len() < MAX_NAMES && names.iter().all(|mentioned| mentioned != name);
        if is_admitted {
            names.push(name.to_owned());
        }
        is_admitted
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;
    use std::pin::pin;

    use super::*;
    use crate::telemetry::recorders::Metric;

    /// Keeps the seconds of its warnings.
    struct Noting<'a>(bool, &'a RefCell<Vec<u64>>);

    impl Waiter for Noting<'_> {
        fn is_waiting(&self, _: Instant) -> bool {
            self.0
        }

        fn count(&self) -> RaisedGauge {
            Metric::new("waits", &[]).raise()
        }

        fn warn(&self, waited: Duration) {
            self.1.borrow_mut().push(waited.as_secs());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn long_wait_is_mentioned_ever_more_rarely_and_only_if_the_call_waits() {
        for (waits, expected) in [(true, &[10, 60, 360, 2160, 5760, 9360][..]), (false, &[])] {
            let warnings = RefCell::default();
            watch(Noting(waits, &warnings), Instant::now(), pin!(tokio::time::sleep(Duration::from_hours(3)))).await;
            assert_eq!(warnings.into_inner(), expected);
        }
    }

    #[test]
    fn long_waits_of_one_tenant_do_not_fill_the_log() {
        let (names, now) = (MentionedNames::default(), Instant::now());
        assert!(names.admit(Some("ann"), "job", now) && !names.admit(Some("ann"), "job", now));
        assert_eq!((0..1000).filter(|name| names.admit(Some("ann"), &name.to_string(), now)).count(), MAX_NAMES - 1);
        assert!(names.admit(Some("bob"), "job", now) && names.admit(None, "job", now));
        assert!(names.admit(Some("ann"), "job", now + PERIOD));
    }
}
