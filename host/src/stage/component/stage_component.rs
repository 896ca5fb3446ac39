//! A component as the stages of a cache.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;

use super::builds::{Build, Builds};
use super::caller::{Call, Caller};
use super::instance::{Blueprint, Instance};
use super::succession;
use super::tenant_pools::TenantPools;
use crate::account::Account;
use crate::cbor::{Fidelity, from_marked_json, is_marked_json, to_marked_json};
use crate::component_info::ComponentDigest;
use crate::envelope::Digest;
use crate::error::{Error, Invalid, StageFault, StageKind};
use crate::stage::{Compressor, Identity, MaybeReady, Serializer, binding};

/// The longest entry name that a component can return, in bytes.
const MAX_IDENTITY: u64 = 64 * 1024;

/// The most bytes that a compressor is assumed to make of one. It is the bound of Zstandard, and far above those of zlib and LZ4.
const MAX_EXPANSION: u64 = 32 * 1024;

/// The most bytes of a value that a serializer is assumed to take from its settings for one stored byte.
const MAX_FROM_SETTINGS: usize = 2048;

/// The largest value that a serializer gets as JSON. That takes more memory than CBOR, and a stage has little.
const MAX_FOR_JSON: usize = 1 << 20;

/// A float of three bytes can have 25 characters with its comma.
const GROWTH_AS_JSON: usize = 9;

/// A component that exports one or more stages.
///
/// Cheap to clone. All clones and stages share one pool of instances for each tenant:
/// [`Caches::with_tenant`](crate::cache::Caches::with_tenant).
#[derive(Debug, Clone)]
pub struct StageComponent {
    name: Arc<str>,
    /// What the stages that are taken from this value use.
    builds: Arc<Builds>,
    pools: Arc<TenantPools>,
    /// Whether all tenants use the same instances.
    shared: bool,
}

// A panic ends the instance of its call, and leaves the pools intact. The compiler cannot see that through tokio's types.
impl std::panic::UnwindSafe for StageComponent {}
impl std::panic::RefUnwindSafe for StageComponent {}

impl StageComponent {
    pub(super) fn new(stage: Blueprint, wasm: &[u8], owner: Option<&Arc<Account>>) -> Self {
        let name = stage.name.as_str().into();
        let format = with_settings(Digest::of_code(wasm), &stage);
        let build = Arc::new(Build { format, format_name: None, stage: Arc::new(stage) });
        Self { name, builds: Builds::new(Some(build)), pools: TenantPools::new(owner), shared: false }
    }

    /// Sets whether all tenants use the same instances. False by default. That saves memory, but tenants then wait for each other's
    /// [instances](super::StageLimits::instances), and a stage can put one tenant's data into another's entries. So it
    /// is for stages that you trust. It applies to stages that are taken from this value afterwards.
    #[must_use]
    pub fn shared(mut self, shared: bool) -> Self {
        self.shared = shared;
        self
    }

    /// Names the format that the serializer and the compressor write, for example by a version. Builds with the same name read each other's
    /// entries. Without one, every build has a format of its own, and reports the entries of another as
    /// [`Corrupt::OtherFormat`](crate::error::Corrupt::OtherFormat). That error shows a name by which a new build can keep the format. It
    /// applies to stages that are taken from this value afterwards.
    ///
    /// [Settings](super::StageSettings) are part of the format, also of one with a name. Only the name from the error stands for
    /// the settings too.
    #[must_use]
    pub fn format(mut self, name: &str) -> Self {
        let named = |build: Arc<Build>| {
            let format = Digest::from_text(name).unwrap_or_else(|| with_settings(Digest::of_format(name), &build.stage));
            Arc::new(Build { stage: Arc::clone(&build.stage), format, format_name: Some(name.to_owned()) })
        };
        self.builds = Builds::new(self.builds.present().map(named));
        self
    }

    /// Replaces the component by another build, in all stages that were taken from this value, and so in all caches that use them. Operations
    /// that have begun go on with the old build, which is dropped when the last of them ends. The tenants' instances are not taken over.
    ///
    /// The new build has to keep the entries, so give both formats the same [name](StageComponent::format). It is tried with some values
    /// that the old build has stored or read, and an identity with some keys. That blocks the thread. A new name of the format gives the
    /// entries up, and nothing is tried.
    ///
    /// # Errors
    /// [`Invalid::Component`] if the new build lacks a stage that the old one has, or would lose or change entries. Nothing is replaced then.
    pub fn replace(&self, build: &Self) -> Result<(), Error> {
        self.check_replacement(build)?;
        self.replace_checked(build);
        Ok(())
    }

