//! When an entry is due to be computed again, and how long it is kept: pure functions of what was read and when.
//!
//! A client's estimate of the store's clock only decides whether it asks the store: a reader that finds an entry due claims it in
//! the store, which decides by its own clock. If the estimate is ahead, the client asks too early, and the store has it use the
//! value. If the estimate is behind, the client serves a stale value by that much longer, but never longer than the entry is kept.

use std::time::Duration;

use super::options::Herd;
use crate::clock::{Millis, millis};
use crate::envelope::{DEFAULT_EXPIRY, EntryHeader, PayloadKind};
use crate::error::Invalid;

/// The settings that decide when a value is computed again, validated.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct FreshnessRules {
    herd: Option<HerdRules>,
    /// The most by which an entry expires early, in percent.
    jitter: u8,
    /// How long a failed computation is not repeated, and its text is stored.
    pub(super) cache_failures: Option<Millis>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct HerdRules {
    /// How long an entry is kept after it is due.
    stale_time: Millis,
    extend_timeout: Millis,
    /// β of the paper, in percent.
    refresh_ahead: u16,
    serves_stale_on_error: bool,
}

/// How long an entry lives.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct EntryLifetime {
    /// When it is due to be computed again; `None`: never.
    pub(super) due: Option<Millis>,
    /// How long the store keeps it; `None`: until it is deleted.
    pub(super) kept: Option<Millis>,
    /// Whether it is a computed value for which nobody has chosen an expiry.
    pub(super) is_default: bool,
}

impl EntryLifetime {
    /// The lifetime without a stale period.
    pub(super) const fn exact(kept: Option<Millis>) -> Self {
        Self { due: None, kept, is_default: false }
    }
}

/// Whether an entry can be served.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Freshness {
    /// There is no entry.
    Absent,
    /// Its value can be served.
    Fresh,
    /// It may be due to be computed again, `early` milliseconds before its expiry: the store decides.
    Due { early: u64 },
    /// Its value could not be computed, and it is too soon to try again.
    Failed,
}

/// How much earlier than the estimated expiry a client asks the store, in milliseconds.
const MARGIN: u64 = 5;

/// The lease of a claim without herd protection.
const DEFAULT_LEASE: Millis = Millis::seconds(10);

/// The largest jitter, in percent.
const MAX_JITTER: u8 = 99;

impl FreshnessRules {
    pub(super) fn new(
        herd: Option<Herd>,
        jitter: u8,
        refresh_ahead: u16,
        stale_if_error: Option<Duration>,
        failures: Option<Duration>,
    ) -> Result<Self, Invalid> {
        if jitter > MAX_JITTER {
            return Err(Invalid::Jitter { given: jitter, max: MAX_JITTER });
        }
        let stale_if_error = stale_if_error.map(|time| Millis::new("stale-if-error", time)).transpose()?;
        let herd_rules = |Herd { herd_timeout, extend_timeout }| {
            let herd_timeout = Millis::new("herd-timeout", herd_timeout)?;
            let stale_time = stale_if_error.map_or(herd_timeout, |time| time.max(herd_timeout));
            let extend_timeout = Millis::new("extend-timeout", extend_timeout)?;
            Ok(HerdRules { stale_time, extend_timeout, refresh_ahead, serves_stale_on_error: stale_if_error.is_some() })
        };
        let cache_failures = failures.map(|time| Millis::new("failures", time)).transpose()?;
        Ok(Self { herd: herd.map(herd_rules).transpose()?, jitter, cache_failures })
    }

    /// Whether there is herd protection.
    pub(super) fn has_herd(&self) -> bool {
        self.herd.is_some()
    }

    /// The lease of a claim: how long its holder can be silent before another caller is asked to compute the value.
    pub(super) fn lease(&self) -> Millis {
        self.herd.map_or(DEFAULT_LEASE, |herd| herd.extend_timeout)
    }

    /// How long after a claim the stale value can still be in the store.
    pub(super) fn memory(&self) -> Duration {
        self.lease().duration() + self.herd.map_or(Duration::ZERO, |herd| herd.stale_time.duration())
    }

    /// Whether a stale value is returned in place of a computation's error.
    pub(super) fn serves_stale_on_error(&self) -> bool {
        self.herd.is_some_and(|herd| herd.serves_stale_on_error)
    }

    /// How long after a failure the computation is not repeated; `None`: the next caller tries at once.
    pub(super) fn retry_after(&self) -> Option<Millis> {
        self.cache_failures.or_else(|| self.serves_stale_on_error().then(|| self.lease()))
    }

    pub(super) fn without_herd(self) -> Self {
        Self { herd: None, ..self }
    }

    /// The lifetime of an entry with this expiry, which jitter makes a little shorter.
    pub(super) fn lifetime(&self, expire: Option<Millis>, random: u64) -> Result<EntryLifetime, Invalid> {
        let Some(expire) = expire else { return Ok(EntryLifetime::exact(None)) };
        let expire = apply_jitter(expire, self.jitter, random);
        let Some(herd) = self.herd else { return Ok(EntryLifetime::exact(Some(expire))) };
        let kept = expire.duration() + herd.stale_time.duration();
        Ok(EntryLifetime { due: Some(expire), kept: Some(Millis::new("expire with the herd-timeout", kept)?), is_default: false })
    }

