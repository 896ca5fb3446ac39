//! The former ways to set up a cache, with a type or a method for each group of settings.

use std::sync::OnceLock;
use std::time::Duration;

use crate::cache::outage::OutageRules;
use crate::cache::{
    Cache, CacheBuilder, CacheLimits, CacheSettings, Caches, Defaults, EnvelopeChoice, ForeignLayout, FormerView, Herd,
    NearLimits, Pinned, StageChoice,
};
use crate::error::Error;

/// `None` turns `herd` and `expire` off. It leaves any other option to the platform.
#[doc(hidden)]
#[derive(Debug, Clone, PartialEq, Eq, Default)]
#[must_use = "options do nothing until a cache is opened with them"]
pub struct CacheOptions {
    pub herd: Option<Herd>,
    pub expire: Option<Duration>,
    pub near: Option<bool>,
    pub identity: StageChoice,
    pub serializer: StageChoice,
    pub compressor: StageChoice,
    pub reads_serializers: Option<Vec<StageChoice>>,
    pub reads_compressors: Option<Vec<StageChoice>>,
    pub envelope: EnvelopeChoice,
    pub tuning: Option<Tuning>,
}

#[doc(hidden)]
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Tuning {
    pub jitter: u8,
    pub refresh_ahead: u16,
    pub stale_if_error: Option<Duration>,
    pub failures: Option<Duration>,
}

#[doc(hidden)]
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct CachePolicy {
    pub defaults: CacheOptions,
    pub pins: Pins,
    pub limits: CacheLimits,
    pub in_metrics: Vec<String>,
    pub near: NearLimits,
}

#[doc(hidden)]
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[allow(clippy::struct_excessive_bools, reason = "each part is pinned or not, whatever the others are")]
pub struct Pins {
    pub herd: bool,
    pub expire: bool,
    pub near: bool,
    pub identity: bool,
    pub serializer: bool,
    pub compressor: bool,
    pub reads_serializers: bool,
    pub reads_compressors: bool,
    pub envelope: bool,
}

#[doc(hidden)]
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Resilience {
    computes: bool,
    replaces_unreadable: bool,
    stale_copies: Duration,
    soft_timeout: Duration,
    refresh_timeout: Duration,
}

impl Default for Resilience {
    fn default() -> Self {
        let OutageRules { computes, replaces_unreadable, stale_copies, soft_timeout, refresh_timeout } = OutageRules::default();
        Self { computes, replaces_unreadable, stale_copies, soft_timeout, refresh_timeout }
    }
}

impl Defaults {
    fn to_policy(&self) -> CachePolicy {
        let Self { settings, near_limits, in_metrics, former_view } = self.clone();
        let mut pins = Pins::default();
        for (setting, flag) in pins.flags() {
            *flag = settings.is_pinned(setting).unwrap_or(false);
        }
        let tuning = Tuning {
            jitter: settings.jitter.unwrap_or(0),
            refresh_ahead: settings.refresh_ahead.unwrap_or(0),
            stale_if_error: settings.stale_if_error.flatten(),
            failures: settings.failures.flatten(),
        };
        let defaults = CacheOptions {
            herd: settings.herd.flatten(),
            expire: settings.expire.flatten(),
            near: settings.near,
            identity: settings.identity.unwrap_or_default(),
            serializer: settings.serializer.unwrap_or_default(),
            compressor: settings.compressor.unwrap_or_default(),
            reads_serializers: settings.reads_serializers,
            reads_compressors: settings.reads_compressors,
            envelope: settings.envelope.unwrap_or_default(),
            tuning: (former_view.has_tuning || tuning != Tuning::default()).then_some(tuning),
        };
        CachePolicy { defaults, pins, limits: settings.limits.unwrap_or_default(), in_metrics, near: near_limits }
    }
}

impl Pins {
    fn flags(&mut self) -> [(Pinned, &mut bool); 9] {
        [
            (Pinned::Herd, &mut self.herd),
            (Pinned::Expire, &mut self.expire),
            (Pinned::Near, &mut self.near),
            (Pinned::Identity, &mut self.identity),
            (Pinned::Serializer, &mut self.serializer),
            (Pinned::Compressor, &mut self.compressor),
            (Pinned::ReadsSerializers, &mut self.reads_serializers),
            (Pinned::ReadsCompressors, &mut self.reads_compressors),
            (Pinned::Envelope, &mut self.envelope),
        ]
    }
}

