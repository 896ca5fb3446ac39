//! One request and its response through `wasi:http` 0.2, which a synchronous export can wait for.

use std::time::Duration;

use http::header::{CONTENT_LENGTH, USER_AGENT};
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Response, StatusCode};
use wasip2::clocks::monotonic_clock;
use wasip2::http::outgoing_handler;
use wasip2::http::types::{self, ErrorCode, Fields, IncomingResponse, OutgoingBody, OutgoingRequest, Scheme};
use wasip2::io::poll::{Pollable, poll};
use wasip2::io::streams::StreamError;

use super::RequestError;

/// A server must not be able to fill the memory of a guest, which would trap.
const MAX_BODY: usize = 16 << 20;

const CHUNK: u64 = 64 << 10;

type Result<T> = std::result::Result<T, RequestError>;

pub(super) fn exchange(request: &Request<Vec<u8>>, host: String, limit: Option<Duration>) -> Result<Response<Vec<u8>>> {
    let nanos = limit.and_then(|limit| u64::try_from(limit.as_nanos()).ok());
    let exchange = Exchange { host, timer: nanos.map(monotonic_clock::subscribe_duration) };
    let head = head(request, &exchange.host)?;
    // A host would send an empty stream in chunks, which some servers refuse for a DELETE.
    let body = (!request.body().is_empty()).then(|| head.body()).transpose().map_err(|()| exchange.broken())?;
    let pending = outgoing_handler::handle(head, None).map_err(|code| exchange.error(&code))?;
    let is_sent = body.map_or(Ok(true), |body| exchange.write(body, request.body()))?;
    exchange.wait(&pending.subscribe())?;
    let Some(Ok(response)) = pending.get() else { return Err(exchange.broken()) };
    let response = response.map_err(|code| exchange.error(&code))?;
    if !is_sent && response.status() < 300 {
        return Err(exchange.failed("the server has answered with a success, and then closed the connection during the upload"));
    }
    exchange.read(&response)
}

fn head(request: &Request<Vec<u8>>, host: &str) -> Result<OutgoingRequest> {
    let (fields, mut headers) = (Fields::new(), request.headers().clone());
    let too_many = |_| RequestError::Invalid("it has too many headers: leave some out".to_owned());
    // Without a length, the body would be sent in chunks, which some servers refuse.
    let has_body = !request.body().is_empty() || [Method::POST, Method::PUT, Method::PATCH].contains(request.method());
    if has_body || headers.contains_key(CONTENT_LENGTH) {
        headers.try_insert(CONTENT_LENGTH, request.body().len().into()).map_err(too_many)?;
    }
    // Some APIs refuse a request without one.
    if !headers.contains_key(USER_AGENT) {
        headers.try_insert(USER_AGENT, HeaderValue::from_static("bellwether")).map_err(too_many)?;
    }
    for (name, value) in &headers {
        let refused = |_| RequestError::Invalid(format!("the platform refuses the header `{name}`: leave it out"));
        fields.append(name.as_str(), value.as_bytes()).map_err(refused)?;
    }
    let (head, url) = (OutgoingRequest::new(fields), request.uri());
    let scheme = if url.scheme_str() == Some("https") { Scheme::Https } else { Scheme::Http };
    let path = url.query().map_or_else(|| url.path().to_owned(), |query| format!("{}?{query}", url.path()));
    head.set_method(&method(request.method()))
        .and(head.set_scheme(Some(&scheme)))
        .and(head.set_authority(Some(host)))
        .and(head.set_path_with_query(Some(&path)))
        .map_err(|()| RequestError::Invalid("the platform refuses its method or its URL: check both".to_owned()))?;
    Ok(head)
}

fn method(method: &Method) -> types::Method {
    match method.as_str() {
        "GET" => types::Method::Get,
        "HEAD" => types::Method::Head,
        "POST" => types::Method::Post,
        "PUT" => types::Method::Put,
        "DELETE" => types::Method::Delete,
        "CONNECT" => types::Method::Connect,
        "OPTIONS" => types::Method::Options,
        "TRACE" => types::Method::Trace,
        "PATCH" => types::Method::Patch,
        other => types::Method::Other(other.to_owned()),
    }
}

