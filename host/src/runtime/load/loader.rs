//! Loads of components: they wait for their turns, and work on threads that may block.
//!
//! Only code that is new to the process needs a turn of the compiler. A tenant has one such turn at a time, and tenants get them in
//! the order of their arrival. Loads of the same new bytes share one turn. The platform's own stages count as one more tenant.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use tokio::sync::{Mutex, Notify, OwnedMutexGuard, OwnedSemaphorePermit, Semaphore, SemaphorePermit};
use tracing::Instrument as _;

use super::source::{ComponentSource, FetchedComponent};
use crate::component_info::ComponentDigest;
use crate::engine::{ReadingTrial, check_for_thread};
use crate::error::Error;
use crate::oci::Registries;
use crate::runtime::{CodeCache, CompileLimits, Runtime, Tenant};
use crate::spans::{self, step_span};
use crate::util::blocking::blocking;
use crate::util::weak_map::WeakMap;

/// How many files are read at once. Until its digest is known, each has a copy of its own.
const READERS: usize = 16;

/// How many loads of one tenant can have read their component at once.
const PLACES: usize = 8;

/// What the loads of all tenants share.
#[derive(Debug)]
pub(crate) struct Loader {
    /// Each turn can take the memory of the compiler's limits.
    compilers: Arc<Semaphore>,
    new_code: WeakMap<CodeKey, NewCode>,
    readers: Semaphore,
    max_size: u64,
    /// The loads of a roll-out wait for the compiler with one copy of the component.
    fetched: WeakMap<ComponentDigest, OnceLock<Bytes>>,
    #[cfg(feature = "oci")]
    puller: crate::oci::Puller,
}

/// The share of one tenant.
#[derive(Debug, Default)]
pub(crate) struct OwnTurns {
    /// For reading, linking and starting, which take a thread for a short time.
    thread: Arc<Mutex<()>>,
    compiler: Arc<Mutex<()>>,
    pub(crate) trial_start: Mutex<()>,
    #[cfg(feature = "oci")]
    download: Mutex<()>,
    places: LoadPermits,
}

#[derive(Debug, educe::Educe)]
#[educe(Default(expression = Self(Semaphore::new(PLACES))))]
struct LoadPermits(Semaphore);

struct SharedBytes(Arc<OnceLock<Bytes>>);

impl AsRef<[u8]> for SharedBytes {
    fn as_ref(&self) -> &[u8] {
        self.0.get().map_or(&[], |bytes| bytes)
    }
}

/// Guests and stages have different engines, and so different code for the same bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum CodeKey {
    Guest(ComponentDigest),
    Stage(ComponentDigest),
}

/// Where the loads of the same bytes meet.
#[derive(Debug, Default)]
struct NewCode {
    /// Held by the one that waits for the compiler or has it.
    first: Arc<Mutex<()>>,
    turn_ended: Notify,
}

/// What a load has waited for.
enum CodeAccess<C> {
    /// The code is in the process, and stays while this lives.
    NotNeeded(C),
    Compiler(CompilerTurn),
}

struct CompilerTurn {
    code: Arc<NewCode>,
    _held: (OwnedMutexGuard<()>, OwnedMutexGuard<()>, Option<OwnedSemaphorePermit>),
}

impl Drop for CompilerTurn {
    fn drop(&mut self) {
        self.code.turn_ended.notify_waiters();
    }
}

impl Runtime {
    /// Reads a component or pulls it from its registry, and checks its pin. Nothing is compiled, so a platform can inspect the result
    /// or verify its signature, and then load exactly these bytes.
    ///
    /// # Errors
    /// [`Invalid::Component`](crate::error::Invalid::Component) for a file that cannot be read or is too large to be compiled,
    /// [`Invalid::WrongDigest`](crate::error::Invalid::WrongDigest), and those of [`Error::registry`].
    pub async fn fetch(&self, source: impl Into<ComponentSource>) -> Result<FetchedComponent, Error> {
        self.inner.loader.fetch(&OwnTurns::default(), source.into()).await
    }

    /// The size of the largest component that it takes. This is public for the command line only.
    #[doc(hidden)]
    #[must_use]
    pub fn max_component_size(&self) -> u64 {
        self.inner.loader.max_size
    }

    /// A trial with its limits and its code cache. This is public for the command line only.
    #[doc(hidden)]
    #[must_use]
    pub fn reading_trial(&self) -> ReadingTrial {
        ReadingTrial { limits: self.inner.code.compile_limits.clone(), cache: self.inner.code.cache().cloned() }
    }
}

impl Tenant {
    /// [`Runtime::fetch`] within this tenant's share: it has one download at a time. Errors name the tenant.
    ///
    /// # Errors
    /// As [`Runtime::fetch`], and [`Error::Denied`] if the tenant was removed.
    pub async fn fetch(&self, source: impl Into<ComponentSource>) -> Result<FetchedComponent, Error> {
        let fetch = self.runtime.loader.fetch(&self.state.loading, source.into());
        self.while_loading(fetch).await.map_err(|why| self.named_in(why))
    }

