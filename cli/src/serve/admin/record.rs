//! What the admin API has accepted, in its folder.
//!
//! Each tenant has a folder with `tenant.json` and its builds, which are named by their digests. A build is written before the record
//! that names it, and a record is replaced in one step. So a change is there as a whole or not at all, and any other file is a leftover.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use bellwether::own_files::OwnFolder;
use bellwether::runtime::ComponentDigest;
use serde::{Deserialize, Serialize};

use crate::failure::{Failure, status};
use crate::output;

/// The version of the format of a record.
const VERSION: u32 = 1;

const FOLDER: &str = "bellwether-tenants";
const RECORD: &str = "tenant.json";

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Record {
    version: u32,
    pub(super) id: String,
    pub(super) plan: String,
    /// The SHA-256 of each.
    pub(super) tokens: Vec<Digest>,
    pub(super) plugins: BTreeMap<String, Digest>,
    pub(super) stages: BTreeMap<String, StageRecord>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct StageRecord {
    pub(super) digest: Digest,
    pub(super) format: String,
    pub(super) by_default: bool,
}

/// A SHA-256, written as `sha256:HEX`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub(super) struct Digest(pub(super) ComponentDigest);

impl From<Digest> for String {
    fn from(digest: Digest) -> Self {
        format!("sha256:{}", digest.0)
    }
}

impl TryFrom<String> for Digest {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        text.parse().map(Self).map_err(|_| "a digest is `sha256:` and 64 hexadecimal digits")
    }
}

impl Record {
    pub(super) fn new(id: &str) -> Self {
        let (plan, tokens, plugins, stages) = Default::default();
        Self { version: VERSION, id: id.to_owned(), plan, tokens, plugins, stages }
    }
}

/// All its methods block the thread.
pub(super) struct Folder {
    own: OwnFolder,
    /// Keeps other processes out.
    _lock: File,
}

impl Folder {
    pub(super) fn open(directory: &Path) -> Result<Self, Failure> {
        let own = OwnFolder::open(directory.join(FOLDER));
        let own = own.map_err(|why| Failure::of_file(&why, "give `admin.directory` another directory"))?;
        let cannot = |why: &dyn std::fmt::Display| Failure::system(&format!("cannot lock {}", own.path().display()), why);
        let lock = File::open(own.path()).map_err(|why| cannot(&why))?;
        lock.try_lock().map_err(|why| match why {
            fs::TryLockError::WouldBlock => cannot(&"another process uses it: give each process its own `admin.directory`"),
            fs::TryLockError::Error(why) => cannot(&why),
        })?;
        Ok(Self { own, _lock: lock })
    }

    /// The records that can be read, without the lock. It changes nothing.
    pub(super) fn peek(directory: &Path) -> impl Iterator<Item = Record> {
        let tenants = fs::read_dir(directory.join(FOLDER)).into_iter().flatten().flatten();
        tenants.filter_map(|tenant| serde_json::from_slice(&fs::read(tenant.path().join(RECORD)).ok()?).ok())
    }

    /// Reads all records, and deletes the leftovers. A record that cannot be read is left as it is, and concerns only its tenant.
    pub(super) fn read(&self) -> Result<Vec<Record>, Failure> {
        let unreadable = |why| Failure::system(&format!("cannot read {}", self.own.path().display()), &why);
        let mut records = Vec::new();
        for entry in fs::read_dir(self.own.path()).map_err(unreadable)? {
            let file = entry.map_err(unreadable)?.path().join(RECORD);
            if file.parent().and_then(Path::extension).is_none_or(|extension| extension != "tenant") {
                continue;
            }
            match self.read_one(&file) {
                Ok(Some(record)) => {
                    self.tidy(&record);
                    records.push(record);
                }
                Ok(None) => drop(self.own.remove_folder_of(&file)),
                Err(why) => output::warn(&format!("a tenant is not served: {why}")),
            }
        }
        Ok(records)
    }

    /// Fails if the tenant has a record that cannot be read. A new tenant with that id would overwrite the record.
    pub(super) fn check_absent(&self, id: &str) -> Result<(), Failure> {
        self.read_one(&self.of(id).join(RECORD)).map(drop)
    }

    fn read_one(&self, file: &Path) -> Result<Option<Record>, Failure> {
        let refuse = |why: String| Failure::new(status::CONFIG, format!("{} {why}", file.display()));
        let damaged = |why: serde_json::Error| refuse(format!("is damaged ({why}): restore it, or remove the tenant"));
        let text = match fs::read(file) {
            Err(why) if why.kind() == ErrorKind::NotFound => return Ok(None),
            text => text.map_err(|why| refuse(format!("cannot be read: {why}")))?,
        };
        let version =
            serde_json::from_slice::<serde_json::Value>(&text).map_err(damaged)?.get("version").cloned().unwrap_or_default();
        if version != VERSION {
            return Err(refuse(format!(
                "has the version {version}, and this program reads version {VERSION}: use a later release"
            )));
        }
        let record: Record = serde_json::from_slice(&text).map_err(damaged)?;
        if !super::is_name(&record.id) || self.of(&record.id).join(RECORD) != file {
            return Err(refuse("is in the folder of another tenant: move it back".to_owned()));
        }
        Ok(Some(record))
    }

    /// The digest tells ids apart on a file system that ignores case.
    fn of(&self, id: &str) -> PathBuf {
        self.own.path().join(format!("{id}-{:.16}.tenant", ComponentDigest::of(id.as_bytes()).to_string()))
    }

    pub(super) fn build(&self, id: &str, digest: Digest) -> PathBuf {
        self.of(id).join(format!("{}.wasm", digest.0))
    }

    pub(super) fn write_build(&self, id: &str, digest: Digest, bytes: &[u8]) -> Result<(), Failure> {
        self.write_file(&self.build(id, digest), bytes)
    }

    pub(super) fn write(&self, record: &Record) -> Result<(), Failure> {
        let json = serde_json::to_vec_pretty(record).map_err(|why| Failure::system("cannot write a record", &why))?;
        self.write_file(&self.of(&record.id).join(RECORD), &json)
    }

    fn write_file(&self, file: &Path, contents: &[u8]) -> Result<(), Failure> {
        self.own.write_durably(file, contents).map_err(|why| Failure::new(status::SYSTEM, why.to_string()))
    }

    /// Deletes the files that a record does not name. Nothing else may write them meanwhile.
    pub(super) fn tidy(&self, record: &Record) {
        let digests = record.plugins.values().chain(record.stages.values().map(|stage| &stage.digest));
        let kept: Vec<_> =
            digests.map(|digest| self.build(&record.id, *digest)).chain([self.of(&record.id).join(RECORD)]).collect();
        for file in fs::read_dir(self.of(&record.id)).into_iter().flatten().flatten().map(|entry| entry.path()) {
            if !kept.contains(&file) {
                // The next change tries again.
                let _ = self.own.remove(&file);
            }
        }
    }

    pub(super) fn remove(&self, id: &str) -> Result<(), Failure> {
        let record = self.of(id).join(RECORD);
        self.own.remove_folder_of(&record).map_err(|why| Failure::system(&format!("cannot delete {}", record.display()), &why))
    }
}
