//! Turns a value into a message, or says which field does not fit.

use std::fmt;

use bellwether_guest::cbor::Value;
use prost_reflect::{Cardinality, DynamicMessage, FieldDescriptor, Kind, MessageDescriptor, Value as Field};

/// How deep messages can nest. The reader stops at 100 levels, and counts the entry of a map as one more.
const MAX_DEPTH: usize = 48;

/// A part of a value that does not fit the schema.
pub(crate) struct Misfit {
    /// The way to it, such as `.items[2].price`.
    path: String,
    why: String,
}

impl Misfit {
    fn new(why: impl Into<String>) -> Self {
        Self { path: String::new(), why: why.into() }
    }

    fn within(self, step: impl fmt::Display) -> Self {
        Self { path: format!("{step}{}", self.path), ..self }
    }

    fn in_field(self, name: &str) -> Self {
        self.within(format_args!(".{name}"))
    }
}

impl fmt::Display for Misfit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.path.strip_prefix('.') {
            Some(path) => write!(f, "the field `{path}` {}", self.why),
            None => write!(f, "the value {}", self.why),
        }
    }
}

pub(crate) fn message(schema: &MessageDescriptor, value: Value, depth: usize) -> Result<DynamicMessage, Misfit> {
    let Value::Map(fields) = value else { return Err(wrong_type(&value, &format!("a map for {}", schema.full_name()))) };
    if depth > MAX_DEPTH {
        return Err(Misfit::new(format!("is nested in more than {MAX_DEPTH} messages")));
    }
    let mut message = DynamicMessage::new(schema.clone());
    for (name, value) in fields {
        let Value::Text(name) = name else { return Err(Misfit::new(format!("has {} as the name of a field", type_of(&name)))) };
        set(&mut message, schema, &name, value, depth).map_err(|misfit| misfit.in_field(&name))?;
    }
    match schema.fields().find(|field| field.cardinality() == Cardinality::Required && !message.has_field(field)) {
        Some(field) => Err(Misfit::new("is required, and missing").in_field(field.name())),
        None => Ok(message),
    }
}

fn set(message: &mut DynamicMessage, schema: &MessageDescriptor, name: &str, value: Value, depth: usize) -> Result<(), Misfit> {
    let field = schema.get_field_by_name(name).ok_or_else(|| Misfit::new(format!("is not in {}", schema.full_name())))?;
    if value.is_null() {
        // Without presence, a reader would get the default in its place.
        return if field.supports_presence() { Ok(()) } else { Err(Misfit::new("is null, and not `optional` in the schema")) };
    }
    if let Some(other) = field.containing_oneof().and_then(|oneof| oneof.fields().find(|other| message.has_field(other))) {
        return Err(Misfit::new(format!("is in one `oneof` with `{}`: set only one of them", other.name())));
    }
    message.try_set_field(&field, of_field(&field, value, depth)?).map_err(|why| Misfit::new(format!("cannot be set: {why}")))
}

fn of_field(field: &FieldDescriptor, value: Value, depth: usize) -> Result<Field, Misfit> {
    let at = |place: usize| move |misfit: Misfit| misfit.within(format_args!("[{place}]"));
    match (field.kind(), value) {
        (Kind::Message(entry), Value::Map(entries)) if field.is_map() => {
            let (keys, items) = (entry.map_entry_key_field().kind(), entry.map_entry_value_field().kind());
            let entries = entries.into_iter().enumerate().map(|(place, (key, item))| {
                let key = single(&keys, key, depth).map_err(|misfit| at(place)(misfit.in_field("key")))?;
                let key = key.into_map_key().ok_or_else(|| Misfit::new("has keys that no map can have"))?;
                Ok((key, single(&items, item, depth).map_err(|misfit| at(place)(misfit.in_field("value")))?))
            });
            entries.collect::<Result<_, _>>().map(Field::Map)
        }
        (_, value) if field.is_map() => Err(wrong_type(&value, "a map")),
        (kind, Value::Array(items)) if field.is_list() => {
            let items = items.into_iter().enumerate().map(|(place, item)| single(&kind, item, depth).map_err(at(place)));
            items.collect::<Result<_, _>>().map(Field::List)
        }
        (_, value) if field.is_list() => Err(wrong_type(&value, "a list")),
        (kind, value) => single(&kind, value, depth),
    }
}