    /// Adds its id to the error of a load. The id of an unlisted tenant is often the component's own name.
    pub(crate) fn named_in(&self, error: Error) -> Error {
        if self.state.is_listed { error.of_tenant(self.id()) } else { error }
    }

    /// Waits for a load until the tenant is closed.
    pub(crate) async fn while_loading<T>(&self, load: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
        let span = step_span!(INFO, "load", tenant = self.state.account.label());
        // The box keeps the futures of all public loads small.
        let loaded = self.state.account.while_open(Box::pin(load).instrument(span.clone())).await.map_err(Error::from).flatten();
        spans::record(&span, &loaded);
        loaded
    }
}

impl Loader {
    #[cfg_attr(not(feature = "oci"), allow(unused_variables, reason = "only pulls have settings"))]
    pub(crate) fn new(registries: &Registries, code_cache: &CodeCache, limits: &CompileLimits) -> Self {
        Self {
            compilers: Arc::new(Semaphore::new(std::thread::available_parallelism().map_or(1, usize::from).max(4))),
            new_code: WeakMap::default(),
            readers: Semaphore::new(READERS),
            max_size: limits.size,
            fetched: WeakMap::default(),
            #[cfg(feature = "oci")]
            puller: crate::oci::Puller::new(registries.clone(), code_cache.clone(), limits.clone()),
        }
    }

    /// Reads or pulls a component, and checks its pin.
    pub(crate) async fn fetch(&self, own: &OwnTurns, source: ComponentSource) -> Result<FetchedComponent, Error> {
        check_for_thread()?;
        let max_size = self.max_size;
        if source.is_in_memory() {
            return own.work(move || source.read(max_size)).await;
        }
        #[cfg(feature = "oci")]
        if let Some(reference) = source.wasm.reference()? {
            let (name, pull) = (
                reference.to_string(),
                self.puller.prepare(reference, source.pin, source.registries.map(|own| Arc::new(own.0.clone())))?,
            );
            let cached = pull.clone();
            let crate::oci::Pulled { bytes, digest, manifest } =
                if let Some(cached) = self.read(own, move || cached.find_in_cache()).await? {
                    cached
                } else {
                    let _turn = own.download.lock().await;
                    Box::pin(pull.download()).await?
                };
            return Ok(self.shared(FetchedComponent { name, bytes, digest, manifest }));
        }
        self.read(own, move || source.read(max_size)).await.map(|component| self.shared(component))
    }

    async fn read<T: Send + 'static>(
        &self,
        own: &OwnTurns,
        read: impl FnOnce() -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Error> {
        let thread = Arc::clone(&own.thread).lock_owned().await;
        let _reader = self.readers.acquire().await;
        blocking(holding(thread, read)).await
    }

    /// Exchanges its bytes for those that other loads hold already.
    fn shared(&self, component: FetchedComponent) -> FetchedComponent {
        let shared = self.fetched.join(component.digest);
        shared.get_or_init(|| component.bytes);
        FetchedComponent { bytes: Bytes::from_owner(SharedBytes(shared)), ..component }
    }

    /// Runs `work`, which compiles a component unless `in_use` finds its code.
    pub(crate) async fn compile<C: Send + 'static, T: Send + 'static>(
        &self,
        own: &OwnTurns,
        key: CodeKey,
        in_use: impl Fn() -> Option<C>,
        work: impl FnOnce() -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Error> {
        match self.turn(own, key, in_use).await {
            CodeAccess::NotNeeded(code) => own.work(holding(code, work)).await,
            CodeAccess::Compiler(turn) => blocking(holding(turn, work)).await,
        }
    }

    async fn turn<C>(&self, own: &OwnTurns, key: CodeKey, in_use: impl Fn() -> Option<C>) -> CodeAccess<C> {
        let code = self.new_code.join(key);
        let found = async {
            loop {
                let ended = code.turn_ended.notified();
                if let Some(found) = in_use() {
                    return found;
                }
                ended.await;
            }
        };
        let turn = async {
            // The tenant's own turn comes first. Otherwise others with the same bytes would wait for all its earlier loads.
            let own = Arc::clone(&own.compiler).lock_owned().await;
            let first = Arc::clone(&code.first).lock_owned().await;
            // The semaphore is never closed.
            let shared = Arc::clone(&self.compilers).acquire_owned().await.ok();
            CompilerTurn { code: Arc::clone(&code), _held: (own, first, shared) }
        };
        tokio::select! {
            biased;
            found = found => CodeAccess::NotNeeded(found),
            turn = turn => CodeAccess::Compiler(turn),
        }
    }
}

impl OwnTurns {
    /// Waits until a load may read its component, and hold it for as long as the result. Bytes in memory take no further room.
    pub(crate) async fn place_for(&self, source: &ComponentSource) -> Option<SemaphorePermit<'_>> {
        if source.is_in_memory() { None } else { self.places.0.acquire().await.ok() }
    }

