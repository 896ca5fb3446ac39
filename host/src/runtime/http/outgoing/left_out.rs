//! The body of a GET without a length, which hyper leaves out of HTTP/1.1. Most such bodies are empty.
//!
//! If content comes before the response, the request is sent again with it. Later content fails the reply.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker, ready};

use http_body::Body as _;
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use wasmtime_wasi_http::WasiBody;

use super::framing::{has_content, prepend};
use crate::util::lock;

/// Clones share the body.
#[derive(Clone)]
pub(super) struct LeftOut(Arc<Mutex<State>>);

struct State {
    /// `None` until hyper drops it, and after its first content or its end.
    body: Option<WasiBody>,
    /// The body has room for one waker, so every poll gives it that of the task which watches it.
    waker: Waker,
    again: Option<oneshot::Sender<WasiBody>>,
    is_lost: bool,
}

impl LeftOut {
    /// The receiver gets the whole body as soon as that has content.
    pub(super) fn new() -> (Self, oneshot::Receiver<WasiBody>) {
        let (again, receiver) = oneshot::channel();
        let state = State { body: None, waker: Waker::noop().clone(), again: Some(again), is_lost: false };
        (Self(Arc::new(Mutex::new(state))), receiver)
    }

    pub(super) fn watch(self, body: WasiBody) {
        let Ok(runtime) = Handle::try_current() else { return };
        lock(&self.0).body = Some(body);
        runtime.spawn(poll_fn(move |cx| {
            let mut state = lock(&self.0);
            state.waker.clone_from(cx.waker());
            state.poll()
        }));
    }

    /// Whether the guest has written content that is not sent. It looks now, because the task may come after the guest's next step.
    pub(super) fn is_lost(&self) -> bool {
        let mut state = lock(&self.0);
        if state.poll().is_ready() {
            std::mem::replace(&mut state.waker, Waker::noop().clone()).wake();
        }
        state.is_lost
    }
}

impl State {
    fn poll(&mut self) -> Poll<()> {
        while let Some(body) = &mut self.body {
            match ready!(Pin::new(body).poll_frame(&mut Context::from_waker(&self.waker))) {
                Some(first) if has_content(&first) => {
                    let sent = self.body.take().zip(self.again.take()).map(|(rest, again)| again.send(prepend(first, rest)));
                    self.is_lost = !matches!(sent, Some(Ok(())));
                }
                Some(Ok(_)) => {}
                Some(Err(_)) | None => self.body = None,
            }
        }
        Poll::Ready(())
    }
}
