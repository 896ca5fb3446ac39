//! A single Redis server.

use std::io::{self, ErrorKind, Read, Write as _};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};
use redis::IntoConnectionInfo;

use crate::ports::free_port;
use crate::process::{Process, directory};
use crate::version::understands;
use crate::wait::until;

/// The distance between the port of a cluster node and that of its bus.
pub const BUS: u16 = 10_000;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// Options for starting a server.
#[derive(Debug, Clone, Default)]
pub struct ServerOptions {
    /// Lines of configuration, each a directive and its arguments.
    pub config: Vec<Vec<String>>,
    /// The password of the user `default`. [`Server::url`] does not encode it, so it must not contain reserved characters.
    pub password: Option<String>,
    /// The memory limit for data, such as `3mb`. Nothing is evicted.
    pub maxmemory: Option<String>,
    /// Whether the server accepts only TLS connections with a client certificate.
    pub tls: bool,
    /// The server's certificate for TLS.
    pub certificate: Certificate,
    /// The port of the primary, for a replica.
    pub replica_of: Option<u16>,
    /// The port to listen on. By default, it is a free one.
    pub port: Option<u16>,
    /// The port that the server announces, for a proxy in front of it. In a cluster, the proxy also needs a port for the bus,
    /// 10,000 higher.
    pub announce: Option<u16>,
}

/// The certificate of a server.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Certificate {
    /// Signed by a certificate authority, for `localhost` and 127.0.0.1.
    #[default]
    Good,
    /// Signed by a certificate authority, for `redis.example.com`.
    Elsewhere,
    /// Signed by a certificate authority, and expired.
    Expired,
    /// Self-signed and without a name, as `openssl req -x509` creates it.
    OwnRoot,
}

impl ServerOptions {
    /// The options for a replica of the server at this port.
    #[must_use]
    pub fn following(port: u16) -> Self {
        Self { replica_of: Some(port), ..Self::default() }
    }

    /// Adds a line of configuration.
    #[must_use]
    pub fn with(mut self, line: &[&str]) -> Self {
        self.config.push(line.iter().map(ToString::to_string).collect());
        self
    }
}

/// A Redis server that is killed when dropped. By default, it stores nothing on disk.
#[derive(Debug)]
pub struct Server {
    process: Option<Process>,
    port: u16,
    dir: PathBuf,
    mode: Option<&'static str>,
    options: ServerOptions,
}

impl Server {
    /// Starts a server with default options.
    ///
    /// # Errors
    /// If redis-server is not installed, or does not start.
    pub fn start() -> Result<Self> {
        Self::start_with(ServerOptions::default())
    }

    /// Starts a server.
    ///
    /// # Errors
    /// If redis-server is not installed, or does not start.
    pub fn start_with(options: ServerOptions) -> Result<Self> {
        Self::start_in(None, options)
    }

    /// Starts a server in another mode, such as Sentinel. Not every package has a separate program for Sentinel.
    pub(crate) fn start_in(mode: Option<&'static str>, options: ServerOptions) -> Result<Self> {
        let dir = directory()?;
        if options.tls {
            write_certificates(&dir, options.certificate)?;
        }
        let port = options.port.map_or_else(free_port, Ok)?;
        let mut server = Self { process: None, port, dir, mode, options };
        server.restart()?;
        Ok(server)
    }

    /// Restarts the server on the same port, and kills it before if necessary. Its data is lost unless it is configured to store
    /// it on disk.
    ///
    /// # Errors
    /// If it does not start.
    pub fn restart(&mut self) -> Result<()> {
        self.kill();
        let config = self.dir.join("redis.conf");
        // Sentinels and cluster nodes store their state in files.
        if !config.exists() {
            std::fs::write(&config, self.config())?;
        }
        let arguments: Vec<_> = std::iter::once(config.display().to_string()).chain(self.mode.map(str::to_owned)).collect();
        let mut process = Process::start("redis-server", &arguments, &self.dir)?;
        until("the server's first reply", || {
            process.check(&self.dir)?;
            let answer = self.connection().and_then(|mut connection| Ok(redis::cmd("PING").query::<String>(&mut connection)?));
            Ok(answer.ok())
        })?;
        self.process = Some(process);
        Ok(())
    }

