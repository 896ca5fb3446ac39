//! Moves an entry to the key and the stages with which a cache writes now.

use bytes::Bytes;

use super::refused_path::refused_path;
use super::{Origin, Pipeline, compression_error, stage_error, stage_id};
use crate::cbor::{Difference, DifferenceKind, difference};
use crate::envelope::{Digests, Envelope, Stamp, WritingStages, digests, tags};
use crate::error::{Corrupt, Error, Invalid, StageError, StageFault, StageKind};
use crate::stage::one_build;

/// Whether the key of an entry, and its stages, differ from those that a cache writes with. An error: it cannot read them.
#[derive(Debug)]
pub(in crate::cache) struct Outdated {
    pub(in crate::cache) key: Result<bool, Error>,
    pub(in crate::cache) stages: Result<bool, Error>,
}

impl Outdated {
    pub(in crate::cache) const NOTHING: Self = Self { key: Ok(false), stages: Ok(false) };

    pub(in crate::cache) fn unreadable(why: impl Into<Error>) -> Self {
        Self { key: Err(why.into()), stages: Ok(false) }
    }
}

/// What a conversion has found out about an entry.
#[derive(Debug, Default)]
pub(in crate::cache) struct Finding {
    /// Why it cannot be converted.
    pub(in crate::cache) why: Option<Error>,
    /// What the new serializer reads back differently.
    pub(in crate::cache) difference: Option<Difference>,
    /// The field that the new serializer has refused.
    pub(in crate::cache) refused_path: Option<String>,
}

impl From<Error> for Finding {
    fn from(why: Error) -> Self {
        Self { why: Some(why), ..Self::default() }
    }
}

impl Pipeline {
    /// Judges an entry by its header. `key` is the store's.
    pub(in crate::cache) fn outdated(&self, key: &str, stamp: Stamp) -> Outdated {
        match stamp {
            Stamp::Value(id, wrote) => Outdated {
                key: self.with_cipher(key, id, |_| ()).and_then(|_| self.writing_id()).map(|writing| writing != id),
                stages: if self.formats.bare {
                    Err(Corrupt::Enveloped { key: key.to_owned() }.into())
                } else {
                    self.readers(key, wrote).map(|_| [wrote.serializer, wrote.compressor] != self.writing_stages())
                },
            },
            Stamp::Newer(version) => {
                Outdated::unreadable(Corrupt::Version { key: key.to_owned(), version, newest: crate::envelope::VERSION })
            }
            Stamp::Bare if self.writing_id() != Ok(None) => Outdated::unreadable(Corrupt::Foreign { key: key.to_owned() }),
            // Nothing tells which of its compressors wrote the entry.
            Stamp::Bare if self.formats.bare => {
                Outdated { key: Ok(false), stages: Ok(!self.formats.ids(StageKind::Compressor).is_empty()) }
            }
            // A guest can open any cache without keys as a bucket. Placeholders and failures end by themselves.
            Stamp::Bare | Stamp::NoValue => Outdated::NOTHING,
        }
    }

    /// The stages and formats that [`Pipeline::convert`] gives to an entry.
    pub(in crate::cache) fn stages_after(&self, wrote: WritingStages) -> WritingStages {
        let stays = self.writing_stages() == [wrote.serializer, wrote.compressor] && self.readers("", wrote).is_ok();
        if stays { wrote } else { self.present_stages() }
    }

    /// The same entry with the present key. Expiry, claim and tags stay.
    pub(in crate::cache) fn change_key(&self, key: &str, stored: &Bytes) -> Result<Bytes, Error> {
        let (envelope, payload) = self.open_to_convert(key, stored)?;
        self.seal_again(key, stored, envelope, digests(stored), &payload)
    }

    /// The same with the present stages too. `None` if the finding says why that fails.
    pub(in crate::cache) async fn convert(&self, key: &str, stored: &Bytes, accepts_added: bool) -> (Option<Bytes>, Finding) {
        let mut finding = Finding::default();
        let converted = Box::pin(one_build(self.change_stages(key, stored, &mut finding))).await;
        let is_accepted = |found: &Difference| accepts_added && found.kind == DifferenceKind::Added;
        match (converted, &self.serializer) {
            // The difference is not what stops it, and to accept that would not help.
            (Err(why), _) => (None, Finding { why: Some(why), difference: None, ..finding }),
            (Ok(_), Some(stage)) if !finding.difference.as_ref().is_none_or(is_accepted) => {
                let why = stage_error(stage, StageKind::Serializer, "serialize a value")(StageFault::Inexact);
                (None, Finding { why: Some(why), ..finding })
            }
            (Ok(new), _) => (Some(new), finding),
        }
    }

    fn open_to_convert(&self, key: &str, stored: &Bytes) -> Result<(Envelope, Bytes), Error> {
        if self.formats.bare {
            return Err(Invalid::NeedsEnvelope { what: "rewrite" }.into());
        }
        self.unseal(key, stored.clone())
    }

    fn seal_again(&self, key: &str, stored: &[u8], envelope: Envelope, digests: Digests, payload: &[u8]) -> Result<Bytes, Error> {
        // An entry must never get its former bytes back, or a late swap would succeed.
        self.seal(key, Envelope { created: envelope.created.saturating_add(1), ..envelope }, digests, &tags(stored), payload)
    }

    /// Reads back what each new stage writes, because the former bytes are about to be replaced.
    async fn change_stages(&self, key: &str, stored: &Bytes, finding: &mut Finding) -> Result<Bytes, Error> {
        let ((mut envelope, payload), mut digests) = (self.open_to_convert(key, stored)?, digests(stored));
        let former = self.payload(key, &envelope, digests, payload)?;
        let mut payload = match former.compressor {
            Some(stage) => self.decompress(stage, former.bytes).await?,
            None => former.bytes,
        };
        // A serializer that stays does not see the value, so it cannot drop fields that it does not know.
        if envelope.serializer != stage_id(self.serializer.as_ref()) {
            let value = self.deserialize(former.serializer, payload, Origin::Unknown).await?;
            payload = self.serialize_and_compare(value, finding).await?;
            digests.serializer = self.serializer.as_ref().and_then(|stage| stage.stage().format());
        }
        [envelope.serializer, envelope.compressor] = self.writing_stages();
        (envelope.compressed, digests.compressor) = (false, None);
        if let Some(stage) = &self.compressor
            && let Some(compressed) = self.compress(stage, payload.clone()).await?
        {
            if !stage.stage().trusted() && self.decompress(stage, compressed.clone()).await? != payload {
                return Err(compression_error(stage)(StageFault::Inexact));
            }
            (envelope.compressed, digests.compressor, payload) = (true, stage.stage().format(), compressed);
        }
        self.seal_again(key, stored, envelope, digests, &payload)
    }

    async fn serialize_and_compare(&self, value: Bytes, finding: &mut Finding) -> Result<Bytes, Error> {
        let serialized = self.serialize(value.clone()).await;
        if let Err(Error::Stage(StageError { why: StageFault::Refused(reason), .. })) = &serialized {
            finding.refused_path = refused_path(reason, &value);
        }
        let serialized = serialized?;
        if let Some(stage) = &self.serializer {
            finding.difference = difference(&value, &self.deserialize(Some(stage), serialized.clone(), Origin::Unknown).await?);
        }
        Ok(serialized)
    }
}
