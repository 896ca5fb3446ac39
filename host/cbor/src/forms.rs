//! Chooses the form in which a value is written.
//!
//! serde reads flattened fields, internally tagged enums and untagged enums through a buffer. That buffer asks every type for its text
//! form, whatever the format says (<https://github.com/serde-rs/serde/issues/2172>), and serde does not tell a writer about these places. So
//! [`encode`] has to guess them, while [`encode_readable`] can try.

use serde::Serialize;
use serde::de::{DeserializeOwned, IgnoredAny};

use super::decode::{NEGATIVE, SIMPLE, TEXT, UNSIGNED, decode_compact, decode_unmixed};
use super::encode::{Buffers, Choice, Encoded, Form, write};
use super::items::Parts;
use super::{Fault, Format};

/// Writes a value as one data item. Types have their text form where serde may buffer them.
///
/// # Errors
/// If the value's `Serialize` fails, or a reader could not read the value as it is.
pub fn encode<T: Serialize + ?Sized>(value: &T, format: Format) -> Result<Encoded, Fault> {
    let written = write_compactly(value, format, Buffers::Guessed)?;
    if written.choice != Choice::Guessed {
        return Ok(written);
    }
    // Where the guess was wrong, a reader has only the item to tell which form it has.
    let (compact, text) = (write(value, Form::Compact, Buffers::Ignored)?, write(value, Form::Text, Buffers::Ignored)?);
    match difference(&compact.bytes, &text.bytes) {
        Some(Difference::Texts) => Ok(written),
        Some(Difference::Kinds) => Ok(Encoded { choice: Choice::Guessed, ..write(value, text_form(format), Buffers::Guessed)? }),
        None => Err(Fault::new(
            "it uses `flatten` or `tag`, and has a type whose compact and readable forms cannot be told apart: \
             give that type one form, or store the value with `get_or_insert_with`",
        )),
    }
}

/// Writes a computed value in the first form that `read` gives back unchanged: all compact, as by [`encode`], or all text.
///
/// # Errors
/// If the value's `Serialize` fails, or there is no such form. A hit would then differ from the miss.
pub fn encode_whole<T: Serialize + DeserializeOwned>(
    value: &T,
    format: Format,
    read: impl Fn(&[u8]) -> Result<T, Fault>,
) -> Result<Encoded, Fault> {
    let (written, is_whole) = choose(value, format, &read)?;
    if is_whole {
        return Ok(written);
    }
    let text = |value| write(value, Form::Text, Buffers::Ignored).map(|text| text.bytes);
    let copy = read(&written.bytes)?;
    let (original, copy) = (text(value)?, text(&copy)?);
    let what = crate::loss(&original, &copy).or_else(|| crate::difference(&original, &copy));
    let what = what.map_or_else(|| "a part becomes another variant".to_owned(), |difference| difference.to_string());
    Err(Fault::new(format_args!("{what} when it is read back: make its `Serialize` and `Deserialize` agree")))
}

/// The same for the result of an update, which can have fields that only other programs read. If no form comes back unchanged, it takes the
/// one that loses least. An untagged enum that cannot read a field falls back to a variant without it, for example.
///
/// # Errors
/// If the value's `Serialize` fails, or `read` accepts no form.
pub fn encode_readable<T: Serialize + DeserializeOwned>(
    value: &T,
    format: Format,
    read: impl Fn(&[u8]) -> Result<T, Fault>,
) -> Result<Encoded, Fault> {
    Ok(choose(value, format, &read)?.0)
}

/// The best form, and whether it comes back unchanged.
fn choose<T: Serialize + DeserializeOwned>(
    value: &T,
    format: Format,
    read: &impl Fn(&[u8]) -> Result<T, Fault>,
) -> Result<(Encoded, bool), Fault> {
    let compact = write_compactly(value, format, Buffers::Ignored)?;
    let is_text_form = compact.form == Form::Compact && compact.choice == Choice::None;
    let original = if is_text_form { Contents::count(&compact) } else { Contents::of(value)? };
    if let Some(copy) = decode_unmixed::<T>(&compact.bytes, format)
        && let Ok(copy) = Contents::of(&copy)
        && copy == original
    {
        return Ok((compact, true));
    }
    let read_back = |written: Result<Encoded, Fault>| {
        let written = written?;
        Ok::<_, Fault>((Contents::of(&read(&written.bytes)?)?, written))
    };
    let guessed = match read_back(write_compactly(value, format, Buffers::Assumed)) {
        Ok((copy, guessed)) if copy == original => return Ok((guessed, true)),
        other => other,
    };
    let (copy, written) = match (guessed, read_back(write(value, text_form(format), Buffers::Ignored))) {
        (Ok((first, _)), Ok(text)) if text.0 == original || text.0.size() > first.size() => text,
        (Ok(readable), _) | (_, Ok(readable)) => readable,
        (Err(why), Err(_)) => {
            return Err(Fault::new(format_args!("it cannot be read back ({why}): make its `Serialize` and `Deserialize` agree")));
        }
    };
    Ok((written, copy == original))
}

/// Writes the compact form if the format can hold it.
fn write_compactly<T: Serialize + ?Sized>(value: &T, format: Format, buffers: Buffers) -> Result<Encoded, Fault> {
    if format != Format::BareJson {
        let compact = write(value, Form::Compact, buffers)?;
        if format == Format::Cbor || !compact.beyond_json {
            return Ok(compact);
        }
    }
    write(value, Form::Json, buffers)
}

fn text_form(format: Format) -> Form {
    if format == Format::Cbor { Form::Text } else { Form::Json }
}

/// How often each byte occurs in the text form of a value. That compares values without `PartialEq`, in any order of their hash maps.
#[derive(PartialEq)]
struct Contents {
    counts: [usize; 256],
    types: u64,
}

impl Contents {
    fn of<T: Serialize>(value: &T) -> Result<Self, Fault> {
        Ok(Self::count(&write(value, Form::Text, Buffers::Ignored)?))
    }

    fn count(text_form: &Encoded) -> Self {
        let mut counts = [0; 256];
        for &byte in &text_form.bytes {
            counts[usize::from(byte)] += 1;
        }
        Self { counts, types: text_form.types }
    }

    fn size(&self) -> usize {
        self.counts.iter().sum()
    }
}

/// How the items of a value's text form differ from those of its compact form.
enum Difference {
    /// Texts replace items of other kinds. A reader can then tell the form of each item.
    Texts,
    /// Items have other kinds. A reader can then tell the form of the whole value.
    Kinds,
}

/// `None` if two items of the same kind differ, because a reader would take one for the other.
fn difference(mut compact: &[u8], mut text: &[u8]) -> Option<Difference> {
    let mut found = Difference::Texts;
    while !compact.is_empty() || !text.is_empty() {
        if kind(compact)? == kind(text)? {
            let (_, part) = Parts(compact).next()?;
            (compact, text) = (compact.strip_prefix(part)?, text.strip_prefix(part)?);
            continue;
        }
        if kind(text)? != TEXT {
            found = Difference::Kinds;
        }
        (compact, text) = (decode_compact::<IgnoredAny>(compact)?.1, decode_compact::<IgnoredAny>(text)?.1);
    }
    Some(found)
}

/// The major type of the first item. All numbers are one kind, because readers convert them.
fn kind(bytes: &[u8]) -> Option<u8> {
    Some(match bytes.first()? >> 5 {
        NEGATIVE | SIMPLE => UNSIGNED,
        major => major,
    })
}
