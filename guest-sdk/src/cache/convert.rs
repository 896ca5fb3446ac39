//! Converts the options and answers of caches.

use std::time::Duration;

use crate::cache_options::Setting;
use crate::error::unanswered;
use crate::imports::asynchronous::cache as wit;
use crate::time::millis;
use crate::{CacheOptions, Result, StageChoice, Ttl};

/// The longest wait with an end: 100 years.
const MAX_WAIT: Duration = Duration::from_hours(100 * 366 * 24);

pub(super) fn options(options: &CacheOptions, version: Option<&str>) -> wit::Options<'static> {
    let CacheOptions { herd, expire, identity, serializer, compressor } = options;
    wit::Options {
        version: version.map(str::to_owned),
        expire: match expire {
            Setting::Platform => wit::Expiry::Default,
            Setting::Off => wit::Expiry::Never,
            Setting::On(time) => wit::Expiry::After(millis(*time)),
        },
        herd: match herd {
            Setting::Platform => wit::Herd::Default,
            Setting::Off => wit::Herd::Off,
            Setting::On(herd) => wit::Herd::On(wit::HerdTimeouts {
                herd_timeout: millis(herd.herd_timeout),
                extend_timeout: millis(herd.extend_timeout),
            }),
        },
        identity: stage(identity),
        serializer: stage(serializer),
        compressor: stage(compressor),
        extension: None,
    }
}

fn stage(choice: &StageChoice) -> wit::Stage {
    match choice {
        StageChoice::Default => wit::Stage::Default,
        StageChoice::None => wit::Stage::None,
        StageChoice::Named(name) => wit::Stage::Named(name.clone()),
    }
}

pub(super) fn wait(time: Duration) -> wit::Wait {
    match millis(time) {
        0 => wit::Wait::None,
        _ if time > MAX_WAIT => wit::Wait::Forever,
        time => wit::Wait::UpTo(time),
    }
}

/// The value that a get has read, if the get was not joined with others.
pub(super) fn value(reading: Result<wit::Reading, wit::Error>) -> Result<Option<Vec<u8>>> {
    match reading? {
        wit::Reading::Hit(value) => Ok(Some(value)),
        wit::Reading::Miss => Ok(None),
        wit::Reading::Deferred => Err(unanswered()),
    }
}

pub(super) fn ttl(ttl: wit::TimeToLive) -> Ttl {
    match ttl {
        wit::TimeToLive::Absent => Ttl::Absent,
        wit::TimeToLive::Persistent => Ttl::Persistent,
        wit::TimeToLive::Remaining(time) => Ttl::Remaining(Duration::from_millis(time)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Herd;

    #[test]
    fn default_cache_options_leave_everything_to_the_platform() {
        let off = options(&CacheOptions::default().without_herd().without_expiry(), None);
        assert!(matches!((off.herd, off.expire), (wit::Herd::Off, wit::Expiry::Never)));
        let options = options(&CacheOptions::default(), None);
        assert!(matches!((options.herd, options.expire), (wit::Herd::Default, wit::Expiry::Default)));
        assert!(matches!(
            (options.identity, options.serializer, options.compressor),
            (wit::Stage::Default, wit::Stage::Default, wit::Stage::Default)
        ));
    }

    #[test]
    fn cache_options_are_all_passed_to_the_host() {
        let herd = Herd { herd_timeout: Duration::from_secs(2), extend_timeout: Duration::from_secs(1) };
        let given = CacheOptions::default().herd(herd).expire(Duration::from_secs(3));
        let options = options(&given.identity(StageChoice::None).serializer("msgpack").compressor("lz4".to_owned()), Some("2"));
        assert_eq!(options.version.as_deref(), Some("2"));
        assert!(matches!(options.herd, wit::Herd::On(wit::HerdTimeouts { herd_timeout: 2_000, extend_timeout: 1_000 })));
        assert!(matches!(options.expire, wit::Expiry::After(3_000)));
        assert!(matches!(options.identity, wit::Stage::None));
        assert!(matches!(options.serializer, wit::Stage::Named(name) if name == "msgpack"));
        assert!(matches!(options.compressor, wit::Stage::Named(name) if name == "lz4"));
    }

    #[test]
    fn lookup_of_over_a_century_waits_for_ever() {
        let waits = [Duration::ZERO, Duration::from_secs(1), MAX_WAIT, MAX_WAIT * 2, Duration::MAX].map(wait);
        assert!(matches!(
            waits,
            [wit::Wait::None, wit::Wait::UpTo(1_000), wit::Wait::UpTo(_), wit::Wait::Forever, wit::Wait::Forever]
        ));
    }
}
