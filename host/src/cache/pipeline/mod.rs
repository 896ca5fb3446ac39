//! Turns values into the bytes of entries and back, and keys into the store's keys. Does not access the store.

use std::borrow::Cow;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, Either, Ready, ready};
use tokio::runtime::Handle;

use self::format::{EntryFormat, Formats};
use self::named_keys::NamedKeys;
use super::encryption::Keyring;
use super::foreign_layout::{ForeignLayout, unusable};
use super::options::CacheLimits;
use super::version::split_version;
use crate::cbor::{self, ValueFormat};
use crate::envelope::{Digest, Digests, Envelope, StageId, Tag, WritingStages, digests};
use crate::error::{CborFault, Corrupt, Error, Invalid, Limit, StageError, StageFault, StageKind, limited};
use crate::glob::Glob;
use crate::names::{escape, escape_char, escape_last, is_entry, unescape};
use crate::stage::{
    Compressor, Identity, MaybeReady, Registered, Serializer, Stages, in_operation, largest_payload, one_build, run_large,
    use_present_builds,
};

mod bare;
pub(super) mod conversion;
pub(super) mod format;
pub(super) mod named_keys;
mod refused_path;
mod sealing;

/// The stages of one cache, and their limits.
#[derive(Debug, Clone)]
pub(super) struct Pipeline {
    pub(super) cache: String,
    /// The start of the store's key of every entry.
    pub(super) key_prefix: String,
    /// The end of these keys, which has the version of the cache.
    pub(super) key_suffix: String,
    pub(super) layout: ForeignLayout,
    pub(super) identity: Option<Registered<dyn Identity>>,
    pub(super) serializer: Option<Registered<dyn Serializer>>,
    pub(super) compressor: Option<Registered<dyn Compressor>>,
    /// Smaller values do not reach the compressor.
    pub(super) compress_from: usize,
    pub(super) keyring: Option<Keyring>,
    /// The other formats of entries that can be read.
    pub(super) formats: Formats,
    /// All stages, to name those that wrote an entry which cannot be read.
    pub(super) stages: Stages,
    /// Tells sets of a tenant's own stages apart, in which one name can mean different stages. 0: the platform's stages.
    pub(super) stage_set: u64,
    /// The keys of the names that an identity gave which is not built in.
    pub(super) named_keys: Arc<NamedKeys>,
    pub(super) limits: CacheLimits,
}

/// A value after the serializer and the compressor, without an envelope.
#[derive(Debug, Clone)]
pub(super) struct EncodedValue {
    bytes: Bytes,
    /// Whether the envelope marks the value as compressed.
    compressed: bool,
    /// The formats in which the serializer and the compressor wrote it.
    formats: [Option<Digest>; 2],
}

/// Which stage vouches for the input of a serializer, and so for its output.
#[derive(Clone, Copy)]
enum Origin<'a> {
    /// A serializer wrote it: the envelope's checksum proves that, or one inside the payload.
    Serializer,
    /// It comes from this compressor. Its output is not protected by a checksum.
    Compressor(&'a Registered<dyn Compressor>),
    /// Any program may have written it.
    Unknown,
}

/// The content of an envelope, and the stages that wrote it.
struct Payload<'a> {
    bytes: Bytes,
    serializer: Option<&'a Registered<dyn Serializer>>,
    /// `None` if the payload is not compressed.
    compressor: Option<&'a Registered<dyn Compressor>>,
}

type Readers<'a> = (Option<&'a Registered<dyn Serializer>>, Option<&'a Registered<dyn Compressor>>);

/// How much longer than a key an identity can be: room for a tenant and a digest.
const IDENTITY_ROOM: usize = 1024;

/// A larger value is searched on another thread.
const LARGE: usize = 256 * 1024;

