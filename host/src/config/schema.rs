//! The JSON schema of the configuration, derived from the types that parse it.

use schemars::Schema;
use schemars::generate::SchemaSettings;
use schemars::transform::RecursiveTransform;
use serde_json::{Value, json};

use super::VERSION;
use super::file::{File, Guest};

/// The schema, in the draft that most editors for TOML read.
pub(super) fn schema() -> Value {
    let settings = SchemaSettings::draft07()
        .with(|settings| settings.inline_subschemas = true)
        .with_transform(RecursiveTransform(remove_null))
        .with_transform(RecursiveTransform(tidy_annotations));
    let mut schema = settings.into_generator().into_root_schema_for::<File>().to_value();
    let tables = &mut schema["properties"];

    // These rules are checked apart from parsing, for better errors, so the types do not have them.
    tables["version"]["const"] = VERSION.into();
    tables["guests"]["additionalProperties"]["required"] = json!(["component"]);
    if let Some(guest) = tables["guest"]["properties"].as_object_mut() {
        guest.retain(|name, _| Guest::default().named_settings().all(|(setting, _)| setting != name));
    }
    if let Some(plan) = tables["plans"]["additionalProperties"]["properties"].as_object_mut() {
        plan.retain(|name, _| Guest::default().tenant_settings().iter().all(|(setting, _)| setting != name));
    }
    if let Some(lock_store) = tables["lock_store"]["properties"].as_object_mut() {
        lock_store.retain(|name, _| name != "prefix" && name != "holder");
    }

    // Most settings of one cache mean what they mean in `[cache]`.
    let of_all_caches = tables["cache"]["properties"].clone();
    if let Some(of_one_cache) = tables["caches"]["additionalProperties"]["properties"].as_object_mut() {
        for (name, setting) in of_one_cache.iter_mut().filter(|(_, setting)| setting.get("description").is_none()) {
            setting["description"] = of_all_caches[name.as_str()]["description"].clone();
        }
    }
    schema
}

/// An `Option` allows null, which editors would offer although TOML has none.
fn remove_null(schema: &mut Schema) {
    for (keyword, null) in [("anyOf", json!({ "type": "null" })), ("type", json!("null")), ("enum", Value::Null)] {
        if let Some(Value::Array(choices)) = schema.get_mut(keyword) {
            choices.retain(|choice| *choice != null);
        }
    }
    if let Some(only) = only_choice(schema, "type") {
        schema.insert("type".to_owned(), only);
    }
    if let Some(Value::Object(only)) = only_choice(schema, "anyOf") {
        schema.remove("anyOf");
        for (keyword, value) in only {
            schema.ensure_object().entry(keyword).or_insert(value);
        }
    }
}

fn only_choice(schema: &Schema, keyword: &str) -> Option<Value> {
    let [only] = schema.get(keyword)?.as_array()?.as_slice() else { return None };
    Some(only.clone())
}

/// Editors wrap descriptions themselves, and strict validators refuse formats such as `uint32`.
fn tidy_annotations(schema: &mut Schema) {
    schema.remove("format");
    if let Some(Value::String(description)) = schema.get_mut("description") {
        *description = description.replace('\n', " ");
    }
}