    /// The first half of [`StageComponent::replace`], which changes nothing.
    pub(crate) fn check_replacement(&self, build: &Self) -> Result<(), Error> {
        if let Some(kind) = self.kinds().find(|kind| !build.has(*kind)) {
            let why =
                format!("exports no {kind}, which caches may use, so it cannot replace the present build: export it as well");
            return Err(Invalid::Component { name: build.name().to_owned(), why }.into());
        }
        let builds = self.builds.present().zip(build.builds.present());
        builds.map_or(Ok(()), |(present, new)| succession::check(&present, &new, self.pools.unnamed.owner.as_ref()))
    }

    /// The second half, which does not block.
    pub(crate) fn replace_checked(&self, build: &Self) {
        self.builds.replace(build.builds.present());
        self.pools.forget_slowness();
    }

    /// The name under which it was loaded.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The digest of its present build. `None` once its tenant has removed it.
    #[must_use]
    pub fn digest(&self) -> Option<ComponentDigest> {
        self.builds.present().map(|build| build.stage.code.digest)
    }

    /// The identity, if it exports one.
    #[must_use]
    pub fn identity(&self) -> Option<Arc<dyn Identity>> {
        self.has(StageKind::Identity).then(|| Arc::new(self.implementation()) as Arc<dyn Identity>)
    }

    /// The serializer, if it exports one.
    #[must_use]
    pub fn serializer(&self) -> Option<Arc<dyn Serializer>> {
        self.has(StageKind::Serializer).then(|| Arc::new(self.implementation()) as Arc<dyn Serializer>)
    }

    /// The compressor, if it exports one.
    #[must_use]
    pub fn compressor(&self) -> Option<Arc<dyn Compressor>> {
        self.has(StageKind::Compressor).then(|| Arc::new(self.implementation()) as Arc<dyn Compressor>)
    }

    /// The most memory that one of its instances has had, in bytes. 0 before the first call.
    #[must_use]
    pub fn memory(&self) -> u64 {
        self.builds.present().map_or(0, |build| build.stage.peak.load(Relaxed) as u64)
    }

    /// Whether it has asked for secure random numbers while it wrote a value. All instances get the same numbers, so they are no nonces.
    #[must_use]
    pub fn draws_random_numbers(&self) -> bool {
        self.builds.present().is_some_and(|build| build.stage.draws_random.load(Relaxed))
    }

    /// Whether both stand for the same stage, whichever build it has.
    pub(crate) fn is_clone_of(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.builds, &other.builds)
    }

    /// Refuses all later operations. The code and the instances end with the last one that has begun.
    pub(crate) fn remove(&self) {
        self.builds.replace(None);
    }

    /// The kinds of stages that it exports.
    pub(crate) fn kinds(&self) -> impl Iterator<Item = StageKind> {
        [StageKind::Identity, StageKind::Serializer, StageKind::Compressor].into_iter().filter(|kind| self.has(*kind))
    }

    fn implementation(&self) -> Component {
        let pool = Arc::clone(&self.pools.unnamed);
        Component { stage: self.clone(), caller: Caller { account: pool.owner.clone(), pool } }
    }

    fn has(&self, kind: StageKind) -> bool {
        self.builds.present().is_some_and(|build| match kind {
            StageKind::Identity => build.stage.code.exports.generate.is_some(),
            StageKind::Serializer => build.stage.code.exports.serialize.is_some(),
            StageKind::Compressor => build.stage.code.exports.compress.is_some(),
        })
    }
}

fn with_settings(format: Digest, stage: &Blueprint) -> Digest {
    stage.settings.iter().flat_map(|settings| &settings.0).fold(format, |format, (name, value)| format.with_setting(name, value))
}

/// A component as the implementation of a trait. Only created for traits whose interface the component exports.
#[derive(Clone, derive_more::Debug)]
#[debug("Component({:?})", self.stage.name)]
struct Component {
    stage: StageComponent,
    caller: Caller,
}

impl Component {
    fn call<C: Call + Send + 'static>(&self, call: C) -> MaybeReady<'_, C::Output> {
        self.call_borrowed(call, |call| call)
    }