/// Keys.
impl Pipeline {
    /// The store's key of an entry. `content` is canonical.
    pub(super) fn stored_key<'a>(&'a self, key: &'a str, content: Option<&'a [u8]>) -> ReadyOrLater<'a, String> {
        if let Err(why) = self.check_key(key, content) {
            return immediate(Err(why));
        }
        let Some(stage) = &self.identity else { return immediate(self.key_of_name(key, escape)) };
        let named = move |identity| {
            let name = self.key_from_identity(stage, identity)?;
            let digest = || Digest::of_key(&self.cache, key, content);
            if !stage.stage().must_separate_keys() || self.named_keys.record(self.stage_set, &name, digest()) {
                return Ok(name);
            }
            Err(Corrupt::OtherKey { key: name, identity: stage.name().to_owned() }.into())
        };
        match stage.stage().generate(&self.cache, key, content) {
            MaybeReady::Done(Some(identity)) => immediate(named(identity)),
            later => later.map(named).boxed().right_future(),
        }
    }

    pub(super) fn check_key(&self, key: &str, content: Option<&[u8]>) -> Result<(), Error> {
        if key.is_empty() {
            return Err(Invalid::Empty { what: "key" }.into());
        }
        check_size(limited::KEY, key.len(), self.limits.key_bytes)?;
        check_size(limited::CONTENT, content.map_or(0, <[u8]>::len), self.limits.content_bytes)?;
        if content.is_some() && self.identity.is_none() {
            return Err(Invalid::ContentWithoutIdentity.into());
        }
        Ok(())
    }

    fn key_from_identity(&self, stage: &Registered<dyn Identity>, identity: Result<String, StageFault>) -> Result<String, Error> {
        let failed = stage_error(stage, StageKind::Identity, "name an entry");
        let identity = identity.map_err(failed)?;
        if stage.stage().escapes() {
            return Ok(self.full_key(&identity));
        }
        if identity.is_empty() {
            return Err(failed(StageFault::Refused("it gave an empty text".to_owned())));
        }
        check_output(identity.len(), self.limits.key_bytes.saturating_add(IDENTITY_ROOM)).map_err(failed)?;
        self.key_of_name(&identity, escape_last)
    }

    /// The store's key for a text that is not escaped yet.
    fn key_of_name(&self, name: &str, escape: fn(&str) -> Cow<'_, str>) -> Result<String, Error> {
        if !self.has_foreign_keys() {
            Ok(self.full_key(&escape(name)))
        } else if self.owns(name) {
            Ok(self.full_key(name))
        } else {
            let prefixes = self.layout.key_prefixes.to_string();
            Err(Invalid::OutsideKeyPrefixes { cache: self.cache.clone(), key: name.to_owned(), prefixes }.into())
        }
    }

    fn full_key(&self, identity: &str) -> String {
        [self.key_prefix.as_str(), identity, &self.key_suffix].concat()
    }

    /// Translates a pattern of keys into a filter of the store's keys without their prefix. The [`Glob`] lets the store skip most
    /// other keys.
    pub(super) fn key_filter(&self, pattern: Glob) -> (Glob, impl Fn(&str) -> bool + Send + Sync) {
        let hint = match &self.identity {
            None if self.has_foreign_keys() => pattern.clone(),
            None => pattern.hint(escape_char),
            // The second hint allows for a version after the identity.
            Some(stage) => stage.stage().hint(&pattern).hint(|c, stored| stored.push(c)),
        };
        (hint, move |rest: &str| self.key_matches(&pattern, rest))
    }

    /// Whether a key of the store, without its prefix, is that of an entry whose key matches the pattern.
    pub(super) fn key_matches(&self, pattern: &Glob, rest: &str) -> bool {
        match &self.identity {
            _ if !is_entry(rest) => false,
            _ if self.has_foreign_keys() => self.owns(rest) && pattern.matches(&self.original_key(rest).0),
            Some(stage) if stage.stage().escapes() => pattern.matches(&stage.stage().matched(split_version(rest).0)),
            // A key that cannot be unescaped is not an entry of this library.
            identity => unescape(split_version(rest).0).is_some_and(|text| {
                let text = identity.as_ref().map_or(Cow::Borrowed(&*text), |stage| stage.stage().matched(&text));
                pattern.matches(&text)
            }),
        }
    }

    /// The caller's key for a store's key without its prefix, and the digest of its content if the identity shows it.
    pub(super) fn original_key(&self, rest: &str) -> (String, Option<String>) {
        if self.has_foreign_keys() {
            return (self.identity.as_ref().map_or(rest.into(), |stage| stage.stage().matched(rest)).into_owned(), None);
        }
        let (rest, _) = split_version(rest);
        match &self.identity {
            Some(stage) if stage.stage().escapes() => {
                let content = rest.split_once(':').map(|(_, digest)| digest.to_owned());
                (stage.stage().matched(rest).into_owned(), content)
            }
            identity => {
                let text = unescape(rest).unwrap_or(Cow::Borrowed(rest));
                (identity.as_ref().map_or(text.clone(), |stage| stage.stage().matched(&text)).into_owned(), None)
            }
        }
    }

    /// Whether keys are in another program's layout.
    pub(in crate::cache) fn has_foreign_keys(&self) -> bool {
        !self.layout.key_prefixes.is_empty()
    }

    /// Whether a key of the store, without [`Pipeline::key_prefix`], belongs to this cache.
    pub(in crate::cache) fn owns(&self, rest: &str) -> bool {
        !self.has_foreign_keys() || self.layout.key_prefixes.contains(rest)
    }

    /// Refuses options that the layout or the lack of an envelope excludes.
    pub(in crate::cache) fn check_layout(&self, near: bool) -> Result<(), Error> {
        if self.formats.bare && self.keyring.is_some() {
            let why = "cannot be encrypted, because it is a bucket or has no envelope: open it as a cache with the envelope, or set \
                       `encryption = \"none\"` in the settings for its name";
            return Err(Invalid::Config { what: format!("the cache {:?}", self.cache), why: why.to_owned() }.into());
        }
        let why = if self.layout != ForeignLayout::default() && !self.formats.bare {
            "another program cannot read the envelope: set `envelope` to \"none\""
        } else if !self.has_foreign_keys() {
            return Ok(());
        } else if self.identity.as_ref().is_some_and(|identity| identity.stage().escapes()) {
            "the identity `default` escapes keys: set `identity` to \"none\", or to a stage that names entries as the other program does"
        } else if !self.key_suffix.is_empty() {
            "the other program's keys have no version: set `version` to \"\" for this cache"
        } else if near {
            "changes of the other program's keys are not tracked: set `near` to false for this cache"
        } else {
            return Ok(());
        };
        Err(unusable(&self.cache, why.to_owned()))
    }
}

