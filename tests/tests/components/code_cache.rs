//! The code cache among the files of a user.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use bellwether::error::{Error, Invalid};
use bellwether::stage::component::{CodeCache, CompileLimits, StageEngine, StageEngineOptions, StageLimits};

use crate::loads::stage;

const FOLDER: &str = "bellwether-code";

fn engine(directory: &Path) -> Result<StageEngine, Error> {
    StageEngine::new(&StageEngineOptions { code_cache: CodeCache::Directory(directory.to_owned()), reserved: 0 })
}

/// Loads a stage whose bytes differ for each number.
fn load(engine: &StageEngine, number: usize) {
    // The cache counts whole blocks, so the code needs several of them, even when it is compressed.
    let store = |at: u64| format!("(i64.store (i32.const {at}) (i64.const {}))", at.wrapping_mul(0x9e37_79b9_7f4a_7c15));
    let start: String = (0..1_500).map(store).collect();
    engine.load("stage", &stage(number, &start), StageLimits::default()).unwrap();
}

fn files(folder: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path());
    paths.flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] }).collect()
}

/// Waits until wasmtime's thread has noted so many components. It cleans up after one, before it notes the next.
fn wait_until_noted(folder: &Path, components: usize) {
    let began = std::time::Instant::now();
    while files(folder).iter().filter(|file| file.extension().is_some_and(|it| it == "stats")).count() < components {
        assert!(began.elapsed().as_secs() < 60, "{:?}", files(folder));
        std::thread::sleep(std::time::Duration::from_millis(20));
    }
}

fn fill(folder: &Path) -> [PathBuf; 4] {
    ["notes.txt", "uploads/ann/rule.wasm", "db/2026/12/orders", "modules/mine/orders"].map(|name| {
        let file = folder.join(name);
        fs::create_dir_all(file.parent().unwrap()).unwrap();
        fs::write(&file, "mine").unwrap();
        file
    })
}

fn assert_kept(files: &[PathBuf]) {
    let lost: Vec<_> = files.iter().filter(|file| !fs::read(file).is_ok_and(|bytes| bytes == b"mine")).collect();
    assert!(lost.is_empty(), "{lost:?}");
}

#[test]
fn code_cache_keeps_the_files_of_its_directory() {
    let directory = tempfile::tempdir().unwrap();
    let beside = fill(directory.path());
    let engine = engine(directory.path()).unwrap();
    let within = fill(&directory.path().join(FOLDER));
    load(&engine, 1);
    load(&engine, 2);
    wait_until_noted(directory.path(), 2);
    assert_kept(&beside);
    assert_kept(&within);
}

#[test]
fn code_cache_refuses_a_folder_that_it_has_not_created() {
    let [full, empty, linked, other] = [(); 4].map(|()| tempfile::tempdir().unwrap());
    let mine = fill(&full.path().join(FOLDER));
    fs::create_dir(empty.path().join(FOLDER)).unwrap();
    engine(other.path()).unwrap();
    symlink(other.path().join(FOLDER), linked.path().join(FOLDER)).unwrap();
    for directory in [&full, &empty, &linked] {
        let error = engine(directory.path()).unwrap_err();
        assert!(matches!(error, Error::Invalid(Invalid::Config { .. })), "{error}");
        assert!(error.to_string().contains("bellwether-code exists, and bellwether has not created it"), "{error}");
    }
    assert_kept(&mine);
    assert_eq!(files(full.path()).len(), mine.len());
}

#[test]
fn code_cache_is_created_by_many_at_once() {
    let directory = tempfile::tempdir().unwrap();
    let together = std::sync::Barrier::new(8);
    std::thread::scope(|scope| {
        for _ in 0..8 {
            scope.spawn(|| {
                together.wait();
                engine(directory.path()).unwrap();
            });
        }
    });
    assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 1, "no draft is left");
}

#[test]
fn code_cache_stays_within_its_size() {
    let directory = tempfile::tempdir().unwrap();
    let is_code = |file: &PathBuf| file.file_name().unwrap().len() == 43;
    let code = || files(directory.path()).into_iter().filter(is_code).collect::<Vec<_>>();
    let unlimited = engine(directory.path()).unwrap();
    load(&unlimited, 1);
    wait_until_noted(directory.path(), 1);
    let first = code().pop().unwrap();
    let (mine, abandoned) = (fill(first.parent().unwrap()), first.with_extension("wip-atomic-write-mod"));
    fs::File::create(&abandoned).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();

    let room_for_one = CompileLimits::default().cache_size(first.metadata().unwrap().len() * 3 / 2 + 4096);
    let limited = unlimited.with_compile_limits(room_for_one);
    load(&limited, 2);
    assert!(code().len() == 1 && !first.exists() && !abandoned.exists(), "{:?}", files(directory.path()));
    assert_kept(&mine);
    load(&limited, 2);
    assert_eq!(limited.code_cache_hits(), 1);
}
