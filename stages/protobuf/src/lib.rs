//! A serializer: Protocol Buffers, with the schema as a setting. `docs/stages.md` describes its settings, and how values map to messages.

use std::cell::RefCell;

use bellwether_guest::{Configure, Serializer, Settings, cbor};
use prost_reflect::prost::Message as _;
use prost_reflect::{DescriptorPool, DynamicMessage, MessageDescriptor};

mod read;
mod write;

struct Protobuf;

thread_local!(static MESSAGE: RefCell<Option<MessageDescriptor>> = const { RefCell::new(None) });

/// How many messages an error lists.
const LISTED: usize = 20;

impl Configure for Protobuf {
    fn configure(settings: &mut Settings) -> Result<(), String> {
        const REMEDY: &str = "give a file from `protoc --include_imports --descriptor_set_out=FILE`";
        let (descriptors, name) = (settings.bytes("descriptor_set"), settings.parse::<String>("message")?);
        let descriptors = descriptors.ok_or_else(|| format!("`descriptor_set` is missing: {REMEDY}"))?;
        let pool = DescriptorPool::decode(descriptors.as_slice())
            .map_err(|why| format!("`descriptor_set` cannot be used ({why}): {REMEDY}"))?;
        let Some(message) = name.and_then(|name| pool.get_message_by_name(&name)) else {
            let known = pool.all_messages().filter(|message| !message.is_map_entry()).take(LISTED);
            let known: Vec<_> = known.map(|message| message.full_name().to_owned()).collect();
            if known.is_empty() {
                return Err(format!("`descriptor_set` has no message: {REMEDY}"));
            }
            return Err(format!("`message` names none of the descriptor set: choose from {}", known.join(", ")));
        };
        MESSAGE.set(Some(message));
        Ok(())
    }
}

impl Serializer for Protobuf {
    fn serialize(value: Vec<u8>) -> Result<Vec<u8>, String> {
        let value = cbor::decode(&value).map_err(|why| why.to_string())?;
        Ok(write::message(&schema()?, value, 0).map_err(|misfit| misfit.to_string())?.encode_to_vec())
    }

    fn deserialize(bytes: Vec<u8>) -> Result<Vec<u8>, String> {
        let schema = schema()?;
        let message = DynamicMessage::decode(schema.clone(), bytes.as_slice())
            .map_err(|why| format!("the stored bytes are not a {}: {why}", schema.full_name()))?;
        cbor::encode(&read::message(&message)).map_err(|why| why.to_string())
    }
}

fn schema() -> Result<MessageDescriptor, String> {
    MESSAGE.with_borrow(Clone::clone).ok_or_else(|| "the host gave it no settings: update the host".to_owned())
}

bellwether_guest::export_serializer!(Protobuf);
bellwether_guest::export_settings!(Protobuf);
