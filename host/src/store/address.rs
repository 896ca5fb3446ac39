//! Addresses of stores.
//!
//! | address | store |
//! | --- | --- |
//! | `memory:` | in this process |
//! | `redis://[user:password@]host[:port][/database]` | one Redis server |
//! | `unix://[user:password@]/path[?db=database]` | one Redis server, by its Unix socket |
//! | `redis+sentinel://[user:password@]host[:port],host…/service[/database]` | the primary that these Sentinels watch |
//! | `redis+cluster://[user:password@]host[:port],host…` | the Redis Cluster that these nodes belong to |
//!
//! `valkey` is the same as `redis`, and `redis+unix` the same as `unix`. `rediss` and `valkeys` use TLS. Reserved characters in any part are
//! percent-encoded. A password can also be given separately and unencoded: see [`CredentialsProvider`].
//!
//! | parameter | |
//! | --- | --- |
//! | `ca=FILE` | the certificate authorities to trust instead of the system's, or a server's own certificate |
//! | `cert=FILE&key=FILE` | the client's certificate and key, for servers that ask for one |
//! | `verify=full` | default: the certificate has to come from a trusted authority, for the name that was connected to |
//! | `verify=ca` | the certificate has to come from a trusted authority, for any name |
//! | `verify=none` | any certificate is accepted, including an attacker's |
//! | `server_name=NAME` | the name to ask for and to expect in the certificate, instead of the host's |
//! | `db=NUMBER`, `user=NAME`, `password=TEXT` | the same as before the `?` |
//! | `sentinel_user=NAME`, `sentinel_password=TEXT` | the credentials of the Sentinels; by default none |
//! | `sentinel_tls=yes`, `no` | whether connections to Sentinels are encrypted; by default as those to the servers |
//! | `sentinel_ca`, `_cert`, `_key`, `_verify`, `_server_name` | the same for Sentinels; by default as for the servers, except for the name |
//!
//! Parameters of other clients are accepted if they mean one of these (`ssl_cert_reqs`, `protocol=3`), ignored if they are about connection
//! pools and the like, and errors otherwise.

use std::fmt;
use std::path::PathBuf;

use crate::error::{Error, Invalid};

mod credentials;
mod parse;
mod query;

#[cfg(feature = "redis")]
pub(in crate::store) use credentials::Source;
#[cfg(feature = "redis")]
pub(crate) use credentials::decode_password;
#[cfg(any(feature = "redis", feature = "component"))]
pub(crate) use credentials::read_password;
pub use credentials::{Credentials, CredentialsProvider, password_of};

/// A parsed address of a store.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Address {
    /// A store in this process.
    Memory,
    /// A store on Redis.
    Redis(Box<RedisAddress>),
}

impl Address {
    /// Parses an address. `user` and `has_password` tell which credentials are given separately. An error shows no password.
    pub(in crate::store) fn parse(text: &str, user: Option<&str>, has_password: bool) -> Result<Self, Error> {
        let refuse = |why: String| Error::from(Invalid::StoreUrl { url: parse::without_secrets(text), why });
        let address = parse::parse(text).map_err(refuse)?;
        if let Self::Redis(redis) = &address
            && (user.is_some() || redis.login.user.is_some())
            && !has_password
            && redis.login.password.is_none()
        {
            return Err(refuse(NO_PASSWORD.into()));
        }
        Ok(address)
    }
}

const NO_PASSWORD: &str =
    "has a user but no password: write user:password@, or :password@ without a user, or give the password apart from the address";

/// Where a store on Redis is, and how to log in there.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct RedisAddress {
    /// How the servers are organized.
    pub(crate) topology: Topology,
    /// The server, the Sentinels, or some nodes of the cluster; at least one.
    pub(crate) endpoints: Vec<Endpoint>,
    /// The credentials of the data servers.
    pub(crate) login: Login,
    /// The number of the database; always 0 in a cluster.
    pub(crate) database: i64,
    /// Set if connections to the data servers are encrypted.
    pub(crate) tls: Option<Tls>,
    /// The same for the Sentinels.
    pub(crate) sentinel_tls: Option<Tls>,
}

impl fmt::Display for RedisAddress {
    /// The address without passwords.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let (Topology::Server, Some(path)) = (&self.topology, self.endpoints.first().and_then(Endpoint::socket)) {
            let user = self.login.user.as_ref().map_or_default(|user| format!("{user}@"));
            let database = if self.database == 0 { String::new() } else { format!("?db={}", self.database) };
            return write!(f, "unix://{user}{path}{database}");
        }
        f.write_str(if self.tls.is_some() { "rediss" } else { "redis" })?;
        f.write_str(match self.topology {
            Topology::Server => "://",
            Topology::Sentinel { .. } => "+sentinel://",
            Topology::Cluster => "+cluster://",
        })?;
        if let Some(user) = &self.login.user {
            write!(f, "{user}@")?;
        }
        for (at, endpoint) in self.endpoints.iter().enumerate() {
            write!(f, "{}{endpoint}", if at > 0 { "," } else { "" })?;
        }
        if let Topology::Sentinel { service, .. } = &self.topology {
            write!(f, "/{service}")?;
        }
        if self.database != 0 {
            write!(f, "/{}", self.database)?;
        }
        Ok(())
    }
}

/// How the servers of a store are organized.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Topology {
    /// A single server.
    Server,
    /// A primary with replicas. Sentinels name the primary.
    Sentinel {
        /// The name under which the Sentinels know the primary.
        service: String,
        /// The credentials of the Sentinels themselves.
        login: Login,
    },
    /// A Redis Cluster.
    Cluster,
}

/// A host and its port, or the path of a Unix socket.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct Endpoint {
    /// A host name, an IP address without brackets, or an absolute path, which begins with `/`.
    pub(crate) host: String,
    /// The TCP port. Unused for a path.
    pub(crate) port: u16,
}

impl Endpoint {
    /// The path, if this is a Unix socket.
    pub(crate) fn socket(&self) -> Option<&str> {
        self.host.starts_with('/').then_some(&self.host)
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(path) = self.socket() {
            f.write_str(path)
        } else if self.host.contains(':') {
            write!(f, "[{}]:{}", self.host, self.port)
        } else {
            write!(f, "{}:{}", self.host, self.port)
        }
    }
}

/// A user's name and password.
#[derive(Clone, PartialEq, Eq, Default, derive_more::Debug)]
#[debug("Login(user: {user:?}, password: {:?})", password.as_ref().map(|_| "…"))]
pub(crate) struct Login {
    /// Without a name, Redis uses the user `default`.
    pub user: Option<String>,
    /// Without a password, there is no login.
    pub(crate) password: Option<String>,
}

/// The TLS settings for the data servers, or for the Sentinels. Files are in PEM format.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Tls {
    /// The root certificates to trust instead of the system's.
    pub(crate) roots: Option<PathBuf>,
    /// The client's certificate chain and its key.
    pub(crate) client: Option<(PathBuf, PathBuf)>,
    pub(crate) verify: Verify,
    /// The name to ask for and to expect in the certificate, instead of the host's.
    pub(crate) server_name: Option<String>,
}

/// How a server's certificate is checked.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Verify {
    /// It has to come from a trusted authority, for the name that was connected to.
    #[default]
    Full,
    /// It has to come from a trusted authority, for any name.
    Authority,
    /// It is not checked.
    Nothing,
}

#[cfg(test)]
mod tests;
