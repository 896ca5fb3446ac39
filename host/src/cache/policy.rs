//! Checks the settings with which a cache is opened against what the platform has decided, and completes them.

use std::time::Duration;

use super::encryption::Keyring;
use super::freshness::{EntryLifetime, FreshnessRules};
use super::outage::OutageRules;
use super::rate_limiter::RateSetting;
use super::{CacheLimits, CacheSettings, Caches, EnvelopeChoice, Herd, Pinned, Rate, UPDATE_TIMEOUT};
use crate::clock::Millis;
use crate::error::{Denied, Error, Invalid, StageKind};
use crate::stage::{StageChoice, StageId, Stages};
use crate::util::backoff::random;

/// The expiry of a computed value if nobody has chosen one. It ends the effect of a lost invalidation, and frees the store's memory.
const COMPUTED_EXPIRY: Millis = Millis::seconds(24 * 60 * 60);

/// What the platform has decided for one cache. It borrows the settings, because a plugin may open a cache in every call.
#[derive(Clone, Copy)]
pub(super) struct Policy<'a> {
    /// The settings for the cache's name, which take precedence.
    pub(super) named: Option<&'a CacheSettings>,
    all: &'a CacheSettings,
}

/// Settings that were checked against a policy, each with a value.
pub(super) struct ResolvedSettings<'a> {
    pub(super) expiry: Expiry,
    pub(super) rate: RateSetting,
    pub(super) max_wait: Option<Duration>,
    pub(super) update_timeout: Duration,
    pub(super) fills_in_background: bool,
    pub(super) near: bool,
    pub(super) identity: StageChoice,
    pub(super) serializer: StageChoice,
    pub(super) compressor: StageChoice,
    /// Whether entries have no envelope.
    pub(super) bare: bool,
    pub(super) reads_serializers: Vec<StageChoice>,
    pub(super) reads_compressors: Vec<StageChoice>,
    pub(super) version: &'a str,
    pub(super) limits: CacheLimits,
    pub(super) outage: OutageRules,
}

/// How long entries live: the cache's default, and whether a call can choose another expiry.
#[derive(Debug, Clone, Copy)]
pub(super) struct Expiry {
    default: Option<Millis>,
    /// Whether the settings have an `expire`, even one that says "never".
    is_chosen: bool,
    /// Whether `default` is [`COMPUTED_EXPIRY`].
    is_computed_default: bool,
    pinned: bool,
    max: Option<Millis>,
    pub(super) rules: FreshnessRules,
}

impl Caches {
    pub(super) fn policy_of(&self, name: &str) -> Policy<'_> {
        Policy { named: self.settings.get(name), all: &self.defaults }
    }
}

