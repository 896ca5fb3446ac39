//! The code cache that these tests share, and components whose code is in it.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, OnceLock};

use bellwether::Runtime;
use bellwether::runtime::CodeCache;

/// The code cache of all tests that are not about the code cache.
pub(crate) fn code_cache() -> CodeCache {
    CodeCache::Directory(Path::new(env!("CARGO_TARGET_TMPDIR")).join("code"))
}

/// Returns the file of a component that several tests load, once its code is in [`code_cache`].
///
/// Each test has a runtime of its own. Tests that start together would each miss the cache, and compile the same component.
pub(crate) fn compiled(package: &'static str) -> PathBuf {
    static FILES: Mutex<BTreeMap<&str, Arc<OnceLock<PathBuf>>>> = Mutex::new(BTreeMap::new());
    let file = Arc::clone(FILES.lock().unwrap().entry(package).or_default());
    let compile = || {
        let file = bellwether_tests::component(package).unwrap();
        Runtime::builder().code_cache(code_cache()).compiler().unwrap().compile(&file).unwrap();
        file
    };
    file.get_or_init(compile).clone()
}
