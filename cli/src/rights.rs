//! The options that give a guest parts of the machine.

use bellwether::config::ConfiguredGuest;
use bellwether::error::{Error, Invalid};
use bellwether::guest::Directory;
use bellwether::runtime::{AllowedHost, GuestPolicy};
use clap::Args;

use crate::failure::Failure;
use crate::output;

/// What a guest sees of the machine.
#[derive(Default, Args)]
pub(crate) struct Rights {
    /// Lets the guest read a directory, under the same path or another.
    #[arg(long, value_name = "HOST[::GUEST]")]
    dir: Vec<String>,

    /// Lets the guest read and write a directory.
    #[arg(long, value_name = "HOST[::GUEST]")]
    rw_dir: Vec<String>,

    /// Sets an environment variable for the guest. Without a value, it is copied from this program.
    #[arg(long, value_name = "NAME[=VALUE]")]
    env: Vec<String>,

    /// Sets a value that the guest reads through `wasi:config`. Without a value, it is that of this program's environment variable.
    #[arg(long, value_name = "NAME[=VALUE]", value_parser = |given: &str| variable("--config-value", given).map_err(|why| why.to_string()))]
    config_value: Vec<(String, String)>,

    /// Lets the guest connect to a host by TCP or HTTP, and look up its name. PORT can be `*`. A HOST such as `*.example.com`
    /// reaches only public addresses, so `*:*` is the public internet.
    #[arg(long, value_name = "HOST:PORT", value_parser = allowed_host)]
    allow: Vec<AllowedHost>,

    /// Lets the guest use the whole network.
    #[arg(long)]
    network: bool,
}

/// Shows nothing, because the environment and the values for `wasi:config` can be secret.
impl std::fmt::Debug for Rights {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Rights").finish_non_exhaustive()
    }
}

impl Rights {
    /// The guest's environment.
    ///
    /// # Errors
    /// If a variable is to be copied that this program does not have.
    pub(crate) fn env(&self) -> Result<Vec<(String, String)>, Failure> {
        self.env.iter().map(|given| variable("--env", given)).collect()
    }

    /// Warns of options that replace the values of a guest's own table. `serve` gives its options to all guests.
    pub(crate) fn warn_of_replaced(&self, guest: Option<&ConfiguredGuest>) {
        let Some(guest) = guest else { return };
        let (table, policy) = (guest.name(), guest.policy());
        let env = self.env.iter().map(|given| given.split_once('=').map_or(given.as_str(), |(name, _)| name));
        let env = env.filter(|name| policy.env.iter().any(|(own, _)| own == name)).map(|name| ("--env", "env", name));
        let config = self.config_value.iter().filter(|(name, _)| policy.get_config(name).is_some());
        for (option, field, name) in env.chain(config.map(|(name, _)| ("--config-value", "config", name.as_str()))) {
            output::warn(&format!(
                "{option} {name} replaces `guests.{table}.{field}.{name}`: leave the option out to keep that value"
            ));
        }
    }

    /// The policy of the configuration, extended by the options.
    pub(crate) fn extend(&self, mut policy: GuestPolicy) -> GuestPolicy {
        let grant = &mut policy.grant;
        let flags = self.dir.iter().map(|dir| (dir, false)).chain(self.rw_dir.iter().map(|dir| (dir, true)));
        grant.directories.extend(flags.map(|(dir, write)| {
            let (host, guest) = dir.split_once("::").unwrap_or((dir, dir));
            Directory { host: host.into(), guest: guest.to_owned(), write }
        }));
        grant.network |= self.network;
        policy.hosts.extend(self.allow.iter().cloned());
        self.config_value.iter().fold(policy, |policy, (name, value)| policy.config(name, value))
    }
}

/// Reads a host of `--allow`.
fn allowed_host(given: &str) -> Result<AllowedHost, String> {
    given.parse().map_err(|why| match why {
        // The message names the text already.
        Error::Invalid(Invalid::Config { why, .. }) => format!("it {why}"),
        why => why.to_string(),
    })
}

/// Reads a name and its value.
fn variable(option: &str, given: &str) -> Result<(String, String), Failure> {
    if let Some((name, value)) = given.split_once('=') {
        return Ok((name.to_owned(), value.to_owned()));
    }
    match std::env::var(given) {
        Ok(value) => Ok((given.to_owned(), value)),
        Err(why) => Err(Failure::usage(format!("{option} {given}: {why}; give {given}=VALUE"))),
    }
}
