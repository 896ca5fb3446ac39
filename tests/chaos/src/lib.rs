//! Tests locks and caches under faults.
//!
//! Many client processes take locks on real Redis servers, and write while they hold them. They also read cached values.
//! Meanwhile, servers, network and clients are made to fail. The program records a history, and checks it against what
//! caches and each kind of lock promise.
//!
//! `cargo xtask chaos` runs the program. `cargo xtask search` runs its search for late requests.
//! `cargo xtask soak` uses the servers, the history and the checks too.
//!
//! # Workload
//!
//! All kinds of locks meet the same faults at the same time. One lock in three has a lease of 4 s, which outlasts a
//! failover, and the others have 1 s. Clients also read cached values of 16 kB in the hash slots of the locks, increment
//! counters, and take from rate limiters. `check/mod.rs` lists the rules by which a run fails.
//!
//! # Replay
//!
//! A seed repeats the faults and the clients' choices, but not what threads and packets do, so give a failure a few tries.
//! `bellwether-chaos judge --topology cluster FILE` judges a kept history again.
//!
//! # Adding to it
//!
//! | to add | change |
//! | --- | --- |
//! | a rule | a file in `check/`, with made-up histories that keep and break the rule. Break the product on purpose once, and check that the rule catches it. |
//! | a fault | `nemesis/schedule.rs` chooses it, `nemesis/mod.rs` causes it and records when the store serves, and `Servers::recover` ends it. |
//! | a network fault | `Effect` in `network/mod.rs` |
//! | a kind of lock | `lock_kind.rs` and `client/any_lock.rs` |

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
