//! Reads values from WAVE.
//!
//! The library reads only those without parts. It knows no other form of bytes than numbers, and skips the unknown fields of a record.

use std::fs::File;
use std::io::Read as _;

use wasmtime::component::types::Record;
use wasmtime::component::wasm_wave::ast::{Node, NodeType};
use wasmtime::component::{Type, Val};

use super::values::explain;

/// Each byte becomes a [`Val`], which is dozens of times as large.
const MAX_FILE_BYTES: usize = 16 << 20;

/// Reads a value. An error says which part of `source` does not fit.
pub(super) fn read(node: &Node, source: &str, ty: &Type) -> Result<Val, String> {
    let wrong = |why| explain(&why, source);
    let at = |why: &str| format!("{why} at `{}`", source.get(node.span()).unwrap_or_default());
    let payload = |node: Option<&Node>, ty: Option<Type>| match (node, ty) {
        (Some(node), Some(ty)) => read(node, source, &ty).map(|value| Some(Box::new(value))),
        (None, None) => Ok(None),
        (None, Some(_)) => Err(at("the case needs a value in parentheses")),
        (Some(_), None) => Err(at("the case takes no value")),
    };
    // WAVE lets `some(…)` and `ok(…)` be left out where that is not ambiguous.
    let can_be_bare = |ty: Type| !matches!(ty, Type::Option(_) | Type::Result(_));
    Ok(match ty {
        Type::List(list) if matches!(list.ty(), Type::U8) && node.ty() != NodeType::List => {
            let bytes = match (node.ty(), node.as_variant(source)) {
                (NodeType::String | NodeType::MultilineString, _) => node.as_str(source).map_err(wrong)?.as_bytes().to_vec(),
                (_, Ok(("file", Some(path)))) => file(&path.as_str(source).map_err(wrong)?)?,
                _ => return Err(at("write bytes as [1, 2], \"text\" or file(\"PATH\")")),
            };
            Val::List(bytes.into_iter().map(Val::U8).collect())
        }
        Type::List(list) => {
            Val::List(node.as_list().map_err(wrong)?.map(|item| read(item, source, &list.ty())).collect::<Result<_, _>>()?)
        }
        Type::Tuple(tuple) => {
            let (items, types) = (node.as_tuple().map_err(wrong)?, tuple.types());
            if items.len() != types.len() {
                return Err(at(&format!("the tuple needs {} values", types.len())));
            }
            Val::Tuple(items.zip(types).map(|(item, ty)| read(item, source, &ty)).collect::<Result<_, _>>()?)
        }
        Type::Record(ty) => record(node.as_record(source).map_err(wrong)?.collect(), source, ty)?,
        Type::Variant(variant) => {
            let (name, value) = node.as_variant(source).map_err(wrong)?;
            let case = variant.cases().find(|case| case.name == name).ok_or_else(|| at("the case is unknown"))?;
            Val::Variant(name.to_owned(), payload(value, case.ty)?)
        }
        Type::Option(option) => Val::Option(match node.as_option() {
            Ok(value) => payload(value, value.map(|_| option.ty()))?,
            Err(_) if can_be_bare(option.ty()) => payload(Some(node), Some(option.ty()))?,
            Err(_) => return Err(at("write none or some(…)")),
        }),
        Type::Result(result) => Val::Result(match node.as_result() {
            Ok(Ok(value)) => Ok(payload(value, result.ok())?),
            Ok(Err(value)) => Err(payload(value, result.err())?),
            Err(_) if result.ok().is_some_and(can_be_bare) => Ok(payload(Some(node), result.ok())?),
            Err(_) => return Err(at("write ok or err")),
        }),
        Type::Own(_) | Type::Borrow(_) => {
            return Err(at("a resource cannot be written as text") + ": give none, an empty list or another case");
        }
        _ => node.to_wasm_value(ty, source).map_err(wrong)?,
    })
}

fn record(given: Vec<(&str, &Node)>, source: &str, ty: &Record) -> Result<Val, String> {
    let mut fields: Vec<_> = ty.fields().map(|field| (field, None)).collect();
    for (name, node) in given {
        let open = fields.iter_mut().find(|(field, value)| field.name == name && value.is_none());
        let (field, value) = open.ok_or_else(|| format!("the field `{name}` is unknown, or is there twice"))?;
        *value = Some(read(node, source, &field.ty)?);
    }
    let fields = fields.into_iter().map(|(field, value)| {
        let value = value.or_else(|| matches!(field.ty, Type::Option(_)).then_some(Val::Option(None)));
        Ok((field.name.to_owned(), value.ok_or_else(|| format!("the field `{}` is missing", field.name))?))
    });
    fields.collect::<Result<_, _>>().map(Val::Record)
}

fn file(path: &str) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    let read = File::open(path).and_then(|file| file.take(MAX_FILE_BYTES as u64 + 1).read_to_end(&mut bytes));
    if read.map_err(|why| format!("cannot read {path}: {why}"))? > MAX_FILE_BYTES {
        return Err(format!("{path} has over {} MiB: give a smaller file", MAX_FILE_BYTES >> 20));
    }
    Ok(bytes)
}
