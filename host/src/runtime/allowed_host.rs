//! The hosts that a policy allows, as pure rules.

use std::fmt;
use std::net::{IpAddr, Ipv6Addr};
use std::str::FromStr;

use super::public_address::is_public;
use crate::error::{Error, Invalid};

/// A host and a port to which a guest may connect by TCP. The port `*` is any port.
///
/// | form | allows |
/// | --- | --- |
/// | `10.0.0.7:*`, `[2001:db8::7]:8080` | that address |
/// | `api.example.com:443` | the addresses of that name, also inside of your network |
/// | `*.example.com:443` | the public addresses of all names below `example.com` |
/// | `*:443`, `*:*` | all public addresses: the internet, and nothing inside |
///
/// A guest connects to an address, not to a name. It may connect to the addresses that it got by looking up an allowed name, for as long as it
/// runs. So a guest can reach other names with the same address, as on a shared load balancer.
///
/// Other names cannot be looked up. A lookup tells the name servers that and when a guest asks. Under a pattern, the guest chooses
/// the name, and can send them data in it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AllowedHost {
    pub(super) host: Host,
    /// `None` for any port.
    port: Option<u16>,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) enum Host {
    Name(String),
    /// Only the public addresses of a name. That is what the name has in common with a pattern.
    PublicName(String),
    Address(IpAddr),
    /// What follows the `*`: nothing, or a dot and a name.
    Pattern(String),
}

/// The addresses at which an allowed host may be reached. The narrower one comes first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Reach {
    Public,
    Anywhere,
}

impl FromStr for AllowedHost {
    type Err = Error;

    /// Reads `HOST:PORT`.
    ///
    /// # Errors
    /// [`Invalid::Config`] for any other text. It says what to write.
    fn from_str(text: &str) -> Result<Self, Error> {
        parse(text).map_err(|why| Invalid::Config { what: format!("the allowed host {text:?}"), why: why.to_owned() }.into())
    }
}

fn parse(text: &str) -> Result<AllowedHost, &'static str> {
    const PORT: &str = "has no port: write HOST:443, or HOST:* for any port";
    if text.contains("://") || text.contains('/') {
        return Err("is a URL or a path: write only its host and port, such as api.example.com:443");
    }
    if text.parse::<Ipv6Addr>().is_ok() {
        return Err("is an IPv6 address without a port: write [ADDRESS]:443, or [ADDRESS]:* for any port");
    }
    let (host, port) = text.rsplit_once(':').ok_or(PORT)?;
    let port = match port {
        "" => return Err(PORT),
        "*" => None,
        port => match port.parse() {
            Ok(0) | Err(_) => return Err("has no valid port: write a number from 1 to 65535, or * for any port"),
            Ok(port) => Some(port),
        },
    };
    let name = |host: &str| Some(host.strip_suffix('.').unwrap_or(host).to_ascii_lowercase()).filter(|name| is_name(name));
    let host = if let Some(address) = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')) {
        let address = address.parse::<Ipv6Addr>().map_err(|_| "has no valid IPv6 address between [ and ]")?;
        Host::Address(IpAddr::from(address).to_canonical())
    } else if let Ok(address) = host.parse() {
        Host::Address(address)
    } else if host == "*" {
        Host::Pattern(String::new())
    } else if let Some(parent) = host.strip_prefix("*.").and_then(name) {
        Host::Pattern(format!(".{parent}"))
    } else if host.contains('*') {
        return Err("has no valid pattern: write *.example.com for the names below that, or * for all public hosts");
    } else if let Some(name) = name(host) {
        Host::Name(name)
    } else {
        return Err("has no valid host name: use letters, digits, `-`, `_` and `.`, and write other names in punycode (xn--…)");
    };
    Ok(AllowedHost { host, port })
}

fn is_name(host: &str) -> bool {
    let is_label = |label: &str| {
        !label.is_empty() && label.len() < 64 && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
    };
    // A last label of digits would be an unusual form of an IPv4 address, such as 10.1.
    let last = host.rsplit('.').next().unwrap_or_default();
    host.len() < 255 && host.split('.').all(is_label) && !last.bytes().all(|byte| byte.is_ascii_digit())
}

impl fmt::Display for AllowedHost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.host {
            Host::Name(name) | Host::PublicName(name) => f.write_str(name)?,
            Host::Pattern(end) => write!(f, "*{end}")?,
            Host::Address(IpAddr::V4(address)) => write!(f, "{address}")?,
            Host::Address(IpAddr::V6(address)) => write!(f, "[{address}]")?,
        }
        match self.port {
            None => f.write_str(":*"),
            Some(port) => write!(f, ":{port}"),
        }
    }
}

impl AllowedHost {
    /// What this allows of a host, which is given by name or address as in a URL.
    #[cfg(any(feature = "http", test))]
    pub(crate) fn reach(&self, host: &str) -> Option<Reach> {
        let address = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host).parse();
        let is_meant = address.map_or_else(|_| self.host.has_name(host), |address| self.host.has_address(address));
        is_meant.then(|| self.host.reach())
    }

    pub(crate) fn has_port(&self, port: u16) -> bool {
        self.port.is_none_or(|own| own == port)
    }

    /// Whether this allows all that the other one does. A pattern does not cover a name, which can have an address inside.
    pub(crate) fn covers(&self, other: &Self) -> bool {
        let covers_host = match (&self.host, &other.host) {
            (Host::Pattern(own), Host::Pattern(other)) => other.ends_with(own.as_str()),
            (own, Host::Address(other)) => own.has_address(*other),
            (own, Host::PublicName(other)) => own.has_name(other),
            (own, other) => own == other,
        };
        covers_host && (self.port.is_none() || self.port == other.port)
    }

    /// What both allow.
    pub(crate) fn intersection(&self, other: &Self) -> Option<Self> {
        let port = self.port.or(other.port);
        if port.is_some_and(|port| !other.has_port(port)) {
            return None;
        }
        let within = |outer: &Self, inner: &Self| match &inner.host {
            host if outer.covers(&Self { host: host.clone(), port }) => Some(host.clone()),
            Host::Name(name) if outer.host.has_name(name) => Some(Host::PublicName(name.clone())),
            _ => None,
        };
        within(self, other).or_else(|| within(other, self)).map(|host| Self { host, port })
    }
}

