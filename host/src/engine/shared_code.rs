//! Compiles and maps equal components, and equal parts of components, once, however often they are loaded.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, Weak};

use crate::component_info::ComponentDigest;
use crate::util::lock;

/// A digest as the compiler's process reads it.
pub(super) type CodeDigest = [u8; 32];

/// Compiled code `T` by the digest of its source, for as long as it is in use.
#[derive(Debug, educe::Educe)]
#[educe(Default(bound(false)))]
pub(crate) struct SharedCode<T>(Mutex<HashMap<ComponentDigest, Arc<CodeEntry<T>>>>);

#[derive(Debug)]
struct CodeEntry<T> {
    /// Locked during a compilation, so that other loads of the same component wait for its result.
    compiling: Mutex<()>,
    code: Mutex<Weak<T>>,
}

impl<T> CodeEntry<T> {
    fn is_in_use(&self) -> bool {
        lock(&self.code).strong_count() > 0
    }
}

impl<T> SharedCode<T> {
    /// The code of these bytes. This blocks the thread.
    pub(crate) fn get_or_compile<E>(
        &self,
        wasm: &[u8],
        compile: impl FnOnce(ComponentDigest) -> Result<T, E>,
    ) -> Result<Arc<T>, E> {
        let digest = ComponentDigest::of(wasm);
        self.get_or_make(digest, || compile(digest))
    }

    /// The same for bytes whose digest is known.
    pub(crate) fn get_or_make<E>(&self, digest: ComponentDigest, make: impl FnOnce() -> Result<T, E>) -> Result<Arc<T>, E> {
        let entry = self.entry(digest);
        let _compiling = lock(&entry.compiling);
        if let Some(code) = lock(&entry.code).upgrade() {
            return Ok(code);
        }
        let code = Arc::new(make()?);
        *lock(&entry.code) = Arc::downgrade(&code);
        Ok(code)
    }

    /// `None` also while the code is being compiled.
    pub(crate) fn get(&self, digest: ComponentDigest) -> Option<Arc<T>> {
        lock(&lock(&self.0).get(&digest)?.code).upgrade()
    }

    /// Leaves out what is being compiled.
    pub(super) fn in_use(&self) -> Vec<CodeDigest> {
        lock(&self.0).iter().filter(|(_, entry)| entry.is_in_use()).map(|(digest, _)| *digest.as_bytes()).collect()
    }

    fn entry(&self, digest: ComponentDigest) -> Arc<CodeEntry<T>> {
        let mut entries = lock(&self.0);
        if !entries.contains_key(&digest) {
            // A compilation follows, which takes far longer than this search.
            entries.retain(|_, entry| Arc::strong_count(entry) > 1 || entry.is_in_use());
        }
        let new = || Arc::new(CodeEntry { compiling: Mutex::default(), code: Mutex::default() });
        Arc::clone(entries.entry(digest).or_insert_with(new))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn code_is_shared_while_it_is_in_use() {
        let shared = SharedCode::default();
        let load = |wasm: &[u8], code: Result<u8, ()>| shared.get_or_compile(wasm, |_| code);
        assert_eq!(load(b"a", Err(())), Err(()));
        let first = load(b"a", Ok(1));
        assert_eq!((load(b"b", Ok(2)), load(b"a", Ok(3))), (Ok(Arc::new(2)), Ok(Arc::new(1))));
        drop(first);
        assert_eq!(load(b"a", Ok(4)), Ok(Arc::new(4)));
        assert_eq!(load(b"c", Ok(5)), Ok(Arc::new(5)));
        assert!(shared.0.lock().is_ok_and(|entries| entries.len() == 1));
    }

    #[test]
    fn code_is_found_without_waiting_for_a_compilation() {
        let (shared, digest) = (SharedCode::default(), ComponentDigest::of(b"a"));
        let code = shared.get_or_compile(b"a", |digest| shared.get(digest).map_or(Ok(1), Err));
        assert_eq!((&code, shared.get(digest)), (&Ok(Arc::new(1)), Some(Arc::new(1))));
        drop(code);
        assert_eq!(shared.get(digest), None);
    }
}
