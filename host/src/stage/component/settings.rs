//! The settings that a stage gets when an instance of it starts.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::Read as _;
use std::path::{Path, PathBuf};

use bytes::Bytes;

/// What a stage needs besides values, such as a dictionary or a schema: texts or bytes by their names.
///
/// They are part of the [format](super::StageComponent::format) of entries. `Debug` shows only their names.
///
/// ```
/// use bellwether::runtime::StageSettings;
///
/// let settings = StageSettings::default().text("level", "3").file("dictionary", "packages.dict");
/// assert_eq!(format!("{settings:?}"), r#"{"dictionary", "level"}"#);
/// ```
#[derive(Clone, PartialEq, Eq, Default, derive_more::Debug)]
#[must_use = "settings do nothing until a stage is loaded with them"]
#[debug("{:?}", _0.keys().collect::<BTreeSet<_>>())]
pub struct StageSettings(BTreeMap<String, Source>);

#[derive(Clone, PartialEq, Eq)]
enum Source {
    Bytes(Bytes),
    File(PathBuf),
}

/// Settings as a stage gets them: sorted by their names, and with the bytes of their files.
#[derive(Clone, derive_more::Debug)]
#[debug("{:?}", _0.iter().map(|(name, _)| name).collect::<BTreeSet<_>>())]
pub(crate) struct LoadedSettings(pub(super) Vec<(String, Bytes)>);

impl StageSettings {
    /// The files that settings come from.
    pub(crate) fn files(&self) -> impl Iterator<Item = &std::path::Path> {
        self.0.values().filter_map(|source| if let Source::File(path) = source { Some(path.as_path()) } else { None })
    }

    /// The most settings of one stage.
    pub const MAX_COUNT: usize = 64;

    /// The most bytes in all settings of one stage together. Each instance gets a copy.
    pub const MAX_BYTES: usize = 4 << 20;

    /// Sets a text. A name has at most 64 ASCII letters, digits, `_` and `-`.
    pub fn text(self, name: impl Into<String>, text: impl Into<String>) -> Self {
        self.bytes(name, text.into())
    }

    /// Sets bytes.
    pub fn bytes(mut self, name: impl Into<String>, bytes: impl Into<Bytes>) -> Self {
        self.0.insert(name.into(), Source::Bytes(bytes.into()));
        self
    }

    /// Sets the bytes of a file. It is read once, when the stage is loaded.
    pub fn file(mut self, name: impl Into<String>, path: impl Into<PathBuf>) -> Self {
        self.0.insert(name.into(), Source::File(path.into()));
        self
    }

    /// Whether a stage would get the same names and bytes from both. Reads their files: a file that cannot be read equals nothing.
    #[must_use]
    pub fn has_same_bytes(&self, other: &Self) -> bool {
        matches!((self.load(), other.load()), (Ok(one), Ok(other)) if one.0 == other.0)
    }

    /// Reads the files, and checks the limits. An error continues a sentence about the component.
    pub(crate) fn load(&self) -> Result<LoadedSettings, String> {
        if self.0.len() > Self::MAX_COUNT {
            return Err(format!("has {} settings: give at most {}", self.0.len(), Self::MAX_COUNT));
        }
        let mut room = Self::MAX_BYTES;
        let load = |(name, source): (&String, &Source)| {
            if !is_name(name) {
                // The text can be a value that was given in the wrong place.
                return Err("has a setting with an invalid name: use 1 to 64 ASCII letters, digits, `_` and `-`".to_owned());
            }
            let bytes = match source {
                Source::Bytes(bytes) => bytes.clone(),
                Source::File(path) => read_at_most(path, room + 1)
                    .map_err(|why| format!("has the setting `{name}`, whose file {} cannot be read: {why}", path.display()))?,
            };
            room = room
                .checked_sub(bytes.len())
                .ok_or_else(|| format!("has over {} MiB of settings, with `{name}`: make them smaller", Self::MAX_BYTES >> 20))?;
            Ok((name.clone(), bytes))
        };
        self.0.iter().map(load).collect::<Result<_, _>>().map(LoadedSettings)
    }
}

fn is_name(name: &str) -> bool {
    (1..=64).contains(&name.len()) && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-".contains(&byte))
}

fn read_at_most(path: &Path, most: usize) -> std::io::Result<Bytes> {
    let mut bytes = Vec::new();
    File::open(path)?.take(most as u64).read_to_end(&mut bytes)?;
    Ok(bytes.into())
}

impl From<LoadedSettings> for StageSettings {
    fn from(loaded: LoadedSettings) -> Self {
        Self(loaded.0.into_iter().map(|(name, bytes)| (name, Source::Bytes(bytes))).collect())
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use super::*;

    #[test]
    fn settings_over_a_limit_are_refused() {
        let half = || vec![0; StageSettings::MAX_BYTES / 2];
        let full = StageSettings::default().bytes("a", half()).bytes("b", half());
        full.load().unwrap();
        assert_eq!(full.text("c", "1").load().unwrap_err(), "has over 4 MiB of settings, with `c`: make them smaller");
        let many = (0..65).fold(StageSettings::default(), |settings, number| settings.text(number.to_string(), ""));
        assert_eq!(many.load().unwrap_err(), "has 65 settings: give at most 64");
    }

    #[cfg(unix)]
    #[test]
    fn settings_file_without_an_end_is_refused() {
        assert!(StageSettings::default().file("endless", "/dev/zero").load().unwrap_err().starts_with("has over 4 MiB"));
    }

    #[test]
    fn settings_name_is_checked_and_not_shown() {
        for name in ["", "a.b", "key=secret", &"n".repeat(65)] {
            let why = StageSettings::default().text(name, "").load().unwrap_err();
            assert!(why.contains("invalid name") && !why.contains("secret"), "{why}");
        }
    }
}
