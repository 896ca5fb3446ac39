//! Guests that use the blocking API, or not.

use std::path::Path;

use bellwether::runtime::ComponentInfo;
use wasmparser::{Validator, WasmFeatures};

use super::*;

/// Returns what a component imports, if it is valid with or without the asynchronous part of the component model.
fn imports(component: &Path, asynchronous: bool) -> wasmparser::Result<Vec<String>> {
    let mut features = WasmFeatures::default();
    features.set(WasmFeatures::CM_ASYNC, asynchronous);
    Validator::new_with_features(features).validate_all(&std::fs::read(component).unwrap())?;
    Ok(ComponentInfo::read(component).unwrap().imports().map(str::to_owned).collect())
}

#[test]
fn blocking_guest_imports_nothing_asynchronous() {
    let imported = imports(&bellwether_tests::component("test-blocking").unwrap(), false).unwrap();
    let ours: Vec<_> = imported.iter().filter(|name| name.starts_with("bellwether:")).collect();
    assert_eq!(ours, ["bellwether:sync/types@1.4.0", "bellwether:sync/lock@1.4.0", "bellwether:sync/cache@1.4.0"]);
}

#[test]
fn asynchronous_guest_does_not_import_the_blocking_api() {
    let component = bellwether_tests::component("example-backup").unwrap();
    let imported = imports(&component, true).unwrap();
    let ours: Vec<_> = imported.iter().filter(|name| name.starts_with("bellwether:")).collect();
    assert!(ours.len() > 1 && ours.iter().all(|name| name.starts_with("bellwether:core/")), "{imported:?}");
    // The validator does refuse what is asynchronous.
    assert!(imports(&component, false).is_err());
}

async fn works(subject: &str) {
    let runtime = builder().build().await.unwrap();
    let guest = unlisted(&runtime, granted()).load(compiled("test-blocking")).await.unwrap();
    let ran = run(&guest, [subject], GuestRun::default()).await;
    assert_eq!((ran.status, ran.stdout.as_str()), (0, "works\n"), "{ran:?}");
    runtime.wait_idle().await;
}

#[tokio::test]
async fn blocking_locks_work() {
    works("locks").await;
}

#[tokio::test]
async fn blocking_caches_work() {
    works("caches").await;
}
