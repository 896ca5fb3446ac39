//! The README's service, with only the dependencies that the README names. It is a program, because it starts itself as its compiler.
#![allow(
    missing_docs,
    unreachable_pub,
    clippy::pedantic,
    clippy::allow_attributes_without_reason,
    reason = "it generates bindings"
)]

include!(concat!(env!("OUT_DIR"), "/readme_service.rs"));
