//! An instance of a handler, and how it handles one request.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use futures_channel::oneshot;
use http::{Request, Response};
use wasmtime::component::{Accessor, Linker, Resource};
use wasmtime::{AsContextMut as _, StoreContextMut};
use wasmtime_wasi::I32Exit;
use wasmtime_wasi_http::handler::{Prepared as Handling, Proxy, ProxyPre};
use wasmtime_wasi_http::p2::bindings::http::types::{IncomingRequest, Scheme};
use wasmtime_wasi_http::{WasiBody, WasiHttpView as _};

use super::body::Progress;
use crate::runtime::cpu::scheduler::Attendance;
use crate::runtime::error::GuestError;
use crate::runtime::instance::Sandbox;
use crate::runtime::instance::pool::{Ticket, log_end};
use crate::runtime::instance::state::{GuestState, Host};
use crate::runtime::load::code::Build;
use crate::runtime::loaded::Loaded;

/// Gets the beginning of a response.
pub(super) type Head = oneshot::Sender<wasmtime::Result<Response<WasiBody>>>;

/// An instance, which starts with its first request.
pub(super) struct Instance {
    sandbox: Sandbox,
    build: Arc<Build<ProxyPre<Host>>>,
    exports: Option<Proxy>,
}

/// A request, and where its response goes.
pub(super) struct Exchange {
    pub(super) request: Request<WasiBody>,
    pub(super) head: Head,
    pub(super) progress: Arc<Progress>,
    pub(super) attendance: Arc<Attendance>,
}

impl Instance {
    /// Boxed, because it moves with every request.
    pub(super) fn new(sandbox: Sandbox, build: Arc<Build<ProxyPre<Host>>>) -> Box<Self> {
        Box::new(Self { sandbox, build, exports: None })
    }

    /// Handles a request. Then the instance ends, unless it has a ticket and all went well.
    pub(super) async fn serve(
        mut self: Box<Self>,
        Exchange { request, head, progress, attendance }: Exchange,
        ticket: Option<Ticket<Box<Self>>>,
        loaded: &Loaded,
    ) -> Result<(), GuestError> {
        if !attendance.begin_handler() {
            // The server is about to cancel this call.
            return std::future::pending().await;
        }
        // Dropped before the store, however this ends.
        let breaking = BreakOnDrop(&progress);
        let scope = self.sandbox.begin_call(loaded);
        let end = scope.run(pin!(self.handle(request, head, &progress, &attendance))).await?;
        let has_responded = match end {
            Ok(has_responded) => has_responded,
            // A program that ends like this has said everything.
            Err(why) if matches!(why.downcast_ref(), Some(I32Exit(0))) => false,
            Err(why) => return Err(self.error(&why, loaded)),
        };
        std::mem::forget(breaking);
        match ticket.filter(|_| has_responded) {
            // The client's connection could not go on before the body is dropped.
            Some(_) if !progress.is_request_over() => log_end("it has kept the body of its request, or that was too large"),
            Some(ticket) => ticket.end_call(self),
            None => {}
        }
        Ok(())
    }

    /// Runs the handler until it has nothing more to do. The response begins before. False if the handler gave an error in its place.
    async fn handle(
        &mut self,
        request: Request<WasiBody>,
        head: Head,
        progress: &Progress,
        attendance: &Attendance,
    ) -> wasmtime::Result<bool> {
        let exports = match &mut self.exports {
            Some(exports) => &*exports,
            unstarted @ None => {
                // Boxed, so that requests to a running instance stay small.
                let exports = Box::pin(self.build.exports.instantiate_async(&mut self.sandbox.store)).await?;
                self.sandbox.started();
                &*unstarted.insert(exports)
            }
        };
        GuestState::set_https(self.sandbox.store.data_mut(), request.uri().scheme() == Some(&http::uri::Scheme::HTTPS));
        let (sender, mut response) = oneshot::channel();
        let handling = async |store: &Accessor<Host>| {
            let handling = store.with(|mut store| Handling::new(store.as_context_mut(), exports, request, Host::http, sender))?;
            handling.run(store, std::future::pending()).await?;
            poll_fn(|cx| store.poll_no_interesting_tasks(cx)).await;
            wasmtime::error::Ok(())
        };
        let mut running = pin!(self.sandbox.store.run_concurrent(handling));
        let (mut head, mut has_responded) = (Some(head), false);
        let end = poll_fn(|cx| {
            let end = running.as_mut().poll(cx);
            // Only that poll can have sent it. By now a short body is there too, so that the server writes both at once.
            if let Ok(Some(response)) = response.try_recv()
                && let Some(head) = head.take()
            {
                has_responded = response.is_ok();
                progress.begin_response();
                attendance.begin_response();
                // The client may have gone.
                let _ = head.send(response);
            }
            end
        });
        end.await.flatten().map(|()| has_responded)
    }

    fn error(&self, why: &wasmtime::Error, loaded: &Loaded) -> GuestError {
        let host = self.sandbox.store.data();
        if let Some(why) = GuestState::of(host).last_error() {
            // The trap may be no more than the consequence.
            tracing::warn!(guest = &*loaded.name, "a handler failed. The last error that it got from a lock or cache is: {why}");
        }
        // Other faults of a start are those of the guest, and would occur again.
        loaded.error(host, why, self.exports.is_some() || !is_shortage(why)).with_call_begun(self.exports.is_some())
    }
}

/// Whether the system has refused address space or a file, or the pool a slot.
fn is_shortage(why: &wasmtime::Error) -> bool {
    // The crates that make the system calls have different types of errors, which all print their number so.
    why.is::<wasmtime::PoolConcurrencyLimitError>() || why.root_cause().to_string().contains("(os error ")
}

/// Has handlers of WASI 0.2 see the scheme of their request, which wasmtime always gives as `http`.
pub(super) fn add_to_linker(linker: &mut Linker<Host>) -> wasmtime::Result<()> {
    let scheme = |store: StoreContextMut<'_, Host>, _: (Resource<IncomingRequest>,)| {
        Ok((Some(if GuestState::of(store.data()).is_https { Scheme::Https } else { Scheme::Http }),))
    };
    // This has to be the exact version that wasmtime defines.
    linker.instance("wasi:http/types@0.2.12")?.func_wrap("[method]incoming-request.scheme", scheme)
}

impl AsMut<Sandbox> for Box<Instance> {
    fn as_mut(&mut self) -> &mut Sandbox {
        &mut self.sandbox
    }
}

/// Tells the body that the handler has ended too early. Without that, the end of its store would look like the end of the response.
struct BreakOnDrop<'a>(&'a Progress);

impl Drop for BreakOnDrop<'_> {
    fn drop(&mut self) {
        self.0.has_failed.store(true, Relaxed);
    }
}
