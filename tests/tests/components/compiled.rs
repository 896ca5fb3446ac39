//! The code cache that these tests share, and components whose code is in it.

use std::collections::{BTreeMap, HashMap};
use std::path::{Path, PathBuf};
use std::sync::{Arc, LazyLock, Mutex, Once, OnceLock};

use bellwether::Runtime;
use bellwether::runtime::{CodeCache, ComponentDigest, Wasm};

/// The code cache of all tests that are not about the code cache. `cargo xtask test` gives it to the other test programs too.
pub(crate) fn code_cache() -> CodeCache {
    CodeCache::Directory(Path::new(env!("CARGO_TARGET_TMPDIR")).join("code"))
}

/// Returns the file of a component that several tests load, once its code is in [`code_cache`].
///
/// Each test has a runtime of its own. Tests that start together would each miss the cache, and compile the same component.
pub(crate) fn compiled(package: &'static str) -> PathBuf {
    static FILES: Mutex<BTreeMap<&str, Arc<OnceLock<PathBuf>>>> = Mutex::new(BTreeMap::new());
    let file = Arc::clone(FILES.lock().unwrap().entry(package).or_default());
    let prepare = || {
        let file = bellwether_tests::component(package).unwrap();
        compile(&file);
        file
    };
    file.get_or_init(prepare).clone()
}

/// The same for a component that a test has derived from another one.
pub(crate) fn compiled_bytes(wasm: Vec<u8>) -> Vec<u8> {
    static BUILDS: LazyLock<Mutex<HashMap<ComponentDigest, Arc<Once>>>> = LazyLock::new(Mutex::default);
    let digest = ComponentDigest::of(&wasm);
    let once = Arc::clone(BUILDS.lock().unwrap().entry(digest).or_insert_with(|| Arc::new(Once::new())));
    once.call_once(|| compile(&wasm[..]));
    wasm
}

fn compile(wasm: impl Into<Wasm>) {
    let mut compiler = Runtime::builder().code_cache(code_cache()).trap_unknown_imports(true).compiler().unwrap();
    // Linking can fail without the imports of the test's platform. The code is cached by then, and a load reports any other error.
    let _ = compiler.compile(wasm);
}
