//! Labels of lock holders, for display.

use std::process;
use std::sync::{Arc, LazyLock};

use gethostname::gethostname;

use super::check_length;
use crate::error::{Error, Invalid};

/// The longest label of a holder, in bytes.
const MAX_HOLDER: usize = 64;

/// The visible label of a process that holds locks. The token itself stays secret. By default the label is `<hostname>:<pid>`, or only the
/// pid if the host's name is unknown.
#[derive(Debug, Clone, PartialEq, Eq, Hash, derive_more::Display)]
#[display("{_0}")]
pub struct Holder(Arc<str>);

impl Holder {
    /// Checks a label: 1 to 64 printable ASCII characters, without spaces and `@`.
    ///
    /// # Errors
    /// [`Invalid::Empty`], [`Invalid::Holder`], [`Limit::Size`](crate::error::Limit::Size).
    pub fn new(label: &str) -> Result<Self, Error> {
        check_length("holder label", label, MAX_HOLDER)?;
        match label.chars().find(|&c| !fits(c)) {
            Some(character) => Err(Invalid::Holder { label: label.to_owned(), character }.into()),
            None => Ok(Self(label.into())),
        }
    }

    /// The label as text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl Default for Holder {
    fn default() -> Self {
        static THIS: LazyLock<Holder> = LazyLock::new(|| Holder(named(&gethostname().to_string_lossy(), process::id()).into()));
        THIS.clone()
    }
}

/// Whether a label may contain this character. Scripts treat tokens as single words, in which the label follows the `@`.
fn fits(c: char) -> bool {
    c.is_ascii_graphic() && c != '@'
}

fn named(host: &str, pid: u32) -> String {
    let pid = pid.to_string();
    // The host's name is shortened rather than the pid, without which it identifies nothing.
    let host: String = host.chars().map(|c| if fits(c) { c } else { '-' }).take(MAX_HOLDER - 1 - pid.len()).collect();
    if host.is_empty() { pid } else { format!("{host}:{pid}") }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use super::*;

    #[test]
    fn holder_labels_are_short_single_words() {
        for label in ["a", "web-1:17", "!#$%", &"n".repeat(MAX_HOLDER)] {
            assert_eq!(Holder::new(label).unwrap().as_str(), label);
        }
        assert!(matches!(Holder::new(""), Err(Error::Invalid(Invalid::Empty { .. }))));
        for label in ["a b", "a@b", "a\nb", "é", "\u{7f}"] {
            assert!(matches!(Holder::new(label), Err(Error::Invalid(Invalid::Holder { .. }))), "{label:?}");
        }
        assert!(matches!(Holder::new(&"n".repeat(MAX_HOLDER + 1)), Err(Error::Limit(_))));
    }

    #[test]
    fn default_label_is_valid_for_any_host_name() {
        assert_eq!(named("web-1.example", 17), "web-1.example:17");
        assert_eq!(named("", 17), "17");
        assert_eq!(named("Büro von@A", 17), "B-ro-von-A:17");
        let long = named(&"n".repeat(300), u32::MAX);
        assert!(long.len() == MAX_HOLDER && long.ends_with(":4294967295"), "{long}");
        let this = Holder::default();
        assert!(this.as_str().ends_with(&process::id().to_string()));
        assert_eq!(Holder::new(this.as_str()).unwrap(), this);
    }
}
