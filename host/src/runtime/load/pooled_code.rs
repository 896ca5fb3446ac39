//! Lets guests that start often use the [`MemoryPool`].
//!
//! The pool needs a second copy of their code, which most of a platform's many guests are not worth. The copy is made in the
//! background, and calls start on demand meanwhile.
//!
//! Wasmtime keeps the same amount of memory in all places of a pool. So interpreters have a small pool of their own, which keeps more.
//! They use the general pool while theirs is full. Theirs cannot have more places for guests that touch less: wasmtime tells
//! the touched pages only after it has kept them, and cannot be made to return them.

use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, Instant};

use tokio::sync::{Semaphore, SemaphorePermit};
use wasmtime::component::Linker;

use super::builds::Exports;
use super::code::Build;
use super::linker::{Linkers, PlatformLinkers};
use super::pool_overflow::{OVERFLOWS, PoolOverflow};
use super::unknown_imports::UnknownImports;
use crate::engine::{EpochTicker, KEPT_FOR_INTERPRETER, MAX_INTERPRETER_PLACES, MemoryPool, PoolPermit, SharedCode, Target};
use crate::runtime::instance::state::Host;
use crate::runtime::loaded::GuestCode;
use crate::util::lock;

/// A build is copied when it starts this often within a period.
const OFTEN: u32 = 8;
const PERIOD: Duration = Duration::from_secs(1);

/// When a copy that has failed is tried again. The budget may have room by then.
const RETRY: Duration = Duration::from_mins(1);

/// One runtime at a time fills its pool for interpreters, so that the size of that pool is a bound for the process.
static KEEPS_INTERPRETERS: Semaphore = Semaphore::const_new(1);

/// The sizes of a runtime's pools.
#[derive(Clone, Copy, Default)]
pub(crate) struct PoolSizes {
    pub(crate) places: u32,
    pub(crate) interpreter_bytes: u64,
}

#[derive(Clone, Copy)]
pub(crate) enum PoolKind {
    General,
    Interpreters,
}

/// One value for each pool, in the order of [`PoolKind`].
pub(crate) type PerPool<T> = [T; 2];

/// The pools of a runtime.
pub(crate) struct GuestPools {
    general: GuestPool,
    /// It is reserved when it is first needed.
    interpreters: OnceLock<Option<GuestPool>>,
    interpreter_places: u32,
    /// `None` if the setting allows as many places as there can be.
    overflow: Option<Mutex<PoolOverflow>>,
    keeps_interpreters: OnceLock<SemaphorePermit<'static>>,
    target: Target,
    unknown_imports: UnknownImports,
    ticker: Arc<EpochTicker>,
    /// One thread makes copies.
    copying: Arc<Semaphore>,
}

struct GuestPool {
    memories: Arc<MemoryPool>,
    linkers: OnceLock<Option<Linkers>>,
    copies: SharedCode<GuestCode>,
}

/// The copy of a build for one pool, once it has one.
#[derive(educe::Educe)]
#[educe(Default(bound(false)))]
pub(crate) struct PooledBuild<E> {
    copy: OnceLock<Arc<Build<E>>>,
    /// When the period began or will begin, and the starts in it.
    #[educe(Default = Mutex::new((Instant::now(), 0)))]
    starts: Mutex<(Instant, u32)>,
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

impl GuestPools {
    pub(crate) fn reserve(
        target: Target,
        PoolSizes { places, interpreter_bytes }: PoolSizes,
        unknown_imports: UnknownImports,
        ticker: &Arc<EpochTicker>,
    ) -> Option<Arc<Self>> {
        let most = places.min(MAX_INTERPRETER_PLACES);
        let interpreter_places = u32::try_from(interpreter_bytes / KEPT_FOR_INTERPRETER as u64).unwrap_or(most).min(most);
        Some(Arc::new(Self {
            general: GuestPool::new(MemoryPool::reserve(target, places)?, ticker),
            interpreters: OnceLock::new(),
            interpreter_places,
            overflow: (interpreter_places < most).then(Mutex::default),
            keeps_interpreters: OnceLock::new(),
            target,
            unknown_imports,
            ticker: Arc::clone(ticker),
            copying: Arc::new(Semaphore::new(1)),
        }))
    }

    pub(crate) fn linkers(&self, kind: PoolKind) -> Option<&Linkers> {
        let pool = self.pool(kind)?;
        pool.linkers.get_or_init(|| Linkers::new(pool.memories.engine()).ok()).as_ref()
    }

