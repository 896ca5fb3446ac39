//! Compares a stage with another build of it: each has to read what the other wrote, or they cannot share a `format`.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use bellwether::cbor::{DifferenceKind, canonical};
use bellwether::stage::component::StageComponent;
use bellwether::stage::{Compressor, Identity, Serializer};
use bytes::Bytes;
use ciborium::Value;
use clap::Args;

use super::conversions::{names_a_number, undone};
use super::field_use::{FieldUse, FixedTexts};
use super::identity::KEYS;
use super::inputs::{self, Inputs, Origin};
use super::report::{Comparison, Report};
use super::values::{encoded, generated, shown, to_compress, vectors};
use crate::stage_settings::SettingOptions;
use crate::value::{diagnostic, from_cbor};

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
    /// How many of those are values of each origin.
    values: BTreeMap<&'static str, usize>,
    /// How many values the writer has refused.
    refused: usize,
    has_schema: bool,
    fixed: FixedTexts,
    /// The first field that the reader has added.
    added: Option<String>,
    /// The first input that the reader got wrong, and its result.
    fault: Option<(String, String)>,
    /// Why the inputs prove nothing.
    gap: Option<String>,
}

impl Reading {
    async fn of(writer: &StageComponent, reader: &StageComponent, given: &[Value], inputs: &Inputs) -> Self {
        let mut reading = Self::default();
        if let Some(writer) = writer.serializer() {
            match reader.serializer() {
                Some(reader) => reading.values(writer.as_ref(), reader.as_ref(), given, inputs).await,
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

    async fn values(&mut self, writer: &dyn Serializer, reader: &dyn Serializer, given: &[Value], inputs: &Inputs) {
        let own = given.iter().filter_map(|value| Some((Origin::Given, encoded(value)?)));
        let any = generated().filter_map(|value| encoded(&value)).chain(vectors().into_iter().map(|(_, cbor)| cbor));
        let values = own.chain(inputs.to_compare()).chain(any.map(|cbor| (Origin::Generated, cbor)));
        let (before, mut fields, mut generated) = (self.tried, FieldUse::default(), [0_usize; 2]);
        for (origin, cbor) in values.collect::<Vec<_>>() {
            let stored = writer.serialize(cbor.clone()).await;
            generated[usize::from(stored.is_ok())] += usize::from(origin == Origin::Generated);
            let Ok(stored) = stored else {
                self.refused += 1;
                continue;
            };
            let Ok(expected) = writer.deserialize(stored.clone()).await else { continue };
            self.tried += 1;
            *self.values.entry(origin.name()).or_default() += 1;
            // The writer's own reading has the defaults of its schema. So a field counts also if no value sets it.
            let value = |cbor: &[u8]| from_cbor(cbor).unwrap_or(Value::Null);
            match origin {
                Origin::Given => fields.add(&value(&expected)),
                Origin::Generated if expected != cbor => fields.add_defaults(&value(&cbor), &value(&expected)),
                _ => {}
            }
            if origin != Origin::Generated {
                self.fixed.add(&value(&expected), origin == Origin::Given);
            }
            let plain = |cbor: Bytes| canonical(&cbor).map_or(cbor, Bytes::from);
            let compare = |read: Bytes| {
                let (expected, read) = (read != expected).then(|| (plain(expected), plain(read)))?;
                // The writer has only passed the number on. A field that is a number by its type shows in the given and derived values.
                let read = if origin == Origin::Found { undone(names_a_number, &expected, read) } else { read };
                Some((origin.difference(&expected, &read)?, first_change(&value(&expected), &value(&read))))
            };
            match reader.deserialize(stored).await.map(compare) {
                Ok(None) => {}
                Ok(Some((found, _))) if found.kind == DifferenceKind::Added => _ = self.added.get_or_insert(found.path),
                Ok(Some((found, Some(change)))) if found.kind == DifferenceKind::Changed => {
                    return self.fail(shown(&cbor), format!("{found}: {change}"));
                }
                Ok(Some((found, _))) => return self.fail(shown(&cbor), found),
                Err(why) => return self.fail(shown(&cbor), why),
            }
        }
        // A format without a schema accepts most values, or any map. The names of their fields mean nothing to it.
        let [refused, accepted] = generated;
        self.has_schema = refused > accepted && !inputs::keeps_any_field(writer).await;
        self.gap = fields.unset().filter(|_| self.has_schema).map(|names| format!("no --value sets {names}"));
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
        let added = self.added.as_ref().map_or_default(|path| format!("; adds `{path}`"));
        let origins: Vec<_> = self.values.iter().map(|(origin, count)| format!("{count} {origin}")).collect();
        let origins = if origins.is_empty() { String::new() } else { format!(": {}", origins.join(", ")) };
        match self.is_right() {
            Some(true) => format!("yes ({} tried{origins}){added}", self.tried),
            Some(false) => "no".to_owned(),
            None => format!("unknown: {}", self.gap.as_deref().unwrap_or_default()),
        }
    }
}

/// The first part that both values have, and in which they differ. A report cuts the whole of a long value off.
fn first_change(written: &Value, read: &Value) -> Option<String> {
    match (written, read) {
        (Value::Map(written), Value::Map(read)) => {
            written.iter().find_map(|(name, field)| first_change(field, &read.iter().find(|(other, _)| other == name)?.1))
        }
        (Value::Array(written), Value::Array(read)) => written.iter().zip(read).find_map(|(one, other)| first_change(one, other)),
        _ => (encoded(written) != encoded(read)).then(|| format!("{} is read as {}", diagnostic(written), diagnostic(read))),
    }
}

/// Says what a "yes" about a schema does not rest on.
fn report_limits(readings: [&Reading; 2], report: &mut Report) {
    let agreed: Vec<_> = readings.into_iter().filter(|reading| reading.has_schema && reading.is_right() == Some(true)).collect();
    if !agreed.is_empty() {
        let limit = "a variant of an enum that no --value has, if no change of a single byte leads to it";
        report.remarks.push(("not tried", limit.to_owned()));
    }
    let fixed: BTreeSet<_> = agreed.iter().flat_map(|reading| reading.fixed.names()).collect();
    if !fixed.is_empty() {
        let names = fixed.into_iter().collect::<Vec<_>>().join(", ");
        report.remarks.push(("not tried", format!("any other text in {names}: give each variant of an enum in some --value")));
    }
}

pub(super) async fn compare(
    (new, new_inputs): (&StageComponent, &Inputs),
    (old, old_inputs): (&StageComponent, &Inputs),
    has_same_settings: bool,
    given: &[Value],
    report: &mut Report,
) {
    let (forward, backward) = (Reading::of(old, new, given, old_inputs).await, Reading::of(new, old, given, new_inputs).await);
    let (new_reads_old, old_reads_new) = (forward.is_right(), backward.is_right());
    let is_readable = new_reads_old == Some(true) && old_reads_new == Some(true);
    let may_share_format = is_readable && has_same_settings;
    report.comparison = Some(Comparison { new_reads_old, old_reads_new, may_share_format });
    report.remarks.extend([
        ("new reads old", forward.summary()),
        ("old reads new", backward.summary()),
        ("may share a format", if may_share_format { "yes" } else { "no" }.to_owned()),
    ]);
    report_limits([&forward, &backward], report);
    old_inputs.report_end(report);
    let is_faulty = forward.fault.is_some() || backward.fault.is_some();
    for (reading, what) in
        [(forward, "cannot read what the old build wrote"), (backward, "writes what the old build cannot read")]
    {
        (report.tried, report.refused) = (report.tried + reading.tried + reading.refused, report.refused + reading.refused);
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
