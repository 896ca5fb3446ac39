//! The rules of serializers: every value comes back unchanged, and a call does not depend on those before.

use std::collections::BTreeSet;

use bellwether::cbor::{canonical, special_items};
use bellwether::error::StageFault;
use bellwether::stage::Serializer;
use bytes::Bytes;
use ciborium::Value;

use super::report::Report;
use super::values::{Random, at_the_limits, smaller, type_of, vectors};
use crate::value::{diagnostic, from_cbor, of_entry, to_cbor};

/// How many random values are tried.
const RANDOM: usize = 300;

/// How many smaller values are tried to find the smallest one with a fault.
const STEPS: usize = 300;

/// What a serializer did to a value.
struct Fault {
    what: &'static str,
    result: String,
}

const REFUSES: &str = "refuses a value";

/// `given` are values that it must not refuse.
pub(super) async fn check(stage: &dyn Serializer, given: &[Value], may_refuse: bool, report: &mut Report) {
    for value in given {
        report.tried += 1;
        if let Some(fault) = fault(stage, value, may_refuse).await {
            report.problem(fault.what, diagnostic(value), fault.result);
        }
    }
    let mut random = Random(0);
    let mut seen = BTreeSet::new();
    let values = at_the_limits().into_iter().chain((0..RANDOM).map(|_| random.value(4)));
    for value in values {
        report.tried += 1;
        let Some(fault) = fault(stage, &value, may_refuse).await else { continue };
        let (value, fault) = smallest(stage, value, fault, may_refuse).await;
        // One example for each type is enough.
        if !(may_refuse && fault.what == REFUSES) && seen.insert((fault.what, type_of(&value))) {
            report.problem(fault.what, format!("{}: {}", type_of(&value), diagnostic(&value)), fault.result);
        }
    }
    check_vectors(stage, may_refuse, report).await;
    remembers(stage, report).await;
}

/// A serializer can refuse a date or a set, but must not change one. Each is also tried as a field, where most of them are.
async fn check_vectors(stage: &dyn Serializer, may_add: bool, report: &mut Report) {
    let mut seen = BTreeSet::new();
    for (name, alone) in vectors() {
        let in_field = from_cbor(&alone).is_ok().then(|| [b"\xa1\x61a", &alone[..]].concat().into());
        for cbor in std::iter::once(alone).chain(in_field) {
            report.tried += 1;
            if let Some(fault) = fault_of(stage, cbor.clone(), may_add).await
                && fault.what != REFUSES
                && seen.insert((fault.what, special_items(&cbor).next()))
            {
                let shown = of_entry(&cbor).map_or_else(|_| hex(&cbor), |value| diagnostic(&value));
                report.problem(fault.what, format!("{name}: {shown}"), fault.result);
            }
        }
    }
}

async fn fault(stage: &dyn Serializer, value: &Value, may_add: bool) -> Option<Fault> {
    fault_of(stage, encoded(value)?, may_add).await
}

/// `cbor` is canonical.
async fn fault_of(stage: &dyn Serializer, cbor: Bytes, may_add: bool) -> Option<Fault> {
    let fault = |what, why: &StageFault| Some(Fault { what, result: why.to_string() });
    let bytes = match stage.serialize(cbor.clone()).await {
        Ok(bytes) => bytes,
        Err(why @ StageFault::Refused(_)) => return fault(REFUSES, &why),
        Err(why) => return fault("fails to write a value", &why),
    };
    let read = match stage.deserialize(bytes).await {
        Ok(read) => read,
        Err(why) => return fault("cannot read what it wrote", &why),
    };
    match canonical(&read) {
        Err(why) => Some(Fault { what: "returns what is not CBOR", result: why.to_string() }),
        Ok(same) if *same == *cbor => None,
        Ok(other)
            if may_add
                && from_cbor(&cbor).is_ok_and(|value| from_cbor(&other).is_ok_and(|other| only_adds_fields(&value, &other))) =>
        {
            None
        }
        Ok(other) => {
            let result = from_cbor(&other).map_or_else(|why| why, |other| diagnostic(&other));
            Some(Fault { what: "changes a value", result })
        }
    }
}

/// Whether `read` is `written`, except for further fields in its maps.
fn only_adds_fields(written: &Value, read: &Value) -> bool {
    match (written, read) {
        (Value::Map(written), Value::Map(read)) => {
            written.iter().all(|(name, field)| read.iter().any(|(other, read)| other == name && only_adds_fields(field, read)))
        }
        (Value::Array(written), Value::Array(read)) => {
            written.len() == read.len() && written.iter().zip(read).all(|(item, read)| only_adds_fields(item, read))
        }
        _ => encoded(written) == encoded(read),
    }
}

/// The canonical form of a value, as caches pass it to serializers.
fn encoded(value: &Value) -> Option<Bytes> {
    canonical(&to_cbor(value).ok()?).ok().map(|cbor| Bytes::copy_from_slice(&cbor))
}

/// Looks for a part of the value that has the same fault.
async fn smallest(stage: &dyn Serializer, mut value: Value, mut found: Fault, may_add: bool) -> (Value, Fault) {
    let mut steps = 0;
    'smaller: loop {
        for part in smaller(&value) {
            steps += 1;
            if steps > STEPS {
                return (value, found);
            }
            if let Some(same) = fault(stage, &part, may_add).await.filter(|other| other.what == found.what) {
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