/// From a value to the bytes of an entry.
impl Pipeline {
    /// How typed values are converted for the serializer.
    pub(super) fn value_format(&self) -> ValueFormat {
        match stage_id(self.serializer.as_ref()) {
            StageId::JSON if self.formats.bare => ValueFormat::BareJson,
            StageId::JSON => ValueFormat::Json,
            _ => ValueFormat::Cbor,
        }
    }

    /// Serializes and compresses a value. Everything for which a value can be refused is checked here.
    pub(super) async fn encode(&self, value: Bytes) -> Result<EncodedValue, Error> {
        one_build(self.encode_by_one_build(value)).await
    }

    async fn encode_by_one_build(&self, value: Bytes) -> Result<EncodedValue, Error> {
        let serialized = self.serialize(value).await?;
        let format = self.serializer.as_ref().and_then(|stage| stage.stage().format());
        if self.formats.bare {
            return Ok(EncodedValue { bytes: self.compress_bare(serialized).await?, compressed: false, formats: [None; 2] });
        }
        if let Some(stage) = &self.compressor
            && let Some(bytes) = self.compress(stage, serialized.clone()).await?
        {
            return Ok(EncodedValue { bytes, compressed: true, formats: [format, stage.stage().format()] });
        }
        Ok(EncodedValue { bytes: serialized, compressed: false, formats: [format, None] })
    }

