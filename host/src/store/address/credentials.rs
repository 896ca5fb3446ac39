//! Credentials that are given separately from the address.

use std::error::Error as StdError;
use std::ffi::OsString;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, FutureExt};

/// A password, with its user and its lifetime.
///
/// ```
/// use std::time::Duration;
/// use bellwether::store::address::Credentials;
///
/// let token = Credentials::new("ey…").with_user("app").valid_for(Duration::from_secs(900));
/// ```
#[derive(Clone, PartialEq, Eq, derive_more::Debug)]
#[must_use]
#[debug("Credentials(user: {user:?}, valid_for: {valid_for:?})")]
pub struct Credentials {
    user: Option<String>,
    pub(in crate::store) password: String,
    pub(in crate::store) valid_for: Option<Duration>,
}

impl Credentials {
    /// A password, unencoded.
    pub fn new(password: impl Into<String>) -> Self {
        Self { user: None, password: password.into(), valid_for: None }
    }

    /// Sets the user. By default it is the user in the address, that of [`StoreBuilder::user`](crate::store::StoreBuilder::user), or Redis's
    /// user `default`.
    pub fn with_user(self, user: impl Into<String>) -> Self {
        Self { user: Some(user.into()), ..self }
    }

    /// Sets how long the server accepts these credentials, from now on. Connections that stay open longer log in again before that.
    pub fn valid_for(self, time: Duration) -> Self {
        Self { valid_for: Some(time), ..self }
    }

    /// The user, if one was given.
    #[must_use]
    pub fn user(&self) -> Option<&str> {
        self.user.as_deref()
    }
}

/// A source of credentials. It is read at each login, so a password can change while a program runs.
///
/// A store logs in once per connection: to a server, to each node of a cluster, and to Sentinels. Reading the credentials counts towards the
/// store's `connect_timeout`. A slower source is still read to its end, for the next attempt. While it is slow or fails, logins try its
/// last answer.
///
/// ```
/// use std::time::Duration;
/// use bellwether::store::StoreBuilder;
/// use bellwether::store::address::{Credentials, CredentialsProvider};
///
/// # async fn token() -> std::io::Result<String> { Ok(String::new()) }
/// let cloud = CredentialsProvider::from_fn(|| async {
///     let token = token().await?;
///     Ok::<_, std::io::Error>(Credentials::new(token).with_user("app").valid_for(Duration::from_secs(3600)))
/// });
/// let store = StoreBuilder::new("rediss://cache.example.com").credentials(cloud);
/// ```
#[derive(Clone, Debug)]
#[must_use]
#[cfg_attr(not(feature = "redis"), allow(dead_code, reason = "nobody else logs in"))]
pub struct CredentialsProvider(pub(in crate::store) Source);

/// The kinds of sources.
#[derive(Clone, derive_more::Debug)]
#[cfg_attr(not(feature = "redis"), allow(dead_code, reason = "nobody else logs in"))]
pub(in crate::store) enum Source {
    Fixed(Credentials),
    File(PathBuf),
    /// The arguments may contain a secret.
    #[debug("Command({:?})", _0.first())]
    Command(Vec<OsString>),
    Function(#[debug(skip)] Function),
}

pub(in crate::store) type Function =
    Arc<dyn Fn() -> BoxFuture<'static, Result<Credentials, Box<dyn StdError + Send + Sync>>> + Send + Sync>;

impl CredentialsProvider {
    /// The password in a file, which is read at each login. Newlines at its end are ignored.
    pub fn password_file(path: impl Into<PathBuf>) -> Self {
        Self(Source::File(path.into()))
    }

    /// The password that a program prints. The program runs at each login, without a shell; its name is the first word. A newline at the end
    /// of its output is ignored. If it fails, the error contains the last line of its standard error.
    pub fn password_command<W: Into<OsString>>(words: impl IntoIterator<Item = W>) -> Self {
        Self(Source::Command(words.into_iter().map(Into::into).collect()))
    }

    /// The result of a function, for example the short-lived token of a cloud service. While it fails and its last answer is no longer
    /// valid, the store counts as unreachable. The store's errors contain the text of the function's errors, so that text
    /// must not contain a secret.
    pub fn from_fn<F, G, E>(function: F) -> Self
    where
        F: Fn() -> G + Send + Sync + 'static,
        G: Future<Output = Result<Credentials, E>> + Send + 'static,
        E: Into<Box<dyn StdError + Send + Sync>>,
    {
        Self(Source::Function(Arc::new(move || {
            let credentials = function();
            async move { credentials.await.map_err(Into::into) }.boxed()
        })))
    }
}

impl From<Credentials> for CredentialsProvider {
    fn from(credentials: Credentials) -> Self {
        Self(Source::Fixed(credentials))
    }
}

/// The password in a text, without the newline and the blank lines with which editors and programs end it.
#[must_use]
pub fn password_of(text: &str) -> &str {
    // Spaces at the end of its own line can belong to a password.
    let last = text.trim_ascii_end().len();
    let end = text.match_indices(['\r', '\n']).find(|(at, _)| *at >= last);
    end.and_then(|(at, _)| text.get(..at)).unwrap_or(text)
}

/// The password in a file. An error continues a sentence about the file.
#[cfg(any(feature = "redis", feature = "component"))]
pub(crate) fn read_password(path: &std::path::Path) -> Result<String, String> {
    decode_password(&crate::files::limited_read::text_file(path).map_err(|why| format!("cannot be read: {why}"))?)
}

/// The same for what a program has printed.
#[cfg(any(feature = "redis", feature = "component"))]
pub(crate) fn decode_password(bytes: &[u8]) -> Result<String, String> {
    Ok(password_of(&crate::files::text::decode(bytes).map_err(|_| "is not UTF-8")?).to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn password_keeps_its_spaces_and_loses_blank_lines() {
        for end in ["", "\n", "\r\n", "\n\n", "\r\n\r\n", "\n \t\n", "\n "] {
            assert_eq!(password_of(&format!(" a\nb {end}")), " a\nb ");
        }
    }
}
