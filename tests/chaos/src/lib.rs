//! Tests locks and caches under faults.
//!
//! Many client processes take locks on real Redis servers, and write while they hold them. They also read cached values.
//! Meanwhile, servers, network and clients are made to fail. The program records a history, and checks it against what
//! caches and each kind of lock promise.
//!
//! `cargo xtask chaos` runs the program. `cargo xtask search` runs its search for late requests.
//! `cargo xtask soak` uses the servers, the history and the checks too.

mod check;
pub mod cli;
mod client;
mod client_processes;
mod clock;
mod counters;
pub mod history;
mod lock_kind;
mod nemesis;
mod network;
mod register;
mod report;
mod search;
mod servers;
mod stalls;
mod test_run;
mod values;

pub use lock_kind::LockKind;
pub use servers::{Servers, Topology};
pub use test_run::check_without_faults;
