//! The limits of guests, for platforms that have a wasmtime linker of their own.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use tokio_util::task::TaskTracker;
use wasmtime::{Engine, Store};

use super::call::supervisor::{Deadline, Returned, Supervisor};
use super::cpu::scheduler::{TimeLimits, Treatment};
use super::cpu::threads::{Placement, Run};
use super::error::GuestError;
use super::instance::heap::keeping_turns;
use super::instance::limits::GuestMeter;
use super::metrics;
use crate::engine::EpochTicker;
use crate::error::{Error, Invalid};
use crate::lock::overload::call::run_until;

/// Runs guest code with the [limits](super::CallLimits) that a [`Runtime`](super::Runtime) applies to its guests, and keeps code that computes
/// away from the threads that serve everybody. For platforms that have a linker and store data of their own, which contain a [`GuestMeter`].
///
/// The engine needs `Config::epoch_interruption`: without it, a loop cannot be stopped.
///
/// ```
/// use std::time::Duration;
///
/// use bellwether::runtime::{CallLimits, GuestLimiter, GuestMeter};
/// use bellwether::wasmtime::{Config, Engine, Instance, Module, Store};
///
/// struct State {
///     meter: GuestMeter,
/// }
///
/// # #[tokio::main]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let engine = Engine::new(Config::new().epoch_interruption(true))?;
/// let limiter = GuestLimiter::new(&engine)?;
/// # let wasm = b"\0asm\x01\0\0\0\x01\x04\x01\x60\0\0\x03\x02\x01\0\x07\x08\x01\x04loop\0\0\x0a\x09\x01\x07\0\x03\x40\x0c\0\x0b\x0b";
/// let module = Module::new(&engine, wasm)?;
///
/// let limits = CallLimits::default().deadline(Duration::from_millis(50));
/// let store = Store::new(&engine, State { meter: GuestMeter::with_limits(&limits) });
/// let end = limiter.run("loop.wasm", store, |state| &mut state.meter, |store| {
///     Box::pin(async move {
///         let instance = Instance::new_async(&mut *store, &module, &[]).await?;
///         instance.get_typed_func::<(), ()>(&mut *store, "loop")?.call_async(store, ()).await
///     })
/// });
/// assert_eq!(end.await.map(drop).unwrap_err().to_string(), "the guest \"loop.wasm\" did not end within 50ms (`deadline`)");
/// # Ok(()) }
/// ```
#[derive(Clone, derive_more::Debug)]
#[debug("GuestLimiter")]
pub struct GuestLimiter {
    ticker: Arc<EpochTicker>,
    placement: Arc<Placement>,
    ending: TaskTracker,
}

// Platforms use a limiter inside `catch_unwind`. It keeps no state of a call: that is in the store, which a panic drops.
impl std::panic::UnwindSafe for GuestLimiter {}
impl std::panic::RefUnwindSafe for GuestLimiter {}

impl GuestLimiter {
    /// A limiter for the stores of this engine. One is enough for all of them. It advances the engine's epochs while guests run, so nobody else
    /// needs to.
    ///
    /// # Errors
    /// [`Invalid::Config`] if the system has no thread left.
    pub fn new(engine: &Engine) -> Result<Self, Error> {
        let ticker = EpochTicker::start("bellwether-guests", vec![engine.clone()]).map_err(|why| {
            let why = format!("no thread could be started: {why}");
            Error::from(Invalid::Config { what: "the limiter of guests".to_owned(), why })
        })?;
        let ending = TaskTracker::new();
        ending.close();
        Ok(Self { ticker: Arc::new(ticker), placement: Arc::default(), ending })
    }

    /// Runs guest code until it returns, until it exceeds a limit, or until this future is dropped. `name` is the guest's in errors, and `meter`
    /// finds the meter in the store's data. Returns the store for further calls; after an error it is gone, and with it the locks of the guest.
    ///
    /// # Errors
    /// [`GuestError`] if the guest trapped or exceeded a limit.
    pub async fn run<T, R, F>(
        &self,
        name: &str,
        mut store: Store<T>,
        meter: fn(&mut T) -> &mut GuestMeter,
        call: F,
    ) -> Result<(Store<T>, R), GuestError>
    where
        T: Send + 'static,
        R: Send + 'static,
        F: for<'a> FnOnce(&'a mut Store<T>) -> BoxFuture<'a, wasmtime::Result<R>> + Send + 'static,
    {
        GuestMeter::attach(&mut store, meter);
        let (ticker, guest) = (Arc::clone(&self.ticker), name.to_owned());
        meter(store.data_mut()).begin_call();
        let deadline = meter(store.data_mut()).limits.deadline.map(Deadline::after);
        let work = async move {
            let _ticking = ticker.keep_ticking();
            let end = keeping_turns(call(&mut store).as_mut(), &ticker, None).await;
            match end {
                Ok(returned) => Ok(Returned { value: (store, returned), was_open: true }),
                Err(why) => {
                    let meter = meter(store.data_mut());
                    Err(GuestError::of_trap(&guest, &meter.explain(&why).unwrap_or(why), meter.refusal(), ""))
                }
            }
        };
        let limits = TimeLimits { deadline: deadline.map(|deadline| deadline.at), response: None };
        let treatment = Treatment { limits, ..Treatment::default() };
        let running =
            Run::new(Box::pin(run_until(limits.deadline, work)), treatment, Arc::clone(&self.placement), self.ending.clone());
        let supervisor = Supervisor { guest: name, deadline, account: None, is_measured: false };
        metrics::counted(supervisor.watch(running)).await
    }

    /// Waits until guests have ended whose run was dropped, or exceeded its deadline, while they were computing.
    pub async fn wait_idle(&self) {
        self.ending.wait().await;
    }
}
