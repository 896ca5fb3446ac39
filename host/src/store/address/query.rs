//! The parameters of an address: its own, and those of other clients.

use super::parse::decode;
use super::{Login, Tls, Verify};

const KNOWN: &str = "db, user, password, ca, cert, key, verify, server_name, protocol, and sentinel_user, sentinel_password, sentinel_tls, \
                     sentinel_ca, sentinel_cert, sentinel_key, sentinel_verify and sentinel_server_name";

/// Settings of other clients that are ignored. There is a single connection to each server, which is restored when it is lost.
const WITHOUT_EFFECT: [&str; 22] = [
    "client_name",
    "clientname",
    "conn_max_idle_time",
    "conn_max_lifetime",
    "decode_responses",
    "encoding",
    "encoding_errors",
    "health_check_interval",
    "lib_name",
    "lib_version",
    "libraryname",
    "libraryversion",
    "max_connections",
    "max_idle_conns",
    "max_retries",
    "min_idle_conns",
    "pool_fifo",
    "pool_size",
    "pool_timeout",
    "retry_on_error",
    "retry_on_timeout",
    "socket_keepalive",
];

const AFTER_PASSWORD: &str = "has an unknown or repeated parameter after a password: write an `&` within a password as %26";

/// Parameters that need an encrypted connection.
const ENCRYPTED_ONLY: [&str; 12] = [
    "ca",
    "cert",
    "key",
    "server_name",
    "skip_verify",
    "ssl_ca_certs",
    "ssl_cert_reqs",
    "ssl_certfile",
    "ssl_check_hostname",
    "ssl_keyfile",
    "verify",
    "verifyPeer",
];

/// The parameters after the `?` that have not been taken yet.
pub(super) struct Query(Vec<Parameter>);

struct Parameter {
    name: String,
    value: String,
    /// Whether it follows a password. Its name may then be part of that password, and is not shown.
    after_password: bool,
}

