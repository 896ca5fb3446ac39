//! The backend that answers the imports of a served plugin.

use std::path::{Path, PathBuf};

use super::file::GuestValue;
use super::token;

/// The setting `imports` of a guest.
#[derive(Clone, PartialEq, Eq, derive_more::Debug)]
#[debug("ImportsConfig({authority:?})")] // The token is a secret.
pub struct ImportsConfig {
    /// `None` for a backend that is reached by TCP.
    pub socket: Option<PathBuf>,
    /// The host with its port.
    pub authority: String,
    /// The path before the names of the functions. It ends with a slash.
    pub path: String,
    /// An error continues a sentence about the setting.
    pub token: Result<Option<String>, String>,
}

impl ImportsConfig {
    /// The same from the command line.
    ///
    /// # Errors
    /// A clause about the address.
    pub fn new(url: &str, token_file: Option<&Path>) -> Result<Self, &'static str> {
        Self::of(url, token_file.map(|file| GuestValue::File { file: file.to_owned() }).as_ref(), Path::new(""))
    }

    pub(super) fn of(url: &str, token: Option<&GuestValue>, base: &Path) -> Result<Self, &'static str> {
        let token = token.map(|secret| token::lines(secret, base).map(|mut tokens| tokens.swap_remove(0))).transpose();
        if let Some(path) = url.strip_prefix("unix:").filter(|path| !path.is_empty()) {
            return Ok(Self { socket: Some(base.join(path)), authority: "localhost".to_owned(), path: "/".to_owned(), token });
        }
        let url = url.parse::<http::Uri>().ok().filter(|url| url.scheme_str() == Some("http") && url.query().is_none());
        match url.as_ref().and_then(|url| Some((url.authority()?.as_str(), url.path().trim_end_matches('/')))) {
            Some((authority, path)) if !authority.contains('@') => {
                Ok(Self { socket: None, authority: authority.to_owned(), path: format!("{path}/"), token })
            }
            _ => Err(
                "is no address of a backend: write \"http://127.0.0.1:9000\" or \"unix:PATH\", without TLS, a user or a query",
            ),
        }
    }
}
