//! Parses addresses.

use percent_encoding::percent_decode_str;

use super::query::Query;
use super::{Address, Endpoint, Login, RedisAddress, Topology};

const SCHEMES: &str = "memory:, redis://, rediss:// (TLS), unix:///path, redis+sentinel://, rediss+sentinel://, redis+cluster:// and \
                       rediss+cluster://, all of them also with valkey in place of redis";

const ENCODE: &str = "has an `@` after a `/`, `?` or `#`: write these as %40, %2F, %3F and %23 within a name or password, or give the \
                      password apart from the address";

/// The kind of an address, by its scheme.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Server,
    Socket,
    Sentinel,
    Cluster,
}

/// Parses an address. The error names the problem and the remedy.
pub(super) fn parse(text: &str) -> Result<Address, String> {
    // Addresses from a file or an environment variable often end with a newline.
    let text = text.trim();
    let Some((scheme, rest)) = text.split_once(':') else {
        return Err(format!("has no scheme: the known schemes are {SCHEMES}"));
    };
    let scheme = scheme.to_ascii_lowercase();
    if scheme == "memory" {
        return match rest {
            "" | "//" => Ok(Address::Memory),
            _ => Err("has something after `memory:`: remove it".into()),
        };
    }
    let (encrypted, kind) = parse_scheme(&scheme)?;
    let rest = rest.strip_prefix("//").ok_or_else(|| format!("has no `//` after `{scheme}:`: add it"))?;
    let (authority, more) = rest.split_at(rest.find(['/', '?', '#']).unwrap_or(rest.len()));
    // This check comes first, because the rest could be part of a password, and errors about a wrong port or parameter would show it.
    if more.contains('@') {
        return Err(ENCODE.into());
    }
    if more.ends_with("#insecure") {
        return Err("has `#insecure`: write ?verify=none to accept any certificate".into());
    }
    if more.contains('#') {
        return Err("has a `#`: write it as %23".into());
    }
    let (path, query) = more.split_once('?').unwrap_or((more, ""));
    let (socket, path) = if kind == Kind::Socket { (path, "") } else { ("", path) };
    let (login, hosts) = authority.rsplit_once('@').map_or((None, authority), |(login, hosts)| (Some(login), hosts));
    let mut query = Query::parse(query)?;
    let login = merge(login.map(parse_login).transpose()?.unwrap_or_default(), query.take_login())?;
    query.take_protocol()?;

    let mut parts = path.split('/').filter(|part| !part.is_empty());
    let (topology, endpoints) = match kind {
        Kind::Socket => {
            if !hosts.is_empty() || socket.len() < 2 {
                return Err("names no absolute path: write it after three slashes, as in unix:///run/redis/redis.sock".into());
            }
            (Topology::Server, vec![Endpoint { host: decode(socket)?, port: 0 }])
        }
        Kind::Sentinel => {
            let service = parts.next().ok_or("names no service: add the name the Sentinels know, as in …/mymaster")?;
            let topology = Topology::Sentinel { service: decode(service)?, login: query.take_sentinel_login() };
            (topology, parse_endpoints(hosts, 26379)?)
        }
        Kind::Cluster => (Topology::Cluster, parse_endpoints(hosts, 6379)?),
        Kind::Server => {
            let endpoints = parse_endpoints(hosts, 6379)?;
            if endpoints.len() > 1 {
                return Err("has several hosts: use redis+sentinel:// or redis+cluster://, or give one".into());
            }
            (Topology::Server, endpoints)
        }
    };
    let database = match (parts.next(), query.take_database()) {
        (Some(_), _) if kind == Kind::Cluster => {
            return Err("has a path, and a cluster has only one database: remove it".into());
        }
        (Some(_), Some(_)) => return Err("has a database in its path and one after the `?`: keep one of them".into()),
        (Some(number), None) => parse_database(number)?,
        (None, Some(number)) => parse_database(&number)?,
        (None, None) => 0,
    };
    if kind == Kind::Cluster && database != 0 {
        return Err(format!("has the database {database}, and a cluster has only one: remove it"));
    }
    if let Some(more) = parts.next() {
        return Err(format!("has {more:?} after the database: remove it"));
    }
    let tls = query.take_tls(encrypted)?;
    let sentinel_tls = if kind == Kind::Sentinel { query.take_sentinel_tls(tls.as_ref())? } else { None };
    query.finish(encrypted)?;
    Ok(Address::Redis(Box::new(RedisAddress { topology, endpoints, login, database: database.into(), tls, sentinel_tls })))
}