impl Query {
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let mut parameters = Vec::new();
        let mut after_password = false;
        for pair in text.split('&').filter(|pair| !pair.is_empty()) {
            let (name, value) = match pair.split_once('=') {
                Some((name, value)) => (decode(name)?, decode(value)?),
                None if after_password => return Err(AFTER_PASSWORD.into()),
                None => return Err(format!("has {pair:?} without a value: write {pair}=…")),
            };
            let is_password = name.contains("pass");
            if !has_no_effect(&name) {
                parameters.push(Parameter { name, value, after_password });
            }
            after_password |= is_password;
        }
        Ok(Self(parameters))
    }

    /// Takes the first parameter with one of these names.
    pub(super) fn take(&mut self, names: &[&str]) -> Option<String> {
        let at = self.0.iter().position(|parameter| names.contains(&parameter.name.as_str()))?;
        Some(self.0.remove(at).value)
    }

    fn take_switch(&mut self, name: &str) -> Result<Option<bool>, String> {
        let Some(value) = self.take(&[name]) else { return Ok(None) };
        match value.to_ascii_lowercase().as_str() {
            "true" | "yes" | "on" | "1" => Ok(Some(true)),
            "false" | "no" | "off" | "0" => Ok(Some(false)),
            _ => Err(format!("has {name}={value}: write {name}=yes or {name}=no")),
        }
    }

    /// Takes the user and password of the data servers.
    pub(super) fn take_login(&mut self) -> Login {
        Login { user: self.take(&["user", "username"]), password: self.take(&["password", "pass"]) }
    }

    pub(super) fn take_sentinel_login(&mut self) -> Login {
        Login { user: self.take(&["sentinel_user", "sentinel_username"]), password: self.take(&["sentinel_password"]) }
    }

    /// Takes the number of the database.
    pub(super) fn take_database(&mut self) -> Option<String> {
        self.take(&["db", "database"])
    }

    /// Takes the protocol version. Only RESP3 is supported, because it reports when a connection is closed.
    pub(super) fn take_protocol(&mut self) -> Result<(), String> {
        match self.take(&["protocol"]).as_deref() {
            None | Some("3" | "resp3" | "RESP3") => Ok(()),
            Some(other) => {
                Err(format!("has protocol={other}: write protocol=3 or leave it out, as no other version is supported"))
            }
        }
    }

    /// Takes the TLS settings for the data servers; `None` for an unencrypted scheme.
    pub(super) fn take_tls(&mut self, encrypted: bool) -> Result<Option<Tls>, String> {
        // Addresses of other clients can repeat what the scheme says.
        for name in ["ssl", "tls"] {
            match self.take_switch(name)? {
                Some(true) if !encrypted => {
                    return Err(format!("has {name}=true but is not encrypted: use rediss in place of redis"));
                }
                Some(false) if encrypted => {
                    return Err(format!("has {name}=false but is encrypted: use redis in place of rediss"));
                }
                _ => {}
            }
        }
        if !encrypted {
            return Ok(None);
        }
        let verify = match self.take(&["verify"]) {
            Some(verify) => parse_verify("verify", &verify)?,
            None => self.take_foreign_verify()?.unwrap_or_default(),
        };
        Ok(Some(Tls {
            roots: self.take(&["ca", "ssl_ca_certs"]).map(Into::into),
            client: pair(("cert", self.take(&["cert", "ssl_certfile"])), ("key", self.take(&["key", "ssl_keyfile"])))?,
            verify,
            server_name: self.take(&["server_name"]),
        }))
    }

    /// Takes the parameters with which other clients express `verify`.
    fn take_foreign_verify(&mut self) -> Result<Option<Verify>, String> {
        let mut verify = None;
        if let Some(wanted) = self.take(&["ssl_cert_reqs"]) {
            verify = Some(match wanted.to_ascii_lowercase().trim_start_matches("cert_") {
                // They differ only for servers: a client always gets a certificate.
                "required" | "optional" => Verify::Full,
                "none" => Verify::Nothing,
                _ => return Err(format!("has ssl_cert_reqs={wanted}: write verify=full, verify=ca or verify=none")),
            });
        }
        if let Some(wanted) = self.take(&["verifyPeer"]) {
            verify = Some(match wanted.to_ascii_lowercase().as_str() {
                "true" => Verify::Full,
                "false" => Verify::Nothing,
                _ => parse_verify("verifyPeer", &wanted)?,
            });
        }
        if self.take_switch("skip_verify")? == Some(true) {
            verify = Some(Verify::Nothing);
        }
        if self.take_switch("ssl_check_hostname")? == Some(false) && verify != Some(Verify::Nothing) {
            verify = Some(Verify::Authority);
        }
        Ok(verify)
    }

    /// Takes the TLS settings for the Sentinels. They default to those for the servers, except for the name in the certificate.
    pub(super) fn take_sentinel_tls(&mut self, servers: Option<&Tls>) -> Result<Option<Tls>, String> {
        if !self.take_switch("sentinel_tls")?.unwrap_or(servers.is_some()) {
            return Ok(None);
        }
        let like = servers.cloned().unwrap_or_default();
        let verify = self.take(&["sentinel_verify"]).map(|verify| parse_verify("sentinel_verify", &verify)).transpose()?;
        let client = pair(("sentinel_cert", self.take(&["sentinel_cert"])), ("sentinel_key", self.take(&["sentinel_key"])))?;
        Ok(Some(Tls {
            roots: self.take(&["sentinel_ca"]).map(Into::into).or(like.roots),
            client: client.or(like.client),
            verify: verify.unwrap_or(like.verify),
            server_name: self.take(&["sentinel_server_name"]),
        }))
    }

    /// Refuses the parameters that are left. An ignored mistake here could make connections less secure.
    pub(super) fn finish(self, encrypted: bool) -> Result<(), String> {
        let Some(Parameter { name, after_password, .. }) = self.0.first() else { return Ok(()) };
        Err(match name.as_str() {
            name if !encrypted && ENCRYPTED_ONLY.contains(&name) => {
                format!("has {name:?} but is not encrypted: use rediss in place of redis")
            }
            "sentinel_ca" | "sentinel_cert" | "sentinel_key" | "sentinel_verify" | "sentinel_server_name" => {
                format!("has {name:?} but no encrypted Sentinels, or has it twice: add sentinel_tls=yes, or remove it")
            }
            _ if *after_password => AFTER_PASSWORD.into(),
            name => format!("has the unknown or repeated parameter {name:?}: {}", instead(name)),
        })
    }
}

/// The remedy for an unknown parameter.
fn instead(name: &str) -> String {
    let lower = name.to_ascii_lowercase();
    if lower.contains("timeout") {
        return "leave it out, and set `connect_timeout` and `response_timeout` where the store is opened".into();
    }
    match lower.as_str() {
        "keyprefix" | "key_prefix" | "prefix" => "leave it out, and set `prefix` where the store is opened".into(),
        "sentinelmasterid" | "master_name" | "mastername" | "service_name" => {
            "write the name after the hosts, as in redis+sentinel://host/mymaster".into()
        }
        "password_file" | "password_env" => "leave it out, and set it where the store is opened".into(),
        _ => format!("the known ones are {KNOWN}"),
    }
}

fn has_no_effect(name: &str) -> bool {
    WITHOUT_EFFECT.contains(&name.to_ascii_lowercase().as_str())
}

fn parse_verify(name: &str, text: &str) -> Result<Verify, String> {
    match text.to_ascii_lowercase().as_str() {
        "full" => Ok(Verify::Full),
        "ca" => Ok(Verify::Authority),
        "none" => Ok(Verify::Nothing),
        _ => Err(format!("has {name}={text}: write {name}=full, {name}=ca (any name) or {name}=none")),
    }
}

/// Both files of a certificate and its key, or neither.
fn pair<T: From<String>>(one: (&str, Option<String>), other: (&str, Option<String>)) -> Result<Option<(T, T)>, String> {
    match (one.1, other.1) {
        (None, None) => Ok(None),
        (Some(first), Some(second)) => Ok(Some((first.into(), second.into()))),
        _ => Err(format!("has only one of `{}` and `{}`: give both files", one.0, other.0)),
    }
}