    /// The arguments are copied by `to_owned` only if the call has to wait.
    fn call_borrowed<B, C>(&self, call: B, to_owned: impl FnOnce(B) -> C) -> MaybeReady<'_, C::Output>
    where
        B: Call<Output = C::Output>,
        C: Call + Send + 'static,
    {
        let Some(build) = self.stage.builds.of_operation() else { return MaybeReady::done(Err(self.caller.removed())) };
        match self.caller.call_now(&build.stage, &call) {
            Ok(answer) => MaybeReady::done(answer),
            Err(why) => self.caller.call_later(Arc::clone(&build.stage), to_owned(call), why),
        }
    }

    /// The same stage on this tenant's account, and unless it is shared, in instances that only this tenant uses.
    fn isolated(&self, tenant: &str) -> Option<Arc<Self>> {
        let mut bound = self.clone();
        if self.stage.shared {
            bound.caller.account = Some(binding::account()?);
        } else {
            if let Some(account) = binding::account() {
                bound.stage.pools = self.stage.pools.of_account(&account);
                bound.caller.account = Some(account);
            }
            bound.caller.pool = bound.stage.pools.of_name(tenant);
        }
        Some(Arc::new(bound))
    }
}

impl Identity for Component {
    fn must_separate_keys(&self) -> bool {
        true
    }

    fn generate<'a>(&'a self, cache: &'a str, key: &'a str, content: Option<&'a [u8]>) -> MaybeReady<'a, String> {
        let call = Generate { cache, key, content: content.map(Bytes::copy_from_slice) };
        self.call_borrowed(call, |call| Generate { cache: cache.to_owned(), key: key.to_owned(), content: call.content })
    }

    fn for_tenant(&self, tenant: &str) -> Option<Arc<dyn Identity>> {
        Some(self.isolated(tenant)?)
    }
}

impl Serializer for Component {
    fn serialize(&self, value: Bytes) -> MaybeReady<'_, Bytes> {
        self.call(Serialize(value))
    }

    fn deserialize(&self, bytes: Bytes) -> MaybeReady<'_, Bytes> {
        self.call(Deserialize(bytes))
    }

    /// A value can come back in a longer form. A serializer can also add parts of its settings, such as the defaults of a schema.
    fn may_exceed_limits(&self, value_bytes: usize, serialized_bytes: usize) -> bool {
        self.stage.builds.of_operation().is_some_and(|build| {
            let settings: usize =
                build.stage.settings.iter().flat_map(|settings| &settings.0).map(|(_, value)| value.len()).sum();
            let added = (serialized_bytes + 1).saturating_mul(settings.min(MAX_FROM_SETTINGS));
            let growth = if build.stage.code.exports.use_json.is_some() { GROWTH_AS_JSON } else { 2 };
            value_bytes.saturating_mul(growth).saturating_add(added) as u64 > build.stage.limits.output
        })
    }

    fn format(&self) -> Option<Digest> {
        Some(self.stage.builds.of_operation()?.format)
    }

    fn for_tenant(&self, tenant: &str) -> Option<Arc<dyn Serializer>> {
        Some(self.isolated(tenant)?)
    }
}

impl Compressor for Component {
    fn compress(&self, bytes: Bytes) -> MaybeReady<'_, Option<Bytes>> {
        self.call(Compress(bytes))
    }

    fn decompress(&self, bytes: Bytes, max_size: u64) -> MaybeReady<'_, Bytes> {
        self.call(Decompress { bytes, max_size, lifts_limit: false })
    }

    /// Asks again with a `max-size` that the value cannot exceed. The sandbox still limits the call.
    fn check_refused_size(&self, bytes: Bytes, max_size: u64) -> MaybeReady<'_, ()> {
        let max = self.stage.builds.of_operation().map_or(max_size, |build| build.stage.limits.output.min(max_size));
        if largest_expansion(&bytes) <= max {
            return MaybeReady::done(Ok(()));
        }
        let again = self.call(Decompress { bytes, max_size, lifts_limit: true });
        MaybeReady::later(async move {
            match again.await {
                Ok(_) => Err(StageFault::Output { size: max.saturating_add(1), max }),
                Err(StageFault::Refused(_)) => Ok(()),
                Err(fault) => Err(fault),
            }
        })
    }

    fn format(&self) -> Option<Digest> {
        Some(self.stage.builds.of_operation()?.format)
    }

    fn for_tenant(&self, tenant: &str) -> Option<Arc<dyn Compressor>> {
        Some(self.isolated(tenant)?)
    }
}

pub(super) struct Generate<S> {
    pub(super) cache: S,
    pub(super) key: S,
    pub(super) content: Option<Bytes>,
}

pub(super) struct Serialize(pub(super) Bytes);

pub(super) struct Deserialize(pub(super) Bytes);

