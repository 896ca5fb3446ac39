//! What this process holds.

use std::fs;
use std::time::Duration;

use anyhow::{Context as _, Result};
use bellwether_tests::Server;

pub(super) struct Resources {
    pub(super) resident_kib: f64,
    /// The resident memory without that of files, such as the program.
    anonymous_kib: f64,
    threads: f64,
    descriptors: usize,
    connections: u64,
}

impl Resources {
    /// Reads them after work in the background has had time to end. The server must have no other clients.
    pub(super) async fn settled(server: &Server) -> Result<Self> {
        tokio::time::sleep(Duration::from_secs(1)).await;
        let status = fs::read_to_string("/proc/self/status").context("only Linux tells the memory of a process")?;
        let number = |name: &str| {
            let number = status.lines().find_map(|line| line.strip_prefix(name)?.split_whitespace().next()?.parse::<f64>().ok());
            number.with_context(|| format!("/proc/self/status has no {name}"))
        };
        Ok(Self {
            resident_kib: number("VmRSS:")?,
            anonymous_kib: number("RssAnon:").or_else(|_| number("VmRSS:"))?,
            threads: number("Threads:")?,
            descriptors: fs::read_dir("/proc/self/fd")?.count(),
            // The question has a connection too.
            connections: server.info("connected_clients")?.saturating_sub(1),
        })
    }

    /// The changes in words.
    pub(super) fn since(&self, before: &Self) -> String {
        let changes = [
            format!("anonymous memory {:.1} → {:.1} MiB", before.anonymous_kib / 1024.0, self.anonymous_kib / 1024.0),
            format!("threads {} → {}", before.threads, self.threads),
            format!("descriptors {} → {}", before.descriptors, self.descriptors),
            format!("connections {} → {}", before.connections, self.connections),
        ];
        changes.join(", ")
    }
}
