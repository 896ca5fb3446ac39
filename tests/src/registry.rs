//! An OCI registry: the CNCF's Distribution, which Debian packages as `docker-registry`.

use std::net::TcpStream;
use std::path::PathBuf;

use anyhow::Result;
use serde_json::{Value, json};

use crate::component::target;
use crate::ports::free_port;
use crate::process::{Process, directory};
use crate::server::{Certificate, write_certificates};
use crate::until;

/// A registry that is killed when dropped.
#[derive(Debug)]
pub struct OciRegistry {
    process: Option<Process>,
    dir: PathBuf,
    host: String,
}

impl OciRegistry {
    /// The user of [`OciRegistry::start_private`].
    pub const USER: &str = "ann";
    /// That user's password.
    pub const PASSWORD: &str = "open-sesame";
    /// The same as bcrypt, with the lowest cost.
    const HASH: &str = "$2b$04$UYA7e4YDm1xUM4PQlkc1VusOVXA3r7fL4Zl.o80eKcqFxvoljGabC";

    /// Starts one with plain HTTP, which everybody may use.
    ///
    /// # Errors
    /// If it is not installed, or does not start.
    pub fn start() -> Result<Self> {
        Self::start_with(None)
    }

    /// Starts one with TLS and a password.
    ///
    /// # Errors
    /// As [`OciRegistry::start`].
    pub fn start_private() -> Result<Self> {
        Self::start_with(Some(json!({ "htpasswd": { "realm": "tests", "path": "users" } })))
    }

    /// Starts one with TLS, which sends its clients to this URL for a token.
    ///
    /// # Errors
    /// As [`OciRegistry::start`].
    pub fn start_with_tokens_from(url: &str) -> Result<Self> {
        Self::start_with(Some(json!({ "silly": { "realm": url, "service": "tests" } })))
    }

    fn start_with(auth: Option<Value>) -> Result<Self> {
        let (dir, host) = (directory()?, format!("127.0.0.1:{}", free_port()?));
        let mut config = json!({
            "version": "0.1",
            "log": { "level": "error" },
            "storage": { "filesystem": { "rootdirectory": dir.join("data") } },
            "http": { "addr": host },
        });
        if let Some(auth) = auth {
            write_certificates(&dir, Certificate::Good)?;
            std::fs::write(dir.join("users"), format!("{}:{}\n", Self::USER, Self::HASH))?;
            config["http"]["tls"] = json!({ "certificate": "cert.pem", "key": "key.pem" });
            config["auth"] = auth;
        }
        // JSON is YAML.
        std::fs::write(dir.join("config.yml"), config.to_string())?;
        let unpacked = target()?.join("docker-registry/usr/bin/docker-registry");
        let program = unpacked.to_str().filter(|_| unpacked.exists()).unwrap_or("docker-registry");
        let mut process = Process::start(program, &["serve".to_owned(), "config.yml".to_owned()], &dir)?;
        until("the registry's port", || process.check(&dir).map(|()| TcpStream::connect(&host).ok()))?;
        Ok(Self { process: Some(process), dir, host })
    }

    /// Its address and port.
    #[must_use]
    pub fn host(&self) -> &str {
        &self.host
    }

    /// The reference of `NAME:TAG` in it.
    #[must_use]
    pub fn reference(&self, name: &str) -> String {
        format!("oci://{}/{name}", self.host)
    }

    /// The certificate that has signed that of a private registry.
    #[must_use]
    pub fn authority(&self) -> PathBuf {
        self.dir.join("ca.pem")
    }

    /// The file in which it keeps the bytes with this digest.
    #[must_use]
    pub fn file_of(&self, sha256: &str) -> PathBuf {
        self.dir.join("data/docker/registry/v2/blobs/sha256").join(sha256.get(..2).unwrap_or_default()).join(sha256).join("data")
    }

    /// Kills it.
    pub fn stop(&mut self) {
        self.process = None;
    }
}
