//! Values of the component model from WAVE, and as WAVE or JSON.

use serde_json::{Value, json};
use wasmtime::component::wasm_wave::ast::Node;
use wasmtime::component::wasm_wave::parser::{ParserError, ParserErrorKind};
use wasmtime::component::{Type, Val};

/// Reads a value of a plain type. An error says which part of `source` does not fit.
pub(super) fn of_wave(node: &Node, source: &str, ty: &Type) -> Result<Val, String> {
    // The parser skips such a field. An optional field with a typing error would be `none`.
    if let Some(name) = surplus_field(node, source, ty) {
        return Err(format!("the field `{name}` is unknown, or is there twice"));
    }
    node.to_wasm_value(ty, source).map_err(|why| explain(&why, source))
}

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

fn surplus_field<'a>(node: &Node, source: &'a str, ty: &Type) -> Option<&'a str> {
    match ty {
        Type::Record(record) => {
            let mut open: Vec<_> = record.fields().collect();
            node.as_record(source).ok()?.find_map(|(name, value)| match open.iter().position(|field| field.name == name) {
                Some(at) => surplus_field(value, source, &open.swap_remove(at).ty),
                None => Some(name),
            })
        }
        Type::List(list) => node.as_list().ok()?.find_map(|item| surplus_field(item, source, &list.ty())),
        Type::Tuple(tuple) => node.as_tuple().ok()?.zip(tuple.types()).find_map(|(item, ty)| surplus_field(item, source, &ty)),
        Type::Variant(variant) => {
            let (name, payload) = node.as_variant(source).ok()?;
            surplus_field(payload?, source, &variant.cases().find(|case| case.name == name)?.ty?)
        }
        // WAVE lets `some(…)` and `ok(…)` be left out.
        Type::Option(option) => surplus_field(node.as_option().unwrap_or(Some(node))?, source, &option.ty()),
        Type::Result(result) => match node.as_result().unwrap_or(Ok(Some(node))) {
            Ok(payload) => surplus_field(payload?, source, &result.ok()?),
            Err(payload) => surplus_field(payload?, source, &result.err()?),
        },
        _ => None,
    }
}

/// Writes a value of a plain type, or that there is none. The writer panics for other types.
pub(super) fn to_wave(value: Option<&Val>) -> String {
    value.map_or_else(|| "()".to_owned(), |value| value.to_wave().unwrap_or_else(|why| why.to_string()))
}

/// The same as JSON. Two different values of one type never have the same JSON.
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
        // WAVE writes numbers as JSON does, except for `nan` and `inf`, which stay texts.
        number => {
            let text = to_wave(Some(number));
            text.parse().map_or(Value::String(text), Value::Number)
        }
    }
}
