//! The keys of encrypted caches. `envelope` has the cipher, and `pipeline/sealing.rs` applies it.

mod key_set;
mod keyring;

pub(crate) use key_set::without_keys;
pub use key_set::{EncryptionKey, KeySet};
#[cfg(feature = "component")]
pub(crate) use keyring::KeySource;
pub use keyring::{Keyring, PlainEntries};
