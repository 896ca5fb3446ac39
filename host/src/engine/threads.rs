//! Threads in a process that may have none left. tokio and rayon would then panic, or wait for ever.

use std::sync::OnceLock;

use rayon_core::{ThreadPool, ThreadPoolBuilder};

use crate::error::{NoRoom, SystemResource};

const NO_THREAD: NoRoom = NoRoom { resource: SystemResource::Threads, is_share: false };

/// Tries whether a thread can start. Users and containers share their limit, so no count of our own would tell.
pub(crate) fn check_for_thread() -> Result<(), NoRoom> {
    std::thread::Builder::new().spawn(|| ()).map(|thread| drop(thread.join())).map_err(|_| NO_THREAD)
}

/// Runs wasmtime's compiler on threads of its own. rayon's global ones stay broken if they could not start once.
pub(super) fn on_compiler_threads<T: Send>(compile: impl FnOnce() -> T + Send) -> Result<T, NoRoom> {
    static THREADS: OnceLock<ThreadPool> = OnceLock::new();
    let threads = if let Some(threads) = THREADS.get() {
        threads
    } else {
        let new = ThreadPoolBuilder::new().thread_name(|_| "bellwether-compiler".to_owned()).build().map_err(|_| NO_THREAD)?;
        THREADS.get_or_init(|| new)
    };
    Ok(threads.install(compile))
}
