//! Decides whether a build can take over the entries of another.
//!
//! The present build writes its [samples](super::samples) and some fixed values, and the new build has to read them. Both run in
//! instances that serve nothing else, because the samples are those of all tenants. No error has a value or a text of the stage.

use std::sync::Arc;

use bytes::Bytes;

use super::builds::Build;
use super::caller::Call;
use super::instance::{Blueprint, Instance};
use super::stage_component::{Compress, Decompress, Deserialize, Generate, Serialize};
use crate::account::Account;
use crate::cbor::{self, DifferenceKind};
use crate::error::{Error, Invalid, StageFault};

/// Keys and contents, with which two identities are compared.
const KEYS: [(&str, Option<&[u8]>); 3] = [("key", None), ("Order:7/é x", None), ("key", Some(&[1]))];

const OTHER_STAGE: &str = "register it as another stage, and move the entries with `bellwether cache rewrite`. To give the entries up \
                           instead, name another `format`";

/// Refuses a build that would lose or change entries, unless it asks for that with a new name of its format. This blocks the thread.
pub(super) fn check(present: &Build, new: &Build, owner: Option<&Arc<Account>>) -> Result<(), Error> {
    if new.format != present.format && new.format_name.is_some() && new.format_name != present.format_name {
        return Ok(());
    }
    let refuse = |why: String| Err(Invalid::Component { name: new.stage.name.clone(), why }.into());
    let (mut writer, mut reader) = (Trial::new(&present.stage, owner), Trial::new(&new.stage, owner));
    let (names, used, fixed) = (writer.names()?, writer.write(present.stage.samples.iter())?, writer.write(&fixed_values())?);
    // A tenant may have memory for only one instance.
    drop(writer);
    if !names.iter().zip(reader.names()?).all(|(name, other)| name.is_none() || *name == other) {
        return refuse(
            "gives keys other names than the present build, so their entries would not be found: name another `format` to \
                       give the entries up"
                .to_owned(),
        );
    }
    if new.format != present.format && used.is_empty() {
        return Ok(());
    }
    for entry in used.iter().chain(&fixed) {
        match reader.read(&entry.stored)? {
            Some(read) if entry.is_read_as(&read) => {}
            Some(_) => return refuse(format!("reads other values than the present build has written: {OTHER_STAGE}")),
            None => return refuse(format!("cannot read what the present build has written: {OTHER_STAGE}")),
        }
    }
    if new.format != present.format {
        return refuse(format!(
            "has another format than the present build, so it would report all entries as corrupt: to keep them, give it `format = \
             \"{}\"`. To give them up, name another `format`",
            present.format
        ));
    }
    // The next build may come before these entries are used again.
    for entry in &used {
        new.stage.samples.offer(&entry.value);
    }
    Ok(())
}

/// For a process that has not used the stage yet. A serializer with a schema refuses them.
fn fixed_values() -> Vec<Bytes> {
    let long = format!("[{}0]", r#"{"id": 300, "name": "tea", "price": -1.5, "sold": true},"#.repeat(20));
    ["1", "\"text\"", "{}", &long].into_iter().filter_map(|json| Some(cbor::from_json(json.as_bytes()).ok()?.into())).collect()
}

/// What the present build has made of an input.
struct Written {
    stored: Stored,
    /// As that build reads it.
    value: Bytes,
}

impl Written {
    /// A newer schema can add fields.
    fn is_read_as(&self, read: &[u8]) -> bool {
        if self.stored.is_serialized {
            cbor::difference(&self.value, read).is_none_or(|found| found.kind == DifferenceKind::Added)
        } else {
            self.value == read
        }
    }
}

/// A new build can export a further stage, which the entries have not passed.
struct Stored {
    bytes: Bytes,
    is_serialized: bool,
    is_compressed: bool,
}

/// An instance of a build. `None` stands for a call that the stage has failed, and an error for a call that could not be made.
struct Trial<'a> {
    stage: &'a Blueprint,
    owner: Option<&'a Arc<Account>>,
    instance: Option<Box<Instance>>,
}

impl<'a> Trial<'a> {
    fn new(stage: &'a Blueprint, owner: Option<&'a Arc<Account>>) -> Self {
        Self { stage, owner, instance: None }
    }

    fn names(&mut self) -> Result<Vec<Option<String>>, Error> {
        let keys = KEYS.into_iter().filter(|_| self.stage.code.exports.generate.is_some());
        keys.map(|(key, content)| self.call(&Generate { cache: "cache", key, content: content.map(Bytes::from_static) }))
            .collect()
    }

    /// Leaves out the inputs that the build does not store, or does not read as one value each time. A broken build can so be replaced.
    fn write<'b>(&mut self, inputs: impl IntoIterator<Item = &'b Bytes>) -> Result<Vec<Written>, Error> {
        let mut written = Vec::new();
        for input in inputs {
            let Some(stored) = self.store(input.clone())? else { continue };
            let Some(value) = self.read(&stored)? else { continue };
            if (!stored.is_serialized || cbor::check(&value).is_ok()) && self.read(&stored)?.as_ref() == Some(&value) {
                written.push(Written { stored, value });
            }
        }
        Ok(written)
    }

    /// Passes an input through all stages of the component, as a cache does.
    fn store(&mut self, input: Bytes) -> Result<Option<Stored>, Error> {
        let is_serialized = self.stage.code.exports.serialize.is_some();
        let serialized = if is_serialized { self.call(&Serialize(input))? } else { Some(input) };
        let Some(bytes) = serialized else { return Ok(None) };
        if self.stage.code.exports.compress.is_some()
            && let Some(Some(bytes)) = self.call(&Compress(bytes.clone()))?
        {
            return Ok(Some(Stored { bytes, is_serialized, is_compressed: true }));
        }
        Ok(is_serialized.then_some(Stored { bytes, is_serialized, is_compressed: false }))
    }

    fn read(&mut self, stored: &Stored) -> Result<Option<Bytes>, Error> {
        let (bytes, max_size) = (stored.bytes.clone(), self.stage.limits.output);
        let plain =
            if stored.is_compressed { self.call(&Decompress { bytes, max_size, lifts_limit: false })? } else { Some(bytes) };
        match plain {
            Some(bytes) if stored.is_serialized => self.call(&Deserialize(bytes)),
            plain => Ok(plain),
        }
    }

    fn call<C: Call>(&mut self, call: &C) -> Result<Option<C::Output>, Error> {
        let _measured = self.owner.and_then(|owner| owner.measure());
        let answer = self.instance.take().map_or_else(|| self.stage.start(self.owner, false), Ok).and_then(|mut instance| {
            let answer = call.run(self.stage, &mut instance);
            self.instance = (instance.is_usable && !self.stage.limits.fresh).then_some(instance);
            answer
        });
        match answer {
            Err(StageFault::Quota(quota)) => Err(quota.into()),
            Err(StageFault::Closed(why)) => Err(why.into()),
            Err(StageFault::NoRoom(why)) => Err(why.into()),
            answer => Ok(answer.ok()),
        }
    }
}
