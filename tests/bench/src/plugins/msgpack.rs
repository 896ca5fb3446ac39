//! The serializer `examples/stages/msgpack`, compiled into this program.

use bellwether::error::StageFault;
use bellwether::stage::{MaybeReady, Serializer};
use bytes::Bytes;

#[path = "../../../../examples/stages/msgpack/src/read.rs"]
mod read;
#[path = "../../../../examples/stages/msgpack/src/write.rs"]
mod write;

#[derive(Debug)]
pub(super) struct MessagePack;

impl Serializer for MessagePack {
    fn serialize(&self, value: Bytes) -> MaybeReady<'_, Bytes> {
        MaybeReady::done(write::message_pack(&value).map(Bytes::from).map_err(StageFault::Refused))
    }

    fn deserialize(&self, bytes: Bytes) -> MaybeReady<'_, Bytes> {
        MaybeReady::done(read::cbor(&bytes).map(Bytes::from).map_err(StageFault::Refused))
    }

    /// Native code spares the host the check of its output, which a component cannot.
    fn trusted(&self) -> bool {
        true
    }
}
