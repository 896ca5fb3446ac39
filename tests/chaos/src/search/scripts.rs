//! Names the scripts that pass the proxy, and tells which of the library's scripts no scenario has run.

use std::collections::{BTreeMap, HashMap};
use std::path::Path;
use std::sync::{Mutex, PoisonError};

use anyhow::{Context as _, Result};

/// The files that write nothing, so that they need no scenario. Any other file does.
const READERS: [&str; 7] =
    ["find_wrong_type", "inspect", "inspect_common", "server_id", "shared_holders", "shared_inspect", "entry_ttl"];

/// The library's Lua files, and the scripts that clients have loaded.
pub(super) struct Scripts {
    /// The text of each file, by its name.
    files: BTreeMap<String, String>,
    /// The name and the source of each script, by its digest.
    loaded: Mutex<HashMap<String, (String, String)>>,
}

impl Scripts {
    pub(super) fn read() -> Result<Self> {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../host/src/store/redis/scripts");
        let mut files = BTreeMap::new();
        for file in folder.read_dir().with_context(|| format!("cannot list {}", folder.display()))? {
            let file = file?;
            if let Some(name) = file.file_name().to_string_lossy().strip_suffix(".lua") {
                files.insert(name.to_owned(), std::fs::read_to_string(file.path())?);
            }
        }
        Ok(Self { files, loaded: Mutex::default() })
    }

    /// The name of a request: its command, or the last file of its script.
    pub(super) fn name(&self, words: &[String]) -> String {
        let mut loaded = self.loaded.lock().unwrap_or_else(PoisonError::into_inner);
        let is = |name: &str| words.first().is_some_and(|command| command == name);
        let source = if is("SCRIPT") { words.get(2) } else { words.get(1).filter(|_| is("EVAL")) };
        if let Some(source) = source
            && let Some((name, _)) = self.files.iter().find(|(_, text)| source.ends_with(*text))
        {
            loaded.insert(redis::Script::new(source).get_hash().to_owned(), (name.clone(), source.clone()));
            if is("EVAL") {
                return name.clone();
            }
        }
        let script = words.get(1).and_then(|digest| loaded.get(digest)).map(|(name, _)| name);
        script.or(words.first()).cloned().unwrap_or_default()
    }

    /// The files that may write, and are a part of none of the scripts with these names.
    pub(super) fn missing_from(&self, names: &[&str]) -> Vec<&str> {
        let loaded = self.loaded.lock().unwrap_or_else(PoisonError::into_inner);
        let is_run = |text: &str| loaded.values().any(|(name, source)| names.contains(&name.as_str()) && source.contains(text));
        let missing = self.files.iter().filter(|(_, text)| !is_run(text));
        missing.map(|(name, _)| name.as_str()).filter(|name| !READERS.contains(name)).collect()
    }
}