impl<'a> Policy<'a> {
    /// Checks the caller's `own` settings, and completes them.
    pub(super) fn resolve(self, own: &'a CacheSettings) -> Result<ResolvedSettings<'a>, Error> {
        let herd = self.choose(Pinned::Herd, self.enveloped(|it| it.herd).flatten(), own.herd, |herd| match herd {
            None => "none".to_owned(),
            Some(herd) => format!("{:?} and {:?}", herd.herd_timeout, herd.extend_timeout),
        })?;
        let expire = self.choose(Pinned::Expire, self.get(|it| it.expire).flatten(), own.expire, |time| expiry_text(*time))?;
        let envelope = self.get(CacheSettings::chosen_envelope).unwrap_or(EnvelopeChoice::Standard);
        let bare = self.choose(Pinned::Envelope, envelope, own.chosen_envelope(), ToString::to_string)? == EnvelopeChoice::None;
        let reads_serializers =
            self.choose_reads(Pinned::ReadsSerializers, StageKind::Serializer, own, |it| it.reads_serializers.as_deref())?;
        // Compressors recognise their output. The same bytes can be a value for two serializers.
        if bare && !reads_serializers.is_empty() {
            return Err(Invalid::NeedsEnvelope { what: "reads-serializers" }.into());
        }
        let reads_compressors =
            self.choose_reads(Pinned::ReadsCompressors, StageKind::Compressor, own, |it| it.reads_compressors.as_deref())?;
        if bare && herd.is_some() {
            return Err(Invalid::NeedsEnvelope { what: "herd" }.into());
        }
        let near = self.choose(Pinned::Near, self.get(|it| it.near).unwrap_or(false), own.near, ToString::to_string)?;
        let rules = self.freshness_rules(own, herd, bare)?;
        let default = to_millis(expire)?;
        let max = shorter(self.get(|it| it.max_expire).flatten(), own.max_expire.flatten());
        let max = max.map(|time| Millis::new("max-expire", time)).transpose()?;
        let pinned = self.pins(Pinned::Expire);
        let is_chosen = self.get(|it| it.expire).is_some() || own.expire.is_some() && !pinned;
        let lifetimes = Expiry { default, is_chosen, is_computed_default: false, pinned, max, rules };
        lifetimes.longest(None)?;
        let max_wait = self.complete(own, |it| it.max_wait).flatten();
        max_wait.map(|time| Millis::new("max-wait", time)).transpose()?;
        let rate = self.get(|it| it.rate);
        rate.map(Rate::check).transpose()?;
        let stage = |kind| {
            self.choose(Pinned::stage(kind), self.stage(kind).named(kind), own.chosen_stage(kind).cloned(), ToString::to_string)
        };
        Ok(ResolvedSettings {
            expiry: lifetimes,
            rate: RateSetting { default: rate, is_pinned: self.pins(Pinned::Rate) },
            max_wait,
            update_timeout: self.complete(own, |it| it.update_timeout).unwrap_or(UPDATE_TIMEOUT),
            fills_in_background: self.complete(own, |it| it.fill_in_background).unwrap_or(false),
            near,
            identity: stage(StageKind::Identity)?,
            serializer: stage(StageKind::Serializer)?,
            compressor: stage(StageKind::Compressor)?,
            bare,
            reads_serializers,
            reads_compressors,
            version: self.complete(own, |it| it.version.as_deref()).unwrap_or_default(),
            limits: self.complete(own, |it| it.limits).unwrap_or_default(),
            outage: self.outage_rules(own),
        })
    }

    /// See [`CacheSettings::compress_from`].
    pub(super) fn compress_from(self, own: &CacheSettings, compressor: &StageChoice, id: StageId) -> Result<usize, Denied> {
        let platform = if id.is_built_in() {
            self.get(|it| it.compress_from)
        } else {
            self.named.filter(|named| named.compressor.as_ref() == Some(compressor)).and_then(|named| named.compress_from)
        };
        self.choose(Pinned::Compressor, platform.unwrap_or(0), own.compress_from, |bytes| {
            format!("compression from {bytes} bytes")
        })
    }

    /// The platform's keys are always pinned.
    pub(super) fn keyring(self, own: &'a CacheSettings) -> Result<Option<&'a Keyring>, Denied> {
        match (self.platform_keyring(), &own.encryption) {
            (None, Some(own)) => Ok(own.as_ref()),
            (platform, Some(own)) if own.as_ref() != platform => {
                let wish = if own.is_some() { "other keys" } else { "none" };
                Err(Denied::Pinned { part: "encryption", pinned: "its own keys".to_owned(), wish: wish.to_owned() })
            }
            (platform, _) => Ok(platform),
        }
    }

    /// Adds to the further stages that a cache reads. A pinned list stays as it is.
    ///
    /// - The platform's stage, if the caller has chosen one of the further stages which the platform reads: a rewrite moves its entries.
    /// - Those `of_tenant`, unless the caller has chosen that kind of stage, or the platform has pinned it.
    pub(super) fn add_reads(
        self,
        stages: &Stages,
        of_tenant: &[(StageKind, StageChoice)],
        own: &CacheSettings,
        settings: &mut ResolvedSettings<'_>,
    ) {
        let add = |kind, list, chosen: &StageChoice, reads: &mut Vec<StageChoice>, of_platform: Option<&[StageChoice]>| {
            if settings.bare || self.pins(list) {
                return;
            }
            let rewritten_to = of_platform.filter(|it| it.contains(chosen)).map(|_| self.stage(kind).named(kind));
            let is_registered = |stage: &&StageChoice| match kind {
                StageKind::Serializer => stages.serializer(stage).is_ok(),
                _ => stages.compressor(stage).is_ok(),
            };
            let is_fixed = own.chosen_stage(kind).is_some() || self.pins(Pinned::stage(kind));
            let of_tenant = of_tenant.iter().filter(|(its, _)| *its == kind && !is_fixed).map(|(_, stage)| stage);
            for stage in rewritten_to.iter().filter(is_registered).chain(of_tenant) {
                if stage != chosen && !reads.contains(stage) {
                    reads.push(stage.clone());
                }
            }
        };
        let listed = self.enveloped(|it| it.reads_serializers.as_deref());
        add(StageKind::Serializer, Pinned::ReadsSerializers, &settings.serializer, &mut settings.reads_serializers, listed);
        let listed = self.enveloped(|it| it.reads_compressors.as_deref());
        add(StageKind::Compressor, Pinned::ReadsCompressors, &settings.compressor, &mut settings.reads_compressors, listed);
    }

    pub(super) fn platform_keyring(self) -> Option<&'a Keyring> {
        self.get(|it| it.encryption.as_ref())?.as_ref()
    }

    pub(super) fn pins(self, setting: Pinned) -> bool {
        self.get(|it| it.is_pinned(setting)).unwrap_or(false)
    }

    pub(super) fn stage(self, kind: StageKind) -> &'a StageChoice {
        self.get(|it| it.chosen_stage(kind)).unwrap_or(&StageChoice::Default)
    }

