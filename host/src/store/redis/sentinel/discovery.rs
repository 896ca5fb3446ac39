//! Finds the current primary when Sentinels disagree.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::BoxStream;
use tokio::time::{Instant, timeout_at};

use crate::store::address::Endpoint;
use crate::store::redis::connection::request_error::RequestError;

/// How long to wait for a Sentinel that knows the latest failover, after another has answered that does not.
const PATIENCE: Duration = Duration::from_millis(500);

/// The primary that one Sentinel names.
#[derive(Debug)]
pub(crate) struct NamedPrimary {
    pub(crate) primary: Endpoint,
    /// Rises with every failover. 0 if the user may not ask for it.
    pub(crate) epoch: u64,
}

/// The result of asking one Sentinel.
enum Discovery<T> {
    Primary(T),
    /// The primary from before the latest failover.
    Before(NamedPrimary),
}

/// The primary named by the first Sentinel that knows the `latest` failover, if `confirm` can connect to it.
///
/// A Sentinel that is cut off from the others keeps naming the replaced primary, and that server still considers itself the
/// primary. Its answer counts only if no Sentinel with newer knowledge answers: then the Sentinels were set up again, or the others
/// cannot be reached from here.
pub(crate) async fn discover_primary<A, C, T>(
    answers: BoxStream<'_, A>,
    confirm: impl Fn(Endpoint) -> C + Sync,
    latest: &AtomicU64,
) -> Result<T, RequestError>
where
    A: Future<Output = Result<NamedPrimary, RequestError>> + Send,
    C: Future<Output = Result<T, RequestError>> + Send,
    T: Send,
{
    let (confirm, known) = (&confirm, &AtomicBool::new(false));
    let mut asked = answers
        .map(|answer| async move {
            let naming = answer.await?;
            if naming.epoch < latest.fetch_max(naming.epoch, Ordering::SeqCst) {
                return Ok(Discovery::Before(naming));
            }
            known.store(true, Ordering::Relaxed);
            let primary = confirm(naming.primary.clone()).await?;
            // Another Sentinel may have reported a failover in the meantime.
            let is_latest = naming.epoch >= latest.load(Ordering::SeqCst);
            Ok(if is_latest { Discovery::Primary(primary) } else { Discovery::Before(naming) })
        })
        .buffer_unordered(usize::MAX)
        .boxed();
    let (mut before, mut failed, mut until) = (None::<NamedPrimary>, None, None);
    loop {
        let next = match until {
            Some(until) if !known.load(Ordering::Relaxed) => match timeout_at(until, asked.next()).await {
                // A Sentinel that knows more has just answered, and its primary has not been confirmed yet.
                Err(_) if known.load(Ordering::Relaxed) => continue,
                next => next.unwrap_or(None),
            },
            _ => asked.next().await,
        };
        match next {
            Some(Ok(Discovery::Primary(primary))) => return Ok(primary),
            Some(Ok(Discovery::Before(naming))) => {
                until.get_or_insert_with(|| Instant::now() + PATIENCE);
                before = before.filter(|before| before.epoch >= naming.epoch).or(Some(naming));
            }
            Some(Err(fault)) => failed = Some(fault),
            None => break,
        }
    }
    match before {
        Some(naming) if !known.load(Ordering::Relaxed) => {
            latest.store(naming.epoch, Ordering::SeqCst);
            confirm(naming.primary).await
        }
        _ => Err(failed.unwrap_or_else(|| RequestError::Unreachable("the Sentinels name a primary that was replaced".into()))),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use futures_util::FutureExt;
    use futures_util::future::BoxFuture;
    use tokio::time::sleep;

    use super::*;

    const DOWN: u16 = 9;

    /// A Sentinel that answers after `after` milliseconds.
    fn names(port: u16, epoch: u64, after: u64) -> BoxFuture<'static, Result<NamedPrimary, RequestError>> {
        async move {
            sleep(Duration::from_millis(after)).await;
            Ok(NamedPrimary { primary: Endpoint { host: "a".into(), port }, epoch })
        }
        .boxed()
    }

    fn fails() -> BoxFuture<'static, Result<NamedPrimary, RequestError>> {
        async { Err(RequestError::Unreachable("down".into())) }.boxed()
    }

    /// The port of the primary that is found, and the milliseconds that it took.
    async fn found(
        answers: Vec<BoxFuture<'static, Result<NamedPrimary, RequestError>>>,
        latest: &AtomicU64,
    ) -> (Option<u16>, u128) {
        let begun = Instant::now();
        let confirm = async |primary: Endpoint| match primary.port {
            DOWN => {
                sleep(Duration::from_secs(5)).await;
                Err(RequestError::Unreachable("down".into()))
            }
            _ => Ok(primary),
        };
        let found = discover_primary(futures_util::stream::iter(answers).boxed(), confirm, latest).await.ok();
        (found.map(|primary| primary.port), begun.elapsed().as_millis())
    }

    #[tokio::test(start_paused = true)]
    async fn sentinel_that_missed_a_failover_is_ignored() {
        let latest = AtomicU64::new(0);
        assert_eq!(found(vec![names(1, 4, 0), names(1, 4, 90)], &latest).await, (Some(1), 0), "nobody waits for the others");
        assert_eq!(found(vec![names(1, 4, 0), names(2, 5, 90)], &latest).await, (Some(1), 0), "nobody has heard of the failover");
        latest.store(5, Ordering::SeqCst);
        assert_eq!(found(vec![names(1, 4, 0), names(2, 5, 90), names(2, 5, 95)], &latest).await, (Some(2), 90));
        assert_eq!(found(vec![names(1, 4, 0), names(3, 6, 90)], &latest).await, (Some(3), 90));
        assert_eq!(latest.load(Ordering::SeqCst), 6);
        assert_eq!(found(vec![names(2, 5, 0), fails(), names(3, 6, 90)], &latest).await, (Some(3), 90));
        assert_eq!(found(vec![names(2, 5, 0), names(DOWN, 6, 90)], &latest).await.0, None, "the new one is down");
        assert_eq!(found(vec![names(DOWN, 6, 0), names(3, 7, 10)], &latest).await, (Some(3), 10));
    }

    #[tokio::test(start_paused = true)]
    async fn sentinel_that_missed_a_failover_counts_if_no_other_answers() {
        let latest = AtomicU64::new(5);
        assert_eq!(found(vec![names(1, 4, 0), names(2, 5, 90_000)], &latest).await, (Some(1), 500), "the others hang");
        latest.store(5, Ordering::SeqCst);
        assert_eq!(found(vec![names(1, 0, 0), names(2, 1, 10), fails()], &latest).await, (Some(2), 10), "they were set up anew");
        assert_eq!(latest.load(Ordering::SeqCst), 1);
        assert_eq!(found(vec![names(2, 1, 10), names(2, 1, 20)], &latest).await, (Some(2), 10), "that costs no time twice");
        assert_eq!(found(vec![fails(), fails()], &latest).await.0, None);
    }
}