/// Whether connections are encrypted, and the kind of the address.
fn parse_scheme(scheme: &str) -> Result<(bool, Kind), String> {
    let known = match scheme.split_once('+').unwrap_or((scheme, "")) {
        ("redis" | "valkey", kind) => Some((false, kind)),
        ("rediss" | "valkeys", kind) => Some((true, kind)),
        ("unix", "") => Some((false, "unix")),
        _ => None,
    };
    match known {
        Some((encrypted, "")) => Ok((encrypted, Kind::Server)),
        Some((encrypted, "sentinel")) => Ok((encrypted, Kind::Sentinel)),
        Some((encrypted, "cluster")) => Ok((encrypted, Kind::Cluster)),
        Some((false, "unix" | "socket")) => Ok((false, Kind::Socket)),
        Some((true, "unix" | "socket")) => Err("is a Unix socket, which cannot be encrypted: use unix://".into()),
        _ => Err(match scheme {
            "redis-sentinel" | "rediss-sentinel" => {
                "has the scheme of another client: write redis+sentinel://host,host/mymaster".into()
            }
            "redis-socket" => "has the scheme of another client: write unix:///path".into(),
            "tcp" | "tls" | "ssl" => format!("has the unknown scheme {scheme:?}: write redis://, or rediss:// for TLS"),
            _ => format!("has the unknown scheme {scheme:?}: the known schemes are {SCHEMES}"),
        }),
    }
}

fn parse_login(text: &str) -> Result<Login, String> {
    // The password of a user can be given separately.
    let (user, password) = text.split_once(':').map_or((text, None), |(user, password)| (user, Some(password)));
    let user = decode(user)?;
    Ok(Login { user: (!user.is_empty()).then_some(user), password: password.map(decode).transpose()? })
}

/// Combines the credentials before the host with those after the `?`.
fn merge(before: Login, after: Login) -> Result<Login, String> {
    if before.user.is_some() && after.user.is_some() || before.password.is_some() && after.password.is_some() {
        return Err("has credentials before the host and after the `?`: keep one of them".into());
    }
    Ok(Login { user: before.user.or(after.user), password: before.password.or(after.password) })
}

fn parse_database(text: &str) -> Result<u32, String> {
    text.parse().map_err(|_| format!("has the database {text:?}: give its number, 0 to 15 unless the server has more"))
}

fn parse_endpoints(hosts: &str, default_port: u16) -> Result<Vec<Endpoint>, String> {
    hosts.split(',').map(|host| parse_endpoint(host, default_port)).collect()
}

fn parse_endpoint(text: &str, default_port: u16) -> Result<Endpoint, String> {
    let (host, port) = match text.strip_prefix('[') {
        Some(rest) => {
            let (host, rest) = rest.split_once(']').ok_or_else(|| format!("has no `]` in the host {text:?}: add it"))?;
            (host, rest.strip_prefix(':'))
        }
        None if text.starts_with("::") => {
            return Err("has an IPv6 address without brackets: write it as in redis://[::1]:6379".into());
        }
        None => text.split_once(':').map_or((text, None), |(host, port)| (host, Some(port))),
    };
    if host.is_empty() {
        return Err("names no host: write one, as in redis://localhost:6379".into());
    }
    let port = match port {
        None => default_port,
        Some(port) => match port.parse() {
            Ok(port) if port > 0 => port,
            _ => return Err(format!("has the port {port:?}: give a number from 1 to 65535, and an IPv6 address in brackets")),
        },
    };
    let host = decode(host)?;
    if host.starts_with('/') {
        return Err("has a path in place of a host: for a Unix socket write unix:///path".into());
    }
    Ok(Endpoint { host, port })
}

pub(super) fn decode(text: &str) -> Result<String, String> {
    let text = percent_decode_str(text)
        .decode_utf8()
        .map_err(|_| "has a percent-encoded part that is not UTF-8: encode the UTF-8 text")?;
    Ok(text.into_owned())
}

/// The text of an address, valid or not, without anything that may be a password.
pub(super) fn without_secrets(text: &str) -> String {
    let text = text.trim();
    let (text, more) = text.split_at(text.find(['?', '#']).unwrap_or(text.len()));
    let (scheme, rest) = text.split_once("//").unwrap_or(("", text));
    if more.contains('@') {
        return format!("{scheme}//…");
    }
    let Some((login, hosts)) = rest.rsplit_once('@') else {
        return text.to_owned();
    };
    match login.split_once(':') {
        Some((user, _)) if !user.is_empty() => format!("{scheme}//{user}@{hosts}"),
        _ => format!("{scheme}//{hosts}"),
    }
}