    /// Kills the server with SIGKILL. New connections are then refused.
    pub fn kill(&mut self) {
        self.process = None;
    }

    /// Whether the server was started and not killed since.
    #[must_use]
    pub fn runs(&self) -> bool {
        self.process.is_some()
    }

    /// Pauses the server with SIGSTOP. Its connections stay open, and no request gets a reply.
    ///
    /// # Errors
    /// If it does not run.
    pub fn pause(&self) -> Result<()> {
        self.process.as_ref().context("the server does not run")?.signal("STOP")
    }

    /// Resumes the server with SIGCONT.
    ///
    /// # Errors
    /// If it does not run.
    pub fn resume(&self) -> Result<()> {
        self.process.as_ref().context("the server does not run")?.signal("CONT")
    }

    /// Stops replication to this replica, which still answers clients.
    ///
    /// # Errors
    /// If it does not answer, or replication does not stop in time.
    pub fn cut_off(&self) -> Result<()> {
        self.command::<()>(&["CONFIG", "SET", "masterauth", "wrong"])?;
        self.command::<u64>(&["CLIENT", "KILL", "TYPE", "master"])?;
        until("the replica to be cut off", || {
            let info = self.command::<String>(&["INFO", "replication"])?;
            Ok(info.contains("master_link_status:down").then_some(()))
        })
    }

    /// The port it listens on.
    #[must_use]
    pub fn port(&self) -> u16 {
        self.port
    }

    /// The port that the server announces.
    #[must_use]
    pub fn announced(&self) -> u16 {
        self.options.announce.unwrap_or(self.port)
    }

    /// The address for opening a store, with the password and the certificates.
    #[must_use]
    pub fn url(&self) -> String {
        let login = self.options.password.as_ref().map_or_default(|password| format!(":{password}@"));
        if self.options.tls {
            let (ca, cert, key) = (self.file("ca.pem"), self.file("cert.pem"), self.file("key.pem"));
            return format!("rediss://{login}127.0.0.1:{}?ca={ca}&cert={cert}&key={key}", self.port);
        }
        format!("redis://{login}127.0.0.1:{}", self.port)
    }

    /// The path of one of the server's files: `ca.pem`, `cert.pem` and `key.pem` with TLS, and `log`.
    #[must_use]
    pub fn file(&self, name: &str) -> String {
        self.dir.join(name).display().to_string()
    }

    /// Opens a connection that does not use bellwether, to check its effects.
    ///
    /// # Errors
    /// If the server cannot be reached.
    pub fn connection(&self) -> Result<redis::Connection> {
        let mut login = redis::RedisConnectionInfo::default();
        if let Some(password) = &self.options.password {
            login = login.set_password(password);
        }
        let address = redis::ConnectionAddr::Tcp("127.0.0.1".into(), self.plain_port()).into_connection_info()?;
        let client = redis::Client::open(address.set_redis_settings(login))?;
        let connection = uninterrupted(|| Ok(client.get_connection_with_timeout(CONNECT_TIMEOUT)?))?;
        connection.set_read_timeout(Some(READ_TIMEOUT))?;
        Ok(connection)
    }

    /// Runs a command, given as words, and returns its reply.
    ///
    /// # Errors
    /// If the server cannot be reached, returns an error, or sends a reply of another type.
    pub fn command<T: redis::FromRedisValue>(&self, words: &[&str]) -> Result<T> {
        self.send_once(words).with_context(|| format!("{words:?} to port {}", self.port))
    }

    /// A [`redis::Connection`] discards the reply after a signal, and a command such as `CLUSTER FAILOVER` cannot be repeated.
    fn send_once<T: redis::FromRedisValue>(&self, words: &[&str]) -> Result<T> {
        let mut stream = TcpStream::connect_timeout(&([127, 0, 0, 1], self.plain_port()).into(), CONNECT_TIMEOUT)?;
        stream.set_read_timeout(Some(READ_TIMEOUT))?;
        let mut ask = |words: &[&str]| {
            stream.write_all(&redis::Cmd::new().arg(words).get_packed_command())?;
            redis::Parser::new().parse_value(UninterruptedReader(&stream))?.extract_error()
        };
        if let Some(password) = &self.options.password {
            ask(&["AUTH", password])?;
        }
        Ok(redis::from_redis_value(ask(words)?)?)
    }