    /// Runs work that compiles nothing. A tenant has one thread for that, so its loads cannot crowd out those of others.
    pub(crate) async fn work<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Error> {
        blocking(holding(Arc::clone(&self.thread).lock_owned().await, work)).await
    }
}

/// Work goes on if its caller leaves, so the work keeps the turn.
fn holding<H, T>(held: H, work: impl FnOnce() -> T) -> impl FnOnce() -> T {
    move || {
        let _held = held;
        work()
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::pin::pin;
    use std::task::Poll;

    use futures_util::poll;

    use super::*;

    fn key(bytes: &[u8]) -> CodeKey {
        CodeKey::Guest(ComponentDigest::of(bytes))
    }

    fn with_turns(turns: usize) -> Loader {
        let loader = Loader::new(&Registries::default(), &CodeCache::Off, &CompileLimits::default());
        Loader { compilers: Arc::new(Semaphore::new(turns)), ..loader }
    }

    fn new() -> Option<()> {
        None
    }

    fn tenants<const N: usize>() -> [OwnTurns; N] {
        std::array::from_fn(|_| OwnTurns::default())
    }

    #[tokio::test]
    async fn loads_of_one_file_hold_one_copy() -> Result<(), Error> {
        let (loader, [ann, bob]) = (with_turns(1), tenants());
        let file = || concat!(env!("CARGO_MANIFEST_DIR"), "/Cargo.toml").into();
        let (one, other) = (loader.fetch(&ann, file()).await?, loader.fetch(&bob, file()).await?);
        assert_eq!((one.bytes.as_ptr(), ComponentDigest::of(&other.bytes)), (other.bytes.as_ptr(), one.digest));
        Ok(())
    }

    #[tokio::test]
    async fn loads_of_one_tenant_read_a_limited_number_of_files() {
        let ([ann, bob], file, bytes) = (tenants(), "a.wasm".into(), vec![0].into());
        let _held = futures_util::future::join_all((0..PLACES).map(|_| ann.place_for(&file))).await;
        assert!(poll!(pin!(ann.place_for(&file))).is_pending());
        assert!(poll!(pin!(ann.place_for(&bytes))).is_ready() && poll!(pin!(bob.place_for(&file))).is_ready());
    }

    #[tokio::test]
    async fn load_of_code_in_use_needs_no_turn() {
        let (loader, [ann, bob]) = (with_turns(1), tenants());
        let _compiling = loader.turn(&ann, key(b"new"), new).await;
        for tenant in [&ann, &bob] {
            assert!(matches!(poll!(pin!(loader.turn(tenant, key(b"old"), || Some(())))), Poll::Ready(CodeAccess::NotNeeded(()))));
        }
    }

    #[tokio::test]
    async fn loads_of_the_same_bytes_share_a_turn() {
        let (loader, [ann, bob, cat], compiled) = (with_turns(2), tenants(), Cell::new(None));
        let first = loader.turn(&ann, key(b"same"), || compiled.get()).await;
        let mut second = pin!(loader.turn(&bob, key(b"same"), || compiled.get()));
        assert!(poll!(&mut second).is_pending());
        assert!(matches!(poll!(pin!(loader.turn(&cat, key(b"other"), new))), Poll::Ready(CodeAccess::Compiler(_))));
        compiled.set(Some(()));
        drop(first);
        assert!(matches!(poll!(second), Poll::Ready(CodeAccess::NotNeeded(()))));
    }

    #[tokio::test]
    async fn load_compiles_if_the_first_with_its_bytes_has_left_no_code() {
        let (loader, [ann, bob]) = (with_turns(2), tenants());
        let first = loader.turn(&ann, key(b"same"), new).await;
        let mut second = pin!(loader.turn(&bob, key(b"same"), new));
        assert!(poll!(&mut second).is_pending());
        drop(first);
        assert!(matches!(poll!(second), Poll::Ready(CodeAccess::Compiler(_))));
    }

    #[tokio::test]
    async fn load_does_not_wait_for_the_queue_of_another_tenant() {
        let (loader, [ann, bob], compiled) = (with_turns(2), tenants(), Cell::new(None));
        let _compiling = loader.turn(&ann, key(b"first"), new).await;
        let mut queued = pin!(loader.turn(&ann, key(b"second"), || compiled.get()));
        assert!(poll!(&mut queued).is_pending());
        let turn = poll!(pin!(loader.turn(&bob, key(b"second"), || compiled.get())));
        assert!(matches!(turn, Poll::Ready(CodeAccess::Compiler(_))));
        compiled.set(Some(()));
        drop(turn);
        assert!(matches!(poll!(queued), Poll::Ready(CodeAccess::NotNeeded(()))));
    }
}