    async fn serialize(&self, value: Bytes) -> Result<Bytes, Error> {
        check_size(limited::VALUE, value.len(), self.limits.value_bytes)?;
        let value = check_cbor(&self.stages, value).await.map_err(|why| Invalid::Cbor { what: "value", why })?;
        let Some(stage) = &self.serializer else { return Ok(cbor::unwrap_bytes(&value).ok_or(Invalid::NotByteString)?) };
        let failed = stage_error(stage, StageKind::Serializer, "serialize a value");
        let value_bytes = value.len();
        let serialized = self.stages.charged(stage.stage().serialize(value)).await.map_err(failed)?;
        check_output(serialized.len(), self.limits.value_bytes).map_err(failed)?;
        if stage.stage().may_exceed_limits(value_bytes, serialized.len()) {
            let failed = stage_error(stage, StageKind::Serializer, "read back the value that is to be stored");
            self.stages.charged(stage.stage().deserialize(serialized.clone())).await.map_err(failed)?;
        }
        Ok(serialized)
    }

    /// `None` if the value stays as it is. A longer output is stored too, because the stage may be a cipher.
    async fn compress(&self, stage: &Registered<dyn Compressor>, bytes: Bytes) -> Result<Option<Bytes>, Error> {
        if bytes.len() < self.compress_from {
            return Ok(None);
        }
        let compressed = self.stages.charged(stage.stage().compress(bytes)).await.map_err(compression_error(stage))?;
        compressed.map(|compressed| self.check_payload(stage, &compressed).map(|()| compressed)).transpose()
    }

    fn check_payload(&self, stage: &Registered<dyn Compressor>, compressed: &[u8]) -> Result<(), Error> {
        check_output(compressed.len(), largest_payload(self.limits.value_bytes)).map_err(compression_error(stage))
    }

    /// Puts the envelope around a value, if the cache has envelopes. `key` is the store's. The envelope gets the times of `timed`.
    pub(super) fn wrap(&self, key: &str, value: EncodedValue, timed: Envelope, tags: &[Tag]) -> Result<Bytes, Error> {
        if self.formats.bare {
            return Ok(value.bytes);
        }
        let [serializer, compressor] = self.writing_stages();
        let envelope = Envelope { compressed: value.compressed, serializer, compressor, ..timed };
        let [serializer, compressor] = value.formats;
        let digests = Digests {
            key: self.checked_identity().and_then(|_| self.named_keys.key_of(self.stage_set, key)),
            serializer,
            compressor,
        };
        self.seal(key, envelope, digests, tags, &value.bytes)
    }

    /// The envelope of a counter, if a store can write one without the stages. A compressor that is not built in may be a cipher.
    pub(super) fn plain_envelope(&self, created: u64) -> Option<Envelope> {
        let [serializer, compressor] = self.writing_stages();
        let is_plain = [StageId::NONE, StageId::CBOR, StageId::JSON].contains(&serializer)
            && (compressor == StageId::NONE || compressor.is_built_in())
            && !self.formats.bare
            && self.keyring.is_none()
            && self.checked_identity().is_none();
        is_plain.then(|| Envelope { serializer, compressor, created, ..Envelope::default() })
    }

    /// The same entry with other times and tags. Its payload stays as it is, whichever stages wrote it.
    pub(super) fn wrap_again(&self, key: &str, stored: Bytes, timed: Envelope, tags: &[Tag]) -> Result<Bytes, Error> {
        if self.formats.bare {
            return Ok(stored);
        }
        let (digests, Envelope { created, expires, took, .. }) = (digests(&stored), timed);
        let (envelope, payload) = self.unseal(key, stored)?;
        self.seal(key, Envelope { created, expires, took, claim: None, ..envelope }, digests, tags, &payload)
    }

    /// The identity, if two keys with the same name are a fault of it.
    fn checked_identity(&self) -> Option<&Registered<dyn Identity>> {
        self.identity.as_ref().filter(|stage| stage.stage().must_separate_keys())
    }
}

