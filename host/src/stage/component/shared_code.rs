//! Compiles and maps equal components, and equal parts of components, once, however often they are loaded.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};

use sha2::{Digest as _, Sha256};

pub(super) type CodeDigest = [u8; 32];

pub(super) fn digest(wasm: &[u8]) -> CodeDigest {
    Sha256::digest(wasm).into()
}

/// Compiled code `T` by the digest of its source, for as long as it is in use.
#[derive(Debug)]
pub(crate) struct SharedCode<T>(Mutex<HashMap<CodeDigest, Arc<Place<T>>>>);

/// Locked during a compilation, so that other loads of the same component wait for its result.
type Place<T> = Mutex<Weak<T>>;

impl<T> SharedCode<T> {
    /// The code of these bytes. This blocks the thread.
    pub(crate) fn get_or_compile<E>(&self, wasm: &[u8], compile: impl FnOnce() -> Result<T, E>) -> Result<Arc<T>, E> {
        let place = self.place(digest(wasm));
        let mut known = place.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(code) = known.upgrade() {
            return Ok(code);
        }
        let code = Arc::new(compile()?);
        *known = Arc::downgrade(&code);
        Ok(code)
    }

    /// Leaves out what is being compiled.
    pub(super) fn in_use(&self) -> Vec<CodeDigest> {
        let places = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let is_in_use = |place: &Place<T>| place.try_lock().is_ok_and(|code| code.strong_count() > 0);
        places.iter().filter(|(_, place)| is_in_use(place)).map(|(digest, _)| *digest).collect()
    }

    fn place(&self, digest: CodeDigest) -> Arc<Place<T>> {
        let mut places = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if !places.contains_key(&digest) {
            // A compilation follows, which takes far longer than this search. A place that no load has cannot be locked.
            places.retain(|_, place| Arc::strong_count(place) > 1 || place.lock().is_ok_and(|code| code.strong_count() > 0));
        }
        Arc::clone(places.entry(digest).or_default())
    }
}

impl<T> Default for SharedCode<T> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn code_is_shared_while_it_is_in_use() {
        let shared = SharedCode::default();
        let load = |wasm: &[u8], code: Result<u8, ()>| shared.get_or_compile(wasm, || code);
        assert_eq!(load(b"a", Err(())), Err(()));
        let first = load(b"a", Ok(1));
        assert_eq!((load(b"b", Ok(2)), load(b"a", Ok(3))), (Ok(Arc::new(2)), Ok(Arc::new(1))));
        drop(first);
        assert_eq!(load(b"a", Ok(4)), Ok(Arc::new(4)));
        assert_eq!(load(b"c", Ok(5)), Ok(Arc::new(5)));
        assert!(shared.0.lock().is_ok_and(|places| places.len() == 1));
    }
}
