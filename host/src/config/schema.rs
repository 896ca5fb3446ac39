//! Makes a JSON schema from the sample of the configuration, which has each setting with an explanation and a value.

use serde_json::{Value, json};

use super::VERSION;
use crate::units;

/// The JSON schema. The tests compare it with what the parser accepts.
pub(super) fn schema(sample: &str) -> Value {
    let mut schema = object(&["version"], "The configuration of bellwether.");
    let mut table: Vec<&str> = Vec::new();
    let (mut comment, mut is_used) = (String::new(), false);
    for line in sample.lines() {
        // Some settings are commented out, because they exclude others.
        let text = line.strip_prefix("# ").unwrap_or(line);
        if let Some(header) = line.strip_prefix('[') {
            // The cache and the guest with a name in the sample stand for all of them.
            table = header.trim_matches(['[', ']']).split('.').filter(|name| !["sessions", "reports"].contains(name)).collect();
            let (Some(name), parents) = (table.last(), table.get(..table.len() - 1).unwrap_or_default()) else { continue };
            let new = object(required(name), &comment);
            let new = if line.starts_with("[[") { json!({ "type": "array", "items": new }) } else { new };
            within(&mut schema, parents)["properties"][*name] = new;
            comment.clear();
        } else if let Some((name, value)) = setting(text) {
            let mut new = schema_of(name, &value);
            new["description"] = description(&comment).into();
            within(&mut schema, &table)["properties"][name] = new;
            is_used = true;
        } else {
            // Settings without a comment between them share the one before.
            if std::mem::take(&mut is_used) || line.is_empty() {
                comment.clear();
            }
            comment.extend([text, " "]);
        }
    }
    let properties = &mut schema["properties"];
    properties["version"] = json!({ "const": VERSION });
    // A guest with a name has the settings of all guests, and a few of its own.
    let mut named = properties["guests"].take();
    if let (Some(own), Some(all)) = (named["properties"].as_object_mut(), properties["guest"]["properties"].as_object()) {
        own.extend(all.clone());
    }
    properties["guests"] = json!({ "type": "object", "additionalProperties": named });
    // A cache with a name has some settings of all caches.
    let mut own = properties["caches"].take();
    own["properties"] =
        OF_ONE_CACHE.iter().map(|name| ((*name).to_owned(), properties["cache"]["properties"][*name].clone())).collect();
    properties["caches"] = json!({ "type": "object", "additionalProperties": own });
    schema["$schema"] = "http://json-schema.org/draft-07/schema#".into();
    schema["title"] = "bellwether.toml".into();
    schema
}

/// The settings of `[cache]` that one cache can have for itself.
const OF_ONE_CACHE: [&str; 15] = [
    "version",
    "herd",
    "expire",
    "jitter",
    "refresh_ahead",
    "stale_if_error",
    "failures",
    "identity",
    "serializer",
    "compressor",
    "near",
    "reads_serializers",
    "reads_compressors",
    "envelope",
    "pin",
];

fn object(required: &[&str], comment: &str) -> Value {
    json!({
        "type": "object",
        "description": description(comment),
        "additionalProperties": false,
        "required": required,
        "properties": {},
    })
}

/// The settings that a table needs.
fn required(table: &str) -> &'static [&'static str] {
    match table {
        "stage" => &["name", "file"],
        "directory" => &["host", "guest"],
        "guests" => &["component"],
        "route" => &["guest"],
        _ => &[],
    }
}

/// The schema of a table in this schema.
fn within<'a>(mut schema: &'a mut Value, table: &[&str]) -> &'a mut Value {
    for name in table {
        schema = &mut schema["properties"][*name];
        if schema["type"] == "array" {
            schema = &mut schema["items"];
        }
    }
    schema
}

/// The name and the value of a line such as `prefix = ""`.
fn setting(line: &str) -> Option<(&str, toml::Value)> {
    let (name, _) = line
        .split_once(" = ")
        .filter(|(name, _)| name.bytes().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == b'_'))?;
    let value = line.parse::<toml::Table>().ok()?.remove(name)?;
    Some((name, value))
}

/// The type of a setting, by the value in the sample.
fn schema_of(name: &str, value: &toml::Value) -> Value {
    match (name, value) {
        ("quorum", _) => {
            let number = json!({ "type": "object", "additionalProperties": false, "required": ["at-least"],
                "properties": { "at-least": { "type": "integer", "minimum": 1 } } });
            json!({ "anyOf": [{ "enum": ["majority", "all"] }, number] })
        }
        ("envelope", _) => json!({ "enum": ["standard", "none"] }),
        ("pin", _) => {
            json!({ "type": "array", "items": { "enum": ["herd", "expire", "near", "identity", "serializer", "compressor",
            "reads_serializers", "reads_compressors", "envelope"] } })
        }
        ("env", _) => json!({ "type": "object", "additionalProperties": { "type": "string" } }),
        ("herd", _) => {
            let times = json!({ "type": "object", "additionalProperties": false, "required": ["timeout", "extend_timeout"],
                "properties": { "timeout": { "type": "string" }, "extend_timeout": { "type": "string" } } });
            json!({ "anyOf": [times, { "const": "none" }] })
        }
        (_, toml::Value::String(text)) if units::size(text).is_ok() => json!({ "type": ["string", "integer"] }),
        (_, toml::Value::String(_)) => json!({ "type": "string" }),
        (_, toml::Value::Integer(_)) => json!({ "type": "integer", "minimum": 0 }),
        (_, toml::Value::Boolean(_)) => json!({ "type": "boolean" }),
        (_, toml::Value::Array(_)) => json!({ "type": "array", "items": { "type": "string" } }),
        _ => json!({}),
    }
}

/// A comment without what only refers to the sample.
fn description(comment: &str) -> String {
    let comment = comment.trim().trim_end_matches("Example:").trim_end();
    comment.strip_suffix(':').map_or_else(|| comment.to_owned(), |comment| format!("{comment}."))
}
