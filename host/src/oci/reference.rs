//! The name of a component in a registry.

use std::ffi::OsStr;
use std::fmt;
use std::net::{IpAddr, Ipv6Addr};
use std::str::FromStr;

use crate::component_info::ComponentDigest;
use crate::error::{Error, RegistryFault};

const SCHEME: &str = "oci://";

/// The longest host, and the longest name of a repository.
const MAX_NAME: usize = 255;
const MAX_TAG: usize = 128;

/// `oci://REGISTRY/NAME:TAG`, or `oci://REGISTRY/NAME@sha256:DIGEST`. Without either, the tag is `latest`.
///
/// The digest is that of the manifest, as registries show it, and not that of the component's file. A tag before it is ignored.
///
/// Parse the text that a tenant gives you into this type. As a plain text, it could also name a file of your machine.
///
/// ```
/// use bellwether::oci::Reference;
///
/// let reference: Reference = "oci://registry.example.com/shop/report:1.2".parse()?;
/// assert_eq!((reference.registry(), reference.repository()), ("registry.example.com", "shop/report"));
/// # Ok::<_, bellwether::Error>(())
/// ```
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Reference {
    pub(super) host: Host,
    repository: String,
    tag: Option<String>,
    pub(super) manifest: Option<ComponentDigest>,
}

impl Reference {
    /// Whether a text or a path is meant as a reference, even if it is malformed.
    pub fn is_meant_by(text: impl AsRef<OsStr>) -> bool {
        text.as_ref().as_encoded_bytes().starts_with(SCHEME.as_bytes())
    }

    /// The registry's host, with its port if it has one.
    #[must_use]
    pub fn registry(&self) -> &str {
        self.host.as_str()
    }

    /// The name within the registry, such as `shop/report`.
    #[must_use]
    pub fn repository(&self) -> &str {
        &self.repository
    }

    /// The last part of the repository, such as `report`.
    #[must_use]
    pub fn name(&self) -> &str {
        self.repository.rsplit('/').next().unwrap_or_default()
    }

    /// Whether it has a digest, and so names the same component for ever.
    #[must_use]
    pub fn is_pinned(&self) -> bool {
        self.manifest.is_some()
    }

    fn parse(text: &str) -> Result<Self, &'static str> {
        let rest = text.strip_prefix(SCHEME).ok_or("does not begin with oci://")?;
        let (host, rest) = rest.split_once('/').ok_or("has no name after its registry")?;
        let host = Host::parse(host).ok_or("does not begin with a host and an optional port")?;
        let (rest, digest) = rest.split_once('@').map_or((rest, None), |(rest, digest)| (rest, Some(digest)));
        let (repository, tag) = rest.split_once(':').map_or((rest, None), |(name, tag)| (name, Some(tag)));
        if repository.len() > MAX_NAME || !repository.split('/').all(is_part_of_name) {
            return Err("has a name that is not words of a-z and 0-9 with `.`, `_`, `-` or `/` between them");
        }
        if !tag.is_none_or(is_tag) {
            return Err("has a tag that is not up to 128 letters, digits, `_`, `.` and `-`");
        }
        let manifest = digest.map(|digest| parse_digest(digest).ok_or("has a digest that is not sha256: and 64 digits"));
        Ok(Self { host, repository: repository.to_owned(), tag: tag.map(str::to_owned), manifest: manifest.transpose()? })
    }
}

#[cfg(feature = "oci")]
impl Reference {
    pub(super) fn tag(&self) -> &str {
        self.tag.as_deref().unwrap_or("latest")
    }

    pub(super) fn pinned_to(&self, manifest: ComponentDigest) -> Self {
        Self { tag: None, manifest: Some(manifest), ..self.clone() }
    }

    pub(super) fn error(&self, why: RegistryFault) -> Error {
        why.of(self.registry(), self.to_string())
    }
}

/// Reads a digest as registries write it.
pub(super) fn parse_digest(text: &str) -> Option<ComponentDigest> {
    ComponentDigest::from_hex(text.strip_prefix("sha256:")?)
}

fn is_part_of_name(part: &str) -> bool {
    let is_letter = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    let is_separator = |between: &str| matches!(between, "." | "_" | "__") || between.bytes().all(|byte| byte == b'-');
    part.starts_with(is_letter) && part.ends_with(is_letter) && part.split(is_letter).all(is_separator)
}

