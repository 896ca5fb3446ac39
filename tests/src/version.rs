//! The version of a server, for tests of features that only some versions have.

use std::process::Command;
use std::sync::OnceLock;

use anyhow::{Context, Result};

use crate::server::Server;

impl Server {
    /// The version of Redis with the same commands, such as `(7, 2)`. Valkey reports this in addition to its own version.
    ///
    /// # Errors
    /// If the server does not answer.
    pub fn version(&self) -> Result<(u16, u16)> {
        let info: String = self.command(&["INFO", "server"])?;
        let version = info.lines().find_map(|line| line.strip_prefix("redis_version:")).context("INFO has no version")?;
        let mut numbers = version.trim().split('.').map(str::parse);
        let mut number = || -> Result<u16> { Ok(numbers.next().context("a version has no second number")??) };
        Ok((number()?, number()?))
    }
}

/// Whether the installed server supports a directive. Before 7.0, there is none for DEBUG, which is always enabled.
pub(crate) fn understands(line: &[String]) -> bool {
    static IS_OLD: OnceLock<bool> = OnceLock::new();
    let is_old = || {
        let version = Command::new("redis-server").arg("--version").output().map_or_default(|output| output.stdout);
        ["v=5.", "v=6."].iter().any(|old| String::from_utf8_lossy(&version).contains(old))
    };
    line.first().is_none_or(|directive| directive != "enable-debug-command") || !IS_OLD.get_or_init(is_old)
}
