//! One cluster and one set of Sentinels for many tests, because each takes seconds to start.
//!
//! A test that uses them keeps to a prefix or to names of its own. A test starts its own servers if it causes a fault, overloads
//! or reconfigures a server, or counts a server's commands, keys or connections.

use std::sync::LazyLock;

use bellwether_tests::{Cluster, Sentinel};

pub(crate) static CLUSTER: LazyLock<Cluster> = LazyLock::new(|| Cluster::start().unwrap());

pub(crate) static SENTINEL: LazyLock<Sentinel> = LazyLock::new(|| Sentinel::start().unwrap());