    /// The platform's value of a setting that a cache does not inherit if the settings for its name give up the envelope.
    pub(super) fn enveloped<T>(self, setting: impl Fn(&'a CacheSettings) -> Option<T>) -> Option<T> {
        match self.named {
            Some(named) if named.envelope == Some(EnvelopeChoice::None) => setting(named),
            _ => self.get(setting),
        }
    }

    /// The platform's value of a setting.
    fn get<T>(self, setting: impl Fn(&'a CacheSettings) -> Option<T>) -> Option<T> {
        self.named.and_then(&setting).or_else(|| setting(self.all))
    }

    /// The caller's value of a setting that cannot be pinned, or else the platform's.
    fn complete<T>(self, own: &'a CacheSettings, setting: impl Fn(&'a CacheSettings) -> Option<T>) -> Option<T> {
        setting(own).or_else(|| self.get(setting))
    }

    /// The same for a setting that can be pinned.
    fn choose<T: PartialEq>(
        self,
        setting: Pinned,
        platform: T,
        own: Option<T>,
        text: impl Fn(&T) -> String,
    ) -> Result<T, Denied> {
        match own {
            Some(own) if self.pins(setting) && own != platform => {
                Err(Denied::Pinned { part: setting.name(), pinned: text(&platform), wish: text(&own) })
            }
            own => Ok(own.unwrap_or(platform)),
        }
    }

    /// The further stages of a kind. Among them, `default` is the stage with which the platform writes.
    fn choose_reads(
        self,
        setting: Pinned,
        kind: StageKind,
        own: &CacheSettings,
        reads: fn(&CacheSettings) -> Option<&[StageChoice]>,
    ) -> Result<Vec<StageChoice>, Denied> {
        let name =
            |stage: &StageChoice| if *stage == StageChoice::Default { self.stage(kind).named(kind) } else { stage.clone() };
        let names = |stages: &[StageChoice]| stages.iter().map(name).collect::<Vec<_>>();
        self.choose(setting, names(self.enveloped(reads).unwrap_or_default()), reads(own).map(names), |stages| {
            format!("[{}]", stages.iter().map(ToString::to_string).collect::<Vec<_>>().join(", "))
        })
    }

    /// A cache inherits only what works with its herd protection and its envelope. A request for anything else is an error.
    fn freshness_rules(self, own: &'a CacheSettings, herd: Option<Herd>, bare: bool) -> Result<FreshnessRules, Invalid> {
        let check = |refresh_ahead: Option<u16>, stale_if_error: Option<Duration>, failures: Option<Duration>| {
            let refresh_ahead = refresh_ahead.filter(|percent| *percent > 0);
            let needs_herd = refresh_ahead.and(Some("refresh-ahead")).or(stale_if_error.and(Some("stale-if-error")));
            // Without an envelope there are no claims, so nobody computes a value for the others.
            if bare && let Some(what) = needs_herd.or(failures.and(Some("failures"))) {
                return Err(Invalid::NeedsEnvelope { what });
            }
            needs_herd.filter(|_| herd.is_none()).map_or(Ok(()), |what| Err(Invalid::NeedsHerd { what }))
        };
        let refresh_ahead = self.enveloped(|it| it.refresh_ahead);
        let stale_if_error = self.enveloped(|it| it.stale_if_error).flatten();
        let failures = self.enveloped(|it| it.failures).flatten();
        // Here the platform has given up the envelope, so it contradicts itself if it needs one.
        if bare && !own.has_pinnable() {
            check(refresh_ahead, stale_if_error, failures)?;
        }
        check(own.refresh_ahead, own.stale_if_error.flatten(), own.failures.flatten())?;
        FreshnessRules::new(
            herd,
            self.complete(own, |it| it.jitter).unwrap_or(0),
            own.refresh_ahead.or(refresh_ahead).unwrap_or(0),
            own.stale_if_error.unwrap_or(stale_if_error).filter(|_| herd.is_some()),
            own.failures.unwrap_or(failures).filter(|_| !bare),
        )
    }

    fn outage_rules(self, own: &'a CacheSettings) -> OutageRules {
        let default = OutageRules::default();
        OutageRules {
            computes: self.complete(own, |it| it.compute_without_store).unwrap_or(default.computes),
            replaces_unreadable: self.complete(own, |it| it.replace_unreadable).unwrap_or(default.replaces_unreadable),
            stale_copies: self.complete(own, |it| it.stale_copies).unwrap_or(default.stale_copies),
            soft_timeout: self.complete(own, |it| it.soft_timeout).unwrap_or(default.soft_timeout),
            refresh_timeout: self.complete(own, |it| it.refresh_timeout).unwrap_or(default.refresh_timeout),
        }
    }
}

impl Expiry {
    /// The lifetime of an entry that is set with this expiry.
    pub(super) fn lifetime(self, own: Option<Duration>) -> Result<EntryLifetime, Error> {
        Ok(EntryLifetime { is_default: self.is_computed_default, ..self.rules.lifetime(self.expire(own)?, random())? })
    }

