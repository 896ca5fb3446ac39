//! The values that a serializer is tried with, by their origin.

use bellwether::cbor::{Difference, difference, loss};
use bellwether::stage::Serializer;
use bytes::Bytes;
use ciborium::Value;

use super::derived::{derived, extra_field};
use super::values::encoded;
use super::variants;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Origin {
    Given,
    Derived {
        is_emptied: bool,
    },
    /// By changing the bytes of a stored value.
    Found,
    Generated,
}

impl Origin {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Given => "given",
            Self::Derived { .. } => "derived",
            Self::Found => "found by changing bytes",
            Self::Generated => "generated",
        }
    }

    /// The author has not chosen a derived or found value, so its list may be a set, and its whole number a float.
    pub(super) fn difference(self, written: &[u8], read: &[u8]) -> Option<Difference> {
        let found = difference(written, read)?;
        if matches!(self, Self::Given | Self::Generated) { Some(found) } else { loss(written, read) }
    }
}

/// The values that come from those of the author.
pub(super) async fn from_given(stage: &dyn Serializer, given: &[Value]) -> Vec<(Origin, Bytes)> {
    let derived = derived(given).into_iter();
    let derived = derived.filter_map(|it| Some((Origin::Derived { is_emptied: it.is_emptied }, encoded(&it.value)?)));
    // A format that stores the names of fields also stores those of variants.
    let found = if given.is_empty() || keeps_any_field(stage).await { Vec::new() } else { variants::find(stage, given).await };
    derived.chain(found.into_iter().map(|cbor| (Origin::Found, cbor))).collect()
}

/// Whether a serializer has no schema, although it may need a map.
pub(super) async fn keeps_any_field(stage: &dyn Serializer) -> bool {
    let Some(cbor) = encoded(&Value::Map(vec![extra_field()])) else { return false };
    let Ok(stored) = stage.serialize(cbor.clone()).await else { return false };
    stage.deserialize(stored).await.is_ok_and(|read| difference(&cbor, &read).is_none())
}
