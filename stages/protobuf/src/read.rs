//! Turns a message into a value.

use bellwether_guest::cbor::Value;
use prost_reflect::{DynamicMessage, Kind, ReflectMessage as _, Value as Field};

/// The result has every field of the schema, because the wire format leaves out defaults, and a typed reader needs them.
pub(crate) fn message(message: &DynamicMessage) -> Value {
    let descriptor = message.descriptor();
    let fields = descriptor.fields().map(|field| {
        let is_unset = field.supports_presence() && !message.has_field(&field);
        (field.name().into(), if is_unset { Value::Null } else { value(&message.get_field(&field), &field.kind()) })
    });
    Value::Map(fields.collect())
}

fn value(field: &Field, kind: &Kind) -> Value {
    match field {
        Field::Bool(truth) => (*truth).into(),
        Field::I32(number) => (*number).into(),
        Field::I64(number) => (*number).into(),
        Field::U32(number) => (*number).into(),
        Field::U64(number) => (*number).into(),
        Field::F32(number) => (*number).into(),
        Field::F64(number) => (*number).into(),
        Field::String(text) => text.as_str().into(),
        Field::Bytes(bytes) => Value::Bytes(bytes.to_vec()),
        // A newer schema can have added the number.
        Field::EnumNumber(number) => {
            kind.as_enum().and_then(|names| names.get_value(*number)).map_or((*number).into(), |known| known.name().into())
        }
        Field::Message(inner) => message(inner),
        Field::List(items) => Value::Array(items.iter().map(|item| value(item, kind)).collect()),
        Field::Map(entries) => {
            let kind = kind.as_message().map_or_else(|| kind.clone(), |entry| entry.map_entry_value_field().kind());
            let mut entries: Vec<_> = entries.iter().collect();
            entries.sort_unstable_by_key(|(key, _)| *key);
            Value::Map(entries.into_iter().map(|(key, item)| (value(&key.clone().into(), &kind), value(item, &kind))).collect())
        }
    }
}
