//! The user and password of each login. The password may change between logins.

use std::fmt;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::stream::{self, Stream, StreamExt};
use redis::RedisResult;
use redis::auth::{BasicAuth, StreamingCredentialsProvider};

use super::credentials::{CredentialsSource, read};
use super::request_error::RequestError;
use crate::error::{Error, Invalid};
use crate::store::address::{Credentials, CredentialsProvider, Login, Source};
use crate::util::lock;

/// The login for servers of one kind.
#[derive(Debug, Clone)]
pub(super) struct Authenticator {
    login: Login,
    source: Option<Arc<CredentialsSource>>,
}

impl Authenticator {
    /// Uses the login of an address, or the provider if the address has no password.
    pub(super) fn new(login: &Login, user: Option<&str>, provider: Option<&CredentialsProvider>) -> Self {
        let user = login.user.clone().or_else(|| user.map(str::to_owned));
        // An address that was built from parts has an empty password if there was none.
        let is_whole = login.password.as_ref().is_some_and(|password| !password.is_empty());
        match provider {
            Some(provider) if !is_whole => {
                Self { login: Login { user, password: None }, source: Some(CredentialsSource::new(provider)) }
            }
            _ => Self { login: Login { user, password: login.password.clone() }, source: None },
        }
    }

    /// Checks that the source of the password exists, as far as possible without asking it.
    ///
    /// # Errors
    /// [`Invalid::Config`] for a file that cannot be read or has no password in it.
    pub(super) fn check(&self) -> Result<(), Error> {
        let Some(Source::File(path)) = self.source.as_deref().map(CredentialsSource::kind) else { return Ok(()) };
        match read(path) {
            Ok(_) => Ok(()),
            Err(why) => Err(Invalid::Config { what: format!("the password file {}", path.display()), why }.into()),
        }
    }

    /// The user and password for a login now, and how long they are valid.
    pub(super) async fn login(&self, to: &(dyn fmt::Display + Sync)) -> Result<(Login, Option<Duration>), RequestError> {
        let Some(source) = &self.source else { return Ok((self.login.clone(), None)) };
        match source.fresh().await {
            Ok(credentials) => Ok(self.login_with(&credentials)),
            Err(RequestError::Refused(why)) => Err(RequestError::Refused(format!("{to}: {why}"))),
            Err(why) => Err(RequestError::Unreachable(format!("{to}: {why}"))),
        }
    }

    /// The same from the source's last answer, unless that has expired.
    pub(super) fn last_login(&self) -> Option<(Login, Option<Duration>)> {
        Some(self.login_with(&self.source.as_ref()?.last()?))
    }

    /// Says so if a login waits for the source.
    pub(super) fn delay(&self) -> Option<String> {
        self.source.as_ref()?.delay()
    }

    fn login_with(&self, credentials: &Credentials) -> (Login, Option<Duration>) {
        let user = credentials.user().map(str::to_owned).or_else(|| self.login.user.clone());
        (Login { user, password: Some(credentials.password.clone()) }, credentials.valid_for)
    }
}

/// How long the renewal of a login waits at least for one answer of the source.
const SLOW_SOURCE: Duration = Duration::from_secs(10);

/// Renews the login of an open connection before its credentials expire.
pub(super) struct Renewals {
    authenticator: Authenticator,
    server: String,
    lifetime: Duration,
    first: Mutex<Option<BasicAuth>>,
}

impl Renewals {
    pub(super) fn new(authenticator: &Authenticator, server: &dyn fmt::Display, login: &Login, lifetime: Duration) -> Self {
        Self { authenticator: authenticator.clone(), server: server.to_string(), lifetime, first: Mutex::new(Some(basic(login))) }
    }
}

impl StreamingCredentialsProvider for Renewals {
    /// The driver subscribes twice: first for the login itself, of which it uses the first credentials, and then for renewals.
    fn subscribe(&self) -> Pin<Box<dyn Stream<Item = RedisResult<BasicAuth>> + Send + 'static>> {
        if let Some(first) = lock(&self.first).take() {
            return stream::iter([Ok(first)]).boxed();
        }
        let state = (self.authenticator.clone(), self.server.clone(), Some(self.lifetime));
        stream::unfold(state, |(authenticator, server, lifetime)| async move {
            let Some(lifetime) = lifetime else { return std::future::pending().await };
            let mut pause = renew_after(lifetime);
            loop {
                tokio::time::sleep(pause).await;
                // A source that hangs is asked again while the old credentials last.
                match tokio::time::timeout((lifetime / 20).max(SLOW_SOURCE), authenticator.login(&server)).await {
                    Ok(Ok((login, lifetime))) => return Some((Ok(basic(&login)), (authenticator, server, lifetime))),
                    Ok(Err(fault)) => tracing::warn!(server, ?fault, "no new credentials for an open connection: trying again"),
                    Err(_) => tracing::warn!(server, "the source of credentials does not answer: trying again"),
                }
                pause = retry_after(lifetime);
            }
        })
        .boxed()
    }
}

