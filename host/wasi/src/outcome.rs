//! Passes on the future that tells how a stream has ended.

use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::sync::oneshot;
use wasmtime::StoreContextMut;
use wasmtime::component::{FutureConsumer, FutureReader, Lift, Lower, Source};

use crate::Host;

/// The same future with a changed error. `change` lives until the outcome is known, even if the guest drops the future.
pub(crate) fn relay<E: Lift + Lower + Send + Sync + 'static>(
    store: &mut StoreContextMut<'_, Host>,
    outcome: FutureReader<Result<(), E>>,
    change: impl FnOnce(E) -> E + Send + Unpin + 'static,
) -> wasmtime::Result<FutureReader<Result<(), E>>> {
    let (sender, receiver) = oneshot::channel::<Result<(), E>>();
    outcome.pipe(&mut *store, Relay(Some((sender, change))))?;
    FutureReader::new(store, async { wasmtime::error::Ok(receiver.await.unwrap_or(Ok(()))) })
}

struct Relay<E, F>(Option<(oneshot::Sender<Result<(), E>>, F)>);

impl<E: Lift + Send + Sync + 'static, F: FnOnce(E) -> E + Send + Unpin + 'static> FutureConsumer<Host> for Relay<E, F> {
    type Item = Result<(), E>;

    fn poll_consume(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
        store: StoreContextMut<'_, Host>,
        mut source: Source<'_, Self::Item>,
        _: bool,
    ) -> Poll<wasmtime::Result<()>> {
        let mut outcome: Option<Self::Item> = None;
        source.read(store, &mut outcome)?;
        if let (Some(outcome), Some((sender, change))) = (outcome, self.0.take()) {
            let _ = sender.send(outcome.map_err(change));
        }
        Poll::Ready(Ok(()))
    }
}
