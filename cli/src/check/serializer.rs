//! The rules of serializers: every value comes back unchanged, and a call does not depend on those before.

use std::collections::BTreeSet;

use bellwether::cbor::{DifferenceKind, canonical, special_items};
use bellwether::error::StageFault;
use bellwether::stage::Serializer;
use bytes::Bytes;
use ciborium::Value;
use clap::Args;

use super::conversions::{names_a_number, rounds, rounds_or_overflows, undone};
use super::derived::with_extra_field;
use super::inputs::{Inputs, Origin};
use super::report::Report;
use super::values::{encoded, generated, shown, smaller, type_of, vectors};
use crate::value::{diagnostic, from_cbor};

/// How many smaller values are tried to find the smallest one with a fault.
const STEPS: usize = 300;

/// What a serializer with a schema may do to values that do not fit.
#[derive(Debug, Clone, Copy, Args)]
pub(super) struct Schema {
    /// Lets a serializer refuse values and add fields to maps, as a format with a schema has to. It must not change anything else, or
    /// refuse a --value. Each --value is also tried with an extra field, which the serializer has to keep or refuse.
    #[arg(long, help_heading = "Stages")]
    may_refuse: bool,

    /// Lets a serializer drop the fields that its schema lacks. It has to keep those of a --value.
    #[arg(long, help_heading = "Stages")]
    may_drop: bool,
}

