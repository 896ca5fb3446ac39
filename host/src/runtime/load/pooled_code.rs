//! Lets guests that start often use the [`MemoryPool`].
//!
//! The pool needs a second copy of their code, which most of a platform's many guests are not worth. The copy is made in the
//! background, and calls start on demand meanwhile.

use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, Instant};

use tokio::sync::Semaphore;
use wasmtime::component::Linker;

use super::builds::Exports;
use super::code::{Build, GuestCode};
use super::linker::{Linkers, PlatformLinkers};
use super::unknown_imports::UnknownImports;
use crate::engine::{EpochTicker, MemoryPool, PoolPermit, SharedCode, Target};
use crate::runtime::instance::state::Host;
use crate::util::lock;

/// A build is copied when it starts this often within a period.
const OFTEN: u32 = 8;
const PERIOD: Duration = Duration::from_secs(1);

/// When a copy that has failed is tried again. The budget may have room by then.
const RETRY: Duration = Duration::from_mins(1);

/// The pool of a runtime.
pub(crate) struct GuestPool {
    memories: Arc<MemoryPool>,
    linkers: OnceLock<Option<Linkers>>,
    unknown_imports: UnknownImports,
    copies: SharedCode<GuestCode>,
    /// One thread makes copies.
    copying: Arc<Semaphore>,
}

/// The copy of a build, once it has one.
pub(crate) struct PooledBuild<E> {
    copy: OnceLock<Arc<Build<E>>>,
    /// When the period began or will begin, and the starts in it.
    starts: Mutex<(Instant, u32)>,
}

impl<E> Default for PooledBuild<E> {
    fn default() -> Self {
        Self { copy: OnceLock::new(), starts: Mutex::new((Instant::now(), 0)) }
    }
}

impl<E> PooledBuild<E> {
    /// Counts a start, and returns whether a copy is due.
    fn count_start(&self, now: Instant) -> bool {
        let (began, starts) = &mut *lock(&self.starts);
        match now.checked_duration_since(*began) {
            Some(age) if age < PERIOD => *starts += 1,
            Some(_) => (*began, *starts) = (now, 1),
            None => {}
        }
        *starts >= OFTEN
    }
}

impl GuestPool {
    pub(crate) fn reserve(
        target: Target,
        places: u32,
        unknown_imports: UnknownImports,
        ticker: &EpochTicker,
    ) -> Option<Arc<Self>> {
        let memories = MemoryPool::reserve(target, places)?;
        ticker.add(memories.engine());
        let (linkers, copies) = Default::default();
        Some(Arc::new(Self { memories, linkers, unknown_imports, copies, copying: Arc::new(Semaphore::new(1)) }))
    }

    pub(crate) fn linkers(&self) -> Option<&Linkers> {
        self.linkers.get_or_init(|| Linkers::new(self.memories.engine()).ok()).as_ref()
    }

    /// The copy of a build, and places for one instance of it. `None` if that has to start on demand.
    pub(crate) fn take<E: Exports>(
        self: &Arc<Self>,
        build: &Arc<Build<E>>,
        imports: Option<&PlatformLinkers>,
    ) -> Option<(Arc<Build<E>>, PoolPermit)> {
        if let Some(copy) = build.pooled.copy.get() {
            return self.memories.take(&copy.code.component).map(|places| (Arc::clone(copy), places));
        }
        if imports.is_none_or(|imports| imports.pooled.is_some())
            && build.pooled.count_start(Instant::now())
            && let Ok(turn) = Arc::clone(&self.copying).try_acquire_owned()
        {
            *lock(&build.pooled.starts) = (Instant::now() + RETRY, 0);
            let (pool, build, linker) = (Arc::clone(self), Arc::clone(build), imports.and_then(|imports| imports.pooled.clone()));
            // Without a thread, guests go on starting on demand.
            let _ = std::thread::Builder::new().name("bellwether-pool".to_owned()).spawn(move || {
                let _turn = turn;
                match pool.copy(&build.code, linker.as_ref()) {
                    Ok(copy) => drop(build.pooled.copy.set(copy)),
                    Err(why) => tracing::debug!(digest = %build.code.digest, "a guest starts on demand: {why}"),
                }
            });
        }
        None
    }

    fn copy<E: Exports>(&self, code: &GuestCode, of_platform: Option<&Arc<Linker<Host>>>) -> Result<Arc<Build<E>>, String> {
        let linker = of_platform.or_else(|| Some(&self.linkers()?.complete)).ok_or("the pool has no linker")?;
        let copy = || self.memories.copy(&code.component).map(|component| GuestCode { component, ..*code });
        let copy = self.copies.get_or_make(code.digest, copy)?;
        Ok(Build::new(E::link(&copy.component, linker, self.unknown_imports)?, copy))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pool_gets_only_a_build_that_starts_often() {
        let first_due = |pause: Duration| {
            let (build, now) = (PooledBuild::<()>::default(), Instant::now() + PERIOD);
            (1..100).find(|start| build.count_start(now + pause * *start))
        };
        assert_eq!([first_due(PERIOD / 100), first_due(PERIOD / 4)], [Some(OFTEN), None]);
    }
}
