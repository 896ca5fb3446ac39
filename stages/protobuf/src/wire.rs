//! Takes the wire format apart.

use prost::encoding::{WireType, decode_key, decode_varint};

use crate::misfit::Misfit;
use crate::schema::Kind;

/// What a message stores for a field.
#[derive(Clone, Copy)]
pub(crate) struct Item<'a> {
    pub(crate) wire_type: WireType,
    /// The bits of a number.
    pub(crate) bits: u64,
    /// The content of anything else.
    pub(crate) bytes: &'a [u8],
}

impl<'a> Item<'a> {
    /// The default of a field that is not stored.
    pub(crate) fn empty(wire_type: WireType) -> Self {
        Self { wire_type, bits: 0, bytes: &[] }
    }

    /// Reads the next field of a message, with its number.
    #[inline]
    pub(crate) fn of_field(rest: &mut &'a [u8]) -> Result<(u32, Self), Misfit> {
        // Most fields have a key of one byte, and then a small number or a length of one byte.
        match **rest {
            [key @ 8..0x80, small @ ..0x80, ref after @ ..] if key & 7 == WireType::Varint as u8 => {
                *rest = after;
                Ok(((key >> 3).into(), Self { bits: small.into(), ..Self::empty(WireType::Varint) }))
            }
            [key @ 8..0x80, length @ ..0x80, ref after @ ..] if key & 7 == WireType::LengthDelimited as u8 => {
                let (bytes, after) = after.split_at_checked(length.into()).ok_or_else(damaged)?;
                *rest = after;
                Ok(((key >> 3).into(), Self { bytes, ..Self::empty(WireType::LengthDelimited) }))
            }
            _ => Self::of_any_field(rest),
        }
    }

    #[inline(never)]
    fn of_any_field(rest: &mut &'a [u8]) -> Result<(u32, Self), Misfit> {
        let (number, wire_type) = decode_key(rest).map_err(|_| damaged())?;
        let item = match wire_type {
            WireType::StartGroup => Self { bytes: group(number, rest)?, ..Self::empty(wire_type) },
            _ => Self::read(wire_type, rest)?,
        };
        Ok((number, item))
    }

    /// Reads what follows a key, or an item of a packed list.
    #[inline]
    pub(crate) fn read(wire_type: WireType, rest: &mut &'a [u8]) -> Result<Self, Misfit> {
        let bits = match wire_type {
            WireType::Varint => decode_varint(rest).map_err(|_| damaged())?,
            WireType::ThirtyTwoBit => u32::from_le_bytes(fixed(rest)?).into(),
            WireType::SixtyFourBit => u64::from_le_bytes(fixed(rest)?),
            WireType::LengthDelimited => {
                let length = decode_varint(rest).ok().and_then(|length| usize::try_from(length).ok());
                let bytes = length.and_then(|length| rest.split_off(..length)).ok_or_else(damaged)?;
                return Ok(Self { bytes, ..Self::empty(wire_type) });
            }
            WireType::StartGroup | WireType::EndGroup => return Err(damaged()),
        };
        Ok(Self { bits, ..Self::empty(wire_type) })
    }

    /// How many numbers of this type a packed list has.
    pub(crate) fn count_packed(self, wire_type: WireType) -> usize {
        match wire_type {
            WireType::ThirtyTwoBit => self.bytes.len() / 4,
            WireType::SixtyFourBit => self.bytes.len() / 8,
            _ => self.bytes.iter().filter(|byte| **byte < 0x80).count(),
        }
    }
}

#[allow(clippy::cast_possible_truncation, reason = "Protobuf reads a type of 32 bits from the low bits of any number")]
pub(crate) fn low(bits: u64) -> u32 {
    bits as u32
}

/// The value of an integer of any type that fits.
#[inline]
pub(crate) fn signed(kind: Kind, bits: u64) -> i64 {
    let zigzag = |bits: u64| (bits >> 1).cast_signed() ^ -(bits & 1).cast_signed();
    match kind {
        Kind::Int64 | Kind::Sfixed64 => bits.cast_signed(),
        Kind::Sint64 => zigzag(bits),
        Kind::Sint32 => zigzag(low(bits).into()),
        Kind::Uint32 | Kind::Fixed32 => low(bits).into(),
        _ => low(bits).cast_signed().into(),
    }
}

#[inline]
fn fixed<const SIZE: usize>(rest: &mut &[u8]) -> Result<[u8; SIZE], Misfit> {
    let (bytes, after) = rest.split_first_chunk().ok_or_else(damaged)?;
    *rest = after;
    Ok(*bytes)
}

/// Reads the fields of a group, and its end.
fn group<'a>(number: u32, rest: &mut &'a [u8]) -> Result<&'a [u8], Misfit> {
    let (all, mut open) = (*rest, 0_usize);
    loop {
        let length = all.len() - rest.len();
        match decode_key(rest).map_err(|_| damaged())? {
            (_, WireType::StartGroup) => open += 1,
            (_, WireType::EndGroup) if open > 0 => open -= 1,
            (ended, WireType::EndGroup) if ended == number => return Ok(&all[..length]),
            (_, wire_type) => _ = Item::read(wire_type, rest)?,
        }
    }
}

#[cold]
fn damaged() -> Misfit {
    Misfit::new("is damaged or cut off")
}
