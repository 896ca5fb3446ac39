//! Writes the result of an update. To a reader of the same type, that is a `get` and a `set`. All SDKs have this rule.
//!
//! Another language, or a later version of the type, may have written the stored value. So the result also gets the fields that the
//! reader has ignored, and the stored form of what the update has not changed. An update that would lose such a field fails.

use std::cell::LazyCell;

use serde::Serialize;
use serde::de::DeserializeOwned;

use self::doubt::{Cause, Doubt, GivenUp};
use self::ignored::{Reader, Verdicts};
use self::pass::{Keep, Merged};
pub(super) use self::probing::count_fault;
use super::decode::observe;
use super::encode::{Buffers, Choice, Form, write};
use super::exact::{PYTHON, TYPESCRIPT, plain_form};
use super::{Fault, Format, decode, encode};

mod comparison;
mod counterparts;
mod doubt;
mod fallbacks;
mod hashing;
mod ignored;
mod pairing;
mod pass;
mod probing;
mod python_form;

/// A stored value, and how its reader would have written it before the update.
#[derive(Debug)]
pub struct Original<'a> {
    stored: &'a [u8],
    before: Vec<u8>,
    format: Format,
}

impl<'a> Original<'a> {
    /// `value` was read from `stored`, and `write` encodes it as the result of the update will be. `None` if there is nothing to keep.
    pub fn new<T: Serialize>(
        stored: &'a [u8],
        value: &T,
        format: Format,
        write: impl FnOnce(&T) -> Option<Vec<u8>>,
    ) -> Option<Self> {
        // `write` reads its result back to choose a form. That is needless without a choice, and for the form that was just read.
        let before = match encode(value, format) {
            Ok(own) if own.bytes == stored => return None,
            Ok(own) if own.choice == Choice::None && !own.has_raw_json => own.bytes,
            Ok(own) if own.choice == Choice::Compact && comparison::is_reordered(&own.bytes, stored) => own.bytes,
            _ => write(value)?,
        };
        Some(Self { stored, before, format })
    }

    /// `after` with what it keeps of the stored bytes. `read` gets the same value from both.
    ///
    /// # Errors
    /// If the result would lack stored data that the reader has ignored, or may have.
    pub fn merge<T: Serialize + DeserializeOwned>(
        &self,
        after: &[u8],
        read: impl Fn(&[u8]) -> Option<T>,
    ) -> Result<Vec<u8>, Fault> {
        let plain = plain_form(self.stored)?;
        let (start, stored) = self.stored.strip_prefix(TYPESCRIPT).map_or((&[][..], &*plain), |content| (TYPESCRIPT, content));
        let needs_json = LazyCell::new(|| self.format != Format::Cbor && decode::<T>(&plain, self.format).is_err());
        let reader = Reader {
            accepts: &|bytes| if start.is_empty() { read(bytes) } else { read(&[start, bytes].concat()) }.is_some(),
            observe: &|bytes| observe::<T>(bytes, self.format),
            read_back: &|bytes| Some(write(&read(bytes)?, Form::Marked, Buffers::Ignored).ok()?.bytes),
            needs_json: &|| *needs_json,
        };
        let merged = merge(&reader, start, stored, &self.before, after).map_err(Fault::new)?;
        if merged.strip_prefix(start) == Some(stored) {
            return Ok(self.stored.to_vec());
        }
        let Some(exact) = self.stored.strip_prefix(PYTHON) else { return Ok(merged) };
        let mut restored = PYTHON.to_vec();
        python_form::restore((exact, stored), &merged, &mut restored)
            .map_err(|item| Fault::new(Doubt::at(&Verdicts::new(&reader, stored), item, Cause::PythonForm)))?;
        Ok(restored)
    }
}

/// The part that does not depend on the type, and is therefore compiled only once.
fn merge(reader: &Reader<'_>, start: &[u8], stored: &[u8], before: &[u8], after: &[u8]) -> Result<Vec<u8>, Doubt> {
    let (mut verdicts, wanted) = (Verdicts::new(reader, stored), LazyCell::new(|| (reader.read_back)(after)));
    let is_same = |merged: &[u8]| {
        let (Some(wanted), Some(found)) = (&*wanted, (reader.read_back)(merged)) else { return false };
        comparison::is_same(&found, wanted, || (reader.read_back)(after))
    };
    for keep in [Keep::Everything, Keep::OutsideChangedLists, Keep::IgnoredFields] {
        let mut merged = Merged::of(keep, &mut verdicts, before, after);
        let mut given_up = std::mem::take(&mut merged.given_up);
        // Another variant of an enum can read a field that the former one has ignored.
        let mut later = Verdicts::new(reader, &merged.bytes);
        let is_still_ignored = before == after || later.are_ignored(merged.kept());
        let pruned = (!is_still_ignored).then(|| Merged::of(keep, &mut later, after, after).bytes);
        let result = [start, pruned.as_ref().unwrap_or(&merged.bytes)].concat();
        if result == after || is_same(&result) {
            given_up.extend(counterparts::moved(&merged.removed, before, after).into_iter().map(|item| GivenUp {
                cause: Cause::Moved,
                stored: vec![item.stored],
                before: item.read,
                after: vec![item.read],
            }));
            return loss(&mut verdicts, &given_up, before).or_else(|| Doubt::find(&mut later, &[])).map_or(Ok(result), Err);
        }
    }
    let whole = GivenUp { cause: Cause::ReadsDifferently, stored: vec![stored], before, after: vec![after] };
    loss(&mut verdicts, &[whole], before).map_or_else(|| Ok(after.to_vec()), Err)
}

fn loss<'a>(verdicts: &mut Verdicts<'a>, given_up: &[GivenUp<'a>], before: &'a [u8]) -> Option<Doubt> {
    Doubt::find(verdicts, given_up).or_else(|| Doubt::find_fallback(verdicts, given_up, before))
}
