//! A build or a text of WIT, from its bytes to its document.

use std::panic::catch_unwind;

use serde_json::Value;
use wit_bindgen_core::wit_parser::decoding::DecodedWasm;
use wit_bindgen_core::wit_parser::{Resolve, WorldId};

use crate::openapi::{Document, Side, callable};
use crate::world::{Function, World, decode};

/// A world within the limits has examples and a document, whose references all exist. Returns whether there is such a world.
pub(crate) fn read(bytes: &[u8], is_within_limits: fn(&[u8]) -> bool) -> bool {
    if bytes.starts_with(b"\0asm") && !is_within_limits(bytes) {
        return false;
    }
    // The program tries the parser of WIT in another process, and refuses an input at which it panics.
    let Some(Ok(world)) = catch_unwind(|| parse(bytes)).ok().flatten().map(|(resolve, id)| World::new(resolve, id)) else {
        return false;
    };
    for function in world.functions(world.imports().iter().chain(world.exports())) {
        assert!(function.description().concat().contains(&function.name()));
        assert!(function.special_type().is_some() || function.example().ends_with(')'));
    }
    for side in [Side::Exports, Side::Imports] {
        let functions = callable(&world, side.items(&world)).0;
        let names: Vec<_> = functions.iter().map(Function::full_name).collect();
        let Ok(document) = Document::of(&world, side, names.iter().map(String::as_str).zip(functions)) else { continue };
        let text = String::from_utf8(document.for_route("/", &Value::Null).concat()).expect("it is text");
        match serde_json::from_str(&text) {
            Ok(document) => check_references(&document, &document),
            Err(why) => assert!(why.to_string().contains("recursion limit"), "{why}"),
        }
    }
    true
}

fn parse(bytes: &[u8]) -> Option<(Resolve, WorldId)> {
    if bytes.starts_with(b"\0asm") {
        return if let DecodedWasm::Component(resolve, id) = decode(bytes).ok()? { Some((resolve, id)) } else { None };
    }
    let mut resolve = Resolve::default();
    let package = resolve.push_source("world.wit", str::from_utf8(bytes).ok()?).ok()?;
    let id = resolve.select_world(&[package], None).ok()?;
    Some((resolve, id))
}

fn check_references(document: &Value, part: &Value) {
    if let Some(Value::String(target)) = part.get("$ref") {
        assert!(document.pointer(&target[1..]).is_some(), "there is no {target}");
    }
    let parts = part.as_object().into_iter().flat_map(|object| object.values()).chain(part.as_array().into_iter().flatten());
    parts.for_each(|part| check_references(document, part));
}
