//! The parts of WASI that the runtime implements or limits itself. `wasi:http` is in `runtime/http`.

pub(super) mod config;
pub(super) mod logging;
pub(super) mod network;
pub(super) mod output;
pub(super) mod output_quota;
pub(super) mod std_stream;
