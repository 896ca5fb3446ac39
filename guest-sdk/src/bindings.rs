//! The bindings that `cargo xtask wit` generates from `wit/`. Public only because the macros of this crate expand to paths into it.
#![allow(missing_docs, unreachable_pub, reason = "generated code")]
#![allow(
    clippy::all,
    clippy::pedantic,
    clippy::allow_attributes_without_reason,
    clippy::panic,
    clippy::unwrap_used,
    reason = "generated code"
)]

/// Locks, caches, and the entry point of a program.
pub mod guest {
    include!("bindings/guest.rs");
}

/// Locks and caches for synchronous functions.
#[cfg(target_family = "wasm")]
pub mod blocking {
    include!("bindings/blocking.rs");
}

/// The settings of a guest.
#[cfg(all(target_family = "wasm", feature = "system"))]
pub(crate) mod config {
    include!("bindings/config.rs");
}

/// A component that derives entry names from keys.
pub mod identity {
    include!("bindings/identity.rs");
}

/// A component that converts values to bytes and back.
pub mod serializer {
    include!("bindings/serializer.rs");
}

/// A component that compresses bytes.
pub mod compressor {
    include!("bindings/compressor.rs");
}

/// The settings of a stage.
pub mod settings {
    include!("bindings/settings.rs");
}
