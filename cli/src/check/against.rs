//! Compares a stage with another build of it: each has to read what the other wrote, or they cannot share a `format`.

use std::path::PathBuf;

use bellwether::cbor::{DifferenceKind, difference};
use bellwether::stage::component::StageComponent;
use bellwether::stage::{Compressor, Identity, Serializer};
use ciborium::Value;
use clap::Args;

use super::identity::KEYS;
use super::report::{Comparison, Report};
use super::values::{FieldUse, encoded, generated, shown, to_compress, vectors};
use crate::stage_settings::SettingOptions;
use crate::value::from_cbor;

/// The build that a stage is compared with.
#[derive(Args)]
pub(super) struct OldBuild {
    /// Compares the stage with an older build: a .wasm file, or a reference. The exit status is 1 if they cannot share a `format`.
    #[arg(id = "against", long = "against", value_name = "FILE", help_heading = "Stages")]
    pub(super) file: Option<PathBuf>,

    /// Gives the older build this setting instead of the new build's. It gets the other settings unchanged.
    #[arg(long, value_name = "NAME=TEXT", requires = "against", help_heading = "Stages")]
    against_setting: Vec<String>,

    /// The same with the bytes of a file, such as the former schema.
    #[arg(long, value_name = "NAME=FILE", requires = "against", help_heading = "Stages")]
    against_setting_file: Vec<String>,
}

impl OldBuild {
    pub(super) fn settings(&self) -> SettingOptions {
        SettingOptions::new(self.against_setting.clone(), self.against_setting_file.clone())
    }
}

/// Shows no setting, because a setting can be secret.
impl std::fmt::Debug for OldBuild {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("OldBuild").field("file", &self.file).finish_non_exhaustive()
    }
}

/// What one build has made of the other's bytes.
#[derive(Default)]
struct Reading {
    /// How many inputs the writer has accepted.
    tried: usize,
    /// The first field that the reader has added.
    added: Option<String>,
    /// The first input that the reader got wrong, and its result.
    fault: Option<(String, String)>,
    /// Why the inputs prove nothing.
    gap: Option<String>,
}

impl Reading {
    async fn of(writer: &StageComponent, reader: &StageComponent, given: &[Value]) -> Self {
        let mut reading = Self::default();
        if let Some(writer) = writer.serializer() {
            match reader.serializer() {
                Some(reader) => reading.values(writer.as_ref(), reader.as_ref(), given).await,
                None => reading.fail("any value", "it has no serializer"),
            }
        }
        if let Some(writer) = writer.compressor() {
            match reader.compressor() {
                Some(reader) => reading.bytes(writer.as_ref(), reader.as_ref(), given).await,
                None => reading.fail("any bytes", "it has no compressor"),
            }
        }
        if let Some(writer) = writer.identity() {
            match reader.identity() {
                Some(reader) => reading.names(writer.as_ref(), reader.as_ref()).await,
                None => reading.fail("any key", "it has no identity"),
            }
        }
        reading
    }

    async fn values(&mut self, writer: &dyn Serializer, reader: &dyn Serializer, given: &[Value]) {
        let values: Vec<_> = given.iter().cloned().chain(generated()).filter_map(|value| encoded(&value)).collect();
        let (before, mut refused, mut fields) = (self.tried, 0, FieldUse::default());
        for cbor in values.into_iter().chain(vectors().into_iter().map(|(_, cbor)| cbor)) {
            let Ok(stored) = writer.serialize(cbor.clone()).await else {
                refused += 1;
                continue;
            };
            // The writer's own reading has the defaults of its schema. So a field counts also if no value sets it.
            let Ok(expected) = writer.deserialize(stored.clone()).await else { continue };
            self.tried += 1;
            fields.add(&from_cbor(&expected).unwrap_or(Value::Null));
            match reader.deserialize(stored).await.map(|read| difference(&expected, &read)) {
                Ok(None) => {}
                Ok(Some(found)) if found.kind == DifferenceKind::Added => _ = self.added.get_or_insert(found.path),
                Ok(Some(found)) => return self.fail(shown(&cbor), found),
                Err(why) => return self.fail(shown(&cbor), why),
            }
        }
        // A format without a schema accepts most values, and the names of their fields mean nothing to it.
        let has_schema = refused > self.tried - before;
        self.gap = fields.unset().filter(|_| has_schema).map(|names| format!("no --value sets {names}"));
        self.require_inputs(before, "the writer refuses every value");
    }

