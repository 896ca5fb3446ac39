//! Who may call a guest.

use std::net::IpAddr;

use bellwether::config::{BearerTokens, HttpRoute};
use bellwether::runtime::{ResponseBody, problem_response};
use http::uri::Authority;
use http::{HeaderValue, Request, Response, StatusCode, header};

use super::listener::Address;
use super::plan::PlannedGuest;
use crate::failure::{Failure, status};

/// What a route asks of its clients.
pub(super) enum Access {
    /// A handler decides by itself.
    Everybody,
    Token(BearerTokens),
    /// Its tokens cannot be read. Deleting their file may have been meant to withdraw them.
    Nobody,
    /// For a plugin without a token. A browser can reach loopback for any page that its user opens.
    NoBrowser {
        /// Whether the host has to be one that no page can own. A page could let its own name resolve to this machine.
        needs_local_host: bool,
    },
}

impl Access {
    /// Refuses a plugin that everybody could call, unless the operator allows that.
    pub(super) fn of_route(
        guest: &PlannedGuest,
        route: &HttpRoute,
        listen: &Address,
        allows_anonymous: bool,
    ) -> Result<Self, Failure> {
        let Ok(tokens) = &guest.tokens else { return Ok(Self::Nobody) };
        Ok(match (tokens, listen) {
            (Some(tokens), _) => Self::Token(tokens.clone()),
            (None, _) if !guest.is_plugin => Self::Everybody,
            (None, Address::Tcp(_)) if listen.is_local() => Self::NoBrowser { needs_local_host: !route.has_host() },
            (None, Address::Tcp(address)) if !allows_anonymous => {
                let why = format!(
                    "everybody who reaches {address} could call the plugin {}: give it a token with --token-file or the guest's `token`, \
                     or allow that with --allow-anonymous or `allow_anonymous` under [http]",
                    route.guest()
                );
                return Err(Failure::new(status::CONFIG, why));
            }
            // Clients on other machines use names, and no browser reaches a Unix socket.
            (None, _) => Self::NoBrowser { needs_local_host: false },
        })
    }

    /// The response to a request that may not pass. The token of one that may is removed, so that the guest never learns it.
    pub(super) fn refusal<B>(&self, request: &mut Request<B>) -> Option<Response<ResponseBody>> {
        match self {
            Self::Everybody => None,
            Self::Nobody => {
                let why = "the tokens of this guest cannot be read; the log of the server has the cause";
                Some(problem_response(StatusCode::SERVICE_UNAVAILABLE, why))
            }
            Self::Token(tokens) => {
                let given = request.headers_mut().remove(header::AUTHORIZATION);
                // RFC 6750, section 3: a request without a token gets no error code.
                let challenge = match given.as_ref().and_then(bearer_token) {
                    Some(token) if tokens.contain(token) => return None,
                    Some(_) => r#"Bearer realm="bellwether", error="invalid_token""#,
                    None => r#"Bearer realm="bellwether""#,
                };
                let mut response = problem_response(StatusCode::UNAUTHORIZED, "send this guest's token as `Authorization: Bearer TOKEN`");
                response.headers_mut().insert(header::WWW_AUTHENTICATE, HeaderValue::from_static(challenge));
                Some(response)
            }
            Self::NoBrowser { .. } if request.headers().contains_key(header::ORIGIN) => {
                Some(problem_response(StatusCode::FORBIDDEN, "a web page cannot call a plugin that has no token"))
            }
            Self::NoBrowser { needs_local_host } => (*needs_local_host && !is_local(super::routes::host_of(request))).then(|| {
                let why = "without a token, the host has to be localhost or an IP address: give the guest a token, or its route this `host`";
                problem_response(StatusCode::FORBIDDEN, why)
            }),
        }
    }
}

fn bearer_token(header: &HeaderValue) -> Option<&[u8]> {
    let (scheme, token) = header.as_bytes().split_at_checked("Bearer ".len())?;
    scheme.eq_ignore_ascii_case(b"Bearer ").then_some(token.trim_ascii())
}

fn is_local(host: &str) -> bool {
    host.parse::<Authority>().is_ok_and(|authority| {
        let name = authority.host().trim_end_matches('.');
        name.eq_ignore_ascii_case("localhost") || name.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
    })
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use super::*;

    #[test]
    fn token_of_a_client_does_not_reach_the_guest() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "secret\n").unwrap();
        let mut request = Request::get("/").header(header::AUTHORIZATION, "bearer  secret").body(()).unwrap();
        assert!(Access::Token(BearerTokens::read(file.path()).unwrap()).refusal(&mut request).is_none());
        assert!(request.headers().is_empty());
    }
}