impl Host {
    pub(super) fn has_name(&self, name: &str) -> bool {
        let name = name.strip_suffix('.').unwrap_or(name);
        match self {
            Self::Name(own) | Self::PublicName(own) => own.eq_ignore_ascii_case(name),
            Self::Pattern(end) => is_name(name) && name.to_ascii_lowercase().ends_with(end.as_str()),
            Self::Address(_) => false,
        }
    }

    /// Whether this allows an address that no lookup has found.
    pub(super) fn has_address(&self, address: IpAddr) -> bool {
        match self {
            Self::Address(own) => *own == address.to_canonical(),
            Self::Pattern(end) => end.is_empty() && is_public(address),
            Self::Name(_) | Self::PublicName(_) => false,
        }
    }

    /// Strangers can often register a name under a pattern, and give it any address.
    pub(super) fn reach(&self) -> Reach {
        if matches!(self, Self::Pattern(_) | Self::PublicName(_)) { Reach::Public } else { Reach::Anywhere }
    }
}

impl Reach {
    pub(crate) fn includes(self, address: IpAddr) -> bool {
        self == Self::Anywhere || is_public(address)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[test]
    fn allowed_host_is_a_name_or_an_address_with_a_port() {
        for (text, shown) in [
            ("API.example.com:443", "api.example.com:443"),
            ("localhost:*", "localhost:*"),
            ("*.Example.com.:443", "*.example.com:443"),
            ("*:*", "*:*"),
            ("10.0.0.7:80", "10.0.0.7:80"),
            ("[2001:DB8::7]:8080", "[2001:db8::7]:8080"),
            ("[::ffff:10.0.0.7]:80", "10.0.0.7:80"),
        ] {
            assert_eq!(text.parse::<AllowedHost>().unwrap().to_string(), shown);
        }
        for (text, remedy) in [
            ("api.example.com", "HOST:443"),
            ("api.example.com:", "HOST:443"),
            ("https://api.example.com:443", "only its host and port"),
            ("api.example.com:443/v1", "only its host and port"),
            ("api.*.com:443", "write *.example.com"),
            ("*example.com:443", "write *.example.com"),
            ("*.:443", "write *.example.com"),
            ("*.0.0.1:443", "write *.example.com"),
            ("*", "HOST:443"),
            ("api.example.com:https", "from 1 to 65535"),
            ("api.example.com:0", "from 1 to 65535"),
            ("::1", "[ADDRESS]:443"),
            ("[10.0.0.7]:80", "IPv6"),
            (":443", "host name"),
            ("10.1:443", "host name"),
            ("bücher.example:443", "punycode"),
        ] {
            let why = text.parse::<AllowedHost>().unwrap_err().to_string();
            assert!(why.contains(text) && why.contains(remedy), "{why}");
        }
    }

    #[test]
    fn pattern_has_the_names_below_it_and_reaches_only_public_addresses() {
        let reach = |allowed: &str, host| allowed.parse::<AllowedHost>().unwrap().reach(host);
        for host in ["a.example.com", "A.b.Example.com."] {
            assert_eq!(reach("*.example.com:1", host), Some(Reach::Public), "{host}");
        }
        for host in
            ["example.com", ".example.com", "badexample.com", "a.example.com.test", "a/.example.com", "é.example.com", "1.1.1.1"]
        {
            assert_eq!(reach("*.example.com:1", host), None, "{host}");
        }
        for host in ["localhost", "1.1.1.1", "[2606:4700::1111]"] {
            assert_eq!(reach("*:1", host), Some(Reach::Public), "{host}");
        }
        for host in ["127.0.0.1", "[::1]", "::1", "[::ffff:10.0.0.7]", "2130706433", "127.1", "[fe80::1%25eth0]", ""] {
            assert_eq!(reach("*:1", host), None, "{host}");
        }
        assert_eq!(reach("localhost:1", "localhost"), Some(Reach::Anywhere));
        assert_eq!(reach("10.0.0.7:1", "[::ffff:10.0.0.7]"), Some(Reach::Anywhere));
    }

    #[test]
    fn pattern_overlaps_an_exact_name_and_does_not_cover_it() {
        for (one, other, covers, overlaps) in [
            ("*:*", "*.a.test:1", true, true),
            ("*:1", "*.a.test:*", false, true),
            ("*:1", "*:2", false, false),
            ("*:1", "1.1.1.1:1", true, true),
            ("*:1", "10.0.0.7:1", false, false),
            ("*.a.test:1", "*.b.a.test:1", true, true),
            ("*.a.test:1", "*.ba.test:1", false, false),
            ("*.a.test:1", "*:1", false, true),
            ("*.a.test:1", "b.a.test:1", false, true),
            ("*.a.test:1", "a.test:1", false, false),
        ] {
            let [one, other] = [one, other].map(|text| text.parse::<AllowedHost>().unwrap());
            assert_eq!(
                (one.covers(&other), one.intersection(&other).is_some(), other.intersection(&one).is_some()),
                (covers, overlaps, overlaps),
                "{one} {other}"
            );
        }
    }
}
