//! See `worlds.rs`. The program has no library, and `component_info` would need all of wasmtime, so both are compiled here again.
#![no_main]
#![allow(dead_code, unused_imports, unexpected_cfgs, reason = "the library and the program use more of their modules")]

use bellwether::{error, printable};

#[path = "../../../host/src/component_info/mod.rs"]
mod component_info;
#[path = "../../../cli/src/openapi/mod.rs"]
mod openapi;
#[path = "../../../cli/src/world/mod.rs"]
mod world;
#[path = "../src/worlds.rs"]
mod worlds;

libfuzzer_sys::fuzz_target!(
    // The fuzzer's own hook would abort at a panic that the target catches. It still aborts at any other.
    init: drop(std::panic::take_hook()),
    |bytes: &[u8]| {
        worlds::read(bytes, |bytes| component_info::ComponentInfo::parse(bytes).is_ok());
    }
);
