//! Moves an entry to the key and the stages with which a cache writes now.

use bytes::Bytes;

use super::{Origin, Pipeline, compression_error, stage_error, stage_id};
use crate::cbor::canonical;
use crate::envelope::{Digests, Envelope, Stamp, WritingStages, digests, tags};
use crate::error::{Corrupt, Error, Invalid, StageFault, StageKind};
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

    /// The same entry with the present key, and with the present stages if it `changes_stages`. Expiry, claim and tags stay.
    pub(in crate::cache) async fn convert(&self, key: &str, stored: &Bytes, changes_stages: bool) -> Result<Bytes, Error> {
        if self.formats.bare {
            return Err(Invalid::NeedsEnvelope { what: "rewrite" }.into());
        }
        let ((mut envelope, mut payload), mut digests) = (self.unseal(key, stored.clone())?, digests(stored));
        if changes_stages {
            payload = Box::pin(one_build(self.change_stages(key, &mut envelope, &mut digests, payload))).await?;
        }
        // An entry must never get its former bytes back, or a late swap would succeed.
        envelope.created = envelope.created.saturating_add(1);
        self.seal(key, envelope, digests, &tags(stored), &payload)
    }

    /// Reads back what each new stage writes, because the former bytes are about to be replaced.
    async fn change_stages(
        &self,
        key: &str,
        envelope: &mut Envelope,
        digests: &mut Digests,
        payload: Bytes,
    ) -> Result<Bytes, Error> {
        let former =
            self.payload(key, envelope, WritingStages::new(envelope.serializer, envelope.compressor, *digests), payload)?;
        let mut serialized = match former.compressor {
            Some(stage) => self.decompress(stage, former.bytes).await?,
            None => former.bytes,
        };
        // A serializer that stays does not see the value, so it cannot drop fields that it does not know.
        if envelope.serializer != stage_id(self.serializer.as_ref()) {
            let value = self.deserialize(former.serializer, serialized, Origin::Unknown).await?;
            serialized = self.serialize(value.clone()).await?;
            if let Some(stage) = &self.serializer
                && !is_same_value(&value, &self.deserialize(Some(stage), serialized.clone(), Origin::Unknown).await?)
            {
                return Err(stage_error(stage, StageKind::Serializer, "serialize a value")(StageFault::Inexact));
            }
            digests.serializer = self.serializer.as_ref().and_then(|stage| stage.stage().format());
        }
        [envelope.serializer, envelope.compressor] = self.writing_stages();
        (envelope.compressed, digests.compressor) = (false, None);
        let Some(stage) = &self.compressor else { return Ok(serialized) };
        let Some(compressed) = self.compress(stage, serialized.clone()).await? else { return Ok(serialized) };
        if !stage.stage().trusted() && self.decompress(stage, compressed.clone()).await? != serialized {
            return Err(compression_error(stage)(StageFault::Inexact));
        }
        (envelope.compressed, digests.compressor) = (true, stage.stage().format());
        Ok(compressed)
    }
}

fn is_same_value(one: &[u8], other: &[u8]) -> bool {
    one == other || canonical(one).is_ok_and(|one| canonical(other) == Ok(one))
}