    /// Returns a number from `INFO`.
    ///
    /// # Errors
    /// If there is no such number.
    pub fn info(&self, name: &str) -> Result<u64> {
        let info: String = self.command(&["INFO", "everything"])?;
        let value = info.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
        Ok(value.with_context(|| format!("INFO has no {name}"))?.trim().parse()?)
    }

    /// The harness needs a port without TLS, even for a server that otherwise requires it.
    fn plain_port(&self) -> u16 {
        if self.options.tls { self.port + 10_000 } else { self.port }
    }

    fn config(&self) -> String {
        let mut lines =
            vec![format!("port {}", self.plain_port()), "bind 127.0.0.1".into(), format!("dir {}", self.dir.display())];
        if self.options.tls {
            lines.push(format!("tls-port {}", self.port));
            lines.extend(["tls-cert-file cert.pem", "tls-key-file key.pem", "tls-ca-cert-file ca.pem"].map(Into::into));
        }
        if self.mode.is_none() {
            // Replication starts at once, not after the primary's usual delay.
            let server = ["save \"\"", "appendonly no", "repl-diskless-sync-delay 0", "repl-ping-replica-period 1"];
            lines.extend(server.map(Into::into));
        }
        if let Some(password) = &self.options.password {
            lines.extend([format!("requirepass {password}"), format!("masterauth {password}")]);
        }
        if let Some(port) = self.options.announce {
            lines.extend([format!("replica-announce-port {port}"), format!("cluster-announce-port {port}")]);
            lines.push(format!("cluster-announce-bus-port {}", port + BUS));
        }
        if let Some(most) = &self.options.maxmemory {
            lines.extend([format!("maxmemory {most}"), "maxmemory-policy noeviction".into()]);
        }
        lines.extend(self.options.replica_of.map(|port| format!("replicaof 127.0.0.1 {port}")));
        lines.extend(self.options.config.iter().filter(|line| understands(line)).map(|line| line.join(" ")));
        lines.join("\n") + "\n"
    }
}

/// Writes the certificate of an authority and one that it has signed for server and client, or a self-signed one.
pub(crate) fn write_certificates(dir: &Path, kind: Certificate) -> Result<()> {
    let root_key = rcgen::KeyPair::generate()?;
    let own_names = if kind == Certificate::OwnRoot { vec!["own.example.com".into()] } else { Vec::new() };
    let mut root = rcgen::CertificateParams::new(own_names)?;
    root.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    // The authority needs another name than the server. Otherwise the server's certificate would look self-signed.
    root.distinguished_name.push(rcgen::DnType::CommonName, "root");
    let root_pem = root.self_signed(&root_key)?.pem();
    std::fs::write(dir.join("ca.pem"), &root_pem)?;
    if kind == Certificate::OwnRoot {
        std::fs::write(dir.join("cert.pem"), root_pem)?;
        std::fs::write(dir.join("key.pem"), root_key.serialize_pem())?;
        return Ok(());
    }
    let issuer = rcgen::Issuer::new(root, root_key);
    let key = rcgen::KeyPair::generate()?;
    let names = match kind {
        Certificate::Elsewhere => vec!["redis.example.com".into()],
        _ => vec!["localhost".into(), "127.0.0.1".into()],
    };
    let mut certificate = rcgen::CertificateParams::new(names)?;
    if kind == Certificate::Expired {
        certificate.not_after = rcgen::date_time_ymd(2020, 1, 1);
    }
    std::fs::write(dir.join("cert.pem"), certificate.signed_by(&key, &issuer)?.pem())?;
    std::fs::write(dir.join("key.pem"), key.serialize_pem())?;
    Ok(())
}

/// Repeats a call that a signal has interrupted. A server that any test pauses or kills sends SIGCHLD, which ends a read with a time-out.
fn uninterrupted<T>(call: impl Fn() -> Result<T>) -> Result<T> {
    loop {
        match call() {
            Err(why) if why.to_string().contains("Interrupted system call") => {}
            result => return result,
        }
    }
}

/// Continues a read that a signal has interrupted.
struct UninterruptedReader<'a>(&'a TcpStream);

impl Read for UninterruptedReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            match self.0.read(buffer) {
                Err(why) if why.kind() == ErrorKind::Interrupted => {}
                result => return result,
            }
        }
    }
}
