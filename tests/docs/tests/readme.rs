//! Runs the three examples of the README together.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::fs;
use std::process::Command;

use bellwether_tests::component;

#[test]
fn docs_service_of_the_readme_runs_with_its_plugin_and_serializer() {
    let directory = tempfile::tempdir().unwrap();
    for (package, file) in [("example-tickets", "tickets.wasm"), ("example-rmp", "msgpack.wasm")] {
        fs::copy(component(package).unwrap(), directory.path().join(file)).unwrap();
    }
    let end = Command::new(env!("CARGO_BIN_EXE_service-of-readme")).current_dir(&directory).output().unwrap();
    assert!(end.status.success(), "{}", String::from_utf8_lossy(&end.stderr));
}
