//! What the log and the metrics show while a lookup waits.

use tokio::time::sleep;

use super::*;
use crate::store::unreliable::{Fault, Op, UnreliableStore};
use crate::telemetry::test_log::TestLog;
use crate::telemetry::test_recorder::TestRecorder;

const WAITING: &str = "still waiting for a value";

#[tokio::test(start_paused = true)]
async fn long_wait_for_a_value_is_shown_while_it_lasts() {
    for is_away in [false, true] {
        let (recorder, log) = (TestRecorder::of("bellwether_cache_"), TestLog::install());
        let _installed = ::metrics::set_default_local_recorder(&recorder);
        let store = Arc::new(UnreliableStore::default());
        for op in [Op::Claim, Op::GetMany, Op::OtherRead].into_iter().filter(|_| is_away) {
            store.fail(op, Fault::Refused, 100_000);
        }
        let cache = Caches::new(store).cache("pages").open().unwrap();
        let Found::<u8>::Vacant(vacancy) = cache.lookup("home", Duration::MAX).await.unwrap() else { panic!("it is missing") };
        assert_eq!(vacancy.is_claimed(), !is_away);
        let wait = |number: u8| {
            let cache = cache.clone();
            tokio::spawn(async move {
                match number {
                    0 => cache.lookup_many::<u8, _>(["home"], Duration::MAX).await.unwrap().remove(0),
                    _ => cache.lookup::<u8>("home", Duration::MAX).await.unwrap(),
                }
            })
        };
        let waiters: Vec<_> = (0..20).map(wait).collect();

        sleep(9 * SECOND).await;
        assert_eq!((recorder.gauge("long_waits"), log.take(WAITING)), ("0".to_owned(), vec![]));
        sleep(2 * SECOND).await;
        let lines = log.take(WAITING);
        assert!(lines.len() == 1 && lines[0].ends_with(r#"cache="pages" key="home" waited=10s"#), "{lines:?}");
        assert!(lines[0].contains("`max_wait`"), "{lines:?}");
        assert_eq!(recorder.gauge("long_waits"), "20");
        drop(vacancy.fill(&7_u8, None).await);
        for waiter in waiters {
            assert!(matches!(waiter.await.unwrap(), Found::Hit(7)));
        }
        assert_eq!(recorder.gauge("long_waits"), "0");
    }
}

#[tokio::test(start_paused = true)]
async fn long_wait_of_two_computations_for_each_other_ends_with_a_delete() {
    let (log, cache) = (TestLog::install(), cache());
    let requests = [("user", "team"), ("team", "user")].map(|(outer, inner)| {
        let cache = cache.clone();
        tokio::spawn(async move {
            let nested = || async {
                sleep(SECOND).await;
                cache.get_or_insert_with(inner, || async { 1 }).await
            };
            cache.get_or_try_insert_with(outer, nested).await.unwrap()
        })
    });
    sleep(12 * SECOND).await;
    assert_eq!(log.take(WAITING).len(), 2);
    cache.delete("user").await.unwrap();
    for request in requests {
        assert_eq!(tokio::time::timeout(60 * SECOND, request).await.unwrap().unwrap(), 1);
    }
}
