//! Failures of stages.

use std::time::Duration;

use thiserror::Error as ThisError;

use super::{CborFault, SpentQuota, TenantClosed};

/// The kinds of stages that a cache has.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, derive_more::Display)]
#[display(rename_all = "lowercase")]
pub enum StageKind {
    /// Names the entry.
    Identity,
    /// Turns values into bytes.
    Serializer,
    /// Compresses bytes.
    Compressor,
}

/// A stage that failed: which, on what, and why.
#[derive(Debug, Clone, PartialEq, Eq, ThisError)]
#[error("{kind} {name:?} failed to {doing}: {why}")]
pub struct StageError {
    /// Which stage.
    pub kind: StageKind,
    /// Its name.
    pub name: String,
    /// What it was asked to do, for example `serialize a value`.
    pub doing: &'static str,
    /// Why it failed.
    pub why: StageFault,
}

/// Why a stage failed.
#[derive(Debug, Clone, PartialEq, Eq, ThisError)]
#[non_exhaustive]
pub enum StageFault {
    /// The stage returned an error.
    #[error("{0}")]
    Refused(String),
    /// The component trapped. The text is its message and backtrace.
    #[error("it trapped: {0}")]
    Trapped(String),
    /// The component did not answer before its deadline.
    #[error("it did not answer within {0:?} (`deadline`)")]
    Deadline(Duration),
    /// The component needed more memory than allowed.
    #[error("it wanted more than its {max} bytes of memory (`memory`)")]
    Memory {
        /// How many bytes are allowed.
        max: u64,
    },
    /// The output is larger than allowed.
    #[error("its output of {size} bytes is over the limit of {max} (`output` of a component, `max_value` of a cache)")]
    Output {
        /// The size of the output (a lower bound where it was cut off).
        size: u64,
        /// How many bytes are allowed.
        max: u64,
    },
    /// Its output is not CBOR.
    #[error("its output is not one CBOR data item: {0}")]
    NotCbor(CborFault),
    /// A compressor did not compress a value where it has to.
    #[error(
        "it left a value uncompressed, and without an envelope readers cannot tell: keep the envelope, choose compressor `none`, or one \
         that always compresses"
    )]
    Declined,
    /// No instance became free in time.
    #[error("all of its {max} instances stayed busy (`instances`, `wait`)")]
    Busy {
        /// How many instances there are.
        max: usize,
    },
    /// An instance could not be started.
    #[error("it could not be started: {0}")]
    Start(String),
    /// A quota of the caller's tenant is spent. Caches report this as [`Limit::Quota`](super::Limit::Quota).
    #[error(transparent)]
    Quota(Box<SpentQuota>),
    /// The caller's tenant is no longer served. Caches report this as [`Denied::Closed`](super::Denied::Closed).
    #[error(transparent)]
    Closed(TenantClosed),
    /// The stage was removed from its tenant.
    #[error("it was removed from its tenant: open the cache again")]
    Removed,
    /// The process has no room for an instance.
    #[error(transparent)]
    NoRoom(super::NoRoom),
    /// A rewrite has read back another value than it gave to the stage.
    #[error("it reads back another value: correct the stage, or set or delete the entry")]
    Inexact,
}
