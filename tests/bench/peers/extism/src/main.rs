//! Calls a plugin by Extism. Each line of the input is a number of calls. The program makes them, and then prints an empty line.

use std::io::{BufRead as _, Write as _};

use anyhow::{Context as _, ensure};
use extism::{Manifest, Plugin, Wasm};

/// Copies its input of 16 bytes to its memory, and from there to its output. Plugins that use Extism's SDK for Rust do the same, and more.
const COPY: &str = r#"(module
    (import "extism:host/env" "input_load_u64" (func $input (param i64) (result i64)))
    (import "extism:host/env" "alloc" (func $alloc (param i64) (result i64)))
    (import "extism:host/env" "store_u64" (func $store (param i64 i64)))
    (import "extism:host/env" "output_set" (func $output (param i64 i64)))
    (memory (export "memory") 1)
    (func (export "copy") (result i32)
        (local $at i64)
        (i64.store (i32.const 0) (call $input (i64.const 0)))
        (i64.store (i32.const 8) (call $input (i64.const 8)))
        (local.set $at (call $alloc (i64.const 16)))
        (call $store (local.get $at) (i64.load (i32.const 0)))
        (call $store (i64.add (local.get $at) (i64.const 8)) (i64.load (i32.const 8)))
        (call $output (local.get $at) (i64.const 16))
        (i32.const 0)))"#;

fn main() -> anyhow::Result<()> {
    let mut plugin = Plugin::new(Manifest::new([Wasm::data(COPY)]), [], true)?;
    let value = b"\x4f123456789012345";
    ensure!(plugin.call::<&[u8], &[u8]>("copy", value)? == value, "the plugin changed its input");
    for line in std::io::stdin().lock().lines() {
        let calls: u32 = line?.trim().parse().context("a line must be the number of calls")?;
        for _ in 0..calls {
            std::hint::black_box(plugin.call::<&[u8], Vec<u8>>("copy", value)?);
        }
        writeln!(std::io::stdout())?;
    }
    Ok(())
}
