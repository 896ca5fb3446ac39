//! Checks that bytes are one data item. Every value passes this check, so it takes a single pass and no recursion.

use super::{Head, MAX_DEPTH, Reader};
use crate::error::CborFault;

/// Checks that the bytes are exactly one well-formed data item.
///
/// # Errors
/// The problem, and its position.
pub fn check(bytes: &[u8]) -> Result<(), CborFault> {
    walk(bytes, None)
}

/// Performs the same check, and counts the contents of arrays and maps of indefinite length.
pub(crate) fn check_and_count(bytes: &[u8]) -> Result<Counts, CborFault> {
    let mut counts = Counting::default();
    walk(bytes, Some(&mut counts))?;
    Ok(Counts(counts.done.into_iter()))
}

/// The number of items in each array, and of pairs in each map, of indefinite length, in the order of their starts.
#[derive(Debug)]
pub(crate) struct Counts(std::vec::IntoIter<u64>);

impl Counts {
    /// The length of the next array or map: `given`, or counted for an indefinite one.
    pub(crate) fn length(&mut self, given: Option<u64>) -> u64 {
        given.or_else(|| self.0.next()).unwrap_or(0)
    }
}

/// Receives the starts and ends of arrays and maps of indefinite length.
#[derive(Default)]
struct Counting {
    done: Vec<u64>,
    open: Vec<usize>,
}

impl Counting {
    fn begin(&mut self) {
        self.open.push(self.done.len());
        self.done.push(0);
    }

    fn end(&mut self, count: u64) {
        if let Some(slot) = self.open.pop().and_then(|at| self.done.get_mut(at)) {
            *slot = count;
        }
    }
}

/// Marks a container that lasts until its break, and whose items are counted upwards. For others the remaining items are counted down to 0.
const OPEN: u64 = 1 << 63;
/// Marks such a container with alternating keys and values.
const PAIRS: u64 = 1 << 62;

fn walk(bytes: &[u8], mut lengths: Option<&mut Counting>) -> Result<(), CborFault> {
    if bytes.is_empty() {
        return Err(CborFault::Empty);
    }
    let mut reader = Reader::new(bytes);
    let mut outer = [0_u64; MAX_DEPTH];
    let mut depth = 0;
    let mut current = 1;
    loop {
        let at = reader.at();
        let begun = match reader.next()? {
            Head::Array(Some(items)) => within(&reader, items)?,
            Head::Map(Some(pairs)) => within(&reader, pairs.saturating_mul(2))?,
            head @ (Head::Array(None) | Head::Map(None)) => {
                if let Some(lengths) = &mut lengths {
                    lengths.begin();
                }
                if matches!(head, Head::Map(_)) { OPEN | PAIRS } else { OPEN }
            }
            Head::Tag(_) => 1,
            Head::BytesChunks => {
                while reader.bytes_chunk()?.is_some() {}
                0
            }
            Head::TextChunks => {
                while reader.text_chunk()?.is_some() {}
                0
            }
            Head::Break => {
                let pairs = current & PAIRS != 0;
                let items = current & !(OPEN | PAIRS);
                if current & OPEN == 0 || (pairs && items % 2 == 1) {
                    return Err(CborFault::Malformed { at });
                }
                if let Some(lengths) = &mut lengths {
                    lengths.end(if pairs { items / 2 } else { items });
                }
                depth -= 1;
                current = outer.get(depth).copied().unwrap_or(1);
                0
            }
            _ => 0,
        };
        if begun != 0 {
            *outer.get_mut(depth).ok_or(CborFault::TooDeep)? = current;
            depth += 1;
            current = begun;
            continue;
        }
        // An item has ended, and possibly the containers around it.
        loop {
            if current & OPEN != 0 {
                current += 1;
                break;
            }
            current -= 1;
            if current != 0 {
                break;
            }
            if depth == 0 {
                return if reader.left() == 0 { Ok(()) } else { Err(CborFault::Trailing { at: reader.at() }) };
            }
            depth -= 1;
            current = outer.get(depth).copied().unwrap_or(1);
        }
    }
}

/// Checks a length against the remaining bytes, since every item takes at least one.
fn within(reader: &Reader<'_>, items: u64) -> Result<u64, CborFault> {
    if items > reader.left() as u64 { Err(CborFault::Truncated) } else { Ok(items) }
}
