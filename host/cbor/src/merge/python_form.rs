//! Gives the result of an update the exact form of Python again, so that its classes stay.
//!
//! In that form, Python does not convert a text to a `Decimal` or a list to a tuple. So only items that need no class can be new.

use ciborium_ll::Header;

use super::hashing::QuickMap;
use crate::items::{Container, Parts, put};

/// A stored item in the exact form, and in the plain one.
type Forms<'a> = (&'a [u8], &'a [u8]);

/// Appends `new`, which has become of the stored item. The recursion follows `new`, whose depth the encoder has limited.
///
/// # Errors
/// The plain item at which the exact form cannot hold the change.
pub(super) fn restore<'a>((exact, plain): Forms<'a>, new: &[u8], out: &mut Vec<u8>) -> Result<(), &'a [u8]> {
    if plain == new {
        out.extend_from_slice(exact);
        return Ok(());
    }
    let (Some(classes), Some(old), Some(changed)) = (Container::of(exact), Container::of(plain), Container::of(new)) else {
        return add(new, Some(exact), out).ok_or(plain);
    };
    // An object is an array that begins with the name of its class.
    let Some((class, parts)) = classes.items.split_at_checked(classes.items.len().wrapping_sub(old.items.len())) else {
        return Err(plain);
    };
    if old.is_map != changed.is_map {
        return Err(plain);
    }
    let count = class.len() + changed.items.len();
    out.extend_from_slice(classes.tags);
    put(out, if classes.is_map { Header::Map(Some(count / 2)) } else { Header::Array(Some(count)) });
    out.extend(class.concat());
    let stored: Vec<Forms<'a>> = parts.iter().copied().zip(old.items).collect();
    if changed.is_map { fields(&stored, &changed, plain, out) } else { items(&stored, &changed.items, plain, out) }
}

fn fields<'a>(stored: &[Forms<'a>], new: &Container<'_>, map: &'a [u8], out: &mut Vec<u8>) -> Result<(), &'a [u8]> {
    let stored: QuickMap<_, _> = stored.as_chunks().0.iter().map(|[(exact, plain), value]| (*plain, (*exact, *value))).collect();
    for (key, value) in new.pairs() {
        if let Some(&(key, forms)) = stored.get(key) {
            out.extend_from_slice(key);
            restore(forms, value, out)?;
        } else {
            add(key, Parts(key).text().map(|_| key), out).and_then(|()| add(value, None, out)).ok_or(map)?;
        }
    }
    Ok(())
}

fn items<'a>(stored: &[Forms<'a>], new: &[&[u8]], list: &'a [u8], out: &mut Vec<u8>) -> Result<(), &'a [u8]> {
    let by_content: QuickMap<_, _> = stored.iter().map(|forms| (forms.1, forms)).collect();
    for (at, &item) in new.iter().enumerate() {
        let in_place = stored.get(at).filter(|_| stored.len() == new.len());
        match in_place.filter(|forms| forms.1 == item).or_else(|| by_content.get(item).copied()).or(in_place) {
            Some(forms) => restore(*forms, item, out)?,
            None => add(item, None, out).ok_or(list)?,
        }
    }
    Ok(())
}

/// Appends a number, a boolean or null, or a string in the place of one without a class.
fn add(new: &[u8], replaced: Option<&[u8]>, out: &mut Vec<u8>) -> Option<()> {
    use Header::{Bytes, Float, Negative, Positive, Simple, Text};

    let head = |item| Parts(item).next().map(|(head, _)| head);
    let fits = matches!(
        (head(new)?, replaced.and_then(head)),
        (Positive(_) | Negative(_) | Float(_) | Simple(_), _) | (Text(_), Some(Text(_))) | (Bytes(_), Some(Bytes(_)))
    );
    fits.then(|| out.extend_from_slice(new))
}
