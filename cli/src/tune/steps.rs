//! The steps by which a fleet changes a stage without a failed read.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use bellwether::error::StageKind;

/// A change of one stage.
pub(super) struct Change<'a> {
    pub(super) cache: &'a str,
    pub(super) kind: StageKind,
    pub(super) from: &'a str,
    pub(super) to: &'a str,
    /// The further stages whose entries the cache reads at present.
    pub(super) reads: Vec<&'a str>,
    /// The new stage, if the configuration does not have it yet.
    pub(super) component: Option<Component>,
    pub(super) has_envelope: bool,
}

pub(super) struct Component {
    pub(super) file: PathBuf,
    pub(super) settings: BTreeMap<String, Setting>,
}

pub(super) enum Setting {
    Text(String),
    File(PathBuf),
    /// A text that may be a secret.
    Hidden,
}

impl Setting {
    /// Only a level or a switch is surely no secret.
    pub(super) fn of_text(text: &str) -> Self {
        if text.parse::<i8>().is_ok() || text.parse::<bool>().is_ok() { Self::Text(text.to_owned()) } else { Self::Hidden }
    }
}

pub(super) struct Step {
    pub(super) text: &'static str,
    /// What `bellwether.toml` has after this step.
    pub(super) configuration: String,
}

impl Change<'_> {
    pub(super) fn steps(&self) -> Vec<Step> {
        let step = |text, writes: &str, reads: &[&str]| Step { text, configuration: self.configuration(writes, reads) };
        // Both new and old are listed throughout, for programs that name their own stage.
        let all: BTreeSet<&str> = self.reads.iter().copied().chain([self.from, self.to]).collect();
        let all = Vec::from_iter(all);
        let first = if self.has_envelope {
            "Let every process read the new entries:"
        } else {
            "Let every process read the new entries, and also every other program that shares them:"
        };
        vec![
            step(first, self.from, &all),
            step("When all processes have that, let them write the new entries:", self.to, &all),
            step("When no entry and no program has another stage any more, stop reading those:", self.to, &[]),
        ]
    }

    fn configuration(&self, writes: &str, reads: &[&str]) -> String {
        let mut lines = Vec::new();
        if let Some(Component { file, settings }) = &self.component {
            let path = |file: &PathBuf| quoted(&file.to_string_lossy());
            lines.extend(["[[stage]]".to_owned(), format!("name = {}", quoted(self.to)), format!("file = {}", path(file))]);
            // With a name, a later build of the component reads the entries of this one.
            lines.push("format = \"1\"".to_owned());
            let settings = settings.iter().map(|(name, setting)| match setting {
                Setting::Text(text) => format!("{} = {}", key(name), quoted(text)),
                // This is not TOML, so that it cannot become the key of a cipher by mistake.
                Setting::Hidden => format!("{} = <the text that --setting gave it>", key(name)),
                Setting::File(file) => format!("{} = {{ file = {} }}", key(name), path(file)),
            });
            let settings: Vec<_> = settings.collect();
            if !settings.is_empty() {
                lines.push(format!("settings = {{ {} }}", settings.join(", ")));
            }
            lines.push(String::new());
        }
        lines.push(format!("[caches.{}]", key(self.cache)));
        lines.push(format!("{} = {}", self.kind, quoted(writes)));
        let reads: Vec<_> = reads.iter().map(|name| quoted(name)).collect();
        lines.push(format!("reads_{}s = [{}]", self.kind, reads.join(", ")));
        lines.join("\n")
    }
}

/// A name as a key of TOML.
fn key(name: &str) -> String {
    if name.chars().all(|c| c.is_ascii_alphanumeric() || "_-".contains(c)) { name.to_owned() } else { quoted(name) }
}

/// A string of JSON is one of TOML too.
fn quoted(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steps_quote_the_names_of_settings_and_hide_their_texts() {
        let settings = [("key", "secret"), ("the level", "3")].map(|(name, text)| (name.to_owned(), Setting::of_text(text)));
        let component = Some(Component { file: "new.wasm".into(), settings: settings.into() });
        let (kind, reads) = (StageKind::Compressor, Vec::new());
        for step in (Change { cache: "c", kind, from: "zlib", to: "new", reads, component, has_envelope: true }).steps() {
            let expected = r#"settings = { key = <the text that --setting gave it>, "the level" = "3" }"#;
            assert!(step.configuration.contains(expected), "{}", step.configuration);
        }
    }
}