struct Exchange {
    host: String,
    timer: Option<Pollable>,
}

impl Exchange {
    /// False if the request has ended before the host took all bytes. A refusal or an error then says why.
    fn write(&self, body: OutgoingBody, mut rest: &[u8]) -> Result<bool> {
        let stream = body.write().map_err(|()| self.broken())?;
        while !rest.is_empty() {
            self.wait(&stream.subscribe())?;
            let Ok(room) = stream.check_write() else { return Ok(false) };
            let (chunk, later) = rest.split_at(rest.len().min(usize::try_from(room).unwrap_or(usize::MAX)));
            if stream.write(chunk).is_err() {
                return Ok(false);
            }
            rest = later;
        }
        if stream.flush().is_ok() {
            self.wait(&stream.subscribe())?;
        }
        // A body cannot end before its stream.
        drop(stream);
        let _ = OutgoingBody::finish(body, None);
        Ok(true)
    }

    fn read(&self, incoming: &IncomingResponse) -> Result<Response<Vec<u8>>> {
        let status = StatusCode::from_u16(incoming.status()).map_err(|_| self.failed("the response has an invalid status"))?;
        let headers = headers(&incoming.headers()).ok_or_else(|| self.failed("the response has invalid or too many headers"))?;
        let body = incoming.consume().map_err(|()| self.broken())?;
        let (stream, mut bytes) = (body.stream().map_err(|()| self.broken())?, Vec::new());
        loop {
            self.wait(&stream.subscribe())?;
            match stream.read(CHUNK) {
                Ok(chunk) if bytes.len() + chunk.len() > MAX_BODY => {
                    return Err(self.failed(&format!("the response has more than {} MiB: ask for a part", MAX_BODY >> 20)));
                }
                Ok(chunk) => bytes.extend(chunk),
                Err(StreamError::Closed) => break,
                Err(StreamError::LastOperationFailed(why)) => {
                    let code = types::http_error_code(&why);
                    return Err(code.map_or_else(|| self.failed(&why.to_debug_string()), |code| self.error(&code)));
                }
            }
        }
        let mut response = Response::new(bytes);
        (*response.status_mut(), *response.headers_mut()) = (status, headers);
        Ok(response)
    }

    fn wait(&self, event: &Pollable) -> Result<()> {
        match &self.timer {
            None => event.block(),
            // The timer counts even if both are ready, or a response that never pauses would not end.
            Some(timer) if poll(&[timer, event]).contains(&0) => return Err(RequestError::TimedOut { host: self.host.clone() }),
            Some(_) => {}
        }
        Ok(())
    }

    fn error(&self, code: &ErrorCode) -> RequestError {
        let host = self.host.clone();
        match code {
            ErrorCode::HttpRequestDenied | ErrorCode::DestinationIpProhibited => RequestError::Denied { host },
            ErrorCode::DnsTimeout
            | ErrorCode::ConnectionTimeout
            | ErrorCode::ConnectionReadTimeout
            | ErrorCode::ConnectionWriteTimeout
            | ErrorCode::HttpResponseTimeout => RequestError::TimedOut { host },
            ErrorCode::InternalError(Some(why)) => self.failed(why),
            other => self.failed(format!("{other:?}").trim_start_matches("ErrorCode::")),
        }
    }

    fn failed(&self, why: &str) -> RequestError {
        RequestError::Failed { host: self.host.clone(), why: why.to_owned() }
    }

    /// The error for an answer that `wasi:http` rules out.
    fn broken(&self) -> RequestError {
        self.failed("the platform ended it without a result: try again")
    }
}

fn headers(fields: &Fields) -> Option<HeaderMap> {
    let mut headers = HeaderMap::new();
    for (name, value) in fields.entries() {
        headers.try_append(HeaderName::try_from(name).ok()?, HeaderValue::try_from(value).ok()?).ok()?;
    }
    Some(headers)
}