/// From the bytes of an entry to its value.
impl Pipeline {
    /// The value in the bytes of an entry. `key` is the store's, for errors.
    pub(super) fn decode<'a>(&'a self, key: &'a str, stored: Bytes) -> ReadyOrLater<'a, Bytes> {
        if !in_operation() {
            return one_build(async move { self.decode(key, stored).await }).boxed().right_future();
        }
        if self.formats.bare {
            return self.decode_bare(key, stored).boxed().right_future();
        }
        let payload = match self.unwrap(key, stored.clone()) {
            Err(Error::Corrupt(Corrupt::OtherFormat { .. })) if use_present_builds() => self.unwrap(key, stored),
            payload => payload,
        };
        let Payload { bytes, serializer, compressor } = match payload {
            Ok(payload) => payload,
            Err(why) => return immediate(Err(why)),
        };
        let Some(stage) = compressor else { return self.deserialize(serializer, bytes, Origin::Serializer) };
        let origin = if stage.stage().trusted() { Origin::Serializer } else { Origin::Compressor(stage) };
        let value = async move { self.deserialize(serializer, self.decompress(stage, bytes).await?, origin).await };
        value.boxed().right_future()
    }

    fn unwrap(&self, key: &str, stored: Bytes) -> Result<Payload<'_>, Error> {
        let wrote = digests(&stored);
        let (envelope, bytes) = self.unseal(key, stored)?;
        if let Some(identity) = self.checked_identity()
            && wrote.key.zip(self.named_keys.key_of(self.stage_set, key)).is_some_and(|(wrote, reads)| wrote != reads)
        {
            return Err(Corrupt::OtherKey { key: key.to_owned(), identity: identity.name().to_owned() }.into());
        }
        self.payload(key, &envelope, wrote, bytes)
    }

    fn payload(&self, key: &str, envelope: &Envelope, digests: Digests, bytes: Bytes) -> Result<Payload<'_>, Error> {
        let mut wrote = WritingStages::new(envelope.serializer, envelope.compressor, digests);
        wrote.compressor_format = wrote.compressor_format.filter(|_| envelope.compressed);
        let (serializer, compressor) = self.readers(key, wrote)?;
        if envelope.compressed && compressor.is_none() {
            return Err(Corrupt::Flags { key: key.to_owned(), flags: 1 }.into());
        }
        Ok(Payload { bytes, serializer, compressor: compressor.filter(|_| envelope.compressed) })
    }

    /// The stages with which this cache reads an entry.
    fn readers(&self, key: &str, wrote: WritingStages) -> Result<Readers<'_>, Error> {
        let serializer = format::reader(self.serializer.as_ref(), &self.formats.serializers, wrote.serializer);
        let serializer = serializer.ok_or_else(|| self.unreadable_stage(key, StageKind::Serializer, wrote.serializer))?;
        let compressor = format::reader(self.compressor.as_ref(), &self.formats.compressors, wrote.compressor);
        let compressor = compressor.ok_or_else(|| self.unreadable_stage(key, StageKind::Compressor, wrote.compressor))?;
        if let Some(stage) = serializer {
            check_format(key, (StageKind::Serializer, stage.name()), wrote.serializer_format, stage.stage().format())?;
        }
        if let Some(stage) = compressor.filter(|_| wrote.compressor_format.is_some()) {
            check_format(key, (StageKind::Compressor, stage.name()), wrote.compressor_format, stage.stage().format())?;
        }
        Ok((serializer, compressor))
    }

    /// The error for an entry that was written by a stage which this cache does not read.
    fn unreadable_stage(&self, key: &str, kind: StageKind, wrote: StageId) -> Corrupt {
        let [serializer, compressor] = self.writing_stages();
        let own = if kind == StageKind::Serializer { serializer } else { compressor };
        let reads: Vec<_> = std::iter::once(own).chain(self.formats.ids(kind)).map(|id| self.stages.describe(kind, id)).collect();
        Corrupt::OtherStage { key: key.to_owned(), kind, wrote: self.stages.describe(kind, wrote), reads: reads.join(", ") }
    }

    /// A value over the limit is [`StageFault::Output`] with every compressor, so that it is not taken for one in another format.
    async fn decompress(&self, stage: &Registered<dyn Compressor>, bytes: Bytes) -> Result<Bytes, Error> {
        let (max, failed) = (self.limits.value_bytes, decompression_error(stage));
        let decompressed = self.stages.charged(stage.stage().decompress(bytes.clone(), max as u64)).await;
        if let Err(StageFault::Refused(_)) = decompressed {
            self.stages.charged(stage.stage().check_refused_size(bytes, max as u64)).await.map_err(failed)?;
        }
        let bytes = decompressed.map_err(failed)?;
        check_output(bytes.len(), max).map_err(failed)?;
        Ok(bytes)
    }

    fn deserialize<'a>(
        &'a self,
        serializer: Option<&'a Registered<dyn Serializer>>,
        bytes: Bytes,
        origin: Origin<'a>,
    ) -> ReadyOrLater<'a, Bytes> {
        if let Err(why) = check_size(limited::STORED_VALUE, bytes.len(), self.limits.value_bytes) {
            return immediate(Err(why.into()));
        }
        let Some(stage) = serializer else { return immediate(Ok(cbor::wrap_bytes(&bytes).into())) };
        match self.stages.charged(stage.stage().deserialize(bytes)) {
            MaybeReady::Done(Some(value)) => validate_value(&self.stages, stage, value, origin),
            later => later.then(move |value| validate_value(&self.stages, stage, value, origin)).boxed().right_future(),
        }
    }
}

