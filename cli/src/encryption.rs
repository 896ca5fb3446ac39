//! Encryption keys on the command line: the options that name them, and the command that creates one.

use std::path::PathBuf;
use std::sync::OnceLock;

use bellwether::cache::{EncryptionKey, Keyring, PlainEntries};
use bellwether::{Error, own_files};
use clap::Args;

use crate::failure::Failure;
use crate::output;

/// The keys of encrypted caches.
#[derive(Debug, Clone, Default, Args)]
pub(crate) struct KeyOptions {
    /// Encrypts and decrypts values with the keys in this file. `bellwether cache new-key` creates one.
    #[arg(long, value_name = "FILE", help_heading = "Encryption")]
    key_file: Option<PathBuf>,

    /// With `read`, entries that are not encrypted are read too. With `write`, new entries are not encrypted either.
    #[arg(long, value_name = "refuse|read|write", value_parser = plain_entries, requires = "key_file", help_heading = "Encryption")]
    plain_entries: Option<PlainEntries>,

    /// The file can be a pipe, which is read only once.
    #[arg(skip)]
    opened: OnceLock<Box<Result<Keyring, Error>>>,
}

impl KeyOptions {
    pub(crate) fn keyring(&self) -> Result<Option<&Keyring>, Error> {
        let Some(file) = &self.key_file else { return Ok(None) };
        let open = || Ok(Keyring::from_file(file)?.plain_entries(self.plain_entries.unwrap_or_default()));
        Result::as_ref(self.opened.get_or_init(|| Box::new(open()))).map(Some).map_err(Clone::clone)
    }
}

fn plain_entries(text: &str) -> Result<PlainEntries, &'static str> {
    match text {
        "refuse" => Ok(PlainEntries::Refuse),
        "read" => Ok(PlainEntries::Read),
        "write" => Ok(PlainEntries::Write),
        _ => Err("write refuse, read or write"),
    }
}

/// Creates a key for encrypted caches.
///
/// The key is one line, with its id in a comment. The first key of a file encrypts, and all of them decrypt. To rotate, append a new key.
/// When all machines have that file, move the new key to the top.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  bellwether cache new-key cache.keys\n  bellwether cache new-key >> cache.keys")]
pub(crate) struct NewKey {
    /// Writes the key to this new file, which only its owner can read, and prints the id. Without it, the key is printed.
    file: Option<PathBuf>,
}

/// Performs [`NewKey`].
pub(crate) fn new_key(command: &NewKey) -> Result<u8, Failure> {
    let key = EncryptionKey::generate()?;
    let line = format!("{} # id {}", key.expose_secret(), key.id());
    let Some(file) = &command.file else { return output::line(&line).map(|()| 0) };
    own_files::write_private(file, format!("{line}\n").as_bytes())
        .map_err(|why| Failure::of_file(&why, "to add a key to it, run `bellwether cache new-key >> FILE`"))?;
    output::line(&key.id().to_string()).map(|()| 0)
}
