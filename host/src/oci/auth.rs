//! Answers the challenges of a registry, with a password or with a token from the host that the registry names.

use std::time::Duration;

use http::header::{AUTHORIZATION, CONTENT_TYPE, WWW_AUTHENTICATE};
use http::{HeaderMap, HeaderValue, Method};
use http_auth::ChallengeParser;
use serde_json::Value;
use url::Url;

use super::client::Request;
use super::transport::{self, Transport};
use super::{Login, Registry, faults};
use crate::error::RegistryFault;
use crate::units::show_time;
use crate::util::blocking::blocking;

/// The most bytes of the answer that has a token.
const MAX_ANSWER: u64 = 1 << 20;

/// How a registry asks for a login.
pub(super) enum Challenge {
    Basic,
    Bearer(TokenRequest),
}

/// What a challenge leaves out is empty.
pub(super) struct TokenRequest {
    realm: String,
    service: String,
    scopes: String,
}

impl Challenge {
    /// A token is preferred, because it can be had without credentials.
    pub(super) fn of(headers: &HeaderMap) -> Option<Self> {
        let mut found = None;
        for header in headers.get_all(WWW_AUTHENTICATE) {
            let text = String::from_utf8_lossy(header.as_bytes());
            // The parser refuses some realms that people write, and this scheme needs none.
            if text.split(',').filter_map(|part| part.split_whitespace().next()).any(|word| word.eq_ignore_ascii_case("basic")) {
                found = Some(Self::Basic);
            }
            let bearer = ChallengeParser::new(&text).map_while(Result::ok).find(|it| it.scheme.eq_ignore_ascii_case("bearer"));
            if let Some(bearer) = bearer {
                let [realm, service, scopes] = ["realm", "service", "scope"].map(|wanted| {
                    let parameter = bearer.params.iter().find(|(name, _)| name.eq_ignore_ascii_case(wanted));
                    parameter.map_or_default(|(_, value)| value.to_unescaped())
                });
                return Some(Self::Bearer(TokenRequest { realm, service, scopes }));
            }
        }
        found
    }
}

pub(super) enum Credentials {
    /// They are read at the first challenge, because a helper program can be slow, or ask its user.
    Unread,
    Missing,
    Unreadable(String),
    Found(Login),
}

enum Answer {
    Password(Login),
    Token(String),
}

/// The login of one transfer.
pub(super) struct Auth {
    registry: Registry,
    /// All that the transfer needs, so that one token is enough.
    scope: String,
    read_time: Duration,
    pub(super) credentials: Credentials,
    answer: Option<Answer>,
}

impl Auth {
    pub(super) fn new(registry: Registry, scope: String, transfer_time: Duration) -> Self {
        // It ends before the transfer does, so that the error can name the credentials.
        let read_time = transfer_time / 10 * 9;
        Self { registry, scope, read_time, credentials: Credentials::Unread, answer: None }
    }

    pub(super) fn was_challenged(&self) -> bool {
        !matches!(self.credentials, Credentials::Unread)
    }

    /// Adds the answer to the latest challenge. The request has to be one for the registry itself.
    pub(super) fn authorize(&self, request: Request) -> Request {
        match &self.answer {
            Some(Answer::Password(login)) => request.basic_auth(&login.user, &login.password),
            Some(Answer::Token(token)) => request.header(AUTHORIZATION, format!("Bearer {token}")),
            None => request,
        }
    }

    /// Prepares the answer for the following requests.
    pub(super) async fn answer(&mut self, challenge: Challenge, transport: &Transport) -> Result<(), RegistryFault> {
        if !self.was_challenged() {
            self.credentials = self.read_credentials().await?;
        }
        let login = if let Credentials::Found(login) = &self.credentials { login.clone() } else { Login::default() };
        self.answer = Some(match challenge {
            Challenge::Basic if login.has_password() => Answer::Password(login),
            Challenge::Basic => return Err(RegistryFault::Refused(format!("it asks for a password; {}", self.describe()))),
            Challenge::Bearer(_) if is_token(&login.registry_token) => Answer::Token(login.registry_token),
            Challenge::Bearer(wanted) => Answer::Token(self.get_token(&wanted, &login, transport).await?),
        });
        if let Credentials::Unreadable(why) = &self.credentials {
            // Public components need none.
            tracing::warn!("the transfer goes on without credentials, which cannot be read: {why}");
        }
        Ok(())
    }

