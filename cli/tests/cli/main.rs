//! The real program, as a shell runs it.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a test fails by panicking")]

mod application;
mod aredis;
mod bad_input;
mod cache;
mod call;
mod check;
mod components;
mod compressors;
mod config;
mod deploy;
mod dev;
mod entry;
mod held_locks;
mod held_shared_locks;
mod help;
mod lock;
mod lock_modes;
mod lock_signals;
mod lock_terminal;
mod lock_waits;
mod long_waits;
mod metrics;
mod protobuf;
mod registries;
mod run;
mod serve;
mod shared;
mod stage_settings;
mod support;
mod tokens;
mod top;
mod tune;
mod user_files;
mod worlds;
