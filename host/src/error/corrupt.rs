//! Stored bytes that cannot be read.

use thiserror::Error as ThisError;

use super::StageKind;
use crate::envelope::KeyId;

/// Stored bytes that cannot be read.
#[derive(Debug, Clone, PartialEq, Eq, ThisError)]
#[non_exhaustive]
pub enum Corrupt {
    /// The entry has no envelope: another program wrote it.
    #[error("the entry {key:?} was not written by bellwether: delete it or choose another cache name")]
    Foreign {
        /// The store's key.
        key: String,
    },
    /// The entry has an envelope, and the cache reads bare payloads.
    #[error(
        "the entry {key:?} has an envelope, and this cache reads bare payloads: open it with an envelope, or delete the entry"
    )]
    Enveloped {
        /// The store's key.
        key: String,
    },
    /// The entry is shorter or longer than its envelope says.
    #[error("the entry {key:?} has {size} bytes where its envelope says {expected}: delete it")]
    Length {
        /// The store's key.
        key: String,
        /// How many bytes it has.
        size: usize,
        /// How many bytes it should have.
        expected: usize,
    },
    /// A later version of bellwether wrote the entry.
    #[error(
        "the entry {key:?} has envelope version {version}, and this program reads versions up to {newest}: upgrade this program"
    )]
    Version {
        /// The store's key.
        key: String,
        /// The version found.
        version: u8,
        /// The newest version this program reads.
        newest: u8,
    },
    /// The envelope has flags that this version does not know.
    #[error("the entry {key:?} has unknown envelope flags {flags:#04x}: upgrade this program, or delete the entry")]
    Flags {
        /// The store's key.
        key: String,
        /// The flags found.
        flags: u8,
    },
    /// The payload's checksum is wrong.
    #[error("the entry {key:?} is damaged, as its checksum does not match: delete it")]
    Checksum {
        /// The store's key.
        key: String,
    },
    /// The envelope has malformed tags.
    #[error("the entry {key:?} has tags that cannot be read: upgrade this program, or delete the entry")]
    Tags {
        /// The store's key.
        key: String,
    },
    /// The entry was written with another stage.
    #[error(
        "the entry {key:?} was written with {kind} {wrote}, and this cache reads with {reads}: use the configuration that has the former stage, or register it and list it in `reads_{kind}s` beside the present one, or delete the entry"
    )]
    OtherStage {
        /// The store's key.
        key: String,
        /// Which stage.
        kind: StageKind,
        /// The stage that wrote it.
        wrote: String,
        /// The stage that this cache has.
        reads: String,
    },
    /// The identity gives several keys the same name, and the entry is another key's.
    #[error(
        "the entry {key:?} belongs to another key, as the identity {identity:?} gives both the same name: correct the identity, and delete \
         the entry"
    )]
    OtherKey {
        /// The store's key.
        key: String,
        /// The name of the identity.
        identity: String,
    },
    /// The same stage wrote the entry in another build or with other settings, possibly in another format.
    #[error(
        "the entry {key:?} was written by another build of the {kind} {name:?}, or with other settings, so its format can differ \
         (the line ends in a setting's file count too): delete the entry, or set the stage's `format` to {format:?} if it has not changed"
    )]
    OtherFormat {
        /// The store's key.
        key: String,
        /// Which stage.
        kind: StageKind,
        /// Its name.
        name: String,
        /// The digest of the format, as the envelope records it.
        format: String,
    },
    /// A guest has reported that it cannot decode the value.
    #[error(
        "the value of the entry {key:?} does not fit the guest's type. Read a counter as an integer of 64 bits. Delete any other entry, or give the cache a new `version`. If that does not help, the serializer returns another form than the guest writes: the Protobuf stage needs `form = \"prost\"` for the structs of prost"
    )]
    OtherType {
        /// The guest's key.
        key: String,
    },
    /// The cache lacks the encryption key of the entry. Lookups and updates leave the entry as it is.
    #[error(
        "the entry {key:?} is encrypted with the key {id}, which this cache does not have: add that key to the cache's `encryption`"
    )]
    UnknownEncryptionKey {
        /// The store's key.
        key: String,
        /// The encryption key that the entry names.
        id: KeyId,
    },
    /// The encryption key of the entry is listed as retired. Lookups replace the entry.
    #[error("the entry {key:?} is encrypted with the retired key {id}: delete the entry, or add that key again")]
    RetiredEncryptionKey {
        /// The store's key.
        key: String,
        /// The encryption key that the entry names.
        id: KeyId,
    },
    /// The encrypted entry was changed, or copied from another key of the store. Lookups replace it.
    #[error(
        "the entry {key:?} was changed or copied after the key {id} had encrypted it: delete it, and check who can write to the store"
    )]
    NotAuthentic {
        /// The store's key.
        key: String,
        /// The encryption key that the entry names.
        id: KeyId,
    },
    /// The entry is plain, and the cache accepts only encrypted ones. Lookups replace it.
    #[error("the entry {key:?} is not encrypted: set `plain_entries` to \"read\" while the cache has such entries, or delete it")]
    NotEncrypted {
        /// The store's key.
        key: String,
    },
}
