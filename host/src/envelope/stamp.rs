//! What the header of an entry says about the key and the stages that wrote it. Nothing here is verified.

use super::{Digest, EntryOrigin, KeyId, MAGIC, StageId, VERSION, digests, has_no_value, key_id, layout};

/// Entries with equal stamps need the same key and stages.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Stamp {
    Value(Option<KeyId>, WritingStages),
    /// A placeholder or a failure.
    NoValue,
    /// No envelope.
    Bare,
    /// An envelope of this later version.
    Newer(u8),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct WritingStages {
    pub(crate) serializer: StageId,
    pub(crate) compressor: StageId,
    pub(crate) serializer_format: Option<Digest>,
    /// `None` also if the payload is not compressed.
    pub(crate) compressor_format: Option<Digest>,
}

impl Stamp {
    /// `head` needs all bytes before the payload.
    pub(crate) fn of(head: &[u8]) -> Self {
        match (EntryOrigin::at(head), head.strip_prefix(&MAGIC)) {
            (Some(_), _) if has_no_value(head) => Self::NoValue,
            (Some(origin), _) => {
                Self::Value(key_id(head), WritingStages::new(origin.serializer, origin.compressor, digests(head)))
            }
            (None, Some([version, ..])) if *version > VERSION => Self::Newer(*version),
            (None, _) => Self::Bare,
        }
    }
}

impl WritingStages {
    pub(crate) fn new(serializer: StageId, compressor: StageId, formats: super::Digests) -> Self {
        Self { serializer, compressor, serializer_format: formats.serializer, compressor_format: formats.compressor }
    }
}

/// Where the payload of an entry is, from its first 61 bytes.
pub(crate) fn payload_range(head: &[u8]) -> Option<std::ops::Range<usize>> {
    let version = EntryOrigin::at(head)?.version;
    let (start, length_at) = (layout::payload_start(version, head), if version == 1 { 30 } else { 42 });
    let length = u32::from_le_bytes(*head.get(length_at..)?.first_chunk()?);
    Some(start..start.saturating_add(usize::try_from(length).ok()?))
}
