//! Finds out which stored fields a type reads, and which it ignores. The decoder sees that for most, and the others are probed.

use std::cell::OnceCell;

use super::hashing::QuickMap;
use super::probing;
use crate::usage::Usage;

/// A field of a value. The slices are parts of that value.
#[derive(Clone, Copy)]
pub(super) struct Field<'a> {
    /// Only its start counts.
    pub(super) map: &'a [u8],
    pub(super) key: &'a [u8],
    pub(super) value: &'a [u8],
}

/// The type that reads a value.
#[allow(clippy::type_complexity, reason = "each is used once, and a name would only hide it")]
pub(super) struct Reader<'r> {
    pub(super) accepts: &'r dyn Fn(&[u8]) -> bool,
    pub(super) observe: &'r dyn Fn(&[u8]) -> Option<Usage<'_>>,
    /// Reads a value, and writes it in [`Form::Marked`](crate::encode::Form::Marked).
    pub(super) read_back: &'r dyn Fn(&[u8]) -> Option<Vec<u8>>,
    /// Whether only `serde_json` can read it, as with a `RawValue`.
    pub(super) needs_json: &'r dyn Fn() -> bool,
}

/// What is known about the fields of one value.
pub(super) struct Verdicts<'a> {
    pub(super) reader: &'a Reader<'a>,
    pub(super) value: &'a [u8],
    /// A value in which nothing is unknown is never read for this.
    usage: OnceCell<Option<Usage<'a>>>,
    /// Whether a probed field is ignored, by the address of its key.
    probed: QuickMap<*const u8, bool>,
    /// The first field that counts as read only because the probes had to stop.
    pub(super) undecided: Option<Field<'a>>,
}

impl<'a> Verdicts<'a> {
    pub(super) fn new(reader: &'a Reader<'a>, value: &'a [u8]) -> Self {
        Self { reader, value, usage: OnceCell::new(), probed: QuickMap::default(), undecided: None }
    }

    /// `None` if only a probe can tell.
    pub(super) fn is_ignored(&self, field: Field<'_>) -> Option<bool> {
        let usage = self.usage.get_or_init(|| (self.reader.observe)(self.value)).as_ref();
        usage.and_then(|usage| usage.is_ignored(field.value)).or_else(|| self.probed.get(&field.key.as_ptr()).copied())
    }

    /// Whether all these fields are ignored. Afterwards each of them has a verdict.
    pub(super) fn are_ignored(&mut self, fields: impl IntoIterator<Item = Field<'a>>) -> bool {
        let (mut unseen, mut are_ignored) = (Vec::new(), true);
        for field in fields {
            match self.is_ignored(field) {
                Some(is_ignored) => are_ignored &= is_ignored,
                None => unseen.push(field),
            }
        }
        self.probed.extend(unseen.iter().map(|field| (field.key.as_ptr(), true)));
        let probing::Found { read, undecided } = probing::search(self.reader, self.value, unseen);
        self.probed.extend(read.iter().chain(&undecided).map(|field| (field.key.as_ptr(), false)));
        self.undecided = self.undecided.or(undecided.first().copied());
        are_ignored && read.is_empty() && undecided.is_empty()
    }
}
