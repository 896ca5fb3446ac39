//! A program that is built against `bellwether:sync@0.2.1`, as it is kept in `wit/previous/0.2.1`.
//!
//! It does not change as long as guests of that version are to run.

use std::pin::pin;
use std::task::{Context, Waker};

#[allow(missing_docs, unreachable_pub, clippy::all, clippy::pedantic, reason = "generated code")]
mod bindings {
    wit_bindgen::generate!({ path: "../../../wit/previous/0.2.1/sync", world: "imports" });
}
use bindings::bellwether::sync as contract;

/// The result of a function that takes time.
macro_rules! wait {
    ($call:expr) => {
        $call
    };
}

/// A text or a list as its argument.
macro_rules! arg {
    ($value:expr) => {
        &$value[..]
    };
}

#[allow(clippy::unused_async, reason = "the other guest waits in the same functions")]
mod additions;
#[allow(clippy::unused_async, reason = "the other guest waits in the same functions")]
#[path = "../../v0_2/src/everything.rs"]
mod everything;

fn main() {
    assert!(pin!(additions::try_out()).poll(&mut Context::from_waker(Waker::noop())).is_ready());
    assert!(pin!(everything::try_out()).poll(&mut Context::from_waker(Waker::noop())).is_ready());
}
