//! The format in which a cache stores its entries, and the other formats that it can read.

use std::fmt;

use super::{instance, stage_id};
use crate::cache::encryption::Keyring;
use crate::cache::options::EnvelopeChoice;
use crate::envelope::StageId;
use crate::error::{Error, StageKind};
use crate::stage::{Compressor, Registered, Serializer, StageChoice, Stages};

impl fmt::Display for EnvelopeChoice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Default => "`default`",
            Self::Standard => "`standard`",
            Self::None => "`none`",
        })
    }
}

/// What decides which value the bytes of an entry stand for: the further compressors if entries are bare, the ids of the serializer
/// and the compressor that write, the set of stages that the ids belong to, and the keys.
pub(in crate::cache) type EntryFormat = (Option<Vec<StageId>>, [StageId; 2], u64, Option<Keyring>);

/// The formats that one cache reads, in addition to the stages with which it writes.
#[derive(Debug, Clone)]
pub(in crate::cache) struct Formats {
    /// Whether entries have no envelope.
    pub(in crate::cache) bare: bool,
    pub(super) serializers: Vec<Option<Registered<dyn Serializer>>>,
    pub(super) compressors: Vec<Option<Registered<dyn Compressor>>>,
}

impl Formats {
    pub(in crate::cache) fn new(
        stages: &Stages,
        bare: bool,
        serializers: &[StageChoice],
        compressors: &[StageChoice],
    ) -> Result<Self, Error> {
        Ok(Self {
            bare,
            serializers: serializers.iter().map(|choice| stages.serializer(choice)).collect::<Result<_, _>>()?,
            compressors: compressors.iter().map(|choice| stages.compressor(choice)).collect::<Result<_, _>>()?,
        })
    }

    /// All compressors that the cache reads, beginning with its own.
    pub(in crate::cache) fn all_compressors<'a>(
        &'a self,
        own: Option<&'a Registered<dyn Compressor>>,
    ) -> Vec<&'a Registered<dyn Compressor>> {
        let others = self.compressors.iter().flatten().filter(|other| other.id() != stage_id(own));
        own.into_iter().chain(others).collect()
    }

    /// Whether `none` is among the further compressors.
    pub(in crate::cache) fn reads_uncompressed(&self) -> bool {
        self.compressors.iter().any(Option::is_none)
    }

    pub(super) fn is_like(&self, other: &Self) -> bool {
        self.bare == other.bare
            && are_same(&self.serializers, &other.serializers)
            && are_same(&self.compressors, &other.compressors)
    }

    /// The ids of the further stages of a kind.
    pub(in crate::cache) fn ids(&self, kind: StageKind) -> Vec<StageId> {
        match kind {
            StageKind::Identity => Vec::new(),
            StageKind::Serializer => self.serializers.iter().map(|stage| stage_id(stage.as_ref())).collect(),
            StageKind::Compressor => self.compressors.iter().map(|stage| stage_id(stage.as_ref())).collect(),
        }
    }
}

/// The stage that reads the entries of the stage `wrote`, if the cache has it: `own`, or one of the others.
#[allow(clippy::option_option, reason = "whether it can be read, and by which stage, which can be `none`")]
pub(super) fn reader<'a, T: ?Sized>(
    own: Option<&'a Registered<T>>,
    others: &'a [Option<Registered<T>>],
    wrote: StageId,
) -> Option<Option<&'a Registered<T>>> {
    std::iter::once(own).chain(others.iter().map(Option::as_ref)).find(|stage| stage_id(*stage) == wrote)
}

fn are_same<T: ?Sized>(own: &[Option<Registered<T>>], others: &[Option<Registered<T>>]) -> bool {
    own.iter().map(Option::as_ref).map(instance).eq(others.iter().map(Option::as_ref).map(instance))
}
