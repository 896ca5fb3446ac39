//! Any bytes in headers and entries, and any clock.

use proptest::prelude::*;

use super::super::directives::{RequestDirectives, ResponseDirectives};
use super::super::entry::{Entry, StoredResponse, write_pass, write_response, write_varies};
use super::super::freshness::{Reuse, StoredHead};
use super::super::range::Part;
use super::super::storage::{check, prepare};
use super::super::uri::{IgnoredParameters, Target, key_of_text};
use super::super::vary::{EntryAddress, Vary};
use super::super::{answer::answer, conditional};
use super::*;

/// Everything that a header value can have, mostly in the form of the headers that matter.
fn value() -> impl Strategy<Value = Vec<u8>> {
    let time = prop_oneof![
        any::<u64>().prop_map(|time| time.to_string()),
        any::<i64>().prop_map(|time| time.to_string()),
        (0..100_u8).prop_map(|time| time.to_string()),
        "[0-9]{0,40}",
        Just("Tue, 14 Nov 2023 22:13:20 GMT".to_owned()),
    ];
    let name = prop_oneof![
        Just("max-age"),
        Just("s-maxage"),
        Just("stale-while-revalidate"),
        Just("stale-if-error"),
        Just("max-stale"),
        Just("min-fresh"),
        Just("no-cache"),
        Just("private"),
        Just("bytes"),
        Just("W/\"a\""),
        Just("*"),
        Just(""),
    ];
    let directives = proptest::collection::vec((name, "[=,; \"\\\\-]{0,2}", time), 0..4).prop_map(|all| {
        all.into_iter().map(|(name, sign, time)| format!("{name}{sign}{time}")).collect::<Vec<_>>().join(",").into_bytes()
    });
    prop_oneof![directives, proptest::collection::vec(any::<u8>(), 0..40)]
}

fn any_headers() -> impl Strategy<Value = HeaderMap> {
    const NAMES: [&str; 20] = [
        "cache-control",
        "cache-control",
        "cache-control",
        "age",
        "date",
        "expires",
        "vary",
        "etag",
        "last-modified",
        "range",
        "if-range",
        "if-none-match",
        "if-modified-since",
        "connection",
        "cache-tag",
        "surrogate-key",
        "host",
        "location",
        "content-location",
        "x-other",
    ];
    proptest::collection::vec((0..NAMES.len(), value()), 0..12).prop_map(|lines| {
        let mut headers = HeaderMap::new();
        for (name, value) in lines {
            if let Ok(value) = HeaderValue::from_bytes(&value) {
                headers.append(HeaderName::from_static(NAMES[name]), value);
            }
        }
        headers
    })
}

proptest! {
    #[test]
    fn heads_of_any_bytes_at_any_time_do_not_panic(
        asked in any_headers(), sent in any_headers(), times: [u64; 4], status in 200_u16..600, uri in "[!-~]{0,20}",
    ) {
        let [requested, received, now, later] = times;
        let status = StatusCode::from_u16(status).unwrap();
        let directives = RequestDirectives::of(&asked);
        let _ = check(&asked, status, &sent, received, false);
        let mut headers = sent.clone();
        prepare(&mut headers, received);
        let mut head = StoredHead::new(status, sent.clone(), requested, received);
        head.headers = headers;
        let _ = (head.reuse(&directives, now, later), head.replaces_error(&directives, now), head.ttl(now), head.keep(now));
        let _ = conditional::confirmed(&head, asked.clone(), requested, received);
        conditional::revalidate(&mut asked.clone(), Some(&head.headers));
        if let Vary::On(names) = Vary::of(&sent) {
            let _ = EntryAddress::first(Target::of(&Request::new(()).into_parts().0, &IgnoredParameters(Vec::new())).unwrap(), true).next(&names, b"", &asked);
        }
        let ignored = IgnoredParameters(vec!["a".to_owned()]);
        let _ = key_of_text(&uri, &ignored);
        if let Ok(request) = Request::get(&uri).body(()) {
            let mut request = request.into_parts().0;
            request.headers = asked.clone();
            let _ = Target::of(&request, &ignored).map(|target| target.changed(&sent, &ignored));
        }
        for method in [Method::GET, Method::HEAD] {
            let _ = answer(&method, &asked, StoredResponse { head: head.clone(), body: Bytes::from_static(b"body") }, now);
        }
    }

    #[test]
    fn response_is_fresh_only_within_a_valid_lifetime(sent in any_headers(), received: u64, after: u64) {
        let head = StoredHead::new(StatusCode::OK, sent.clone(), received, received);
        let now = received.saturating_add(after);
        if head.reuse(&RequestDirectives::default(), now, now) == Reuse::Fresh {
            let directives = ResponseDirectives::of(&sent);
            prop_assert!(!directives.no_cache);
            prop_assert!(head.age(now) <= 1000 << 31);
            prop_assert!(sent.contains_key("expires") || directives.max_age.or(directives.s_maxage).is_some());
            let keep = head.keep(now).unwrap();
            prop_assert!(keep.fresh > 0 && keep.total >= keep.fresh);
        }
    }

    #[test]
    fn entry_of_any_bytes_does_not_panic(mut bytes: Vec<u8>, cut: usize, place: usize, byte: u8, headers in any_headers()) {
        Entry::read(&bytes.clone().into());
        let head = StoredHead::new(StatusCode::OK, headers, 1, 2);
        for whole in [write_response(&head, &[Bytes::from_static(b"body")]), write_varies(b"1", &[HeaderName::from_static("a")]), write_pass()] {
            prop_assert_ne!(Entry::read(&whole), Entry::Unknown);
            bytes = whole.to_vec();
            let places = bytes.len();
            bytes[place % places] = byte;
            Entry::read(&bytes.clone().into());
            bytes.truncate(cut % places);
            prop_assert_eq!(Entry::read(&whole.slice(..cut % places)), Entry::Unknown);
            Entry::read(&bytes.into());
        }
    }

    #[test]
    fn entry_keeps_its_response(headers in any_headers(), numbers: [u64; 3], parts: Vec<Vec<u8>>) {
        let [received, initial_age, retry_at] = numbers;
        let head = StoredHead { status: StatusCode::GONE, headers, received, initial_age, retry_at };
        let parts: Vec<Bytes> = parts.into_iter().map(Bytes::from).collect();
        let body = Bytes::from(parts.concat());
        prop_assert_eq!(Entry::read(&write_response(&head, &parts)), Entry::Response(StoredResponse { head, body }));
    }

    #[test]
    fn range_is_within_the_body(range in value(), size in 0..100_usize) {
        let mut headers = HeaderMap::new();
        if let Ok(range) = HeaderValue::from_bytes(&range) {
            headers.insert("range", range);
        }
        if let Part::Bytes(begin, end) = Part::of(&headers, size) {
            prop_assert!(begin < end && end <= size);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn thousands_of_directives_and_lines_are_understood() {
    let many = vec!["x=\"a, b\""; 5_000].join(",");
    let response: Vec<(&'static str, &'static str)> = [("cache-control", &*many.leak()), ("cache-control", "max-age=10")]
        .into_iter()
        .chain((0..1_000).map(|_| ("vary", "accept")))
        .collect();
    let site = Site::counting(response.leak());
    site.get("/", &[]).await;
    assert!(site.get("/", &[]).await.is_hit());
    // A quote that is never closed takes the rest of its line.
    let site = Site::counting(&[("cache-control", "x=\"a, max-age=10")]);
    assert_eq!(site.get("/", &[]).await.detail(), "no-lifetime");
}
