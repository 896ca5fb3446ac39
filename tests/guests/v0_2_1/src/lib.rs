//! A guest that is built against `bellwether:core@0.2.1`, as it is kept in `wit/previous/0.2.1`.
//!
//! It does not change as long as guests of that version are to run.

#[allow(missing_docs, unreachable_pub, clippy::all, clippy::pedantic, reason = "generated code")]
mod bindings {
    wit_bindgen::generate!({ path: "../../../wit/previous/0.2.1", world: "guest" });
    // Native linkers refuse the names of these exports.
    #[cfg(target_family = "wasm")]
    export!(Old with_types_in self);
    #[cfg(target_family = "wasm")]
    use super::Old;
}
use bindings::bellwether::core as contract;

/// The result of a function that takes time.
macro_rules! wait {
    ($call:expr) => {
        $call.await
    };
}

/// A text or a list as its argument.
macro_rules! arg {
    ($value:expr) => {
        $value.into()
    };
}

mod additions;
#[path = "../../v0_2/src/everything.rs"]
mod everything;

struct Old;

impl bindings::exports::wasi::cli::run::Guest for Old {
    async fn run() -> Result<(), ()> {
        additions::try_out().await;
        everything::try_out().await;
        Ok(())
    }
}
