//! Counts the commands that a server has run, by `INFO commandstats`.

use std::collections::BTreeMap;
use std::fmt;

use anyhow::{Context, Result};

use crate::server::Server;

/// Commands that only clients send. Locks use all others only within scripts.
const FROM_CLIENTS: [&str; 9] =
    ["eval", "evalsha", "script|load", "subscribe", "unsubscribe", "ssubscribe", "sunsubscribe", "hello", "client|setinfo"];

/// Commands that the counting itself sends.
const OWN: [&str; 2] = ["config|resetstat", "info"];

/// Counts the commands of one server, over its own connection.
pub struct Counting {
    connection: redis::Connection,
}

impl Counting {
    /// Starts counting.
    ///
    /// # Errors
    /// If the server cannot be reached.
    pub fn on(server: &Server) -> Result<Self> {
        let mut counting = Self { connection: server.connection()? };
        counting.restart()?;
        Ok(counting)
    }

    /// Resets the count to 0.
    ///
    /// # Errors
    /// If the server cannot be reached.
    pub fn restart(&mut self) -> Result<()> {
        Ok(redis::cmd("CONFIG").arg("RESETSTAT").query(&mut self.connection)?)
    }

    /// Returns the commands since the last reset.
    ///
    /// # Errors
    /// If the server cannot be reached, or its reply has another format.
    pub fn so_far(&mut self) -> Result<Commands> {
        let info: String = redis::cmd("INFO").arg("commandstats").query(&mut self.connection)?;
        let mut counted = BTreeMap::new();
        for line in info.lines().filter_map(|line| line.strip_prefix("cmdstat_")) {
            let (name, stats) = line.split_once(":calls=").context("a command has no calls")?;
            let calls = stats.split(',').next().unwrap_or_default().parse()?;
            if !OWN.contains(&name) {
                counted.insert(name.to_owned(), calls);
            }
        }
        split_subcommands(&mut counted);
        Ok(Commands(counted))
    }
}

/// Servers before 7.0 do not distinguish subcommands. Each connection sends HELLO twice and CLIENT twice, so any further CLIENT
/// commands are for tracking.
fn split_subcommands(counted: &mut BTreeMap<String, u64>) {
    counted.remove("config");
    if let Some(loaded) = counted.remove("script") {
        counted.insert("script|load".to_owned(), loaded);
    }
    if let Some(calls) = counted.remove("client") {
        let on_connect = calls.min(counted.get("hello").copied().unwrap_or_default());
        counted.insert("client|setinfo".to_owned(), on_connect);
        counted.insert("client|tracking".to_owned(), calls - on_connect);
    }
}

/// How often each command was run, by clients and by scripts. Displayed as `evalsha 1, get 2, set 2`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Commands(BTreeMap<String, u64>);

impl Commands {
    /// The number of commands that came from clients. They are recognised by name, so check [`Commands::all`] too: a plain `GET`
    /// of a client counts as one of a script.
    #[must_use]
    pub fn sent(&self) -> u64 {
        self.0.iter().filter(|(name, _)| FROM_CLIENTS.contains(&name.as_str())).map(|(_, calls)| calls).sum()
    }

    /// The number of all commands, including those of scripts.
    #[must_use]
    pub fn all(&self) -> u64 {
        self.0.values().sum()
    }

    /// How often one command was run.
    #[must_use]
    pub fn of(&self, name: &str) -> u64 {
        self.0.get(name).copied().unwrap_or_default()
    }

    /// The remaining commands after subtracting others.
    #[must_use]
    pub fn without(mut self, others: &Self) -> Self {
        for (name, calls) in &mut self.0 {
            *calls = calls.saturating_sub(others.of(name));
        }
        self.0.retain(|_, calls| *calls > 0);
        self
    }
}

impl fmt::Display for Commands {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (n, (name, calls)) in self.0.iter().enumerate() {
            write!(f, "{}{name} {calls}", if n > 0 { ", " } else { "" })?;
        }
        Ok(())
    }
}
