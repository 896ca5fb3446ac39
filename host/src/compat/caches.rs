//! The former ways to set up a cache, with a type or a method for each group of settings.

use std::time::Duration;

use crate::cache::options::{CacheOptions, CachePolicy, Pins, Tuning};
use crate::cache::outage::Resilience;
use crate::cache::{Cache, CacheBuilder, CacheSettings, Caches, EnvelopeChoice, ForeignLayout, Herd, StageChoice};
use crate::error::Error;

impl CacheSettings {
    /// Replaces all options and pins, also by those that `options` leave to the platform.
    fn with_options(self, options: CacheOptions, pins: Pins) -> Self {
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
            pins: Some(pins),
            ..self
        }
    }
}

impl Caches {
    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "use `cache(name)`, its setters, and `open`")]
    pub fn open(&self, name: &str, options: Option<CacheOptions>) -> Result<Cache, Error> {
        self.open_with_options(name, options)
    }

    #[must_use]
    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "use `with_defaults`, `with_near_limits` and `with_names_in_metrics`")]
    pub fn with_policy(&self, policy: CachePolicy) -> Self {
        let mut caches = self.with_near_limits(policy.near).with_names_in_metrics(&policy.in_metrics);
        caches.policy = policy.into();
        caches
    }

    #[must_use]
    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "use `with_settings`")]
    pub fn with_policy_of(&self, name: &str, defaults: CacheOptions, pins: Pins) -> Self {
        self.change_settings(name, |settings| settings.with_options(defaults, pins))
    }

    #[must_use]
    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "use `with_defaults`")]
    pub fn with_resilience(&self, resilience: Resilience) -> Self {
        let mut caches = self.clone();
        caches.resilience = resilience;
        caches
    }

    #[must_use]
    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "use `with_defaults` and `CacheSettings::version`")]
    pub fn with_version(&self, version: &str) -> Self {
        let mut caches = self.clone();
        caches.version = version.into();
        caches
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
    pub fn policy(&self) -> &CachePolicy {
        &self.policy
    }
}

impl CacheBuilder {
    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "use `settings`")]
    pub fn options(mut self, options: CacheOptions) -> Self {
        self.options = Some(options);
        self
    }
}

#[cfg(feature = "component")]
impl crate::runtime::RuntimeBuilder {
    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "use `cache_defaults`, `near_limits` and `caches_in_metrics`")]
    pub fn cache_policy(mut self, policy: CachePolicy) -> Self {
        self.configured_caches = self.configured_caches.with_options(policy.defaults, policy.pins).limits(policy.limits);
        self.near_limits(policy.near).caches_in_metrics(policy.in_metrics)
    }

    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "use `cache_settings`")]
    pub fn cache_policy_of(self, name: impl Into<String>, defaults: CacheOptions, pins: Pins) -> Self {
        self.change_cache_settings(name.into(), |settings| settings.with_options(defaults, pins))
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
        let Resilience { computes, replaces_unreadable, stale_copies, soft_timeout, refresh_timeout } = resilience;
        let settings = CacheSettings::default().compute_without_store(computes).replace_unreadable(replaces_unreadable);
        self.cache_defaults(settings.stale_copies(stale_copies).soft_timeout(soft_timeout).refresh_timeout(refresh_timeout))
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

#[cfg(all(test, feature = "component"))]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;
    use crate::error::StageKind;
    use crate::runtime::{Runtime, RuntimeBuilder};

    #[tokio::test]
    async fn cache_defaults_do_not_depend_on_the_order_of_calls() {
        let policy = || CachePolicy {
            defaults: CacheOptions { serializer: "json".into(), compressor: "zlib".into(), ..CacheOptions::default() },
            ..CachePolicy::default()
        };
        let parts = |builder: RuntimeBuilder| {
            builder.default_stage(StageKind::Compressor, StageChoice::None).default_envelope(EnvelopeChoice::None)
        };
        let before = parts(Runtime::builder()).cache_policy(policy());
        let after = parts(Runtime::builder().cache_policy(policy()));
        for builder in [before, after] {
            let defaults = builder.build().await.unwrap().caches().policy().defaults.clone();
            assert_eq!((defaults.serializer, defaults.compressor), ("json".into(), StageChoice::None));
            assert_eq!(defaults.envelope, EnvelopeChoice::None);
        }
    }
}
