//! A serializer: Protocol Buffers, with the schema as a setting. `docs/stages.md` describes its settings, and
//! `docs/reference/stages.md` how values map to messages.
//!
//! It converts between CBOR and the wire format item by item. A tree of the value would take thirty times as much memory as its bytes.

use std::cell::RefCell;

use bellwether_guest::{Configure, Serializer, Settings};
use prost::Message as _;

use self::descriptor::FileSet;
use self::form::{Form, choice};
use self::schema::Schema;

mod descriptor;
mod form;
mod map_order;
mod misfit;
mod output;
mod read;
mod schema;
mod unknown;
mod wire;
mod write;

struct Protobuf;

thread_local!(static SCHEMA: RefCell<Option<Schema>> = const { RefCell::new(None) });

/// How to get a descriptor set that can be used.
const REMEDY: &str = "give a file from `protoc --include_imports --descriptor_set_out=FILE`";

impl Configure for Protobuf {
    fn configure(settings: &mut Settings) -> Result<(), String> {
        let (descriptors, name) = (settings.bytes("descriptor_set"), settings.parse::<String>("message")?);
        let form = Form::of(settings)?;
        let keeps_unknown = choice(settings, "unknown_fields", &[("keep", true), ("drop", false)])?.unwrap_or(true);
        let descriptors = descriptors.ok_or_else(|| format!("`descriptor_set` is missing: {REMEDY}"))?;
        let files = FileSet::decode(descriptors.as_slice())
            .map_err(|why| format!("`descriptor_set` cannot be used ({why}): {REMEDY}"))?;
        SCHEMA.set(Some(Schema::new(&files, &name.unwrap_or_default(), form, keeps_unknown)?));
        Ok(())
    }
}

impl Serializer for Protobuf {
    fn serialize(value: Vec<u8>) -> Result<Vec<u8>, String> {
        with_schema(|schema| write::message(schema, &value).map_err(|misfit| misfit.to_string()))
    }

    fn deserialize(bytes: Vec<u8>) -> Result<Vec<u8>, String> {
        with_schema(|schema| {
            read::value(schema, &bytes).map_err(|misfit| format!("the stored bytes are not a {}: {misfit}", schema.root().name))
        })
    }
}

fn with_schema<T>(work: impl FnOnce(&Schema) -> Result<T, String>) -> Result<T, String> {
    SCHEMA.with_borrow(|schema| work(schema.as_ref().ok_or("the host gave it no settings: update the host")?))
}

bellwether_guest::export_serializer!(Protobuf);
bellwether_guest::export_settings!(Protobuf);
