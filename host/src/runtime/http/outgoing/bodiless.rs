//! Notes which requests of WASI 0.3 were made without contents.
//!
//! Wasmtime gives such a request a body that ends only with its trailers, and many guests send those after the response. That looks like
//! a body whose first byte is late, so their GET would wait, and then leave in chunks.

use std::collections::BTreeSet;
use std::mem::take;

use http::header::CONTENT_LENGTH;
use http::{Method, Request};
use wasmtime::component::{Access, Accessor, Linker, Resource};
use wasmtime::{AsContextMut as _, StoreContextMut};
use wasmtime_wasi_http::p3::bindings::http::client::HostWithStore;
use wasmtime_wasi_http::p3::bindings::http::types::HostRequestWithStore;
use wasmtime_wasi_http::{WasiBody, WasiHttp, WasiHttpView as _, p3};

use crate::runtime::instance::state::{GuestState, Host};

/// The requests of one call that have no contents.
#[derive(Debug, Default)]
pub(super) struct Bodiless {
    /// Their numbers in the guest's table. That of a dropped request stays until another request gets it.
    unsent: BTreeSet<u32>,
    /// Whether wasmtime is just passing one of them to the host.
    is_sending: bool,
}

impl Bodiless {
    /// Ends the body of the request that is being sent, if that is a GET or a HEAD without contents.
    pub(super) fn end_body_of(&mut self, request: &mut Request<WasiBody>) {
        let is_read = matches!(*request.method(), Method::GET | Method::HEAD);
        if take(&mut self.is_sending) && is_read && !request.headers().contains_key(CONTENT_LENGTH) {
            *request.body_mut() = WasiBody::default();
        }
    }

    fn of(host: &mut Host) -> &mut Self {
        &mut GuestState::outgoing(host).bodiless
    }
}

/// Wraps wasmtime's functions that make and send a request. These have to be the exact versions that it defines.
pub(super) fn add_to_linker(linker: &mut Linker<Host>) -> wasmtime::Result<()> {
    let new = |mut store: StoreContextMut<'_, Host>, (headers, contents, trailers, options): (_, Option<_>, _, _)| {
        let has_contents = contents.is_some();
        let access = Access::<_, WasiHttp>::new(store.as_context_mut(), Host::http);
        let (request, result) = HostRequestWithStore::new(access, headers, contents, trailers, options)?;
        let unsent = &mut Bodiless::of(store.data_mut()).unsent;
        if has_contents {
            unsent.remove(&request.rep());
        } else {
            unsent.insert(request.rep());
        }
        Ok(((request, result),))
    };
    linker.instance("wasi:http/types@0.3.0")?.func_wrap("[static]request.new", new)?;
    let mut client = linker.instance("wasi:http/client@0.3.0")?;
    client.func_wrap_concurrent("send", |store: &Accessor<Host>, (request,): (Resource<p3::Request>,)| {
        Box::pin(async move {
            store.with(|mut store| {
                let bodiless = Bodiless::of(store.data_mut());
                bodiless.is_sending = bodiless.unsent.remove(&request.rep());
            });
            let sent = HostWithStore::send(&store.with_getter::<WasiHttp>(Host::http), request).await;
            // Wasmtime may have refused the request before it reached the host.
            store.with(|mut store| Bodiless::of(store.data_mut()).is_sending = false);
            Ok((match sent {
                Ok(response) => Ok(response),
                Err(why) => Err(why.downcast()?),
            },))
        })
    })
}