fn is_tag(tag: &str) -> bool {
    let is_word = |c: char| c.is_ascii_alphanumeric() || c == '_';
    tag.len() <= MAX_TAG && tag.starts_with(is_word) && tag.chars().all(|c| is_word(c) || c == '.' || c == '-')
}

impl FromStr for Reference {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        Self::parse(text).map_err(|why| {
            // An `@` that no digest follows can end a password.
            let after_login = text
                .rmatch_indices('@')
                .filter_map(|(at, _)| text.get(at..))
                .find(|rest| !rest.starts_with("@sha256:") || rest.contains('/'));
            let shown = after_login.map_or_else(|| text.to_owned(), |rest| format!("{SCHEME}…{rest}"));
            RegistryFault::Malformed(why).of("", shown)
        })
    }
}

impl fmt::Display for Reference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{SCHEME}{}/{}", self.registry(), self.repository)?;
        self.tag.iter().try_for_each(|tag| write!(f, ":{tag}"))?;
        self.manifest.iter().try_for_each(|digest| write!(f, "@sha256:{digest}"))
    }
}

/// A name or an address in lowercase, with an optional port.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(super) struct Host(String);

impl Host {
    pub(super) fn parse(text: &str) -> Option<Self> {
        let host = Self(text.to_ascii_lowercase());
        let (name, port) = host.parts();
        let is_label =
            |label: &str| !label.is_empty() && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
        let is_name = match name.strip_prefix('[').and_then(|name| name.strip_suffix(']')) {
            Some(address) => address.parse::<Ipv6Addr>().is_ok(),
            None => name.len() <= MAX_NAME && name.split('.').all(is_label),
        };
        let is_port = |port: &str| !port.starts_with(['0', '+']) && port.parse::<u16>().is_ok();
        (is_name && port.is_none_or(is_port)).then_some(host)
    }

    pub(super) fn as_str(&self) -> &str {
        &self.0
    }

    /// The name and the port.
    fn parts(&self) -> (&str, Option<&str>) {
        self.0.rsplit_once(':').filter(|_| !self.0.ends_with(']')).map_or((&self.0, None), |(name, port)| (name, Some(port)))
    }

    pub(super) fn is_loopback(&self) -> bool {
        let (name, _) = self.parts();
        name == "localhost" || name.trim_matches(['[', ']']).parse().is_ok_and(|address: IpAddr| address.is_loopback())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[test]
    fn reference_is_shown_as_it_was_written() {
        let digest = ComponentDigest::of(b"");
        for text in [
            "oci://example.com/a".to_owned(),
            "oci://localhost:5000/a/b.c/d__e--f:V_1.2-3".to_owned(),
            format!("oci://[::1]:5000/a@sha256:{digest}"),
            format!("oci://[::1]/a:1@sha256:{digest}"),
        ] {
            assert_eq!(text.parse::<Reference>().map(|reference| reference.to_string()), Ok(text));
        }
    }

    #[test]
    fn reference_that_is_malformed_is_refused_without_its_password() {
        let rests =
            ["", "h", "h/", "/a", "h:/a", "h:0/a", "h:65536/a", "h?/a", "h/A", "h/a//b", "h/../b", "h/a..b", "h/a?b", "h/é"];
        let more = [
            "h/a:",
            "h/a:.b",
            "h/a:b/c",
            "h/a@",
            "h/a@sha256:12",
            "h/a@sha512:12",
            "me:secret@shared.example/a",
            "me:secret/@h/a",
        ];
        for rest in rests.into_iter().chain(more) {
            let why = format!("oci://{rest}").parse::<Reference>().unwrap_err();
            assert!(matches!(why.registry().map(|error| &error.why), Some(RegistryFault::Malformed(_))), "{rest}");
            assert!(!format!("{why:?}").contains("secret"), "{why}");
        }
    }

    #[test]
    fn host_is_loopback_only_by_its_address_or_as_localhost() {
        let is_loopback = |text| Host::parse(text).unwrap().is_loopback();
        assert!(["localhost", "LocalHost:1", "127.0.0.1:5000", "127.1.2.3", "[::1]", "[::1]:5000"].into_iter().all(is_loopback));
        assert!(!["localhost.example.com", "127.0.0.1.example.com", "10.0.0.1", "[::2]"].into_iter().any(is_loopback));
    }
}
