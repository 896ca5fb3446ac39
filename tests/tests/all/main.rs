//! Locks, caches and stores on real servers: everything that crosses crates and runs no component.
//!
//! `cargo xtask test` leaves two kinds of modules to `.ci/run`. A test in `floods` needs the whole machine, and runs alone. A test in
//! `long_runs` has the further cases of a model, or a long herd.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a test fails by panicking")]

mod addresses;
mod attempts;
mod cache_backlog;
mod cache_batches;
mod cache_counters;
mod cache_encryption;
mod cache_format;
mod cache_misses;
mod cache_model;
mod cache_near;
mod cache_outages;
mod cache_progress;
mod cache_shared_reads;
mod cache_suite;
mod cache_sweeps;
mod cache_tags;
#[path = "../../shared/cbor_calls.rs"]
mod cbor_calls;
mod clocks;
mod connections;
mod entry_calls;
mod fixtures;
mod fuzz_corpus;
mod harness;
mod herd;
mod http_cache;
mod leaving_callers;
mod lock_quorum;
mod lock_redis;
mod lock_scripts;
mod lock_stores_agree;
mod managed;
mod resharding;
mod rights;
mod several_runtimes;
mod shared_servers;
#[path = "../../shared/stepped_clock.rs"]
mod stepped_clock;
mod store_faults;
mod store_outage;
mod store_suite;
mod stored_data;