fn basic(login: &Login) -> BasicAuth {
    let user = login.user.clone().unwrap_or_else(|| "default".into());
    BasicAuth::new(user, login.password.clone().unwrap_or_default())
}

/// When to renew the login: early enough for several attempts, but not all the time if credentials expire at once.
fn renew_after(lifetime: Duration) -> Duration {
    (lifetime / 5 * 4).max(Duration::from_millis(500))
}

fn retry_after(lifetime: Duration) -> Duration {
    (lifetime / 50).clamp(Duration::from_millis(100), Duration::from_secs(30))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};

    use super::*;

    fn login(user: &str, password: &str) -> Login {
        let given = |text: &str| (!text.is_empty()).then(|| text.to_owned());
        Login { user: given(user), password: given(password) }
    }

    #[tokio::test]
    async fn password_of_the_address_takes_precedence() {
        let apart = CredentialsProvider::from(Credentials::new("apart"));
        for (address, user, meant) in [
            (login("a", "own"), Some("b"), login("a", "own")),
            (login("", "own"), Some("b"), login("b", "own")),
            (login("a", ""), Some("b"), login("a", "apart")),
            (login("", ""), Some("b"), login("b", "apart")),
            (Login { user: None, password: Some(String::new()) }, None, login("", "apart")),
        ] {
            assert_eq!(Authenticator::new(&address, user, Some(&apart)).login(&"").await.unwrap().0, meant);
        }
        let named = Credentials::new("apart").with_user("c").into();
        assert_eq!(Authenticator::new(&login("a", ""), None, Some(&named)).login(&"").await.unwrap().0, login("c", "apart"));
        assert_eq!(Authenticator::new(&Login::default(), None, None).login(&"").await.unwrap().0, Login::default());
    }

    #[cfg(unix)]
    #[tokio::test]
    async fn password_command_output_is_the_password() {
        let run = async |words: &[&str]| {
            let command = CredentialsProvider::password_command(words.iter().copied());
            Authenticator::new(&Login::default(), None, Some(&command)).login(&"host").await
        };
        assert_eq!(
            run(&["printf", "%s\\n", "a b%41\n"]).await.unwrap().0.password.unwrap(),
            "a b%41",
            "a blank last line is not part of it"
        );
        for (words, why) in [
            (&["false"][..], "\"false\" failed (exit status: 1)"),
            (&["sh", "-c", "echo first >&2; echo no such secret >&2; exit 3"], "no such secret"),
            (&["true"], "empty"),
        ] {
            let Err(RequestError::Unreachable(text)) = run(words).await else { panic!("{words:?}") };
            assert!(text.starts_with("host: ") && text.contains(why), "{text}");
        }
        for words in [&["/no/such/program"][..], &[]] {
            assert!(matches!(run(words).await, Err(RequestError::Refused(_))), "{words:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn credentials_are_renewed_before_they_end() {
        let asked = Arc::new(AtomicU32::new(0));
        let counted = asked.clone();
        let provider = CredentialsProvider::from_fn(move || {
            let turn = counted.fetch_add(1, Ordering::Relaxed);
            async move {
                // The second attempt fails, and the last credentials do not expire.
                match turn {
                    1 => Err("the cloud is down"),
                    3 => Ok(Credentials::new("3")),
                    turn => Ok(Credentials::new(turn.to_string()).valid_for(Duration::from_secs(100))),
                }
            }
        });
        let authenticator = Authenticator::new(&login("app", ""), None, Some(&provider));
        let (first, lifetime) = authenticator.login(&"").await.unwrap();
        let renewals = Renewals::new(&authenticator, &"", &first, lifetime.unwrap());
        assert_eq!(renewals.subscribe().next().await.unwrap().unwrap().password(), "0");
        let begun = tokio::time::Instant::now();
        let mut later = renewals.subscribe();
        let mut next = async || {
            let next = later.next().await.unwrap().unwrap();
            (next.username().to_owned(), next.password().to_owned(), begun.elapsed().as_secs())
        };
        assert_eq!(next().await, ("app".into(), "2".into(), 82));
        assert_eq!(next().await, ("app".into(), "3".into(), 162));
        tokio::time::timeout(Duration::from_secs(10_000), next()).await.unwrap_err();
        assert_eq!(asked.load(Ordering::Relaxed), 4);
    }
}