    /// How many milliseconds before its expiry a value is due that took `took` milliseconds to compute: `Δ · β · -ln(rand())` of
    /// the paper that [`super::CacheSettings::refresh_ahead`] cites.
    pub(super) fn early(&self, took: u32, random: u64) -> u64 {
        let Some(HerdRules { refresh_ahead: beta @ 1.., .. }) = self.herd else { return 0 };
        // The upper 32 bits as a fraction of 1, and never 0.
        let fraction = (f64::from(u32::try_from(random >> 32).unwrap_or(u32::MAX)) + 1.0) / (f64::from(u32::MAX) + 1.0);
        let early = f64::from(took) * f64::from(beta) / 100.0 * -fraction.ln();
        Duration::try_from_secs_f64(early / 1000.0).map_or(u64::MAX, millis)
    }
}

/// Shortens an expiry by a random part of up to `percent`.
fn apply_jitter(expire: Millis, percent: u8, random: u64) -> Millis {
    if percent == 0 {
        return expire;
    }
    let max = u128::from(expire.millis()) * u128::from(percent) / 100;
    // 128 bits hold the product of two numbers of 64.
    let by = u64::try_from((max * u128::from(random)) >> 64).unwrap_or(0);
    let left = expire.duration().saturating_sub(Duration::from_millis(by));
    Millis::new("expire", left).unwrap_or(expire)
}

/// Whether what was read at `now`, in milliseconds since 1970, can be served. `early` returns how many milliseconds before its
/// expiry a value is due that took the given time to compute; it is not called if the value is being computed already.
pub(super) fn freshness_at(stored: &[u8], now: u64, early: impl FnOnce(u32) -> u64) -> Freshness {
    // An entry without this header is of version 1, or another program's.
    let Some(header) = EntryHeader::read(stored) else { return Freshness::Fresh };
    match header {
        EntryHeader { holds: PayloadKind::Nothing, .. } => Freshness::Absent,
        EntryHeader { holds: PayloadKind::Failure, .. } => Freshness::Failed,
        EntryHeader { expires: None, .. } => Freshness::Fresh,
        EntryHeader { expires: Some(expires), claim, took, .. } => {
            let early = if claim.is_none() && !matches!(took, 0 | DEFAULT_EXPIRY) { early(took) } else { 0 };
            let due = expires.saturating_sub(early) <= now.saturating_add(MARGIN);
            if due { Freshness::Due { early } } else { Freshness::Fresh }
        }
    }
}

/// Whether a value is being computed again, or has expired at `now`.
pub(super) fn is_stale(header: EntryHeader, now: u64) -> bool {
    header.is_leased() || header.expires.is_some_and(|expires| expires <= now)
}

