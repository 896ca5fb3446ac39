//! Whether a cluster or a set of Sentinels reacts to a silent server.

/// How long a server may be silent with [`Failovers::Manual`], in milliseconds. No run of tests lasts so long.
pub(crate) const NEVER_DOWN: &str = "86400000";

/// When a replica replaces its primary.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Failovers {
    /// Only by a command. No server is ever considered down.
    Manual,
    /// Also when the primary is silent for about a second. On a busy machine, that can happen to a healthy server.
    Automatic,
}
