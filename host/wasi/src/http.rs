//! The sizes of the resources of `wasi:http`, and limits for the texts that wasmtime would keep at any length.

use std::any::Any;
use std::io::Write as _;

use wasmtime::component::{Access, Linker};
use wasmtime_wasi_http::p2::bindings::http::types as p2;
use wasmtime_wasi_http::p3::bindings::http::types as p3;
use wasmtime_wasi_http::{FieldMap, WasiHttp, WasiHttpView as _};

use crate::Host;
use crate::outcome::relay;

/// The most bytes that a guest can write to a body at once.
pub const BODY_CHUNK: usize = 64 << 10;

/// The longest method, authority or error.
const TEXT: usize = 4 << 10;

/// The longest path, which the crate `http` limits, with a method and an authority.
const REQUEST_LINE: usize = (64 << 10) + 2 * TEXT;

/// A body of WASI 0.2 that nobody reads yet: two chunks and its trailers. One of WASI 0.3 stays in the guest's memory.
const BODY: usize = 2 * BODY_CHUNK + (128 << 10);

/// A place in a map of fields.
const FIELD: usize = 112;

/// The least for a map that has been used. It can keep the places of deleted values, and does not tell how many.
const USED_FIELDS: usize = 32 << 10;

/// What a resource counts for, if it has fields.
pub(crate) fn size(resource: &dyn Any) -> Option<usize> {
    let (fields, rest) = if let Some(request) = resource.downcast_ref::<p2::OutgoingRequest>() {
        (&request.headers, REQUEST_LINE + request.body.as_ref().map_or(0, |_| BODY))
    } else if let Some(response) = resource.downcast_ref::<p2::OutgoingResponse>() {
        (&response.headers, response.body.as_ref().map_or(0, |_| BODY))
    } else if let Some(response) = resource.downcast_ref::<p2::IncomingResponse>() {
        (&response.headers, 0)
    } else if let Some(request) = resource.downcast_ref::<p3::Request>() {
        (&request.headers, REQUEST_LINE)
    } else if let Some(response) = resource.downcast_ref::<p3::Response>() {
        (&response.headers, 0)
    } else {
        (resource.downcast_ref::<FieldMap>()?, 0)
    };
    let places = fields.capacity().max(fields.len());
    let names: usize = fields.keys().map(|name| name.as_str().len()).sum();
    let texts = fields.values().fold(names, |sum, value| sum + value.len());
    Some(rest + if places == 0 { 0 } else { (places * FIELD + texts).max(USED_FIELDS) })
}

/// Replaces the setters of a request by ones that refuse long texts as invalid.
macro_rules! limit_setters {
    ($types:ident, $resource:literal, $version:ident :: $host:ident) => {
        $types.func_wrap(concat!("[method]", $resource, ".set-method"), |mut store, (this, method): (_, $version::Method)| {
            if matches!(&method, $version::Method::Other(text) if text.len() > TEXT) {
                return Ok((Err(()),));
            }
            Ok(($version::$host::set_method(&mut store.data_mut().http(), this, method)?,))
        })?;
        $types.func_wrap(concat!("[method]", $resource, ".set-authority"), |mut store, (this, text): (_, Option<String>)| {
            if text.as_ref().is_some_and(|text| text.len() > TEXT) {
                return Ok((Err(()),));
            }
            Ok(($version::$host::set_authority(&mut store.data_mut().http(), this, text)?,))
        })?;
    };
}

pub(crate) fn replace_in(linker: &mut Linker<Host>) -> wasmtime::Result<()> {
    // These have to be the exact versions that wasmtime defines.
    let mut types = linker.instance("wasi:http/types@0.2.12")?;
    limit_setters!(types, "outgoing-request", p2::HostOutgoingRequest);
    let mut types = linker.instance("wasi:http/types@0.3.0")?;
    limit_setters!(types, "request", p3::HostRequest);
    types.func_wrap("[static]request.consume-body", |mut store, (this, outcome)| {
        let outcome = relay(&mut store, outcome, shortened)?;
        Ok((p3::HostRequestWithStore::consume_body(Access::<_, WasiHttp>::new(store, Host::http), this, outcome)?,))
    })?;
    types.func_wrap("[static]response.consume-body", |mut store, (this, outcome)| {
        let outcome = relay(&mut store, outcome, shortened)?;
        Ok((p3::HostResponseWithStore::consume_body(Access::<_, WasiHttp>::new(store, Host::http), this, outcome)?,))
    })
}

/// The host keeps the error of a body's reader until its writer asks.
fn shortened(why: p3::ErrorCode) -> p3::ErrorCode {
    // Many variants have a text. Printing finds them all.
    match write!([0; TEXT].as_mut_slice(), "{why:?}") {
        Ok(()) => why,
        Err(_) => p3::ErrorCode::InternalError(Some(format!("an error of more than {TEXT} bytes"))),
    }
}
