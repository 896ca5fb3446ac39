//! Bodies: large, slow, broken, and with trailers.

use futures_util::stream;
use http_body::Frame;
use http_body_util::StreamBody;

use super::*;

type Frames = Vec<io::Result<Frame<Bytes>>>;

/// A page whose body comes in frames, five each second.
fn streamed(headers: Headers<'_>, frames: Frames) -> Response<TestBody> {
    let frames = stream::unfold(frames.into_iter(), |mut frames| async {
        sleep(SECOND / 5).await;
        frames.next().map(|frame| (frame, frames))
    });
    let (parts, _) = page(headers, "").into_parts();
    Response::from_parts(parts, StreamBody::new(frames).boxed_unsync())
}

#[allow(clippy::unnecessary_wraps, reason = "as a body yields it")]
fn data(text: &'static str) -> io::Result<Frame<Bytes>> {
    Ok(Frame::data(Bytes::from_static(text.as_bytes())))
}

const FRESH: (&str, &str) = ("cache-control", "max-age=60");

#[tokio::test(start_paused = true)]
async fn body_that_was_cut_off_is_never_stored() {
    let site = Site::new(|_, _| Ok(streamed(&[FRESH], vec![data("half"), Err(io::Error::other("broken"))])));
    for calls in 1..3 {
        assert!(site.send(0, Method::GET, "/", &[]).await.is_err(), "the client sees that it is not whole");
        assert_eq!(site.calls(), calls);
    }
    // A handler can also end early without an error.
    let site = Site::new(|_, _| Ok(streamed(&[FRESH, ("content-length", "8")], vec![data("half")])));
    for calls in 1..3 {
        assert_eq!(site.get("/", &[]).await.text(), "half");
        assert_eq!(site.calls(), calls);
    }
}

#[tokio::test(start_paused = true)]
async fn large_body_is_passed_on_and_not_stored() {
    let options = HttpCacheOptions::default().max_body(10);
    for announced in [&[FRESH][..], &[FRESH, ("content-length", "18")]] {
        let announced: Vec<_> = announced.to_vec();
        let site =
            Site::with(options, move |_, _| Ok(streamed(&announced, vec![data("123456"), data("123456"), data("123456")])));
        let replies = futures_util::future::join_all((0..8).map(|_| site.get("/", &[]))).await;
        assert!(replies.iter().all(|reply| reply.text() == "123456123456123456"));
        assert_eq!((site.calls(), site.get("/", &[]).await.detail()), (8, "not-shared"));
    }
    let site = Site::with(options, |_, _| Ok(page(&[FRESH], "1234567890")));
    site.get("/", &[]).await;
    assert!(site.get("/", &[]).await.is_hit(), "this is the limit");
}

#[tokio::test(start_paused = true)]
async fn slow_client_keeps_nobody_waiting() {
    let site = Site::new(|_, _| Ok(streamed(&[FRESH], vec![data("1"), data("2")])));
    let request = |uri| Request::get(uri).header("host", "example.com").body(empty()).unwrap();
    let slow = site.service(0).call(request("/a")).await.unwrap();
    let reply = site.get("/a", &[]).await;
    assert_eq!((reply.text(), reply.is_hit()), ("12", true));
    assert_eq!(slow.into_body().collect().await.unwrap().to_bytes(), "12");
    // Neither does one that leaves.
    drop(site.service(0).call(request("/b")).await.unwrap());
    assert_eq!((site.get("/b", &[]).await.text(), site.calls()), ("12", 2));
}

#[tokio::test(start_paused = true)]
async fn endless_body_is_passed_on_and_keeps_nobody_waiting_for_long() {
    let options = HttpCacheOptions::default().max_wait(5 * SECOND);
    let site = Site::with(options, |_, _| Ok(streamed(&[FRESH], (0..100).map(|_| data("event ")).collect())));
    let (one, other) = tokio::join!(site.get("/", &[]), site.get("/", &[]));
    assert_eq!((one.body.len(), other.body.len(), site.calls()), (600, 600, 2));
}

#[tokio::test(start_paused = true)]
async fn trailers_are_passed_on_and_not_stored() {
    let site = Site::new(|_, _| Ok(streamed(&[FRESH], vec![data("1"), Ok(Frame::trailers(headers(&[("x-sum", "1")])))])));
    for _ in 0..2 {
        let request = Request::get("/").header("host", "example.com").body(empty()).unwrap();
        let response = site.service(0).call(request).await.unwrap().into_body().collect().await.unwrap();
        assert_eq!(response.trailers().unwrap()["x-sum"], "1");
    }
    assert_eq!(site.calls(), 2);
}

#[tokio::test(start_paused = true)]
async fn body_that_panics_is_a_broken_response() {
    let site = Site::new(|_, _| {
        let frames = stream::unfold(0, |count| async move {
            assert!(count < 1, "a fault of the handler");
            Some((data("1"), count + 1))
        });
        let (parts, _) = page(&[FRESH], "").into_parts();
        Ok(Response::from_parts(parts, StreamBody::new(frames).boxed_unsync()))
    });
    let error = site.send(0, Method::GET, "/", &[]).await.unwrap_err();
    assert!(error.to_string().contains("cut off"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn slow_body_keeps_nobody_waiting_and_is_stored_unless_it_is_purged() {
    for is_purged in [false, true] {
        let site = Site::new(|_, _| Ok(streamed(&[FRESH], (0..50).map(|_| data("event ")).collect())));
        let second = async {
            sleep(SECOND / 10).await;
            let began = tokio::time::Instant::now();
            site.service(1).call(Request::get("http://example.com/").body(empty()).unwrap()).await.unwrap();
            assert!(began.elapsed() < 4 * SECOND, "{:?}", began.elapsed());
            if is_purged {
                site.layers[1].purge("example.com").await.unwrap();
            }
        };
        tokio::join!(site.get("/", &[]), second);
        sleep(SECOND).await;
        let reply = site.get("/", &[]).await;
        assert_eq!((reply.body.len(), reply.is_hit()), (300, !is_purged));
    }
}
