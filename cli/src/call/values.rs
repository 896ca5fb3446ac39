//! Values of the component model as WAVE or JSON, and the errors of WAVE.

use serde_json::{Value, json};
use wasmtime::component::Val;
use wasmtime::component::wasm_wave::parser::{ParserError, ParserErrorKind};

/// The text of an error, with the part of the source in the place of its position.
pub(super) fn explain(error: &ParserError, source: &str) -> String {
    // The details of these errors are the names of the parser's tokens.
    if let (ParserErrorKind::UnexpectedToken | ParserErrorKind::InvalidToken, Some(rest)) =
        (error.kind(), source.get(error.span().start..))
    {
        return format!("it cannot be read from `{rest}` on; a text needs double quotes");
    }
    let cause = std::error::Error::source(error).map(ToString::to_string).or_else(|| error.detail().map(str::to_owned));
    let what = cause.unwrap_or_else(|| error.kind().to_string());
    source.get(error.span()).filter(|part| !part.is_empty()).map_or_else(|| what.clone(), |part| format!("{what} at `{part}`"))
}

/// Writes a value that consists of plain types and resources, or that there is none. The writer panics for other types.
pub(super) fn to_wave(value: Option<&Val>) -> String {
    let Some(mut value) = value.cloned() else { return "()".to_owned() };
    label_resources(&mut value);
    value.to_wave().unwrap_or_else(|why| why.to_string())
}

fn label_resources(value: &mut Val) {
    match value {
        Val::Resource(_) => *value = Val::Enum("<resource>".to_owned()),
        Val::List(items) | Val::Tuple(items) => items.iter_mut().for_each(label_resources),
        Val::Record(fields) => fields.iter_mut().for_each(|(_, field)| label_resources(field)),
        Val::Variant(_, Some(part)) | Val::Option(Some(part)) | Val::Result(Ok(Some(part)) | Err(Some(part))) => {
            label_resources(part);
        }
        _ => {}
    }
}

/// The same as JSON. Two different values of one plain type never have the same JSON.
pub(super) fn to_json(value: Option<&Val>) -> Value {
    let Some(value) = value else { return Value::Null };
    match value {
        Val::Bool(truth) => json!(truth),
        Val::Char(text) => json!(text),
        Val::String(text) | Val::Enum(text) | Val::Variant(text, None) => json!(text),
        Val::Flags(names) => json!(names),
        Val::List(items) | Val::Tuple(items) => items.iter().map(|item| to_json(Some(item))).collect(),
        Val::Record(fields) => fields.iter().map(|(name, value)| (name.clone(), to_json(Some(value)))).collect(),
        Val::Variant(case, Some(payload)) => json!({ case: to_json(Some(payload)) }),
        Val::Option(Some(inner)) if matches!(**inner, Val::Option(_)) => json!({ "some": to_json(Some(inner)) }),
        Val::Option(inner) => to_json(inner.as_deref()),
        Val::Result(Ok(payload)) => json!({ "ok": to_json(payload.as_deref()) }),
        Val::Result(Err(payload)) => json!({ "err": to_json(payload.as_deref()) }),
        // WAVE writes numbers as JSON does, except for `nan` and `inf`, which stay texts. So does the label of a resource.
        number => {
            let text = to_wave(Some(number));
            text.parse().map_or(Value::String(text), Value::Number)
        }
    }
}