    /// Which credentials the transfer has, for an error.
    pub(super) fn describe(&self) -> String {
        match &self.credentials {
            Credentials::Unread => "no credentials were sent, as it asks for neither Basic nor Bearer".to_owned(),
            Credentials::Missing => "there are no credentials for it".to_owned(),
            Credentials::Unreadable(why) => format!("the credentials cannot be read: {why}"),
            Credentials::Found(login) if !login.registry_token.is_empty() => "the login is a registry token".to_owned(),
            Credentials::Found(login) if !login.identity_token.is_empty() => "the login is an identity token".to_owned(),
            // Some registries take a secret as the user's name, so the name is left out.
            Credentials::Found(_) => "the user or the password is wrong, or the user lacks the right".to_owned(),
        }
    }

    async fn read_credentials(&self) -> Result<Credentials, RegistryFault> {
        let registry = self.registry.clone();
        match tokio::time::timeout(self.read_time, blocking(move || registry.read_login())).await {
            Ok(Ok(login)) => Ok(login.map_or(Credentials::Missing, Credentials::Found)),
            Ok(Err(why)) => Ok(Credentials::Unreadable(why.to_string())),
            Err(_) => {
                let time = show_time(self.read_time);
                Err(RegistryFault::Unreachable(format!("the helper or file with its credentials has not answered in {time}")))
            }
        }
    }

    /// No error repeats the body of the answer, which can contain a secret.
    async fn get_token(&self, wanted: &TokenRequest, login: &Login, transport: &Transport) -> Result<String, RegistryFault> {
        let response = transport.send(self.token_request(wanted, login)?).await.map_err(|fault| match fault {
            RegistryFault::Unreachable(why) => RegistryFault::Unreachable(format!("its host for tokens, {why}")),
            other => other,
        })?;
        let (status, host) = (response.status, format!("its host for tokens, {},", faults::host(&response.url)));
        let text = format!("{host} answers with the status {status}");
        match status.as_u16() {
            200..300 => {}
            // OAuth 2 refuses an expired identity token with 400.
            400 | 401 | 403 => return Err(RegistryFault::Refused(format!("{text}; {}", self.describe()))),
            _ if faults::is_busy(status) => return Err(RegistryFault::Unreachable(text)),
            _ => return Err(faults::misbehaves(text)),
        }
        let answer = transport::read(response, MAX_ANSWER, drop).await?.unwrap_or_default();
        let answer: Value = serde_json::from_slice(&answer).unwrap_or_default();
        let token = ["token", "access_token"].into_iter().filter_map(|name| answer.get(name)?.as_str()).find(|it| is_token(it));
        token.map(str::to_owned).ok_or_else(|| faults::misbehaves(format!("{host} sends no valid token")))
    }

    fn token_request(&self, wanted: &TokenRequest, login: &Login) -> Result<Request, RegistryFault> {
        let mut url = Url::parse(&wanted.realm).map_err(|_| faults::misbehaves("its challenge names no host for tokens"))?;
        let mut scopes = vec![self.scope.as_str()];
        scopes.extend(wanted.scopes.split_whitespace().filter(|scope| !covers(&self.scope, scope)));
        let service = (!wanted.service.is_empty()).then_some(("service", &wanted.service));
        if login.identity_token.is_empty() {
            url.query_pairs_mut().extend_pairs(scopes.iter().map(|scope| ("scope", scope))).extend_pairs(service);
            let request = Request::new(Method::GET, url);
            return Ok(if login.has_password() { request.basic_auth(&login.user, &login.password) } else { request });
        }
        // A form has the encoding of a query.
        let mut form = url.clone();
        form.query_pairs_mut().clear().extend_pairs(service).extend_pairs([
            ("grant_type", "refresh_token"),
            ("refresh_token", &login.identity_token),
            ("client_id", "bellwether"),
            ("scope", &scopes.join(" ")),
        ]);
        let request = Request::new(Method::POST, url).header(CONTENT_TYPE, "application/x-www-form-urlencoded");
        Ok(Request { body: form.query().unwrap_or_default().to_owned().into(), has_secret_body: true, ..request })
    }
}

fn is_token(text: &str) -> bool {
    !text.is_empty() && HeaderValue::from_str(text).is_ok()
}

/// Whether a scope, such as `repository:shop:pull,push`, includes another one.
fn covers(scope: &str, other: &str) -> bool {
    scope.rsplit_once(':').zip(other.rsplit_once(':')).is_some_and(|((resource, actions), (other_resource, wanted))| {
        resource == other_resource && wanted.split(',').all(|wanted| actions.split(',').any(|action| action == wanted))
    })
}