/// For how long what was read at `now` can be served without asking the store again; `None`: not at all. `early` as for
/// [`freshness_at`].
pub(super) fn fresh_for(stored: &[u8], now: u64, early: impl FnOnce(u32) -> u64) -> Option<Duration> {
    let mut margin = MARGIN;
    let record_early = |took| {
        let early = early(took);
        margin = margin.saturating_add(early);
        early
    };
    if freshness_at(stored, now, record_early) != Freshness::Fresh {
        return None;
    }
    let expires = EntryHeader::read(stored).and_then(|header| header.expires);
    Some(expires.map_or(Duration::MAX, |expires| Duration::from_millis(expires.saturating_sub(now.saturating_add(margin)))))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::sync::Arc;

    use proptest::prelude::*;

    use super::*;
    use crate::cache::{CacheSettings, Caches, EnvelopeChoice};
    use crate::envelope::{Claim, Envelope};
    use crate::error::Error;
    use crate::store::memory::MemoryStore;

    fn entry(expires: Option<u64>, claim: bool) -> bytes::Bytes {
        let claim = claim.then(|| Claim::random().unwrap());
        Envelope { expires, claim, ..Envelope::default() }.seal(b"payload").unwrap()
    }

    const SECOND: Duration = Duration::from_secs(1);

    fn never(_: u32) -> u64 {
        0
    }

    const HERD: Option<Herd> = Some(Herd { herd_timeout: SECOND, extend_timeout: SECOND });

    fn rules(platform: CacheSettings, own: CacheSettings) -> Result<FreshnessRules, Error> {
        let caches = Caches::new(Arc::new(MemoryStore::new())).with_defaults(platform)?;
        Ok(caches.cache("c").settings(own).open()?.inner.expiry.rules)
    }

    #[test]
    fn freshness_of_placeholders_failures_and_foreign_entries() {
        let placeholder = Envelope::vacant(Claim::random().unwrap()).seal(b"").unwrap();
        assert_eq!(freshness_at(&placeholder, u64::MAX, never), Freshness::Absent);
        let failure = Envelope { holds: PayloadKind::Failure, ..Envelope::default() }.seal(b"no").unwrap();
        assert_eq!(freshness_at(&failure, u64::MAX, never), Freshness::Failed);
        for stored in [&b""[..], b"a stranger's", &entry(None, false)] {
            assert_eq!(freshness_at(stored, u64::MAX, never), Freshness::Fresh);
        }
    }

    #[test]
    fn refresh_ahead_depends_on_compute_time_and_time_to_expiry() {
        let rules = rules(CacheSettings::default(), CacheSettings::default().herd(HERD).refresh_ahead(100)).unwrap();
        // The fraction e^-1, with the logarithm -1.
        let random = 6_786_177_901_268_885_274;
        let early = rules.early(1_000, random);
        assert!((999..=1_001).contains(&early), "{early}");
        assert_eq!(rules.early(1_000, u64::MAX), 0);
        assert!(rules.early(u32::MAX, 0) > 22 * u64::from(u32::MAX));
        assert_eq!(FreshnessRules::default().early(1_000, random), 0);
        let stored = Envelope { expires: Some(10_000), took: 1_000, ..Envelope::default() }.seal(b"").unwrap();
        let seen = |now| freshness_at(&stored, now, |took| rules.early(took, random));
        assert_eq!(seen(8_900), Freshness::Fresh);
        assert_eq!(seen(9_100), Freshness::Due { early });
        let claim = Claim::random().ok();
        let claimed = Envelope { expires: Some(10_000), took: 1_000, claim, ..Envelope::default() }.seal(b"").unwrap();
        assert_eq!(
            freshness_at(&claimed, 9_000, |took| rules.early(took, random)),
            Freshness::Fresh,
            "it is being computed already"
        );
    }

    #[test]
    fn tuning_that_needs_herd_protection_is_refused_or_ignored_without() {
        let none = CacheSettings::default;
        let failures = || none().cache_failures(SECOND);
        let ahead = || failures().refresh_ahead(1);
        for (own, result) in [
            (none(), failures()),
            (none().herd(HERD), ahead().herd(HERD)),
            (none().herd(HERD).refresh_ahead(0), failures().herd(HERD)),
            (none().envelope(EnvelopeChoice::None), none()),
        ] {
            assert_eq!(rules(ahead(), own).unwrap(), rules(none(), result).unwrap());
        }
        for (own, why) in [
            (ahead(), Invalid::NeedsHerd { what: "refresh-ahead" }),
            (none().stale_if_error(SECOND), Invalid::NeedsHerd { what: "stale-if-error" }),
            (failures().envelope(EnvelopeChoice::None), Invalid::NeedsEnvelope { what: "failures" }),
            (failures().expiry_jitter(100), Invalid::Jitter { given: 100, max: 99 }),
            (none().cache_failures(Duration::ZERO), Invalid::TooShort { what: "failures" }),
            (failures().herd(HERD).stale_if_error(Duration::ZERO), Invalid::TooShort { what: "stale-if-error" }),
        ] {
            assert_eq!(rules(none(), own), Err(why.into()));
        }
    }

    proptest! {
        #[test]
        fn entry_is_due_from_shortly_before_its_expiry(expires in 1_u64.., now: u64, claimed: bool) {
            let due = freshness_at(&entry(Some(expires), claimed), now, never) == Freshness::Due { early: 0 };
            prop_assert!(due || expires > now);
            prop_assert!(!due || expires <= now.saturating_add(MARGIN));
        }

        #[test]
        fn entry_without_expiry_is_never_due(now: u64) {
            prop_assert_eq!(freshness_at(&entry(None, true), now, never), Freshness::Fresh);
        }

        #[test]
        fn entry_is_kept_while_its_stale_value_can_be_served(
            times in proptest::array::uniform4(1_u64..1 << 40), stale_on_error: bool, random: u64,
        ) {
            let [expire, herd_timeout, extend_timeout, stale] = times.map(Duration::from_millis);
            let stale_if_error = stale_on_error.then_some(stale);
            let rules = FreshnessRules::new(Some(Herd { herd_timeout, extend_timeout }), 0, 0, stale_if_error, None).unwrap();
            let span = Millis::new("expire", expire).unwrap();
            let EntryLifetime { due, kept, .. } = rules.lifetime(Some(span), random).unwrap();
            prop_assert_eq!(due, Some(span));
            prop_assert_eq!(kept.unwrap().duration(), expire + herd_timeout.max(stale_if_error.unwrap_or_default()));
            prop_assert_eq!(rules.lifetime(None, random).unwrap(), EntryLifetime::exact(None));
            prop_assert_eq!(FreshnessRules::default().lifetime(Some(span), random).unwrap(), EntryLifetime::exact(Some(span)));
        }

        #[test]
        fn jitter_shortens_the_expiry_within_its_limit(expire in 1_u64..1 << 40, jitter in 0..=MAX_JITTER, random: u64) {
            let span = Millis::new("expire", Duration::from_millis(expire)).unwrap();
            let sooner = apply_jitter(span, jitter, random).millis();
            prop_assert!(sooner <= expire && sooner >= 1);
            prop_assert!(u128::from(expire - sooner) * 100 <= u128::from(expire) * u128::from(jitter));
        }
    }
}