    /// The same without jitter and without a stale period. Counters and markers have to end on time, and nobody computes them again.
    pub(super) fn exact_lifetime(self, own: Option<Duration>) -> Result<EntryLifetime, Error> {
        Ok(EntryLifetime::exact(self.expire(own)?))
    }

    /// The lifetime with the stale period, and without jitter.
    pub(super) fn full_lifetime(self, own: Option<Duration>) -> Result<EntryLifetime, Error> {
        Ok(self.rules.lifetime(self.expire(own)?, 0)?)
    }

    /// The rules for a computed value with this expiry. The default has no stale period, because an update removes it again.
    pub(super) fn for_computed(self, own: Option<Duration>) -> Self {
        if self.is_chosen || own.is_some() {
            return self;
        }
        Self { default: Some(COMPUTED_EXPIRY), is_computed_default: true, rules: self.rules.without_herd(), ..self }
    }

    /// A time of an entry, shortened to `max_expire`.
    #[cfg(feature = "http-cache")]
    pub(super) fn within_max(self, time: Duration) -> Duration {
        self.max.map_or(time, |max| time.min(max.duration()))
    }

    /// The longest expiry that a caller can get.
    pub(super) fn bound(self) -> Option<Millis> {
        shorter(self.default.filter(|_| self.pinned), self.max)
    }

    fn expire(self, own: Option<Duration>) -> Result<Option<Millis>, Error> {
        let Some(own) = to_millis(own)? else { return Ok(shorter(self.default, self.max)) };
        let expire = shorter(Some(own), self.max);
        if self.pinned && shorter(self.default, self.max) != expire {
            let (pinned, wish) = (expiry_text(self.default()), expiry_text(Some(own.duration())));
            return Err(Denied::Pinned { part: Pinned::Expire.name(), pinned, wish }.into());
        }
        Ok(expire)
    }

    /// The longest time for which the store keeps an entry that is set with this expiry; `None`: until it is deleted.
    pub(super) fn longest(self, own: Option<Duration>) -> Result<Option<Millis>, Error> {
        Ok(self.full_lifetime(own)?.kept)
    }

    /// The expiry of entries that are set without one.
    pub(super) fn default(self) -> Option<Duration> {
        shorter(self.default, self.max).map(Millis::duration)
    }
}

/// `None` is a time without end.
fn shorter<T: Ord>(one: Option<T>, other: Option<T>) -> Option<T> {
    one.into_iter().chain(other).min()
}

fn to_millis(expire: Option<Duration>) -> Result<Option<Millis>, Invalid> {
    expire.map(|time| Millis::new("expire", time)).transpose()
}

fn expiry_text(expire: Option<Duration>) -> String {
    expire.map_or_else(|| "none".to_owned(), |time| format!("{time:?}"))
}