/// Refuses an entry that the stage wrote in another format than the one it reads.
fn check_format(key: &str, (kind, name): (StageKind, &str), wrote: Option<Digest>, reads: Option<Digest>) -> Result<(), Corrupt> {
    match wrote {
        Some(format) if reads.is_some_and(|reads| reads != format) => {
            Err(Corrupt::OtherFormat { key: key.to_owned(), kind, name: name.to_owned(), format: format.to_string() })
        }
        _ => Ok(()),
    }
}

/// Checks that a serializer's output is CBOR, unless both its input and the serializer can be trusted.
fn validate_value<'a>(
    stages: &Stages,
    stage: &'a Registered<dyn Serializer>,
    value: Result<Bytes, StageFault>,
    origin: Origin<'a>,
) -> ReadyOrLater<'a, Bytes> {
    let failed = stage_error(stage, StageKind::Serializer, "deserialize a value");
    let trusted = stage.stage().trusted();
    let value = match value {
        Ok(value) if trusted && matches!(origin, Origin::Serializer) => return immediate(Ok(value)),
        Ok(value) => value,
        Err(fault) => return immediate(Err(failed(fault))),
    };
    let not_cbor = move |why: CborFault| match origin {
        // A trusted serializer returns CBOR for everything that it wrote, so the compressor has changed it.
        Origin::Compressor(stage) if trusted => decompression_error(stage)(StageFault::NotCbor(why)),
        _ => failed(StageFault::NotCbor(why)),
    };
    match check_cbor(stages, value) {
        Either::Left(checked) => immediate(checked.into_inner().map_err(not_cbor)),
        Either::Right(checking) => checking.map(move |checked| checked.map_err(not_cbor)).boxed().right_future(),
    }
}

fn compression_error(stage: &Registered<dyn Compressor>) -> impl Fn(StageFault) -> Error + Copy {
    stage_error(stage, StageKind::Compressor, "compress a value")
}

fn decompression_error(stage: &Registered<dyn Compressor>) -> impl Fn(StageFault) -> Error + Copy {
    stage_error(stage, StageKind::Compressor, "decompress a value")
}

fn stage_error<T: ?Sized>(stage: &Registered<T>, kind: StageKind, doing: &'static str) -> impl Fn(StageFault) -> Error + Copy {
    move |why| match why {
        StageFault::Quota(quota) => quota.into(),
        StageFault::Closed(closed) => closed.into(),
        why => StageError { kind, name: stage.name().to_owned(), doing, why }.into(),
    }
}

impl Pipeline {
    /// The stages and envelope that decide which value the bytes of an entry stand for.
    pub(super) fn entry_format(&self) -> EntryFormat {
        let writes = self.writing_stages();
        let reads = [StageKind::Serializer, StageKind::Compressor].into_iter().flat_map(|kind| self.formats.ids(kind));
        let mut all = reads.chain(writes).chain([stage_id(self.identity.as_ref())]);
        // Built-in stages are the same in every set.
        let stage_set = if all.all(|id| id == StageId::NONE || id.is_built_in()) { 0 } else { self.stage_set };
        (self.formats.bare.then(|| self.formats.ids(StageKind::Compressor)), writes, stage_set, self.keyring.clone())
    }