/// A field that is not repeated, or one item of a field that is.
fn single(kind: &Kind, value: Value, depth: usize) -> Result<Field, Misfit> {
    let out_of_range = |_| Misfit::new(format!("is out of the range of {kind:?}"));
    Ok(match (kind, value) {
        (Kind::Message(schema), value) => Field::Message(message(schema, value, depth + 1)?),
        (Kind::Bool, Value::Bool(truth)) => Field::Bool(truth),
        (Kind::String, Value::Text(text)) => Field::String(text),
        (Kind::Bytes, Value::Bytes(bytes)) => Field::Bytes(bytes.into()),
        // serde writes a `Vec<u8>` in this form.
        (Kind::Bytes, Value::Array(items)) => {
            let bytes: Option<Vec<u8>> = items.iter().map(|item| item.as_integer()?.try_into().ok()).collect();
            Field::Bytes(bytes.ok_or_else(|| Misfit::new("is a list of other items than bytes"))?.into())
        }
        (Kind::Int32 | Kind::Sint32 | Kind::Sfixed32, Value::Integer(number)) => {
            Field::I32(number.try_into().map_err(out_of_range)?)
        }
        (Kind::Int64 | Kind::Sint64 | Kind::Sfixed64, Value::Integer(number)) => {
            Field::I64(number.try_into().map_err(out_of_range)?)
        }
        (Kind::Uint32 | Kind::Fixed32, Value::Integer(number)) => Field::U32(number.try_into().map_err(out_of_range)?),
        (Kind::Uint64 | Kind::Fixed64, Value::Integer(number)) => Field::U64(number.try_into().map_err(out_of_range)?),
        (Kind::Double | Kind::Float, Value::Float(number)) => float(kind, number)?,
        // JavaScript and JSON do not tell 2.0 from 2.
        #[allow(clippy::cast_precision_loss, reason = "the schema asks for a floating-point number")]
        (Kind::Double | Kind::Float, Value::Integer(number)) => float(kind, i128::from(number) as f64)?,
        (Kind::Enum(_), Value::Integer(number)) => Field::EnumNumber(number.try_into().map_err(out_of_range)?),
        (Kind::Enum(names), Value::Text(name)) => {
            let known =
                names.get_value_by_name(&name).ok_or_else(|| Misfit::new(format!("names no value of {}", names.full_name())))?;
            Field::EnumNumber(known.number())
        }
        (Kind::Enum(names), value) => return Err(wrong_type(&value, &format!("a name or a number of {}", names.full_name()))),
        (_, value) => return Err(wrong_type(&value, &format!("{kind:?}"))),
    })
}

fn float(kind: &Kind, number: f64) -> Result<Field, Misfit> {
    #[allow(clippy::cast_possible_truncation, reason = "the schema asks for 32 bits")]
    let rounded = number as f32;
    match kind {
        Kind::Double => Ok(Field::F64(number)),
        _ if rounded.is_infinite() && number.is_finite() => Err(Misfit::new("is out of the range of float")),
        _ => Ok(Field::F32(rounded)),
    }
}

fn wrong_type(value: &Value, wanted: &str) -> Misfit {
    Misfit::new(format!("is {}, and the schema needs {wanted}", type_of(value)))
}

fn type_of(value: &Value) -> &'static str {
    match value {
        Value::Integer(_) => "an integer",
        Value::Bytes(_) => "a byte string",
        Value::Float(_) => "a floating-point number",
        Value::Text(_) => "a text",
        Value::Bool(_) => "true or false",
        Value::Null => "null",
        Value::Array(_) => "a list",
        Value::Map(_) => "a map",
        _ => "a tagged value",
    }
}
