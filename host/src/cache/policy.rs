//! Checks the options of a cache against what the platform has decided, and completes them.

use std::time::Duration;

use super::freshness::{EntryLifetime, FreshnessRules};
use super::options::{CacheOptions, CachePolicy, Tuning, pinned};
use super::pipeline::format::{Choices, choices};
use crate::backoff::random;
use crate::clock::Millis;
use crate::error::{Error, Invalid, StageKind};
use crate::stage::StageChoice;

/// Options that were checked against a policy.
#[derive(Debug)]
pub(super) struct ValidatedOptions {
    pub(super) expiry: Expiry,
    pub(super) near: bool,
    pub(super) identity: StageChoice,
    pub(super) serializer: StageChoice,
    pub(super) compressor: StageChoice,
    pub(super) formats: Choices,
}

/// How long entries live: the cache's default, and whether a call can choose another expiry.
#[derive(Debug, Clone, Copy)]
pub(super) struct Expiry {
    default: Option<Millis>,
    pinned: bool,
    pub(super) rules: FreshnessRules,
}

impl CachePolicy {
    /// Checks options, and completes them by the defaults. `adjust` changes the tuning that follows from both.
    pub(super) fn resolve(
        &self,
        options: Option<CacheOptions>,
        adjust: impl FnOnce(Tuning) -> Tuning,
    ) -> Result<ValidatedOptions, Error> {
        let CachePolicy { defaults, pins, .. } = self;
        let tuning = options.as_ref().map(|options| options.tuning);
        let request = options.unwrap_or_else(|| defaults.clone());
        pinned("herd", pins.herd, defaults.herd, request.herd, |herd| match herd {
            None => "none".to_owned(),
            Some(herd) => format!("{:?} and {:?}", herd.herd_timeout, herd.extend_timeout),
        })?;
        pinned("expire", pins.expire, defaults.expire, request.expire, expiry_text)?;
        let formats = choices(defaults, *pins, &request)?;
        if request.herd.is_some() && formats.bare {
            return Err(Invalid::NeedsEnvelope { what: "herd" }.into());
        }
        let near = request.near.or(defaults.near).unwrap_or(false);
        pinned("near", pins.near, defaults.near.unwrap_or(false), near, |near| near.to_string())?;
        // Without options, tuning that needs an envelope is an error where the platform has none: it contradicts itself.
        let tuning = tuning.unwrap_or_else(|| defaults.tuning.filter(|_| formats.bare));
        let resolve = |tuning| FreshnessRules::resolve(tuning, defaults.tuning, request.herd.is_some(), formats.bare);
        let tuning = resolve(Some(adjust(resolve(tuning)?)))?;
        let rules = FreshnessRules::new(request.herd, tuning)?;
        let default = to_millis(request.expire)?;
        rules.lifetime(default, 0)?;
        let stage = |kind, pin, default: &StageChoice, request: &StageChoice| {
            let default = default.named(kind);
            let request = if *request == StageChoice::Default { default.clone() } else { request.clone() };
            let part = match kind {
                StageKind::Identity => "identity",
                StageKind::Serializer => "serializer",
                StageKind::Compressor => "compressor",
            };
            pinned(part, pin, &default, &request, ToString::to_string).map(|()| request)
        };
        Ok(ValidatedOptions {
            expiry: Expiry { default, pinned: pins.expire, rules },
            near,
            identity: stage(StageKind::Identity, pins.identity, &defaults.identity, &request.identity)?,
            serializer: stage(StageKind::Serializer, pins.serializer, &defaults.serializer, &request.serializer)?,
            compressor: stage(StageKind::Compressor, pins.compressor, &defaults.compressor, &request.compressor)?,
            formats,
        })
    }
}

impl Expiry {
    /// The lifetime of an entry that is set with this expiry.
    pub(super) fn lifetime(self, own: Option<Duration>) -> Result<EntryLifetime, Error> {
        Ok(self.rules.lifetime(self.expire(own)?, random())?)
    }

    fn expire(self, own: Option<Duration>) -> Result<Option<Millis>, Error> {
        let Some(own) = to_millis(own)? else { return Ok(self.default) };
        pinned("expire", self.pinned, self.default.map(Millis::duration), Some(own.duration()), expiry_text)?;
        Ok(Some(own))
    }

    /// The longest time for which the store keeps an entry that is set with this expiry; `None`: until it is deleted.
    pub(super) fn longest(self, own: Option<Duration>) -> Result<Option<Millis>, Error> {
        Ok(self.rules.lifetime(self.expire(own)?, 0)?.kept)
    }

    /// The expiry of entries that are set without one.
    pub(super) fn default(self) -> Option<Duration> {
        self.default.map(Millis::duration)
    }
}

fn to_millis(expire: Option<Duration>) -> Result<Option<Millis>, Invalid> {
    expire.map(|time| Millis::new("expire", time)).transpose()
}

fn expiry_text(expire: Option<Duration>) -> String {
    expire.map_or_else(|| "none".to_owned(), |time| format!("{time:?}"))
}
