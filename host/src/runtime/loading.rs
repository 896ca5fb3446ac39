//! Loads of components: they wait for their turn, and work on a thread that may block.

use std::sync::Arc;

use super::Tenant;
use super::builder::blocking;
use super::code::Wasm;
use crate::error::Error;

impl Tenant {
    /// Reads and compiles on a thread that may block. A tenant has one such thread, so its loads cannot crowd out those of others.
    pub(super) async fn loading<T: Send + 'static>(
        &self,
        wasm: Wasm,
        load: impl FnOnce(&Wasm) -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Error> {
        let span = tracing::info_span!("load", tenant = self.state.account.label());
        let loaded = async {
            let own_turn = Arc::clone(&self.state.loading).lock_owned().await;
            let turn = Arc::clone(&self.runtime.code.compilers).acquire_owned().await;
            let work = move || {
                // The work goes on if the caller leaves, so it keeps the turns.
                let _turns = (own_turn, turn);
                span.in_scope(|| load(&wasm))
            };
            blocking(work).await
        };
        self.state.account.while_open(loaded).await?
    }
}