impl CacheSettings {
    /// Replaces all options, also by those that `options` leave to the platform.
    fn with_options(self, options: CacheOptions) -> Self {
        Self {
            expire: Some(options.expire),
            herd: Some(options.herd),
            near: options.near,
            identity: Some(options.identity),
            serializer: Some(options.serializer),
            compressor: Some(options.compressor),
            reads_serializers: options.reads_serializers,
            reads_compressors: options.reads_compressors,
            envelope: Some(options.envelope),
            jitter: options.tuning.map(|tuning| tuning.jitter),
            refresh_ahead: options.tuning.map(|tuning| tuning.refresh_ahead),
            stale_if_error: options.tuning.map(|tuning| tuning.stale_if_error),
            failures: options.tuning.map(|tuning| tuning.failures),
            ..self
        }
    }

    fn with_pins(self, mut pins: Pins) -> Self {
        self.pin(pins.flags().into_iter().filter_map(|(setting, flag)| flag.then_some(setting)))
    }

    fn with_resilience(self, resilience: Resilience) -> Self {
        let Resilience { computes, replaces_unreadable, stale_copies, soft_timeout, refresh_timeout } = resilience;
        let settings = self.compute_without_store(computes).replace_unreadable(replaces_unreadable);
        settings.stale_copies(stale_copies).soft_timeout(soft_timeout).refresh_timeout(refresh_timeout)
    }
}

impl Caches {
    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "use `cache(name)`, its setters, and `open`")]
    pub fn open(&self, name: &str, options: Option<CacheOptions>) -> Result<Cache, Error> {
        let settings = options.map(|options| CacheSettings::default().with_options(options));
        self.open_with(name, &settings.unwrap_or_default(), None)
    }

    #[must_use]
    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "use `with_defaults`, `with_near_limits` and `with_names_in_metrics`")]
    pub fn with_policy(&self, policy: CachePolicy) -> Self {
        self.with_near_limits(policy.near).with_names_in_metrics(policy.in_metrics).change_defaults(|all| Defaults {
            former_view: FormerView { policy: OnceLock::new(), has_tuning: policy.defaults.tuning.is_some() },
            settings: all.settings.with_options(policy.defaults).with_pins(policy.pins).limits(policy.limits),
            ..all
        })
    }

    #[must_use]
    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "use `with_settings`")]
    pub fn with_policy_of(&self, name: &str, defaults: CacheOptions, pins: Pins) -> Self {
        self.change_settings(name, |settings| settings.with_options(defaults).with_pins(pins))
    }

    #[must_use]
    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "use `with_defaults`")]
    pub fn with_resilience(&self, resilience: Resilience) -> Self {
        self.change_defaults(|all| Defaults { settings: all.settings.with_resilience(resilience), ..all })
    }

    #[must_use]
    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "use `with_defaults` and `CacheSettings::version`")]
    pub fn with_version(&self, version: &str) -> Self {
        self.change_defaults(|all| Defaults { settings: all.settings.version(version), ..all })
    }

    #[must_use]
    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "use `with_settings` and `CacheSettings::version`")]
    pub fn with_version_of(&self, name: &str, version: &str) -> Self {
        self.change_settings(name, |settings| settings.version(version))
    }

    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "use `with_settings` and `CacheSettings::layout`")]
    pub fn with_layout_of(&self, name: &str, layout: ForeignLayout) -> Result<Self, Error> {
        self.with_settings(name, CacheSettings::default().layout(layout))
    }

    #[must_use]
    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "ask an opened cache, for example with `Cache::limits`")]
    #[allow(clippy::expect_used, reason = "only this function stores the value")]
    pub fn policy(&self) -> &CachePolicy {
        self.defaults
            .former_view
            .policy
            .get_or_init(|| Box::new(self.defaults.to_policy()))
            .downcast_ref()
            .expect("it is a policy")
    }
}

impl CacheBuilder {
    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "use `settings`")]
    pub fn options(mut self, options: CacheOptions) -> Self {
        self.former = Some(Box::new(CacheSettings::default().with_options(options)));
        self
    }
}

