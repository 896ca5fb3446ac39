//! The keys of encrypted caches. `envelope` has the cipher, and `pipeline/sealing.rs` applies it.

mod assignment;
mod key_set;
mod key_text;
mod keyring;

pub use key_set::{EncryptionKey, KeySet};
pub(crate) use key_text::without_keys;
#[cfg(feature = "component")]
pub(crate) use keyring::KeySource;
pub use keyring::{Keyring, PlainEntries};
