//! Turns the compact forms of `IpAddr` and `SocketAddr` into text, for serde's buffer. Untagged enums and older entries need that.
//!
//! These two name their variant. The compact form of an `Ipv4Addr` is any four numbers, so converting that would be a guess.

use std::net::{IpAddr, SocketAddr};

use serde::de::{DeserializeOwned, Expected};

use super::decode::decode_compact;

/// The text of the address with which the bytes begin, and the bytes after it.
pub(super) fn as_text(bytes: &[u8]) -> Option<(String, &[u8])> {
    // A map with the only key `V4` or `V6`.
    let [0xa1, 0x62, b'V', b'4' | b'6', ..] = bytes else { return None };
    read::<IpAddr>(bytes).or_else(|| read::<SocketAddr>(bytes))
}

/// Whether a visitor fills serde's buffer. Others, such as that of a JSON value, get the items as they are.
pub(super) fn is_buffer(visitor: &dyn Expected) -> bool {
    visitor.to_string() == "any value"
}

fn read<T: DeserializeOwned + ToString>(bytes: &[u8]) -> Option<(String, &[u8])> {
    decode_compact::<T>(bytes).map(|(address, rest)| (address.to_string(), rest))
}