#[cfg(feature = "component")]
impl crate::runtime::RuntimeBuilder {
    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "use `cache_defaults`, `near_limits` and `caches_in_metrics`")]
    pub fn cache_policy(mut self, policy: CachePolicy) -> Self {
        self.configured_caches =
            self.configured_caches.with_options(policy.defaults).with_pins(policy.pins).limits(policy.limits);
        self.near_limits(policy.near).caches_in_metrics(policy.in_metrics)
    }

    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "use `cache_settings`")]
    pub fn cache_policy_of(self, name: impl Into<String>, defaults: CacheOptions, pins: Pins) -> Self {
        self.change_cache_settings(name.into(), |settings| settings.with_options(defaults).with_pins(pins))
    }

    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "use `cache_defaults` and `CacheSettings::version`")]
    pub fn cache_version(self, version: impl Into<String>) -> Self {
        self.cache_defaults(CacheSettings::default().version(version.into()))
    }

    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "use `cache_settings` and `CacheSettings::version`")]
    pub fn cache_version_of(self, name: impl Into<String>, version: impl Into<String>) -> Self {
        self.cache_settings(name, CacheSettings::default().version(version.into()))
    }

    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "use `cache_settings` and `CacheSettings::layout`")]
    pub fn cache_layout_of(self, name: impl Into<String>, layout: ForeignLayout) -> Self {
        self.cache_settings(name, CacheSettings::default().layout(layout))
    }

    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "use `cache_defaults`")]
    pub fn cache_resilience(self, resilience: Resilience) -> Self {
        self.cache_defaults(CacheSettings::default().with_resilience(resilience))
    }

    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "use `cache_defaults` and `CacheSettings::stage`")]
    pub fn default_stage(self, kind: crate::error::StageKind, stage: StageChoice) -> Self {
        self.cache_defaults(CacheSettings::default().stage(kind, stage))
    }

    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "use `cache_defaults` and `CacheSettings::envelope`")]
    pub fn default_envelope(self, envelope: EnvelopeChoice) -> Self {
        self.cache_defaults(CacheSettings::default().envelope(envelope))
    }
}

impl CacheOptions {
    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "use `CacheSettings::herd`")]
    pub fn herd(mut self, herd: impl Into<Option<Herd>>) -> Self {
        self.herd = herd.into();
        self
    }

    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "use `CacheSettings::expire`")]
    pub fn expire(mut self, expire: impl Into<Option<Duration>>) -> Self {
        self.expire = expire.into();
        self
    }

    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "use `CacheSettings::near`")]
    pub fn near(mut self, near: bool) -> Self {
        self.near = Some(near);
        self
    }

    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "use `CacheSettings::identity`")]
    pub fn identity(mut self, stage: impl Into<StageChoice>) -> Self {
        self.identity = stage.into();
        self
    }

    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "use `CacheSettings::serializer`")]
    pub fn serializer(mut self, stage: impl Into<StageChoice>) -> Self {
        self.serializer = stage.into();
        self
    }

    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "use `CacheSettings::compressor`")]
    pub fn compressor(mut self, stage: impl Into<StageChoice>) -> Self {
        self.compressor = stage.into();
        self
    }

    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "use `CacheSettings::reads_serializers`")]
    pub fn reads_serializers<S: Into<StageChoice>>(mut self, stages: impl IntoIterator<Item = S>) -> Self {
        self.reads_serializers = Some(stages.into_iter().map(Into::into).collect());
        self
    }

    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "use `CacheSettings::reads_compressors`")]
    pub fn reads_compressors<S: Into<StageChoice>>(mut self, stages: impl IntoIterator<Item = S>) -> Self {
        self.reads_compressors = Some(stages.into_iter().map(Into::into).collect());
        self
    }

    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "use `CacheSettings::envelope`")]
    pub fn envelope(mut self, envelope: EnvelopeChoice) -> Self {
        self.envelope = envelope;
        self
    }

    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "use `CacheSettings`")]
    pub fn tuning(mut self, tuning: Tuning) -> Self {
        self.tuning = Some(tuning);
        self
    }
}

impl Resilience {
    #[must_use]
    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "use `CacheSettings::compute_without_store`")]
    pub fn compute_without_store(mut self, computes: bool) -> Self {
        self.computes = computes;
        self
    }

    #[must_use]
    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "use `CacheSettings::replace_unreadable`")]
    pub fn replace_unreadable(mut self, replaces: bool) -> Self {
        self.replaces_unreadable = replaces;
        self
    }

    #[must_use]
    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "use `CacheSettings::stale_copies`")]
    pub fn stale_copies(mut self, age: Duration) -> Self {
        self.stale_copies = age;
        self
    }

    #[must_use]
    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "use `CacheSettings::soft_timeout`")]
    pub fn soft_timeout(mut self, wait: Duration) -> Self {
        self.soft_timeout = wait;
        self
    }

    #[must_use]
    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "use `CacheSettings::refresh_timeout`")]
    pub fn refresh_timeout(mut self, most: Duration) -> Self {
        self.refresh_timeout = most;
        self
    }
}
