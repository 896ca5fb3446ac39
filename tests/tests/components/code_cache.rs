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
    let code = || code(directory.path());
    let unlimited = engine(directory.path()).unwrap();
    load(&unlimited, 1);
    let first = code().pop().unwrap();
    let (mine, abandoned) = (fill(first.parent().unwrap()), first.with_extension("0a1b2c3d"));
    fs::File::create(&abandoned).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();

    let room_for_one = CompileLimits::default().cache_size(first.metadata().unwrap().len() * 3 / 2 + 4096);
    let limited = unlimited.with_compile_limits(room_for_one);
    load(&limited, 2);
    assert!(code().len() == 1 && !first.exists() && !abandoned.exists(), "{:?}", files(directory.path()));
    assert_kept(&mine);
    load(&limited, 2);
    assert_eq!(limited.code_cache_hits(), 1);
}

#[test]
fn code_cache_compiles_damaged_code_again() {
    let directory = tempfile::tempdir().unwrap();
    let is_found = |number| {
        let engine = engine(directory.path()).unwrap();
        load(&engine, number);
        engine.code_cache_hits() == 1
    };
    assert!(!is_found(1) && !is_found(2));
    let [one, other] = &code(directory.path())[..] else { panic!("{:?}", files(directory.path())) };
    let whole = fs::read(one).unwrap();
    let flipped = [0, whole.len() / 2, whole.len() - 1].map(|at| {
        let mut bytes = whole.clone();
        bytes[at] ^= 8;
        bytes
    });
    for damaged in flipped.into_iter().chain([Vec::new(), whole[..100].to_vec(), fs::read(other).unwrap()]) {
        fs::write(one, damaged).unwrap();
        assert_ne!(is_found(1), is_found(2), "the damage is not noticed");
        assert!(is_found(1) && is_found(2), "the file is not repaired");
    }
}

#[test]
fn code_cache_reports_a_failed_write_and_tries_again() {
    let (directory, log) = (tempfile::tempdir().unwrap(), tempfile::NamedTempFile::new().unwrap());
    let engine = engine(directory.path()).unwrap();
    load(&engine, 1);
    let file = code(directory.path()).pop().unwrap();
    fs::remove_file(&file).unwrap();
    fs::create_dir(&file).unwrap();
    tracing::subscriber::with_default(tracing_subscriber::fmt().with_writer(log.reopen().unwrap()).finish(), || load(&engine, 1));
    assert!(fs::read_to_string(log).unwrap().contains("compiled code is not cached"));
    assert!(code(directory.path()).is_empty(), "a draft is left");
    fs::remove_dir(&file).unwrap();
    (0..2).for_each(|_| load(&engine, 1));
    assert_eq!(engine.code_cache_hits(), 1);
}

fn code(directory: &Path) -> Vec<PathBuf> {
    files(directory).into_iter().filter(|file| file.file_name().unwrap().to_string_lossy().starts_with("code-")).collect()
}
