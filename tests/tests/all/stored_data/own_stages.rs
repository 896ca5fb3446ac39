//! Stages of an embedder. Entries record the ids of their names, and digests of their keys and formats.

use std::sync::Arc;

use bellwether::Caches;
use bellwether::stage::{Compressor, Digest, Identity, MaybeReady, Serializer, Stages};
use bytes::Bytes;

/// Reverses keys and values, and shortens runs of one byte. With the name of a format, its entries have digests.
#[derive(Debug)]
struct Own(Option<&'static str>);

/// The same caches, with a stage `own` of each kind.
pub(super) fn with_own_stages(caches: &Caches, format: Option<&'static str>) -> Caches {
    let stage = Arc::new(Own(format));
    let stages = Stages::builtin().with_identity("own", stage.clone()).unwrap();
    let stages = stages.with_serializer("own", stage.clone()).unwrap();
    caches.with_stages(stages.with_compressor("own", stage).unwrap())
}

fn reversed(bytes: &[u8]) -> Bytes {
    bytes.iter().rev().copied().collect()
}

impl Identity for Own {
    /// The text has the content, so that a change of the canonical CBOR changes the key.
    fn generate<'a>(&'a self, cache: &'a str, key: &'a str, content: Option<&'a [u8]>) -> MaybeReady<'a, String> {
        let key: String = key.chars().rev().collect();
        MaybeReady::done(Ok(format!("{key}:{cache}:{:02x?}", content.unwrap_or_default())))
    }

    /// Entries then have a digest of their key, as with a component.
    fn must_separate_keys(&self) -> bool {
        self.0.is_some()
    }
}

impl Serializer for Own {
    fn serialize(&self, value: Bytes) -> MaybeReady<'_, Bytes> {
        MaybeReady::done(Ok(reversed(&value)))
    }

    fn deserialize(&self, bytes: Bytes) -> MaybeReady<'_, Bytes> {
        MaybeReady::done(Ok(reversed(&bytes)))
    }

    fn format(&self) -> Option<Digest> {
        self.0.map(Digest::of_format)
    }
}

impl Compressor for Own {
    fn compress(&self, bytes: Bytes) -> MaybeReady<'_, Option<Bytes>> {
        let runs = bytes.chunk_by(u8::eq).flat_map(|run| [run.len().try_into().unwrap(), run[0]]);
        MaybeReady::done(Ok(Some(runs.collect())))
    }

    fn decompress(&self, bytes: Bytes, _: u64) -> MaybeReady<'_, Bytes> {
        MaybeReady::done(Ok(bytes.chunks(2).flat_map(|run| vec![run[1]; run[0].into()]).collect()))
    }

    fn format(&self) -> Option<Digest> {
        self.0.map(Digest::of_format)
    }
}
