//! Ends the empty body of a GET of WASI 0.2 once its guest waits for nothing but the response.
//!
//! Such a guest cannot write before the response, and a server that reads the body does not respond before its end. A guest that also
//! waits for something else may still write, so its body stays open. Writes to a body that was ended here fail.

use std::mem::take;
use std::ptr;

use futures_util::{FutureExt as _, StreamExt as _, stream};
use http::header::CONTENT_LENGTH;
use http::{Method, Request};
use http_body::Body as _;
use http_body_util::{BodyStream, StreamBody};
use tokio::sync::oneshot;
use tokio::task::unconstrained;
use wasmtime::StoreContextMut;
use wasmtime::component::{Linker, Resource, ResourceTable};
use wasmtime_wasi::WasiView as _;
use wasmtime_wasi::p2::DynPollable;
use wasmtime_wasi::p2::bindings::io::poll;
use wasmtime_wasi_http::p2::bindings::http::outgoing_handler;
use wasmtime_wasi_http::p2::types::HostFutureIncomingResponse;
use wasmtime_wasi_http::{WasiBody, WasiHttpView as _};

use super::framing::{first_part, prepend};
use crate::runtime::instance::state::{GuestState, Host};

/// The requests of one call whose bodies have neither begun nor ended.
#[derive(Debug, Default)]
pub(super) struct Unfinished {
    /// What ends each body, with the number of its future response in the guest's table.
    sent: Vec<(u32, oneshot::Sender<()>)>,
    /// That of the request which wasmtime is just passing to the host.
    sending: Option<oneshot::Sender<()>>,
}

impl Unfinished {
    /// Notes the request that is being sent, if it is a GET or a HEAD with a body of unknown length.
    pub(super) fn note(&mut self, request: &mut Request<WasiBody>) {
        let is_read = matches!(*request.method(), Method::GET | Method::HEAD);
        if is_read && !request.headers().contains_key(CONTENT_LENGTH) && !request.body().is_end_stream() {
            let (ends, end) = oneshot::channel();
            let body = stream::once(empty_at(end, take(request.body_mut()))).flat_map(BodyStream::new);
            *request.body_mut() = WasiBody::new(StreamBody::new(body));
            self.sending = Some(ends);
        }
    }

    fn of(host: &mut Host) -> &mut Self {
        &mut GuestState::outgoing(host).unfinished
    }
}

/// The same body, or an empty one if `end` comes before its first part.
async fn empty_at(end: oneshot::Receiver<()>, mut body: WasiBody) -> WasiBody {
    let first = tokio::select! {
        first = first_part(&mut body) => first,
        // The guest may have written just before it began to wait. The task's budget must not hide that.
        Ok(()) = end => unconstrained(first_part(&mut body)).now_or_never().flatten(),
    };
    first.map_or_else(WasiBody::default, |first| prepend(first, body))
}

/// The guest is about to wait for this alone.
fn waits_only_for(host: &mut Host, pollable: &Resource<DynPollable>) {
    let mut sent = take(&mut Unfinished::of(host).sent);
    if let Some(at) = sent.iter().position(|(response, _)| is_of_response(host.ctx().table, pollable, *response)) {
        // Fails if the body has begun or ended by now.
        let _ = sent.swap_remove(at).1.send(());
    }
    Unfinished::of(host).sent = sent;
}

fn is_of_response(table: &ResourceTable, pollable: &Resource<DynPollable>, response: u32) -> bool {
    let response = Resource::<HostFutureIncomingResponse>::new_borrow(response);
    let (Ok(pollable), Ok(mut children)) = (table.get(pollable), table.iter_children(&response)) else { return false };
    children.any(|child| child.downcast_ref::<DynPollable>().is_some_and(|child| ptr::eq(child, pollable)))
}

/// Wraps wasmtime's functions that send a request and that wait. These have to be the exact versions that it defines.
pub(super) fn add_to_linker(linker: &mut Linker<Host>) -> wasmtime::Result<()> {
    let handle = |mut store: StoreContextMut<'_, Host>, (request, options): (_, _)| {
        let response = outgoing_handler::Host::handle(&mut store.data_mut().http(), request, options);
        let Unfinished { sent, sending } = Unfinished::of(store.data_mut());
        let ends = sending.take();
        Ok((match response {
            Ok(response) => {
                sent.retain(|(number, ends)| *number != response.rep() && !ends.is_closed());
                sent.extend(ends.map(|ends| (response.rep(), ends)));
                Ok(response)
            }
            Err(why) => Err(why.downcast()?),
        },))
    };
    linker.instance("wasi:http/outgoing-handler@0.2.12")?.func_wrap("handle", handle)?;
    let mut waits = linker.instance("wasi:io/poll@0.2.12")?;
    waits.func_wrap_async("[method]pollable.block", |mut store, (pollable,): (Resource<DynPollable>,)| {
        Box::new(async move {
            waits_only_for(store.data_mut(), &pollable);
            let table = store.data_mut().ctx().table;
            poll::HostPollable::block(table, pollable).await
        })
    })?;
    waits.func_wrap_async("poll", |mut store, (pollables,): (Vec<Resource<DynPollable>>,)| {
        Box::new(async move {
            if let [pollable] = pollables.as_slice() {
                waits_only_for(store.data_mut(), pollable);
            }
            let table = store.data_mut().ctx().table;
            Ok((poll::Host::poll(table, pollables).await?,))
        })
    })
}