    async fn bytes(&mut self, writer: &dyn Compressor, reader: &dyn Compressor, given: &[Value]) {
        let (before, given) = (self.tried, given.iter().filter_map(|value| Some(("a --value", encoded(value)?))));
        for (name, plain) in to_compress().into_iter().chain(given) {
            let Ok(Some(stored)) = writer.compress(plain.clone()).await else { continue };
            self.tried += 1;
            match reader.decompress(stored, plain.len() as u64).await {
                Ok(read) if read == plain => {}
                Ok(_) => return self.fail(name, "other bytes"),
                Err(why) => return self.fail(name, why),
            }
        }
        self.require_inputs(before, "the writer compresses no input");
    }

    async fn names(&mut self, writer: &dyn Identity, reader: &dyn Identity) {
        /// No content, and the number 1.
        const CONTENTS: [Option<&[u8]>; 2] = [None, Some(&[1])];
        let before = self.tried;
        for (key, content) in KEYS.into_iter().flat_map(|key| CONTENTS.map(|content| (key, content))) {
            let Ok(name) = writer.generate("cache", key, content).await else { continue };
            self.tried += 1;
            match reader.generate("cache", key, content).await {
                Ok(other) if other == name => {}
                Ok(other) => return self.fail(format!("the key {key:?}"), format!("the name {other:?} for {name:?}")),
                Err(why) => return self.fail(format!("the key {key:?}"), why),
            }
        }
        self.require_inputs(before, "the writer refuses every key");
    }

    fn require_inputs(&mut self, tried_before: usize, gap: &str) {
        if self.tried == tried_before {
            self.gap = Some(gap.to_owned());
        }
    }

    fn fail(&mut self, input: impl Into<String>, result: impl std::fmt::Display) {
        self.fault.get_or_insert((input.into(), result.to_string()));
    }

    /// `None` if too little was tried.
    fn is_right(&self) -> Option<bool> {
        if self.fault.is_some() { Some(false) } else { self.gap.is_none().then_some(true) }
    }

    fn summary(&self) -> String {
        let added = self.added.as_ref().map(|path| format!("; adds `{path}`")).unwrap_or_default();
        match self.is_right() {
            Some(true) => format!("yes ({} tried){added}", self.tried),
            Some(false) => "no".to_owned(),
            None => format!("unknown: {}", self.gap.as_deref().unwrap_or_default()),
        }
    }
}

pub(super) async fn compare(
    new: &StageComponent,
    old: &StageComponent,
    has_same_settings: bool,
    given: &[Value],
    report: &mut Report,
) {
    let (forward, backward) = (Reading::of(old, new, given).await, Reading::of(new, old, given).await);
    let (new_reads_old, old_reads_new) = (forward.is_right(), backward.is_right());
    let is_readable = new_reads_old == Some(true) && old_reads_new == Some(true);
    let may_share_format = is_readable && has_same_settings;
    report.comparison = Some(Comparison { new_reads_old, old_reads_new, may_share_format });
    report.remarks.extend([
        ("new reads old", forward.summary()),
        ("old reads new", backward.summary()),
        ("may share a format", if may_share_format { "yes" } else { "no" }.to_owned()),
    ]);
    let is_faulty = forward.fault.is_some() || backward.fault.is_some();
    for (reading, what) in
        [(forward, "cannot read what the old build wrote"), (backward, "writes what the old build cannot read")]
    {
        report.tried += reading.tried;
        if let Some((input, result)) = reading.fault {
            report.problem(what, input, result);
        }
    }
    let change = "Register the new build as another stage, list both in `reads_serializers` or `reads_compressors`, and move the \
                  entries with `bellwether cache rewrite`.";
    if is_faulty {
        report.advise(format!("The builds cannot share a `format`. {change}"));
    } else if !is_readable {
        report.advise(
            "The builds could not be compared. Give --value once or several times, so that each field is set to something.",
        );
    } else if !has_same_settings {
        report.advise(format!("The builds have different settings, and settings are part of the format. {change}"));
    }
}