pub(super) struct Compress(pub(super) Bytes);

pub(super) struct Decompress {
    pub(super) bytes: Bytes,
    pub(super) max_size: u64,
    /// Whether only the sandbox knows `max_size`.
    pub(super) lifts_limit: bool,
}

fn largest_expansion(compressed: &[u8]) -> u64 {
    (compressed.len() as u64).saturating_mul(MAX_EXPANSION)
}

impl<S: AsRef<str>> Call for Generate<S> {
    type Output = String;

    fn sample<'a>(&'a self, _: &'a String) -> Option<&'a [u8]> {
        None
    }

    fn input_size(&self) -> usize {
        self.cache.as_ref().len() + self.key.as_ref().len() + self.content.as_ref().map_or(0, Bytes::len)
    }

    fn run(&self, blueprint: &Blueprint, instance: &mut Instance) -> Result<String, StageFault> {
        blueprint.call(instance, blueprint.limits.output.min(MAX_IDENTITY), String::len, |functions, store| {
            let (cache, key) = (self.cache.as_ref().to_owned(), self.key.as_ref().to_owned());
            functions.generate.call(store, (cache, key, self.content.clone()))
        })
    }
}

impl Call for Serialize {
    type Output = Bytes;

    fn sample<'a>(&'a self, _: &'a Bytes) -> Option<&'a [u8]> {
        Some(&self.0)
    }

    fn input_size(&self) -> usize {
        self.0.len()
    }

    fn run(&self, blueprint: &Blueprint, instance: &mut Instance) -> Result<Bytes, StageFault> {
        let takes_json = blueprint.code.exports.use_json.is_some() && self.0.len() <= MAX_FOR_JSON;
        let json = takes_json.then(|| to_marked_json(&self.0, Fidelity::Bytes)).flatten();
        let written = blueprint.call(instance, blueprint.limits.output, Bytes::len, |functions, store| {
            functions.serialize.call(store, (json.map_or_else(|| self.0.clone(), Bytes::from),))
        });
        blueprint.check_random(instance);
        written
    }
}

impl Call for Deserialize {
    type Output = Bytes;

    fn sample<'a>(&'a self, value: &'a Bytes) -> Option<&'a [u8]> {
        Some(value)
    }

    fn input_size(&self) -> usize {
        self.0.len()
    }

    fn run(&self, blueprint: &Blueprint, instance: &mut Instance) -> Result<Bytes, StageFault> {
        let value = blueprint.call(instance, blueprint.limits.output, Bytes::len, |functions, store| {
            functions.deserialize.call(store, (self.0.clone(),))
        })?;
        let is_json = blueprint.code.exports.use_json.is_some() && is_marked_json(&value);
        // Malformed JSON stays as it is, and is refused like any other bytes that are no CBOR.
        Ok(if is_json { from_marked_json(&value).map_or(value, Bytes::from) } else { value })
    }
}

impl Call for Compress {
    type Output = Option<Bytes>;

    fn sample<'a>(&'a self, compressed: &'a Option<Bytes>) -> Option<&'a [u8]> {
        compressed.as_ref().map(|_| &*self.0)
    }

    fn input_size(&self) -> usize {
        self.0.len()
    }

    fn run(&self, blueprint: &Blueprint, instance: &mut Instance) -> Result<Option<Bytes>, StageFault> {
        // The input is the output of a later call, which decompresses it.
        let size = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, |bytes| bytes.len().max(self.0.len()));
        let written = blueprint.call(instance, blueprint.limits.output, size, |functions, store| {
            match (functions.compress.call(store, (self.0.clone(),))?, store.data().denied()) {
                // The stage has given up for lack of memory, which is no decision to store the value as it is.
                (Ok(None), Some(denial)) => Err(denial.into()),
                (answer, _) => Ok(answer),
            }
        });
        blueprint.check_random(instance);
        written
    }
}

impl Call for Decompress {
    type Output = Bytes;

    fn sample<'a>(&'a self, plain: &'a Bytes) -> Option<&'a [u8]> {
        Some(plain)
    }

    fn input_size(&self) -> usize {
        self.bytes.len()
    }

    fn run(&self, blueprint: &Blueprint, instance: &mut Instance) -> Result<Bytes, StageFault> {
        let max = blueprint.limits.output.min(self.max_size);
        let stated = if self.lifts_limit { largest_expansion(&self.bytes) } else { max };
        blueprint
            .call(instance, max, Bytes::len, |functions, store| functions.decompress.call(store, (self.bytes.clone(), stated)))
    }
}
