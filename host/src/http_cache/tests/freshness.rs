//! The rules of freshness, without a store.

use super::super::directives::{MAX_SECONDS, RequestDirectives};
use super::super::freshness::{Reuse, StoredHead};
use super::*;

/// 2023-11-14 22:13:20 UTC.
const NOW: u64 = 1_700_000_000_000;

/// Whether a response that arrived at [`NOW`] answers a request after this many milliseconds.
fn reuse(response: Headers<'_>, request: &str, after: u64) -> Reuse {
    let stored = StoredHead::new(StatusCode::OK, headers(response), NOW, NOW);
    let request = RequestDirectives::of(&headers(&[("cache-control", request)]));
    stored.reuse(&request, NOW + after, NOW + after)
}

#[test]
fn response_is_stale_in_the_very_moment_its_age_reaches_max_age() {
    let max_age: Headers<'_> = &[("cache-control", "max-age=10")];
    assert_eq!(reuse(max_age, "", 9_999), Reuse::Fresh);
    assert_eq!(reuse(max_age, "", 10_000), Reuse::Expired);
}

#[test]
fn lifetime_is_that_of_the_strongest_header() {
    let expires = ("expires", "Tue, 14 Nov 2023 22:14:20 GMT");
    let date = ("date", "Tue, 14 Nov 2023 22:13:20 GMT");
    let cases: [(Headers<'_>, u64); 14] = [
        (&[("cache-control", "max-age=10, s-maxage=20")][..], 20),
        (&[("cache-control", "max-age=10"), expires], 10),
        (&[expires], 60),
        (&[expires, ("date", "Tue, 14 Nov 2023 22:13:00 GMT")], 60),
        (&[("date", "Tue, 14 Nov 2023 22:13:30 GMT"), expires], 50),
        (&[expires, date, expires], 0),
        (&[("expires", "0")], 0),
        (&[("cache-control", "max-age=10, max-age=5")], 5),
        (&[("cache-control", "max-age=-1")], 0),
        (&[("cache-control", "max-age=-1"), expires], 0),
        (&[("cache-control", "max-age=1.5")], 0),
        (&[("cache-control", "max-age")], 0),
        (&[("cache-control", "s-maxage=x, max-age=10")], 0),
        (&[("cache-control", "max-age=10"), ("age", "3")], 7),
    ];
    for (response, seconds) in cases {
        for (after, expected) in [(seconds * 1000, Reuse::Expired), ((seconds * 1000).saturating_sub(1), Reuse::Fresh)] {
            if seconds > 0 || expected == Reuse::Expired {
                assert_eq!(reuse(response, "", after), expected, "{response:?} after {after} ms");
            }
        }
    }
}

#[test]
fn absurd_ages_neither_panic_nor_look_fresh() {
    let forever = format!("max-age={}", u64::MAX);
    for age in ["18446744073709551615", "18446744073709551616", "99999999999999999999999999999999", "2147483648"] {
        assert_eq!(reuse(&[("cache-control", &forever), ("age", age)], "", 0), Reuse::Expired, "{age}");
    }
    for ignored in ["-1", "", "1.5", "0x10", "\u{661}"] {
        assert_eq!(reuse(&[("cache-control", "max-age=10"), ("age", ignored)], "", 0), Reuse::Fresh, "{ignored}");
    }
    let expires = ("expires", "Fri, 31 Dec 9999 23:59:59 GMT");
    assert_eq!(reuse(&[expires, ("age", "18446744073709551615")], "", 0), Reuse::Expired);
    assert_eq!(reuse(&[("cache-control", &forever)], "", MAX_SECONDS * 1000), Reuse::Expired);
}

#[test]
fn max_stale_is_overruled_by_the_response() {
    assert_eq!(reuse(&[("cache-control", "max-age=10")], "max-stale", 1_000_000), Reuse::Stale);
    assert_eq!(reuse(&[("cache-control", "max-age=10")], "max-stale=5", 14_999), Reuse::Stale);
    assert_eq!(reuse(&[("cache-control", "max-age=10")], "max-stale=5", 15_000), Reuse::Expired);
    assert_eq!(reuse(&[("cache-control", "max-age=10, no-cache")], "max-stale", 11_000), Reuse::Unconfirmed);
    for forbidden in ["max-age=10, must-revalidate", "max-age=10, Proxy-Revalidate", "s-maxage=10"] {
        assert_eq!(reuse(&[("cache-control", forbidden)], "max-stale", 11_000), Reuse::Expired, "{forbidden}");
    }
}

#[test]
fn stale_response_during_a_refresh_is_allowed_by_the_response_alone() {
    let allowed = [("cache-control", "s-maxage=10, stale-while-revalidate=5")];
    assert_eq!(reuse(&allowed, "", 14_999), Reuse::Stale);
    assert_eq!(reuse(&allowed, "", 15_000), Reuse::Expired);
    assert_eq!(reuse(&allowed, "no-cache", 11_000), Reuse::Expired);
    let forbidden = [("cache-control", "max-age=10, stale-while-revalidate=5, must-revalidate")];
    assert_eq!(reuse(&forbidden, "", 11_000), Reuse::Expired);
}

#[test]
fn clock_that_is_set_back_does_not_make_a_response_younger() {
    let stored = StoredHead::new(StatusCode::OK, headers(&[("cache-control", "max-age=10"), ("age", "9")]), NOW, NOW);
    assert_eq!(stored.age(NOW - 5_000), 9_000);
    assert_eq!(stored.age(0), 9_000);
}

#[test]
fn date_can_have_any_case_and_a_wrong_day_of_the_week() {
    for date in [
        "TUE, 14 NOV 2023 22:14:20 gmt",
        "Mon, 14 Nov 2023 22:14:20 GMT",
        "friday, 14-nov-23 22:14:20 GMT",
        "sun nov 14 22:14:20 2023",
    ] {
        assert_eq!(
            [59_999, 60_000].map(|after| reuse(&[("expires", date)], "", after)),
            [Reuse::Fresh, Reuse::Expired],
            "{date}"
        );
    }
    for date in ["Tue, 14 Nov 2023 22:14:20 UTC", "Day, 14 Nov 2023 22:14:20 GMT", "Tue 14 Nov 2023 22:14:20 GMT", "tue,", ", é"]
    {
        assert_eq!(reuse(&[("expires", date)], "", 0), Reuse::Expired, "{date}");
    }
}
