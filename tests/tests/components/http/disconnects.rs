//! Handlers whose client leaves.

use bellwether_tests::wait::PATIENCE;
use tokio::time::timeout;

use super::*;

const HOUR: Duration = Duration::from_hours(1);
const MOMENT: Duration = Duration::from_millis(200);

fn with_grace(grace: Duration) -> CallLimits {
    CallLimits::default().http_response(HOUR).disconnect_grace(grace)
}

/// The handlers of WASI 0.3 and 0.2, and then the same inline.
async fn all(runtime: &Runtime, limits: CallLimits) -> [HttpGuest; 4] {
    let new = load_under(runtime, "test-http", limited(limits)).await;
    let old = load_under(runtime, "test-http-0-2", limited(limits)).await;
    [new.inline(), old.inline(), new, old]
}

async fn is_billed(runtime: &Runtime, guest: &HttpGuest, customer: &str) -> bool {
    timeout(PATIENCE, guest.wait_idle()).await.expect("the handler ends");
    runtime.caches().cache("visits").open().unwrap().get::<u8>(customer).await.unwrap() == Some(1)
}

/// Leaves while the handler waits for the lock `gate`. False if the request has ended before the handler has got there.
async fn leave_before_the_response(runtime: &Runtime, guest: &HttpGuest, method: &str, customer: &str) -> bool {
    let started = async {
        while !is_locked(runtime, &format!("serving-{customer}")).await {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    let request = Request::builder().method(method).uri(format!("http://example.com/bill/gate/{customer}"));
    tokio::select! {
        _ = guest.handle(request.body(Full::<Bytes>::default()).unwrap()) => false,
        () = started => true,
    }
}

#[tokio::test]
async fn http_handler_sees_its_writes_fail_and_finishes_only_with_a_grace() {
    for (grace, rounds) in [(Duration::ZERO, 1), (HOUR, 25)] {
        let runtime = runtime("memory:").await;
        let guests = all(&runtime, with_grace(grace)).await;
        for (number, guest) in guests.iter().cycle().take(4 * rounds).enumerate() {
            let mut response = send(guest, &format!("/bill/open/{number}")).await;
            assert!(response.frame().await.unwrap().is_ok());
            if grace.is_zero() {
                // Its write could fail just before it is cancelled, so it is kept from billing in that moment.
                let _billing = runtime.locks().lock(&number.to_string()).acquire().await.unwrap();
                drop(response);
                assert!(!is_billed(&runtime, guest, &number.to_string()).await);
            } else {
                drop(response);
                assert!(is_billed(&runtime, guest, &number.to_string()).await, "{number}");
            }
        }
    }
}

#[tokio::test]
async fn http_handler_with_a_grace_outlives_a_client_that_leaves_before_the_response() {
    let runtime = runtime("memory:").await;
    for (number, guest) in all(&runtime, with_grace(HOUR)).await.iter().enumerate() {
        let gate = runtime.locks().lock("gate").acquire().await.unwrap();
        assert!(leave_before_the_response(&runtime, guest, "GET", &number.to_string()).await);
        assert!(guest.wait_idle().now_or_never().is_none(), "it still counts as a request");
        gate.release().await.unwrap();
        assert!(is_billed(&runtime, guest, &number.to_string()).await, "{number}");
    }
}

#[tokio::test]
async fn http_handler_outlives_its_client_by_default_unless_the_request_only_reads() {
    let (unset, none) = (CallLimits::default(), with_grace(Duration::ZERO));
    for (limits, method, goes_on) in
        [(unset, "POST", true), (unset, "DELETE", true), (unset, "GET", false), (unset, "HEAD", false), (none, "POST", false)]
    {
        let runtime = runtime("memory:").await;
        for (number, guest) in all(&runtime, limits).await.iter().enumerate() {
            let gate = runtime.locks().lock("gate").acquire().await.unwrap();
            assert!(leave_before_the_response(&runtime, guest, method, &number.to_string()).await);
            // A handler that is cancelled ends while the gate is closed.
            let _closed = (!goes_on).then_some(gate);
            assert_eq!(is_billed(&runtime, guest, &number.to_string()).await, goes_on, "{method}, {number}");
        }
    }
}

#[tokio::test]
async fn http_handler_without_a_client_ends_with_its_grace_or_another_limit() {
    for limits in [with_grace(MOMENT), with_grace(HOUR).http_response(MOMENT), with_grace(HOUR).deadline(MOMENT)] {
        let runtime = runtime("memory:").await;
        let _gate = runtime.locks().lock("gate").acquire().await.unwrap();
        for guest in all(&runtime, limits).await {
            leave_before_the_response(&runtime, &guest, "GET", "ann").await;
            assert!(!is_billed(&runtime, &guest, "ann").await);
            runtime.wait_idle().await;
            assert!(!is_locked(&runtime, "serving-ann").await);
        }
    }
}

#[tokio::test]
async fn http_handler_that_misses_its_timeout_gets_no_grace() {
    let runtime = runtime("memory:").await;
    let _gate = runtime.locks().lock("gate").acquire().await.unwrap();
    for guest in all(&runtime, with_grace(HOUR).http_response(MOMENT)).await {
        assert!(matches!(get(&guest, "/bill/gate/ann").await.0, 503 | 504));
        assert!(!is_billed(&runtime, &guest, "ann").await);
    }
}

#[tokio::test]
async fn http_handler_that_computes_for_ever_ends_with_its_grace() {
    let runtime = runtime("memory:").await;
    let guest = load_under(&runtime, "test-http", limited(with_grace(MOMENT))).await;
    for guest in [guest.inline(), guest] {
        assert!(timeout(MOMENT, send(&guest, "/loop")).await.is_err());
        timeout(PATIENCE, guest.wait_idle()).await.unwrap();
    }
}

#[tokio::test]
async fn http_handler_that_has_not_run_is_cancelled_in_spite_of_a_grace() {
    let runtime = runtime("memory:").await;
    let [.., new, old] = all(&runtime, with_grace(HOUR)).await;
    for guest in [new, old] {
        // The handler has a task, which this runtime of one thread has not polled yet.
        let mut request = Box::pin(send(&guest, "/bill/open/ann"));
        assert!((&mut request).now_or_never().is_none() && guest.wait_idle().now_or_never().is_none());
        drop(request);
        assert!(!is_billed(&runtime, &guest, "ann").await);
    }
}
