//! The format in which a cache stores its entries, and the other formats that it can read.

use std::fmt;

use super::stage_id;
use crate::cache::options::{CacheOptions, EnvelopeChoice, Pins, pinned};
use crate::envelope::StageId;
use crate::error::{Error, Invalid, StageKind};
use crate::stage::{Compressor, Registered, Serializer, StageChoice, Stages};

impl EnvelopeChoice {
    fn is_none(self) -> bool {
        self == Self::None
    }
}

impl fmt::Display for EnvelopeChoice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Default => "`default`",
            Self::Standard => "`standard`",
            Self::None => "`none`",
        })
    }
}

/// The requested formats, checked against a policy.
#[derive(Debug)]
pub(in crate::cache) struct Choices {
    /// Whether entries have no envelope.
    pub(in crate::cache) bare: bool,
    serializers: Vec<StageChoice>,
    compressors: Vec<StageChoice>,
}

/// Checks the requested envelope and further stages against the platform's defaults and pins.
pub(in crate::cache) fn choices(defaults: &CacheOptions, pins: Pins, request: &CacheOptions) -> Result<Choices, Error> {
    let standard = |choice| if choice == EnvelopeChoice::Default { EnvelopeChoice::Standard } else { choice };
    let default = standard(defaults.envelope);
    let envelope = if request.envelope == EnvelopeChoice::Default { default } else { request.envelope };
    pinned("envelope", pins.envelope, default, envelope, |choice| choice.to_string())?;
    let reads = |kind, part, pin, defaults: &Vec<StageChoice>, request: Option<&Vec<StageChoice>>, default: &StageChoice| {
        let resolve = |choice: &StageChoice| {
            if *choice == StageChoice::Default { default.named(kind) } else { choice.clone() }
        };
        let defaults: Vec<_> = defaults.iter().map(resolve).collect();
        let request = request.map_or_else(|| defaults.clone(), |request| request.iter().map(resolve).collect());
        pinned(part, pin, &defaults, &request, |choices| list_names(choices))?;
        // Compressors recognise their output. The same bytes can be a value for two serializers.
        if envelope.is_none() && kind == StageKind::Serializer && !request.is_empty() {
            return Err(Error::from(Invalid::NeedsEnvelope { what: part }));
        }
        Ok(request)
    };
    let none = Vec::new();
    Ok(Choices {
        bare: envelope.is_none(),
        serializers: reads(
            StageKind::Serializer,
            "reads-serializers",
            pins.reads_serializers,
            defaults.reads_serializers.as_ref().unwrap_or(&none),
            request.reads_serializers.as_ref(),
            &defaults.serializer,
        )?,
        compressors: reads(
            StageKind::Compressor,
            "reads-compressors",
            pins.reads_compressors,
            defaults.reads_compressors.as_ref().unwrap_or(&none),
            request.reads_compressors.as_ref(),
            &defaults.compressor,
        )?,
    })
}

fn list_names(choices: &[StageChoice]) -> String {
    let names: Vec<_> = choices.iter().map(ToString::to_string).collect();
    format!("[{}]", names.join(", "))
}

/// What decides which value the bytes of an entry stand for: the further compressors if entries are bare, the ids of the serializer
/// and the compressor that write, and the set of stages that the ids belong to.
pub(in crate::cache) type EntryFormat = (Option<Vec<StageId>>, [StageId; 2], u64);

/// The formats that one cache reads, in addition to the stages with which it writes.
#[derive(Debug)]
pub(in crate::cache) struct Formats {
    /// Whether entries have no envelope.
    pub(in crate::cache) bare: bool,
    serializers: Vec<Option<Registered<dyn Serializer>>>,
    compressors: Vec<Option<Registered<dyn Compressor>>>,
}

impl Formats {
    pub(in crate::cache) fn new(stages: &Stages, choices: &Choices) -> Result<Self, Error> {
        let Choices { bare, serializers, compressors } = choices;
        Ok(Self {
            bare: *bare,
            serializers: serializers.iter().map(|choice| stages.serializer(choice)).collect::<Result<_, _>>()?,
            compressors: compressors.iter().map(|choice| stages.compressor(choice)).collect::<Result<_, _>>()?,
        })
    }

    /// The serializer that reads the entries of the stage `wrote`, if the cache has it: `own`, or one of the others.
    #[allow(clippy::option_option, reason = "whether it can be read, and by which stage, which can be `none`")]
    pub(in crate::cache) fn serializer<'a>(
        &'a self,
        own: Option<&'a Registered<dyn Serializer>>,
        wrote: StageId,
    ) -> Option<Option<&'a Registered<dyn Serializer>>> {
        find(own, &self.serializers, wrote)
    }

    /// The compressor, likewise.
    #[allow(clippy::option_option, reason = "whether it can be read, and by which stage, which can be `none`")]
    pub(in crate::cache) fn compressor<'a>(
        &'a self,
        own: Option<&'a Registered<dyn Compressor>>,
        wrote: StageId,
    ) -> Option<Option<&'a Registered<dyn Compressor>>> {
        find(own, &self.compressors, wrote)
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

    /// The ids of the further stages of a kind.
    pub(in crate::cache) fn ids(&self, kind: StageKind) -> Vec<StageId> {
        match kind {
            StageKind::Identity => Vec::new(),
            StageKind::Serializer => self.serializers.iter().map(|stage| stage_id(stage.as_ref())).collect(),
            StageKind::Compressor => self.compressors.iter().map(|stage| stage_id(stage.as_ref())).collect(),
        }
    }
}

#[allow(clippy::option_option, reason = "whether it can be read, and by which stage, which can be `none`")]
fn find<'a, T: ?Sized>(
    own: Option<&'a Registered<T>>,
    others: &'a [Option<Registered<T>>],
    wrote: StageId,
) -> Option<Option<&'a Registered<T>>> {
    std::iter::once(own).chain(others.iter().map(Option::as_ref)).find(|stage| stage_id(*stage) == wrote)
}
