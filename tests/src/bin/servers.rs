//! The program behind `cargo xtask redis`: servers to try things with, until Ctrl-C.

use anyhow::{Result, bail};
use bellwether_tests::{Cluster, Sentinel, Server};

fn main() -> Result<()> {
    let kind = std::env::args().nth(1);
    match kind.as_deref() {
        None | Some("single") => {
            let server = Server::start()?;
            serve(&server.url(), &format!("redis-cli -p {}", server.port()))
        }
        Some("sentinel") => {
            let set = Sentinel::start_with_failovers()?;
            let port = set.primary()?.port();
            serve(&set.url(), &format!("redis-cli -p {port}"))
        }
        Some("cluster") => {
            let cluster = Cluster::start_with_failovers()?;
            let port = cluster.nodes().first().map_or(0, Server::port);
            serve(&cluster.url(), &format!("redis-cli -c -p {port}"))
        }
        Some(other) => bail!("unknown kind of server {other:?}: give single, sentinel or cluster"),
    }
}

/// Prints the address of the servers and keeps them running. Ctrl-C ends this program and the servers.
fn serve(url: &str, client: &str) -> Result<()> {
    println!("\n  export BELLWETHER_STORE={url}\n  {client}\n\nCtrl-C ends the servers.");
    loop {
        std::thread::park();
    }
}
