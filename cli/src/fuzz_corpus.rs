//! Runs the target `worlds` of `cargo xtask fuzz` on its corpus, and on changed copies of that.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test fails by panicking")]

use std::fs;

use bellwether::runtime::ComponentInfo;

#[path = "../../tests/fuzz/src/worlds.rs"]
mod worlds;

#[test]
fn fuzz_target_of_worlds_accepts_its_corpus() {
    let read = |bytes: &[u8]| worlds::read(bytes, |bytes| ComponentInfo::read(bytes).is_ok());
    let files = fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/fuzz/corpus/worlds")).unwrap();
    for file in files.map(|file| file.unwrap().path()) {
        let bytes = fs::read(&file).unwrap();
        let is_damaged = file.file_name().unwrap().to_string_lossy().starts_with("damaged");
        assert_eq!(read(&bytes), !is_damaged, "whether {} has a world", file.display());
        for at in 0..bytes.len() {
            let mut changed = bytes.clone();
            changed[at] ^= 1 << (at % 8);
            read(&changed);
        }
    }
}
