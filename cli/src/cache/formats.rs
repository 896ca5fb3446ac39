//! How listings show the key and the stages of entries.

use bellwether::cache::{EntryGroup, EntryState, StoredFormat, StoredStage};
use serde_json::{Value, json};

pub(super) fn state(format: &StoredFormat) -> &'static str {
    match format.state {
        EntryState::Current => "current",
        EntryState::Outdated => "outdated",
        EntryState::Unreadable(_) => "unreadable",
    }
}

pub(super) fn key_id(format: &StoredFormat) -> String {
    format.key_id.map_or_else(|| "plain".to_owned(), |id| id.to_string())
}

/// The serializer and the compressor, each with its format.
pub(super) fn stages(format: &StoredFormat) -> [String; 2] {
    [&format.serializer, &format.compressor].map(|stage| {
        let Some(StoredStage { id, name, format, .. }) = stage else { return "-".to_owned() };
        let name = name.clone().unwrap_or_else(|| format!("{:#010x}", id.0));
        format.map_or_else(|| name.clone(), |format| format!("{name}@{format}"))
    })
}

/// Adds the fields of a format to an object.
pub(super) fn add_fields(object: &mut Value, format: &StoredFormat) {
    add_key_and_stages(object, format);
    object["state"] = state(format).into();
    if let EntryState::Unreadable(why) = &format.state {
        object["error"] = why.to_string().into();
    }
}

pub(super) fn add_key_and_stages(object: &mut Value, format: &StoredFormat) {
    object["key_id"] = format.key_id.map(|id| id.to_string()).into();
    for (kind, stage) in [("serializer", &format.serializer), ("compressor", &format.compressor)] {
        object[kind] = stage.as_ref().and_then(|stage| stage.name.clone()).into();
        object[format!("{kind}_id")] = stage.as_ref().map(|stage| stage.id.0).into();
        object[format!("{kind}_format")] = stage.as_ref().and_then(|stage| stage.format).map(|it| it.to_string()).into();
    }
}

pub(super) fn group_object(group: &EntryGroup) -> Value {
    let mut object = json!({ "version": group.version, "entries": group.entries, "bytes": group.bytes });
    add_fields(&mut object, &group.format);
    object
}
