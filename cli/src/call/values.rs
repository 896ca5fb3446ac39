//! Values of the component model as WAVE or JSON, and the errors of WAVE.

use std::borrow::Cow;

use bellwether::runtime::{AnyWorld, Plugin};
use serde_json::Value;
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
    let Some(mut value) = value.map(Cow::Borrowed) else { return "()".to_owned() };
    // A copy of a long list would double the memory of the program.
    if has_resource(&value) {
        label_resources(value.to_mut());
    }
    value.to_wave().unwrap_or_else(|why| why.to_string())
}

fn has_resource(value: &Val) -> bool {
    match value {
        Val::List(items) | Val::Tuple(items) => items.iter().any(has_resource),
        Val::Record(fields) => fields.iter().any(|(_, field)| has_resource(field)),
        Val::Variant(_, Some(part)) | Val::Option(Some(part)) | Val::Result(Ok(Some(part)) | Err(Some(part))) => {
            has_resource(part)
        }
        other => matches!(other, Val::Resource(_)),
    }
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

/// The same as JSON.
pub(super) fn to_json(value: Option<&Val>) -> Value {
    serde_json::to_value(Plugin::<AnyWorld>::plain_json(value)).unwrap_or_default()
}
