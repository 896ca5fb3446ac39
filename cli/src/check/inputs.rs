//! The values that a serializer is tried with, by their origin.

use std::collections::BTreeSet;

use bellwether::cbor::{Difference, difference, loss};
use bellwether::stage::Serializer;
use bytes::Bytes;
use ciborium::Value;

use super::derived::{derived, extra_field, parts};
use super::report::Report;
use super::values::encoded;
use super::variants::{self, Found};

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
#[derive(Default)]
pub(super) struct Inputs {
    derived: Vec<(Origin, Bytes)>,
    found: Found,
}

impl Inputs {
    pub(super) async fn of(stage: &dyn Serializer, given: &[Value]) -> Self {
        let mut originals = Vec::new();
        for value in given {
            originals.push(without_oneof_keys(stage, value).await);
        }
        let derived = derived(&originals).into_iter();
        let derived = derived.filter_map(|it| Some((Origin::Derived { is_emptied: it.is_emptied }, encoded(&it.value)?)));
        // A format that stores the names of fields also stores those of variants.
        let has_numbers = !given.is_empty() && !keeps_any_field(stage).await;
        let found = if has_numbers { variants::find(stage, given).await } else { Found::default() };
        Self { derived: derived.collect(), found }
    }

    /// The values that the serializer has to return whole, if it accepts them.
    pub(super) fn to_keep(&self) -> Vec<(Origin, Bytes)> {
        self.derived.iter().cloned().chain(self.found.values.iter().map(|cbor| (Origin::Found, cbor.clone()))).collect()
    }

    /// The values that two builds have to read alike.
    pub(super) fn to_compare(&self) -> Vec<(Origin, Bytes)> {
        self.to_keep().into_iter().chain(self.found.filled.iter().map(|cbor| (Origin::Found, cbor.clone()))).collect()
    }

    /// Says so in the report if the search for variants has ended early.
    pub(super) fn report_end(&self, report: &mut Report) {
        let Some(why) = self.found.cut_short else { return };
        let remark = ("not tried", format!("some changes of single bytes: the search for variants was cut short, because {why}"));
        if !report.remarks.contains(&remark) {
            report.remarks.push(remark);
        }
    }
}

/// Leaves out the fields that only name another field of their map, and are not stored, as the key of a `oneof` in Protobuf.
/// A change of either field would make a value that contradicts itself.
async fn without_oneof_keys(stage: &dyn Serializer, value: &Value) -> Value {
    const MOST: usize = 32;
    let mut keys = BTreeSet::new();
    for fields in parts(value).into_iter().filter_map(|(_, part)| part.as_map()) {
        let names: BTreeSet<_> = fields.iter().filter_map(|(name, _)| name.as_text()).collect();
        let texts = fields.iter().filter_map(|(name, field)| name.as_text().zip(field.as_text()));
        keys.extend(texts.filter(|(name, member)| name != member && names.contains(member)));
    }
    let mut rest = value.clone();
    for key in keys.into_iter().take(MOST) {
        let mut shorter = rest.clone();
        remove_field(&mut shorter, key);
        let (Some(with), Some(without)) = (encoded(&rest), encoded(&shorter)) else { continue };
        if let (Ok(with), Ok(without)) = (stage.serialize(with).await, stage.serialize(without).await)
            && with == without
        {
            rest = shorter;
        }
    }
    rest
}

/// Removes each field with this name and text, at any depth.
fn remove_field(value: &mut Value, unwanted: (&str, &str)) {
    match value {
        Value::Map(fields) => fields.retain_mut(|(name, field)| {
            remove_field(field, unwanted);
            name.as_text().zip(field.as_text()) != Some(unwanted)
        }),
        Value::Array(items) => items.iter_mut().for_each(|item| remove_field(item, unwanted)),
        _ => {}
    }
}

/// Whether a serializer has no schema, although it may need a map.
pub(super) async fn keeps_any_field(stage: &dyn Serializer) -> bool {
    let Some(cbor) = encoded(&Value::Map(vec![extra_field()])) else { return false };
    let Ok(stored) = stage.serialize(cbor.clone()).await else { return false };
    stage.deserialize(stored).await.is_ok_and(|read| difference(&cbor, &read).is_none())
}
