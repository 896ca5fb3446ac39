//! What a host provides, in memory: for the tests of guests, on targets that have no host.
//!
//! The types are those of the bindings. Each exists for both [modes](Mode): its calls either return futures or wait.

use std::future::Future;
use std::marker::PhantomData;
use std::pin::Pin;
use std::sync::Arc;

use tokio::task::AbortHandle;

use crate::bindings::guest::bellwether::core::types::Error;
use crate::testing::block_on;

mod caches;
mod convert;
mod locks;
mod runtime;

pub(crate) use convert::error;
use convert::unavailable;
pub(crate) use runtime::Runtime;

/// The modules of the bindings for a mode.
macro_rules! bindings {
    ($mode:ident) => {
        use super::{caches, locks, $mode};
        use crate::bindings::guest::bellwether::core;

        pub(crate) mod lock {
            pub(crate) use super::core::lock::*;
            pub(crate) type Lock = super::locks::Lock<super::$mode>;
            pub(crate) type Guard = super::locks::Guard<super::$mode>;
        }

        pub(crate) mod cache {
            pub(crate) use super::core::cache::*;
            pub(crate) type Cache = super::caches::Cache<super::$mode>;
            pub(crate) type Vacancy = super::caches::Vacancy<super::$mode>;
            pub(crate) type Revision = super::caches::Revision<super::$mode>;
            pub(crate) type Outcome = super::caches::Outcome<super::$mode>;
        }
    };
}

/// The functions that a guest awaits.
pub(crate) mod asynchronous {
    bindings!(Asynchronous);
}

/// The functions that return when they are done.
pub(crate) mod blocking {
    bindings!(Blocking);
}

/// A resource of the bindings: an object of the library, which calls share.
#[derive(Debug)]
pub(crate) struct Resource<N, M> {
    native: Arc<N>,
    runtime: Arc<Runtime>,
    mode: PhantomData<M>,
}

impl<N, M: Mode> Resource<N, M> {
    fn new(native: N, runtime: &Arc<Runtime>) -> Self {
        Self { native: Arc::new(native), runtime: Arc::clone(runtime), mode: PhantomData }
    }

    fn call<T: Send + 'static, F>(&self, work: impl FnOnce(Arc<N>) -> F) -> M::Call<T>
    where
        F: Future<Output = Result<T, bellwether::Error>> + Send + 'static,
    {
        M::call(Arc::clone(&self.runtime), work(Arc::clone(&self.native)))
    }
}

/// How calls return.
pub(crate) trait Mode: Sized + Send + Sync + 'static {
    /// What a call returns.
    type Call<T: Send + 'static>;

    /// Performs a call.
    fn call<T: Send + 'static>(
        runtime: Arc<Runtime>,
        work: impl Future<Output = Result<T, bellwether::Error>> + Send + 'static,
    ) -> Self::Call<T>;
}

/// Calls are futures.
#[derive(Debug)]
pub(crate) struct Asynchronous;

/// Calls wait.
#[derive(Debug)]
pub(crate) struct Blocking;

impl Mode for Asynchronous {
    type Call<T: Send + 'static> = Pin<Box<dyn Future<Output = Result<T, Error>> + Send>>;

    fn call<T: Send + 'static>(
        runtime: Arc<Runtime>,
        work: impl Future<Output = Result<T, bellwether::Error>> + Send + 'static,
    ) -> Self::Call<T> {
        Box::pin(async move {
            let task = runtime.handle()?.spawn(work);
            let _withdraw = AbortOnDrop(task.abort_handle());
            // The other thread may be done already. Futures beside this one make their calls first all the same, as they do on a host.
            tokio::task::yield_now().await;
            let answer = task.await.map_err(|why| unavailable(format!("the call was not finished: {why}")))?;
            answer.map_err(|why| error(&why))
        })
    }
}

impl Mode for Blocking {
    type Call<T: Send + 'static> = Result<T, Error>;

    fn call<T: Send + 'static>(
        runtime: Arc<Runtime>,
        work: impl Future<Output = Result<T, bellwether::Error>> + Send + 'static,
    ) -> Self::Call<T> {
        block_on(Asynchronous::call(runtime, work))
    }
}

/// Ends a call that its caller no longer waits for.
struct AbortOnDrop(AbortHandle);

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        self.0.abort();
    }
}
