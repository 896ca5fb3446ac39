//! Whether some value has set each field of a schema. Two builds that confuse two fields agree as long as both are empty.

use std::collections::BTreeMap;

use ciborium::Value;

use super::derived::is_empty;

/// A field goes by its name alone, because the paths of a recursive schema have no end.
#[derive(Default)]
pub(super) struct FieldUse(BTreeMap<String, bool>);

impl FieldUse {
    pub(super) fn add(&mut self, value: &Value) {
        value.as_array().into_iter().flatten().for_each(|item| self.add(item));
        for (name, field) in value.as_map().into_iter().flatten() {
            if let Some(name) = name.as_text() {
                *self.0.entry(name.to_owned()).or_default() |= !is_empty(field);
            }
            self.add(field);
        }
    }

    /// Adds the fields that a serializer has given to a generated value. The value's own names are random, and none of a schema.
    pub(super) fn add_defaults(&mut self, written: &Value, read: &Value) {
        let (mut own, mut all) = (Self::default(), Self::default());
        own.add(written);
        all.add(read);
        for (name, is_set) in all.0.into_iter().filter(|(name, _)| !own.0.contains_key(name)) {
            *self.0.entry(name).or_default() |= is_set;
        }
    }

    /// The names of the fields that were always empty.
    pub(super) fn unset(&self) -> Option<String> {
        let names: Vec<_> = self.0.iter().filter(|(_, is_set)| !**is_set).map(|(name, _)| format!("`{name}`")).collect();
        (!names.is_empty()).then(|| names.join(", "))
    }
}

/// The fields that had the same text in every value. A schema accepts other texts, so these are enums whose variants were not found.
#[derive(Default)]
pub(super) struct FixedTexts(BTreeMap<String, Option<String>>);

impl FixedTexts {
    /// Only a given value adds fields, because changed bytes make up the keys of maps.
    pub(super) fn add(&mut self, value: &Value, is_given: bool) {
        value.as_array().into_iter().flatten().for_each(|item| self.add(item, is_given));
        for (name, field) in value.as_map().into_iter().flatten().filter(|(_, field)| !field.is_null()) {
            self.add(field, is_given);
            let Some(name) = name.as_text() else { continue };
            match self.0.get_mut(name) {
                Some(text) => _ = text.take_if(|text| field.as_text() != Some(text.as_str())),
                None if is_given => _ = self.0.insert(name.to_owned(), field.as_text().map(str::to_owned)),
                None => {}
            }
        }
    }

    pub(super) fn names(&self) -> impl Iterator<Item = String> {
        self.0.iter().filter(|(_, text)| text.is_some()).map(|(name, _)| format!("`{name}`"))
    }
}
