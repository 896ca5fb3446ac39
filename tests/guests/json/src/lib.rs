//! A plugin that returns values of every type, and fails in every way.
#![cfg(target_family = "wasm")]
#![allow(missing_docs, clippy::unwrap_used, clippy::panic, reason = "a guest of tests fails by trapping")]

use std::time::Duration;

use bellwether_guest::blocking::Cache;
use exports::test::json::{echo, files};

wit_bindgen::generate!();

struct Json;
export!(Json);

impl Guest for Json {
    fn count(after_ms: Option<u32>) -> u32 {
        std::thread::sleep(Duration::from_millis(after_ms.unwrap_or(0).into()));
        Cache::open("counts").unwrap().update("calls", |calls: Option<u32>| calls.unwrap_or(0) + 1).unwrap()
    }

    fn zeros(count: u32) -> Vec<u8> {
        vec![0; count as usize]
    }

    fn crash() {
        panic!("a secret of the guest")
    }
}

impl echo::Guest for Json {
    fn value(value: echo::All) -> echo::All {
        value
    }

    fn bytes(data: Vec<u8>) -> Vec<u8> {
        data
    }

    fn checked(data: Vec<u8>) -> Result<Vec<u8>, String> {
        if data.is_empty() { Err("no bytes".to_owned()) } else { Ok(data) }
    }
}

impl files::Guest for Json {
    type File = Self;

    fn open() -> files::File {
        files::File::new(Self)
    }
}

impl files::GuestFile for Json {}
