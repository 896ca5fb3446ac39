//! Tests of the code blocks and links in `README.md` and `docs/`. `docs/testing.md` says how to write a block.
//!
//! `build.rs` puts all Rust blocks into this one test program, because each further program would link wasmtime again.
#![cfg(test)]
#![allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]

mod context;
mod layers;
mod links;
mod markdown;
mod tests;

#[allow(dead_code, unused_imports, unused_variables, reason = "most examples are only compiled")]
#[allow(missing_docs, unreachable_pub, reason = "examples generate bindings")]
#[allow(clippy::all, clippy::pedantic, clippy::allow_attributes_without_reason, reason = "examples are fragments")]
#[deny(deprecated, unused_must_use)]
mod blocks {
    include!(concat!(env!("OUT_DIR"), "/blocks.rs"));
}
