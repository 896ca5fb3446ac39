//! The types that `bindgen!` generates from the WIT. `interface.rs` takes the place of its traits, which would be others for each
//! package.

#![allow(missing_docs, unreachable_pub, dead_code, clippy::all, clippy::pedantic, reason = "generated code")]

wasmtime::component::bindgen!({
    path: "wit",
    world: "imports",
    with: {
        "bellwether:core/lock.lock": crate::guest::lock::LockEntry,
        "bellwether:core/lock.guard": crate::guest::lock::GuardEntry,
        "bellwether:core/lock.extension": crate::guest::call::ExtensionEntry,
        "bellwether:core/cache.cache": crate::guest::cache::CacheEntry,
        "bellwether:core/cache.vacancy": crate::guest::cache::VacancyEntry,
        "bellwether:core/cache.revision": crate::guest::cache::RevisionEntry,
        "bellwether:core/cache.extension": crate::guest::call::ExtensionEntry,
    },
});
