//! Tells handlers the address and the scheme of the client. Only a trusted proxy can say what these are.

use std::net::{IpAddr, SocketAddr};

use bellwether::config::TrustedProxy;
use http::uri::Scheme;
use http::{HeaderMap, HeaderName, HeaderValue, Request};

const FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
const PROTO: HeaderName = HeaderName::from_static("x-forwarded-proto");

/// The other end of a connection.
pub(super) struct Peer {
    address: SocketAddr,
    /// Its address as a header, which is the same for all its requests.
    header: HeaderValue,
}

impl Peer {
    pub(super) fn new(address: SocketAddr) -> Self {
        Self { address, header: as_header(address.ip()) }
    }

    /// Gives a request exactly one address and one scheme, which no client has chosen. Returns the client, with the port 0 if that
    /// is not known.
    pub(super) fn mark<B>(&self, request: &mut Request<B>, trusted: &[TrustedProxy]) -> SocketAddr {
        let headers = request.headers_mut();
        let (client, is_https) = if is_trusted(self.address.ip(), trusted) {
            (
                client_behind(headers, trusted),
                listed(headers, &PROTO).next_back().is_some_and(|last| last.eq_ignore_ascii_case("https")),
            )
        } else {
            let claimed: Vec<_> = headers.keys().filter(|name| is_forwarded(name)).cloned().collect();
            for name in claimed {
                headers.remove(name);
            }
            (None, false)
        };
        // These fail only for a head with 32,768 headers, and the server accepts far fewer.
        let _ = headers.try_insert(FOR, client.map_or_else(|| self.header.clone(), as_header));
        let _ = headers.try_insert(PROTO, HeaderValue::from_static(if is_https { "https" } else { "http" }));
        // A client can write any scheme into its URI.
        if is_https || request.uri().scheme().is_some_and(|named| *named != Scheme::HTTP) {
            request.extensions_mut().insert(if is_https { Scheme::HTTPS } else { Scheme::HTTP });
        }
        client.map_or(self.address, |client| SocketAddr::new(client, 0))
    }
}

/// Each proxy appends the address of its peer. So the last one that is not trusted is the client, and all before it are its own claims.
fn client_behind(headers: &HeaderMap, trusted: &[TrustedProxy]) -> Option<IpAddr> {
    let parse = |text: &str| text.parse().ok().or_else(|| Some(text.parse::<SocketAddr>().ok()?.ip()));
    let mut client = None;
    for address in listed(headers, &FOR).rev().map_while(parse) {
        client = Some(address);
        if !is_trusted(address, trusted) {
            break;
        }
    }
    client
}

fn listed<'a>(headers: &'a HeaderMap, name: &HeaderName) -> impl DoubleEndedIterator<Item = &'a str> {
    let members = headers.get_all(name).into_iter().flat_map(|line| line.as_bytes().split(|byte| *byte == b','));
    members.map(|member| str::from_utf8(member.trim_ascii()).unwrap_or_default())
}

fn is_forwarded(name: &HeaderName) -> bool {
    // Frameworks in the tradition of CGI take `_` for `-`.
    let is_claim = |name: &str| name == "forwarded" || name == "x-real-ip" || name.starts_with("x-forwarded-");
    if name.as_str().contains('_') { is_claim(&name.as_str().replace('_', "-")) } else { is_claim(name.as_str()) }
}

fn is_trusted(address: IpAddr, trusted: &[TrustedProxy]) -> bool {
    trusted.iter().any(|proxy| proxy.contains(address))
}

fn as_header(address: IpAddr) -> HeaderValue {
    HeaderValue::try_from(address.to_canonical().to_string()).unwrap_or(HeaderValue::from_static("unknown"))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use super::*;

    /// The headers that the handler gets, and whether the scheme is `https`.
    fn marked(peer: &str, headers: &[(&str, &str)]) -> (Vec<String>, bool) {
        let trusted = ["10.0.0.0/8".parse().unwrap()];
        let request = headers.iter().fold(Request::get("https://shop/"), |request, (name, value)| request.header(*name, *value));
        let mut request = request.body(()).unwrap();
        Peer::new(peer.parse().unwrap()).mark(&mut request, &trusted);
        let mut all: Vec<_> =
            request.headers().iter().map(|(name, value)| format!("{name}: {}", value.to_str().unwrap())).collect();
        all.sort();
        (all, request.extensions().get() == Some(&Scheme::HTTPS))
    }

    #[test]
    fn forwarded_headers_of_a_client_are_replaced() {
        let claims = ["x-forwarded-for", "x_forwarded_for", "x-forwarded-proto", "x-forwarded-host", "forwarded", "x-real-ip"]
            .map(|name| (name, "https"));
        let expected = vec!["x-forwarded-for: 192.0.2.1".to_owned(), "x-forwarded-proto: http".to_owned()];
        assert_eq!(marked("[::ffff:192.0.2.1]:80", &claims), (expected, false));
    }

    #[test]
    fn forwarded_client_is_the_last_address_that_is_not_trusted() {
        for (chain, client) in [
            (&["192.0.2.9, 192.0.2.1", "10.0.0.2"][..], "192.0.2.1"),
            (&["[2001:db8::1]:443"], "2001:db8::1"),
            (&["10.0.0.3,10.0.0.2"], "10.0.0.3"),
            (&["192.0.2.9, unknown"], "10.0.0.1"),
            (&[], "10.0.0.1"),
        ] {
            let headers: Vec<_> =
                chain.iter().map(|line| ("x-forwarded-for", *line)).chain([("x-forwarded-proto", "HTTPS")]).collect();
            let expected = vec![format!("x-forwarded-for: {client}"), "x-forwarded-proto: https".to_owned()];
            assert_eq!(marked("10.0.0.1:80", &headers), (expected, true));
        }
    }
}