    fn writing_stages(&self) -> [StageId; 2] {
        [stage_id(self.serializer.as_ref()), stage_id(self.compressor.as_ref())]
    }

    /// The same with their formats.
    pub(super) fn present_stages(&self) -> WritingStages {
        let [serializer, compressor] = self.writing_stages();
        let serializer_format = self.serializer.as_ref().and_then(|stage| stage.stage().format());
        let compressor_format = self.compressor.as_ref().and_then(|stage| stage.stage().format());
        WritingStages { serializer, compressor, serializer_format, compressor_format }
    }

    /// Whether both give the same value or error for each entry, by the same instances of their stages.
    pub(super) fn decodes_like(&self, other: &Self) -> bool {
        (&self.key_prefix, &self.layout, self.limits) == (&other.key_prefix, &other.layout, other.limits)
            && instance(self.identity.as_ref()) == instance(other.identity.as_ref())
            && instance(self.serializer.as_ref()) == instance(other.serializer.as_ref())
            && instance(self.compressor.as_ref()) == instance(other.compressor.as_ref())
            && self.keyring == other.keyring
            && self.formats.is_like(&other.formats)
    }

    /// The name of the stage of a kind, `none` without one.
    pub(super) fn stage(&self, kind: StageKind) -> &str {
        match kind {
            StageKind::Identity => self.identity.as_ref().map(Registered::name),
            StageKind::Serializer => self.serializer.as_ref().map(Registered::name),
            StageKind::Compressor => self.compressor.as_ref().map(Registered::name),
        }
        .unwrap_or("none")
    }
}

pub(super) fn stage_id<T: ?Sized>(stage: Option<&Registered<T>>) -> StageId {
    stage.map_or(StageId::NONE, Registered::id)
}

/// Tells apart stages with one name, such as those of two tenants.
fn instance<T: ?Sized>(stage: Option<&Registered<T>>) -> Option<(StageId, usize)> {
    stage.map(|stage| (stage.id(), std::ptr::from_ref(stage.stage()).addr()))
}

/// A result that is nearly always available at once. Boxing a future for each of a thousand entries would cost more than the
/// built-in stages do.
pub(super) type ReadyOrLater<'a, T, E = Error> = Either<Ready<Result<T, E>>, BoxFuture<'a, Result<T, E>>>;

pub(super) fn immediate<'a, T, E>(result: Result<T, E>) -> ReadyOrLater<'a, T, E> {
    Either::Left(ready(result))
}

/// Returns a value if it is CBOR.
pub(super) fn check_cbor(stages: &Stages, value: Bytes) -> ReadyOrLater<'static, Bytes, CborFault> {
    work_on(stages, value.len(), move || cbor::check(&value).map(|()| value))
}

/// Makes a pass over a value of this size. If that can take over a millisecond, another thread does it.
pub(super) fn work_on<T: Send + 'static>(
    stages: &Stages,
    size: usize,
    work: impl FnOnce() -> T + Clone + Send + 'static,
) -> Either<Ready<T>, BoxFuture<'static, T>> {
    match Handle::try_current() {
        Ok(runtime) if size > LARGE => {
            // The job fails only if the runtime is shutting down.
            let job = async move { run_large(&runtime, work.clone()).await.unwrap_or_else(|_| work()) };
            stages.charged_work(job.boxed()).right_future()
        }
        _ => ready(work()).left_future(),
    }
}

pub(super) fn check_size(what: &'static str, size: usize, max: usize) -> Result<(), Limit> {
    if size > max { Err(Limit::Size { what, size: size as u64, max: max as u64 }) } else { Ok(()) }
}

fn check_output(size: usize, max: usize) -> Result<(), StageFault> {
    if size > max { Err(StageFault::Output { size: size as u64, max: max as u64 }) } else { Ok(()) }
}