/// What a serializer did to a value.
struct Fault {
    kind: FaultKind,
    result: String,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum FaultKind {
    Refuses,
    FailsToWrite,
    FailsToRead,
    ReturnsNoCbor,
    Differs(DifferenceKind),
}

const ADDS: FaultKind = FaultKind::Differs(DifferenceKind::Added);
const LOSES: FaultKind = FaultKind::Differs(DifferenceKind::Lost);

impl Fault {
    fn report(self, input: String, report: &mut Report) {
        let what = match self.kind {
            FaultKind::Refuses => "refuses a value",
            FaultKind::FailsToWrite => "fails to write a value",
            FaultKind::FailsToRead => "cannot read what it wrote",
            FaultKind::ReturnsNoCbor => "returns what is not CBOR",
            FaultKind::Differs(_) => "changes a value",
        };
        report.problem(what, input, self.result);
    }
}

impl Schema {
    /// Whether a serializer may do that to a value that its author has not chosen.
    fn allows(self, kind: FaultKind) -> bool {
        match kind {
            FaultKind::Refuses | ADDS => self.may_refuse,
            LOSES => self.may_drop,
            _ => false,
        }
    }
}

const HAS_SCHEMA: &str = "If the serializer has a schema, give --may-refuse, and values that fit with --value. It may then refuse other \
                          values, and add the defaults of its fields.";
const DROPS: &str = "A serializer has to refuse a value with a field that it cannot keep. In Rust, `cbor::decode_strict` does that. If \
                     the serializer drops such fields on purpose, give --may-drop.";

/// `given` are values that it must not refuse.
pub(super) async fn check(stage: &dyn Serializer, given: &[Value], inputs: &Inputs, schema: Schema, report: &mut Report) {
    for value in given {
        check_given(stage, value, schema, report).await;
    }
    check_derived(stage, given, inputs, schema, report).await;
    let (mut seen, mut accepted) = (BTreeSet::new(), 0);
    for value in generated() {
        let fault = counted(fault(stage, &value).await, report);
        accepted += usize::from(fault.as_ref().is_none_or(|fault| fault.kind != FaultKind::Refuses));
        let Some(fault) = fault.filter(|fault| !schema.allows(fault.kind)) else { continue };
        let (value, fault) = smallest(stage, value, fault).await;
        match fault.kind {
            FaultKind::Refuses | ADDS => report.advise(HAS_SCHEMA),
            LOSES => report.advise(DROPS),
            _ => {}
        }
        // One example for each type is enough.
        if seen.insert((fault.kind, type_of(&value))) {
            fault.report(format!("{}: {}", type_of(&value), diagnostic(&value)), report);
        }
    }
    if accepted == 0 && given.is_empty() {
        report.remarks.push(("warning", "it has refused every value, so little was tested: give one with --value".to_owned()));
    }
    check_vectors(stage, schema, report).await;
    remembers(stage, report).await;
}

/// The value has to come back whole. With an extra field, it can also be refused.
async fn check_given(stage: &dyn Serializer, value: &Value, schema: Schema, report: &mut Report) {
    if let Some(fault) = counted(fault(stage, value).await, report).filter(|fault| !(fault.kind == ADDS && schema.may_refuse)) {
        if fault.kind == ADDS {
            report.advise(HAS_SCHEMA);
        }
        return fault.report(diagnostic(value), report);
    }
    for value in with_extra_field(value) {
        match counted(fault(stage, &value).await, report) {
            Some(fault) if fault.kind == FaultKind::Refuses || schema.allows(fault.kind) => {}
            Some(Fault { kind: LOSES, result }) => {
                report.problem("drops an extra field without an error", diagnostic(&value), result);
                report.advise(DROPS);
            }
            Some(fault) => fault.report(diagnostic(&value), report),
            None => {}
        }
    }
}

/// A serializer can refuse each of these values, and add defaults. What it accepts has to come back whole.
async fn check_derived(stage: &dyn Serializer, given: &[Value], inputs: &Inputs, schema: Schema, report: &mut Report) {
    // A fault of a given value would show in each of its copies.
    let mut sound = Vec::new();
    for value in given {
        if fault(stage, value).await.is_none_or(|fault| fault.kind == ADDS) {
            sound.push(value.clone());
        }
    }
    let of_sound = if sound.len() < given.len() { Some(Inputs::of(stage, &sound).await) } else { None };
    let inputs = of_sound.as_ref().unwrap_or(inputs);
    inputs.report_end(report);
    let (mut seen, mut rounded) = (BTreeSet::new(), BTreeSet::<String>::new());
    // A serializer that may drop fields converts without looking, as `cbor::decode` does. Others refuse a number that is too large.
    let rounding = if schema.may_drop { rounds_or_overflows } else { rounds };
    for (origin, cbor) in inputs.to_keep() {
        let fault = match read_back(stage, cbor.clone()).await {
            Ok(read) if origin.difference(&cbor, &read).is_none() => None,
            Ok(read) => {
                let read = undone(names_a_number, &cbor, read);
                let first = origin.difference(&cbor, &read);
                let fault = change(&cbor, &undone(rounding, &cbor, read), origin);
                rounded.extend(first.filter(|_| fault.is_none()).map(|found| found.path));
                fault
            }
            Err(fault) => Some(fault),
        };
        let Some(fault) = counted(fault, report) else { continue };
        let is_allowed = match fault.kind {
            FaultKind::Refuses => true,
            LOSES => schema.may_drop && origin == Origin::Derived { is_emptied: true },
            _ => false,
        };
        // The result begins with the path. One example for each is enough.
        if !is_allowed && seen.insert(fault.result.split(':').next().map(str::to_owned)) {
            fault.report(shown(&cbor), report);
        }
    }
    if !rounded.is_empty() {
        let name = |path: &String| if path.is_empty() { "the value".to_owned() } else { format!("`{path}`") };
        let names: Vec<_> = rounded.iter().map(name).collect();
        report.remarks.push(("warning", format!("it rounds {} to a float of 32 bits", names.join(", "))));
    }
}

fn counted(fault: Option<Fault>, report: &mut Report) -> Option<Fault> {
    report.tried += 1;
    report.refused += usize::from(fault.as_ref().is_some_and(|fault| fault.kind == FaultKind::Refuses));
    fault
}

/// A serializer can refuse a date or a set, but must not change one. Each is also tried as a field, where most of them are.
async fn check_vectors(stage: &dyn Serializer, schema: Schema, report: &mut Report) {
    let mut seen = BTreeSet::new();
    for (name, alone) in vectors() {
        let in_field = from_cbor(&alone).is_ok().then(|| [b"\xa1\x61a", &alone[..]].concat().into());
        for cbor in std::iter::once(alone).chain(in_field) {
            if let Some(fault) = counted(fault_of(stage, cbor.clone()).await, report)
                && fault.kind != FaultKind::Refuses
                && !schema.allows(fault.kind)
                && seen.insert((fault.kind, special_items(&cbor).next()))
            {
                fault.report(format!("{name}: {}", shown(&cbor)), report);
            }
        }
    }
}

async fn fault(stage: &dyn Serializer, value: &Value) -> Option<Fault> {
    fault_of(stage, encoded(value)?).await
}

async fn fault_of(stage: &dyn Serializer, cbor: Bytes) -> Option<Fault> {
    read_back(stage, cbor.clone()).await.map_or_else(Some, |read| change(&cbor, &read, Origin::Generated))
}

async fn read_back(stage: &dyn Serializer, cbor: Bytes) -> Result<Bytes, Fault> {
    let fault = |kind, why: &StageFault| Err(Fault { kind, result: why.to_string() });
    let bytes = match stage.serialize(cbor).await {
        Ok(bytes) => bytes,
        Err(why @ StageFault::Refused(_)) => return fault(FaultKind::Refuses, &why),
        Err(why) => return fault(FaultKind::FailsToWrite, &why),
    };
    match stage.deserialize(bytes).await.map(|read| canonical(&read)) {
        Ok(Ok(read)) => Ok(read.into()),
        Ok(Err(why)) => Err(Fault { kind: FaultKind::ReturnsNoCbor, result: why.to_string() }),
        Err(why) => fault(FaultKind::FailsToRead, &why),
    }
}

fn change(written: &[u8], read: &[u8], origin: Origin) -> Option<Fault> {
    let found = origin.difference(written, read)?;
    let read = from_cbor(read).map_or_else(|why| why, |read| diagnostic(&read));
    // The path comes first, because the report cuts a long value off.
    let result = if found.path.is_empty() { read } else { format!("{found}: {read}") };
    Some(Fault { kind: FaultKind::Differs(found.kind), result })
}

/// Looks for a part of the value that has the same fault.
async fn smallest(stage: &dyn Serializer, mut value: Value, mut found: Fault) -> (Value, Fault) {
    let mut steps = 0;
    'smaller: loop {
        for part in smaller(&value) {
            steps += 1;
            if steps > STEPS {
                return (value, found);
            }
            if let Some(same) = fault(stage, &part).await.filter(|other| other.kind == found.kind) {
                (value, found) = (part, same);
                continue 'smaller;
            }
        }
        return (value, found);
    }
}

/// Writes a value, then others, and then the first one again.
async fn remembers(stage: &dyn Serializer, report: &mut Report) {
    let value = Value::Text("the same value".to_owned());
    let Some(cbor) = encoded(&value) else { return };
    let Ok(first) = stage.serialize(cbor.clone()).await else { return };
    for other in ["another one", ""] {
        if let Some(other) = encoded(&Value::Text(other.to_owned())) {
            _ = stage.serialize(other).await;
        }
        match stage.serialize(cbor.clone()).await {
            Ok(again) if again == first => {}
            Ok(again) => {
                let result = format!("{} and then {}", hex(&first), hex(&again));
                report.problem("writes a value differently after other calls", diagnostic(&value), result);
            }
            Err(why) => report.problem("fails after other calls", diagnostic(&value), why.to_string()),
        }
    }
}

fn hex(bytes: &[u8]) -> String {
    diagnostic(&Value::Bytes(bytes.to_vec()))
}
