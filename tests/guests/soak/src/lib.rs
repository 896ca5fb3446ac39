//! The plugin of the soak. It uses locks and caches as it is told, and judges nothing.

use std::thread::sleep;
use std::time::Duration;

use bellwether_guest::blocking::{Cache, Kind, Lock, LockOptions, Result};

mod bindings {
    #![allow(missing_docs, unreachable_pub, reason = "generated code")]
    #![allow(clippy::pedantic, clippy::too_many_arguments, clippy::allow_attributes_without_reason, reason = "generated code")]

    wit_bindgen::generate!({ path: "../../soak/host/wit" });
}
use bindings::{Held, new_value, now};

struct Plugin;

impl bindings::Guest for Plugin {
    fn hold(name: String, quorum: bool, lease_ms: u64, work_ms: u64, release: bool) -> Result<Held, String> {
        with_error_text(|| {
            let kind = if quorum { Kind::Quorum } else { Kind::Simple };
            let guard = Lock::open(&name, LockOptions::default().kind(kind).lease(Duration::from_millis(lease_ms)))?.acquire()?;
            let acquired = now();
            sleep(Duration::from_millis(work_ms));
            // The clock is read before the store is asked. A lock that is held later was held at this time too.
            let checked = now();
            let held = Held { fence: guard.fence(), acquired, checked, kept: guard.held()? };
            if release && held.kept {
                guard.release()?;
            }
            Ok(held)
        })
    }

    fn fetch(cache: String, key: String, tag: Option<String>, work_ms: u64) -> Result<String, String> {
        let compute = || {
            let value = new_value();
            sleep(Duration::from_millis(work_ms));
            value
        };
        with_error_text(|| Cache::open(&cache)?.with_tags(tag).get_or_insert_with(key, compute))
    }

    fn get(cache: String, key: String) -> Result<Option<String>, String> {
        with_error_text(|| Cache::open(&cache)?.get(key))
    }

    fn set(cache: String, key: String) -> Result<(), String> {
        with_error_text(|| Cache::open(&cache)?.set(key, &new_value()))
    }

    fn delete(cache: String, key: String) -> Result<bool, String> {
        with_error_text(|| Cache::open(&cache)?.delete(key))
    }

    fn invalidate(cache: String, tag: String) -> Result<bool, String> {
        with_error_text(|| Cache::open(&cache)?.invalidate_tag(&tag))
    }
}

fn with_error_text<T>(work: impl FnOnce() -> Result<T>) -> Result<T, String> {
    work().map_err(|why| why.to_string())
}

bindings::export!(Plugin with_types_in bindings);
