//! Entries without an envelope. Nothing records which compressor wrote one, or whether any did, so the bytes have to show it.

use bytes::Bytes;

use super::{Origin, Pipeline, compression_error, stage_error, work_on};
use crate::cache::faults::is_refusal;
use crate::cbor::rounded_integer;
use crate::envelope::Envelope;
use crate::error::{Corrupt, Error, Invalid, StageError, StageFault, StageKind};
use crate::stage::{Compressor, Registered};

impl Pipeline {
    /// The bytes of the entry for a serialized value.
    pub(super) async fn compress_bare(&self, plain: Bytes) -> Result<Bytes, Error> {
        let Some(stage) = &self.compressor else {
            return match self.mistaken_for_compressed(&plain).await? {
                Some(reader) => Err(ambiguous(reader, "an uncompressed value")),
                None => Ok(plain),
            };
        };
        let mut mistaking = None;
        if self.layout.optional_compression {
            if let Some(compressed) = self.compress(stage, plain.clone()).await? {
                return Ok(compressed);
            }
            mistaking = self.mistaken_for_compressed(&plain).await?;
            if mistaking.is_none() {
                return Ok(plain);
            }
        }
        let compressed = match (self.stages.charged(stage.stage().compress_always(plain)).await, mistaking) {
            (Err(StageFault::Declined), Some(reader)) => return Err(accepts_plain_value(reader)),
            (result, _) => result.map_err(compression_error(stage))?,
        };
        self.check_payload(stage, &compressed)?;
        Ok(compressed)
    }

    /// The compressor that a reader would apply to these bytes, although they are not compressed.
    async fn mistaken_for_compressed(&self, plain: &Bytes) -> Result<Option<&Registered<dyn Compressor>>, Error> {
        for stage in self.formats.all_compressors(self.compressor.as_ref()) {
            match self.decompress(stage, plain.clone()).await {
                Err(why) if is_other_format(&why) => {}
                Ok(_) | Err(Error::Stage(StageError { why: StageFault::Output { .. } | StageFault::Memory { .. }, .. })) => {
                    return Ok(Some(stage));
                }
                Err(why) => return Err(why),
            }
        }
        Ok(None)
    }

    /// The value of an entry, which any program may have written.
    pub(super) async fn decode_bare(&self, key: &str, stored: Bytes) -> Result<Bytes, Error> {
        let value = async {
            let bytes = self.decompress_bare(&stored).await?;
            self.deserialize(self.serializer.as_ref(), bytes, Origin::Unknown).await
        };
        value.await.map_err(|why| match Envelope::open(key, stored.clone()) {
            Ok(_) if !is_refusal(&why) => Corrupt::Enveloped { key: key.to_owned() }.into(),
            _ => why,
        })
    }

    /// Refuses a value that would replace an integer of the `stored` entry by the float as which it was read. It is for JSON without an
    /// envelope, because only another program writes such an integer.
    pub(in crate::cache) async fn check_integers_stay(&self, stored: &Bytes, value: Bytes) -> Result<(), Error> {
        let json = self.decompress_bare(stored).await?;
        let path = work_on(&self.stages, json.len().max(value.len()), move || rounded_integer(&json, &value)).await;
        let Some(path) = path else { return Ok(()) };
        let place = if path.is_empty() { "the stored value".to_owned() } else { format!("`{path}`") };
        let why = format!(
            "the update would round {place}, which is an integer of over 64 bits: have its writer store it as text, or replace the value"
        );
        Err(Invalid::Type { why }.into())
    }

    /// Every compressor is asked, so that processes which list them in another order get the same value.
    async fn decompress_bare(&self, stored: &Bytes) -> Result<Bytes, Error> {
        let (mut read, mut failure, mut refusal) = (None, None, None);
        for stage in self.formats.all_compressors(self.compressor.as_ref()) {
            match self.decompress(stage, stored.clone()).await {
                Ok(bytes) if read.as_ref().is_some_and(|earlier| *earlier != bytes) => {
                    return Err(ambiguous(stage, "the output of another compressor"));
                }
                Ok(bytes) => read = Some(bytes),
                Err(why) if is_other_format(&why) => refusal = refusal.or(Some(why)),
                Err(why) => failure = failure.or(Some(why)),
            }
        }
        let may_be_plain = self.layout.optional_compression || self.compressor.is_none() || self.formats.reads_uncompressed();
        // A compressor that hit a limit has not said that the bytes are uncompressed.
        match (read, failure.or(refusal.filter(|_| !may_be_plain))) {
            (Some(bytes), _) => Ok(bytes),
            (None, Some(why)) => Err(why),
            (None, None) => Ok(stored.clone()),
        }
    }
}

/// Whether a compressor has answered that it did not write the bytes.
fn is_other_format(error: &Error) -> bool {
    matches!(error, Error::Stage(StageError { why: StageFault::Refused(_), .. }))
}

fn accepts_plain_value(stage: &Registered<dyn Compressor>) -> Error {
    let why = "it would decompress this uncompressed value, so `optional_compression` cannot store that: have it refuse bytes that it \
               did not write, such as bytes after the end of its stream";
    stage_error(stage, StageKind::Compressor, "recognise its entries")(StageFault::Refused(why.to_owned()))
}

fn ambiguous(stage: &Registered<dyn Compressor>, what: &str) -> Error {
    let why = format!(
        "it also accepts {what}, and no envelope tells the two apart: empty `reads_compressors`, and change to a cache with a new name"
    );
    stage_error(stage, StageKind::Compressor, "recognise its entries")(StageFault::Refused(why))
}
