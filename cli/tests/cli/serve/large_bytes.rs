//! Bytes cost a plugin's call about the same in each position of its types.

use serde_json::{Value, json};

use super::limits::peak;
use super::*;

const SIZE: usize = 10_000_000;

/// Each function returns its arguments. Their core values are all of 32 bits, so they lie in memory as they are passed.
const PLUGIN: &str = r#"(component
    (core module $m
        (memory (export "memory") 200)
        (global $end (mut i32) (i32.const 16))
        (func (export "realloc") (param i32 i32 i32 i32) (result i32)
            global.get $end
            (global.set $end (i32.and (i32.add (i32.add (global.get $end) (local.get 3)) (i32.const 3)) (i32.const -4))))
        (func $four (export "four") (param i32 i32 i32 i32) (result i32)
            (i32.store (i32.const 0) (local.get 0))
            (i32.store (i32.const 4) (local.get 1))
            (i32.store (i32.const 8) (local.get 2))
            (i32.store (i32.const 12) (local.get 3))
            i32.const 0)
        (func (export "three") (param i32 i32 i32) (result i32) (call $four (local.get 0) (local.get 1) (local.get 2) (i32.const 0)))
        (func (export "two") (param i32 i32) (result i32) (call $four (local.get 0) (local.get 1) (i32.const 0) (i32.const 0))))
    (core instance $i (instantiate $m))
    (type $bytes (list u8))
    (type $f (record (field "content" $bytes) (field "name" string)))
    (import "file" (type $file (eq $f)))
    (func (export "alone") (param "it" $bytes) (result $bytes) (canon lift (core func $i "two") OPTIONS))
    (func (export "beside") (param "name" string) (param "it" $bytes) (result (tuple string $bytes))
        (canon lift (core func $i "four") OPTIONS))
    (func (export "record") (param "it" $file) (result $file) (canon lift (core func $i "four") OPTIONS))
    (func (export "option") (param "it" (option $bytes)) (result (option $bytes)) (canon lift (core func $i "three") OPTIONS))
    (func (export "result") (param "it" (result u32 (error $bytes))) (result (result u32 (error $bytes)))
        (canon lift (core func $i "three") OPTIONS))
    (func (export "list") (param "it" (list $file)) (result (list $file)) (canon lift (core func $i "two") OPTIONS)))"#;

/// The time of the fastest of some calls, and what the first has added to the server's peak memory.
fn cost(function: &str, arguments: &Value, result: &Value, calls: usize) -> (Duration, u64) {
    let folder = tempfile::tempdir().unwrap();
    let options = r#"(memory (core memory $i "memory")) (realloc (core func $i "realloc"))"#;
    std::fs::write(folder.path().join("a.wasm"), wat::parse_str(PLUGIN.replace("OPTIONS", options)).unwrap()).unwrap();
    let serving = Serving::of(bellwether(&["serve", "a.wasm", "--listen", "127.0.0.1:0"]).current_dir(&folder));
    let (arguments, before) = (arguments.to_string(), peak(&serving.child));
    let head = "Host: localhost\r\nContent-Type: application/json\r\nConnection: close";
    let request = format!("POST /{function} HTTP/1.1\r\n{head}\r\nContent-Length: {}\r\n\r\n{arguments}", arguments.len());
    let call = || {
        let (began, mut stream) = (Instant::now(), TcpStream::connect(&serving.address).unwrap());
        stream.write_all(request.as_bytes()).unwrap();
        let (response, time) = (std::io::read_to_string(stream).unwrap(), began.elapsed());
        let json = serde_json::from_str::<Value>(response.split_once("\r\n\r\n").unwrap().1).unwrap();
        assert!(json == *result, "{function}: {response:.600}");
        time
    };
    let (first, memory) = (call(), peak(&serving.child) - before);
    ((1..calls).map(|_| call()).fold(first, Duration::min), memory)
}

/// A function, its arguments and its result, with about [`SIZE`] bytes. The first has them alone.
fn positions() -> Vec<(&'static str, Value, Value)> {
    let bytes = |size: usize| json!("AQID".repeat(size / 3));
    let file = |size| json!({ "content": bytes(size), "name": "a.pdf" });
    let same = |function, it: Value| (function, json!({ "it": it }), it);
    vec![
        same("alone", bytes(SIZE)),
        ("beside", json!({ "name": "a.pdf", "it": bytes(SIZE) }), json!(["a.pdf", bytes(SIZE)])),
        same("record", json!({ "content": bytes(SIZE), "name": "a".repeat(10_000) })),
        same("option", bytes(SIZE)),
        same("result", json!({ "err": bytes(SIZE) })),
        same("list", vec![file(SIZE / 3); 3].into()),
        same("list", vec![file(SIZE / 1000); 1000].into()),
    ]
}

#[test]
fn bytes_in_any_position_take_at_most_eight_times_their_size() {
    for (function, arguments, result) in positions() {
        let (_, memory) = cost(function, &arguments, &result, 1);
        println!("{function}: {} MB", memory / 1_000_000);
        assert!(memory <= 8 * SIZE as u64, "{function}: {memory} bytes");
    }
}

mod long_runs {
    use super::*;

    #[test]
    fn bytes_in_any_position_take_at_most_three_times_as_long_as_alone() {
        let mut alone = None;
        for (function, arguments, result) in positions() {
            let (time, _) = cost(function, &arguments, &result, 5);
            let ratio = time.div_duration_f64(*alone.get_or_insert(time));
            println!("{function}: {time:.0?}, {ratio:.2} times");
            assert!(ratio <= 3.0, "{function}: {ratio}");
        }
    }
}
