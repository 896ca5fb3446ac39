//! Sends the request that the headers of the incoming one describe, and tells its outcome. The handler of WASI 0.2 has the same.

use wasip3::clocks::monotonic_clock::wait_for;
use wasip3::http::client;
use wasip3::http::types::{ErrorCode, Fields, Method, Request, RequestOptions, Response, Scheme};
use wasip3::{wit_future, wit_stream};

const MILLISECOND: u64 = 1_000_000;

pub(crate) async fn relay(asked: &Fields) -> Result<String, ErrorCode> {
    let text = |name| asked.get(name).pop().map(|text| String::from_utf8(text).unwrap());
    let number = |name| text(name).map(|text| text.parse::<u64>().unwrap());
    let (headers, options) = (Fields::new(), RequestOptions::new());
    text("length").inspect(|length| headers.append("content-length", length.as_bytes()).unwrap());
    if let Some((name, value)) = text("header").as_deref().and_then(|header| header.split_once(':')) {
        headers.append(name, value.as_bytes()).unwrap();
    }
    options.set_first_byte_timeout(number("first-byte").map(|millis| millis * MILLISECOND)).unwrap();
    options.set_between_bytes_timeout(number("between-bytes").map(|millis| millis * MILLISECOND)).unwrap();
    let ((body, contents), (end, trailers)) = (number("parts").map(|_| wit_stream::new()).unzip(), wit_future::new(|| Ok(None)));
    let (request, transmitted) = Request::new(headers, contents, trailers, Some(options));
    request.set_method(&Method::Other(text("method").unwrap())).unwrap();
    request.set_scheme(Some(&if text("scheme").unwrap() == "https" { Scheme::Https } else { Scheme::Http })).unwrap();
    request.set_authority(text("authority").as_deref()).unwrap();
    request.set_path_with_query(text("path").as_deref()).unwrap();
    let (end, _kept) = if text("ends-late").is_some() { (None, Some(end)) } else { (Some(end), None) };
    let writing = async {
        let (Some(mut body), _end) = (body, end) else { return true };
        for _ in 0..number("parts").unwrap() {
            if let Some(millis) = number("pause") {
                wait_for(millis * MILLISECOND).await;
            }
            if !body.write_all(vec![0xFF; number("size").unwrap().try_into().unwrap()]).await.is_empty() {
                return false;
            }
        }
        true
    };
    let (is_written, reply) = futures_util::future::join(writing, client::send(request)).await;
    let (reply, (_done, until)) = (reply?, wit_future::new(|| Ok(())));
    let status = reply.get_status_code();
    let (body, trailers) = Response::consume_body(reply, until);
    let body = body.collect().await;
    trailers.await?;
    // Only this version of WASI tells the result of the upload.
    let is_transmitted = number("parts").is_none() || transmitted.await.is_ok();
    assert!(is_written || !is_transmitted || status >= 300, "a success with a lost upload has to fail its result");
    let body = if body.len() > 100 { format!("{} bytes", body.len()) } else { String::from_utf8(body).unwrap() };
    Ok(format!("{status} {body}{}", if is_written && is_transmitted { "" } else { "; the upload failed" }))
}