    /// The copy of a build, and places for one instance of it. `None` if that has to start on demand.
    pub(crate) fn take<E: Exports>(
        self: &Arc<Self>,
        build: &Arc<Build<E>>,
        imports: Option<&PlatformLinkers>,
    ) -> Option<(Arc<Build<E>>, PoolPermit)> {
        let own = build.code.is_interpreted.then(|| self.take_from(PoolKind::Interpreters, build, imports));
        own.flatten().or_else(|| self.take_from(PoolKind::General, build, imports))
    }

    fn take_from<E: Exports>(
        self: &Arc<Self>,
        kind: PoolKind,
        build: &Arc<Build<E>>,
        imports: Option<&PlatformLinkers>,
    ) -> Option<(Arc<Build<E>>, PoolPermit)> {
        if let Some(copy) = build.pooled[kind as usize].copy.get() {
            let places = self.pool(kind)?.memories.take(&copy.code.component);
            if places.is_none() && matches!(kind, PoolKind::Interpreters) {
                self.count_overflow();
            }
            return places.map(|places| (Arc::clone(copy), places));
        }
        if imports.is_none_or(|imports| imports.pooled[kind as usize].is_some())
            && build.pooled[kind as usize].count_start(Instant::now())
            && let Ok(turn) = Arc::clone(&self.copying).try_acquire_owned()
        {
            *lock(&build.pooled[kind as usize].starts) = (Instant::now() + RETRY, 0);
            let (pools, build) = (Arc::clone(self), Arc::clone(build));
            let linker = imports.and_then(|imports| imports.pooled[kind as usize].clone());
            // Without a thread, guests go on starting on demand.
            let _ = std::thread::Builder::new().name("bellwether-pool".to_owned()).spawn(move || {
                let _turn = turn;
                match pools.copy(kind, &build.code, linker.as_ref()) {
                    Ok(copy) => drop(build.pooled[kind as usize].copy.set(copy)),
                    Err(why) => tracing::debug!(digest = %build.code.digest, "a guest gets no copy for a pool: {why}"),
                }
            });
        }
        None
    }

    fn count_overflow(&self) {
        if self.overflow.as_ref().is_some_and(|overflow| lock(overflow).count(Instant::now())) {
            let (each, calls) = (KEPT_FOR_INTERPRETER >> 20, self.interpreter_places);
            tracing::warn!(
                "{OVERFLOWS} calls in Python or TypeScript within a minute found their pool full, and started more slowly: raise \
                 `interpreter_pool` by {each} MiB for each call at a time beyond {calls}, or reuse instances"
            );
        }
    }

    fn pool(&self, kind: PoolKind) -> Option<&GuestPool> {
        let reserve = || MemoryPool::reserve_for_interpreters(self.target, self.interpreter_places);
        match kind {
            PoolKind::General => Some(&self.general),
            PoolKind::Interpreters => self.interpreters.get_or_init(|| Some(GuestPool::new(reserve()?, &self.ticker))).as_ref(),
        }
    }

    fn copy<E: Exports>(
        &self,
        kind: PoolKind,
        code: &GuestCode,
        of_platform: Option<&Arc<Linker<Host>>>,
    ) -> Result<Arc<Build<E>>, String> {
        let is_first = matches!(kind, PoolKind::Interpreters) && self.keeps_interpreters.get().is_none();
        let permit = is_first.then(|| KEEPS_INTERPRETERS.try_acquire()).transpose();
        let permit = permit.map_err(|_| "another runtime has the pool for interpreters")?;
        let pool = self.pool(kind).ok_or("interpreters have no pool of their own")?;
        if let Some(permit) = permit {
            _ = self.keeps_interpreters.set(permit);
        }
        let linker = of_platform.or_else(|| Some(&self.linkers(kind)?.complete)).ok_or("the pool has no linker")?;
        let copy = || pool.memories.copy(&code.component).map(|component| GuestCode { component, ..*code });
        let copy = pool.copies.get_or_make(code.digest, copy)?;
        Ok(Build::new(E::link(&copy.component, linker, self.unknown_imports)?, copy))
    }
}

impl GuestPool {
    fn new(memories: Arc<MemoryPool>, ticker: &EpochTicker) -> Self {
        ticker.add(memories.engine());
        Self { memories, linkers: OnceLock::new(), copies: SharedCode::default() }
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
