//! One cluster and one set of Sentinels for many tests, because each takes seconds to start.
//!
//! A test that uses them keeps to a prefix or to names of its own. A test starts its own servers if it causes a fault, overloads
//! or reconfigures a server, or counts a server's commands, keys or connections.
//!
//! Neither has failovers: on a busy machine a starved primary looks dead, and its replacement would disturb other tests.

use std::sync::LazyLock;

use bellwether_tests::sentinel::{SERVERS, SERVICE};
use bellwether_tests::{Cluster, Sentinel, ServerOptions};

pub(crate) static CLUSTER: LazyLock<Cluster> = LazyLock::new(|| Cluster::start_shared().unwrap());

pub(crate) static SENTINEL: LazyLock<Sentinel> = LazyLock::new(|| {
    let patient = ServerOptions::default().with(&["sentinel", "down-after-milliseconds", SERVICE, "600000"]);
    Sentinel::start_each(vec![ServerOptions::default(); SERVERS], &patient).unwrap()
});
