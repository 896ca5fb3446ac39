//! Sends the request that the headers of the incoming one describe, and tells its outcome. The handler of WASI 0.3 has the same.

use std::io::Write as _;
use std::time::Duration;

use wasip2::http::outgoing_handler;
use wasip2::http::types::{ErrorCode, Fields, Method, OutgoingBody, OutgoingRequest, RequestOptions, Scheme};

pub(crate) fn relay(asked: &Fields) -> Result<String, ErrorCode> {
    let text = |name| asked.get(name).pop().map(|text| String::from_utf8(text).unwrap());
    let number = |name| text(name).map(|text| text.parse::<u64>().unwrap());
    let (headers, options) = (Fields::new(), RequestOptions::new());
    text("length").inspect(|length| headers.append("content-length", length.as_bytes()).unwrap());
    options.set_first_byte_timeout(number("first-byte").map(|millis| millis * 1_000_000)).unwrap();
    options.set_between_bytes_timeout(number("between-bytes").map(|millis| millis * 1_000_000)).unwrap();
    let request = OutgoingRequest::new(headers);
    request.set_method(&Method::Other(text("method").unwrap())).unwrap();
    request.set_scheme(Some(&if text("scheme").unwrap() == "https" { Scheme::Https } else { Scheme::Http })).unwrap();
    request.set_authority(text("authority").as_deref()).unwrap();
    request.set_path_with_query(text("path").as_deref()).unwrap();
    let mut body = (text("parts").is_some() || text("ends-late").is_some()).then(|| request.body().unwrap());
    let sent = outgoing_handler::handle(request, Some(options))?;
    let is_written = body.take_if(|_| text("parts").is_some()).is_none_or(|body| {
        let (mut stream, part) = (body.write().unwrap(), vec![0xFF; number("size").unwrap().try_into().unwrap()]);
        let is_written = (0..number("parts").unwrap()).all(|_| {
            number("pause").inspect(|millis| std::thread::sleep(Duration::from_millis(*millis)));
            stream.write_all(&part).is_ok()
        });
        drop(stream);
        OutgoingBody::finish(body, None).is_ok() && is_written
    });
    sent.subscribe().block();
    let reply = sent.get().unwrap().unwrap()?;
    let late = body.as_ref().filter(|_| text("writes-late").is_some());
    let is_written = is_written && late.is_none_or(|body| body.write().unwrap().blocking_write_and_flush(b"x").is_ok());
    let body = crate::read_reply(&reply.consume().unwrap())?;
    let body = if body.len() > 100 { format!("{} bytes", body.len()) } else { String::from_utf8(body).unwrap() };
    Ok(format!("{} {body}{}", reply.status(), if is_written { "" } else { "; the upload failed" }))
}
