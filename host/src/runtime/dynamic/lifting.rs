//! Writes the result of a call as JSON, straight from the guest's memory.
//!
//! The JSON is the only copy that the host makes, and it counts while it grows. Each value adds to it. So its limit also bounds the time
//! and the memory for a result that refers to one buffer many times.

use std::cell::Cell;
use std::fmt::{self, Write as _};
use std::io::Write as _;
use std::sync::Arc;

use base64::display::Base64Display;
use base64::engine::general_purpose::STANDARD;
use serde::Serialize;
use wasmtime::component::__internal::wasmtime_environ::component::StringEncoding;
use wasmtime::component::__internal::{CanonicalAbiInfo, ComponentTypes, InstanceType, InterfaceType, LiftContext};
use wasmtime::component::{ComponentNamedList, ComponentType, Lift};
use wasmtime::{Result, ValRaw, bail, ensure, format_err};

use super::allowance::CountedJson;
use super::exports::Signature;
use super::json_forms::Integer;
use super::layout::{self, Place, SLOTS};
use super::types::ValueType;
use super::writer::Float;

/// In the encoding `latin1+utf16`, this bit of a length tells UTF-16.
const UTF16_TAG: usize = 1 << 31;

tokio::task_local! {
    /// Wasmtime passes nothing of the caller's to [`Lift`].
    static EMPTY_JSON: Cell<Option<(CountedJson, Option<Arc<Signature>>)>>;
}

/// Awaits a call that returns [`Written`], which is then written into `json`. The fields that only the `world` has are `null`.
pub(super) fn writing_into<F: Future>(
    json: CountedJson,
    world: Option<Arc<Signature>>,
    call: F,
) -> impl Future<Output = F::Output> {
    EMPTY_JSON.scope(Cell::new(Some((json, world))), call)
}

/// The result of any function whose result has `N` core values, or `SLOTS + 1` for more. It is complete only if its allowance agrees.
pub(super) struct Written<const N: usize>(pub(super) CountedJson);

// SAFETY: Wasmtime takes `N` for the number of the result's core values, and `typecheck` ensures that. So a result in slots has exactly
// `Lower`. Beyond `SLOTS`, wasmtime only asks whether the number is larger, and makes no `Lower`. For a result in memory, it uses `ABI` to
// make a slice with a bounds check. That slice is empty here, and `Guest::extent` checks the true size.
unsafe impl<const N: usize> ComponentType for Written<N> {
    type Lower = [ValRaw; N];

    const ABI: CanonicalAbiInfo = CanonicalAbiInfo::ZERO;

    fn typecheck(ty: &InterfaceType, types: &InstanceType<'_>) -> Result<()> {
        let slots = types.types.canonical_abi(ty).flat_count(SLOTS).unwrap_or(SLOTS + 1);
        ensure!(slots == N, "the result has {slots} core values, not {N}");
        Ok(())
    }
}

// SAFETY: It is lifted from the tuple of all results.
unsafe impl<const N: usize> ComponentNamedList for Written<N> {}

// SAFETY: The guest's memory is only read through a slice. A slot of 32 bits may have nothing else initialised. `Guest::number` reads 64
// bits only for a type of that size, and the canonical ABI gives such a type a slot of 64 bits, also where cases share it.
unsafe impl<const N: usize> Lift for Written<N> {
    fn linear_lift_from_flat(cx: &mut LiftContext<'_>, ty: InterfaceType, slots: &Self::Lower) -> Result<Self> {
        write(cx, ty, slots, Place::Slot(0)).map(Self)
    }

    fn linear_lift_from_memory(cx: &mut LiftContext<'_>, ty: InterfaceType, start: &[u8]) -> Result<Self> {
        write(cx, ty, &[], Place::Address(start.as_ptr().addr().wrapping_sub(cx.memory().as_ptr().addr()))).map(Self)
    }
}

/// An error is a fault of the guest.
fn write(cx: &LiftContext<'_>, results: InterfaceType, slots: &[ValRaw], place: Place) -> Result<CountedJson> {
    let (Ok(Some((json, world))), InterfaceType::Tuple(results)) = (EMPTY_JSON.try_with(Cell::take), results) else {
        bail!("no call waits for this result");
    };
    let mut guest = Guest { types: cx.types, memory: cx.memory(), encoding: cx.options().string_encoding, slots, json };
    if let Place::Address(address) = place {
        guest.extent(address, &cx.types[results].abi, 1)?;
    }
    let world = world.as_ref().and_then(|world| world.result.as_ref());
    match guest.value_or_null(place, cx.types[results].types.first().copied(), world) {
        Err(why) if !guest.json.allowance.is_exceeded() => Err(why),
        _ => Ok(guest.json),
    }
}

struct Guest<'a> {
    types: &'a ComponentTypes,
    memory: &'a [u8],
    encoding: StringEncoding,
    slots: &'a [ValRaw],
    json: CountedJson,
}

impl<'a> Guest<'a> {
    fn value_or_null(&mut self, place: Place, ty: Option<InterfaceType>, world: Option<&ValueType>) -> Result<()> {
        match ty {
            Some(ty) => self.value(place, ty, world),
            None => self.put(&()),
        }
    }

    fn value(&mut self, mut place: Place, ty: InterfaceType, world: Option<&ValueType>) -> Result<()> {
        let (types, part) = (self.types, |at| world?.part(at));
        match ty {
            InterfaceType::String => self.text(place),
            InterfaceType::List(list) => {
                let ((address, length), ty) = (self.pair(place)?, types[list].element);
                let (abi, mut place) = (types.canonical_abi(&ty), Place::Address(address));
                let bytes = self.extent(address, abi, length)?;
                if ty == InterfaceType::U8 {
                    self.json.expect(length / 3 * 4);
                    return Ok(write!(self.json, "\"{}\"", Base64Display::new(bytes, &STANDARD))?);
                }
                self.enclose(*b"[]", 0..length, |this, _| this.value(place.next(abi), ty, part(0)))
            }
            InterfaceType::Tuple(tuple) => {
                let items = types[tuple].types.iter().enumerate();
                self.enclose(*b"[]", items, |this, (at, ty)| this.value(place.next(types.canonical_abi(ty)), *ty, part(at)))
            }
            InterfaceType::Record(record) if let Some(ValueType::Record(names, _)) = world => {
                let mut fields = types[record].fields.iter().peekable();
                self.enclose(*b"{}", names.iter().enumerate(), |this, (at, name)| {
                    let ty = fields.next_if(|field| field.name == *name).map(|field| field.ty);
                    this.member(name, ty.map_or(place, |ty| place.next(types.canonical_abi(&ty))), ty, part(at))
                })
            }
            InterfaceType::Record(record) => self.enclose(*b"{}", &types[record].fields, |this, field| {
                this.member(&field.name, place.next(types.canonical_abi(&field.ty)), Some(field.ty), None)
            }),
            _ if let Some(info) = layout::cases(types, ty) => {
                let at = usize::try_from(self.number(place, info.size.into())?)?;
                let (name, payload) = layout::case(types, ty, at).ok_or_else(|| format_err!("its result has no case {at}"))?;
                match (ty, payload) {
                    (InterfaceType::Variant(_) | InterfaceType::Enum(_), None) => self.put(name),
                    (InterfaceType::Option(_), _) if !matches!(payload, Some(InterfaceType::Option(_))) => {
                        self.value_or_null(place.payload(info), payload, part(at))
                    }
                    _ => self.enclose(*b"{}", [name], |this, name| this.member(name, place.payload(info), payload, part(at))),
                }
            }
            _ => self.scalar(self.number(place, types.canonical_abi(&ty).size32)?, ty),
        }
    }

    fn member(&mut self, name: &str, place: Place, ty: Option<InterfaceType>, world: Option<&ValueType>) -> Result<()> {
        self.put(name)?;
        self.json.write_all(b":")?;
        self.value_or_null(place, ty, world)
    }

    #[allow(clippy::cast_possible_truncation, reason = "the canonical ABI ignores the bits that a type does not have")]
    fn scalar(&mut self, bits: u64, ty: InterfaceType) -> Result<()> {
        match ty {
            InterfaceType::Bool => self.put(&(bits != 0)),
            InterfaceType::U8 => self.put(&Integer::U8.written(bits as u8)),
            InterfaceType::S8 => self.put(&Integer::S8.written(bits as i8)),
            InterfaceType::U16 => self.put(&Integer::U16.written(bits as u16)),
            InterfaceType::S16 => self.put(&Integer::S16.written(bits as i16)),
            InterfaceType::U32 => self.put(&Integer::U32.written(bits as u32)),
            InterfaceType::S32 => self.put(&Integer::S32.written(bits as i32)),
            InterfaceType::U64 => self.put(&Integer::U64.written(bits)),
            InterfaceType::S64 => self.put(&Integer::S64.written(bits.cast_signed())),
            InterfaceType::Float32 => self.put(&Float(f32::from_bits(bits as u32))),
            InterfaceType::Float64 => self.put(&Float(f64::from_bits(bits))),
            InterfaceType::Char => self.put(&char::try_from(bits as u32)?),
            InterfaceType::Flags(flags) => {
                let set = self.types[flags].names.iter().zip(0..u32::BITS).filter(|(_, at)| bits >> at & 1 == 1);
                self.enclose(*b"[]", set, |this, (name, _)| this.put(name))
            }
            _ => bail!("JSON cannot express its result"),
        }
    }

    fn text(&mut self, place: Place) -> Result<()> {
        const UNIT: CanonicalAbiInfo = CanonicalAbiInfo::SCALAR2;
        let (address, length) = self.pair(place)?;
        let units = match self.encoding {
            StringEncoding::Utf8 => {
                return self.put(str::from_utf8(self.extent(address, &CanonicalAbiInfo::SCALAR1, length)?)?);
            }
            StringEncoding::CompactUtf16 if length & UTF16_TAG == 0 => {
                let latin1 = self.extent(address, &CanonicalAbiInfo { size32: 1, ..UNIT }, length)?;
                return self.put_letters(|| latin1.iter().copied().map(char::from));
            }
            StringEncoding::CompactUtf16 => self.extent(address, &UNIT, length ^ UTF16_TAG)?,
            StringEncoding::Utf16 => self.extent(address, &UNIT, length)?,
        };
        let letters = || char::decode_utf16(units.as_chunks().0.iter().copied().map(u16::from_le_bytes));
        letters().try_for_each(|letter| letter.map(drop))?;
        self.put_letters(|| letters().flatten())
    }

    /// The address and the length of a list or a string.
    fn pair(&self, place: Place) -> Result<(usize, usize)> {
        let [address, length] = place.pair();
        Ok((self.number(address, 4)?.try_into()?, self.number(length, 4)?.try_into()?))
    }

    fn number(&self, place: Place, size: u32) -> Result<u64> {
        let number = match place {
            Place::Slot(at) => self.slots.get(at).map(|slot| if size == 8 { slot.get_u64() } else { slot.get_u32().into() }),
            Place::Address(at) => {
                self.bytes(at, size as usize).map(|bytes| bytes.iter().rfold(0, |high, byte| high << 8 | u64::from(*byte)))
            }
        };
        number.ok_or_else(outside)
    }

    /// The memory of this many items.
    fn extent(&self, address: usize, item: &CanonicalAbiInfo, length: usize) -> Result<&'a [u8]> {
        ensure!(address.is_multiple_of(item.align32 as usize), "an address in its result is not aligned");
        self.bytes(address, length.saturating_mul(item.size32 as usize)).ok_or_else(outside)
    }

    fn bytes(&self, address: usize, length: usize) -> Option<&'a [u8]> {
        self.memory.get(address..)?.get(..length)
    }

    fn put(&mut self, value: &(impl Serialize + ?Sized)) -> Result<()> {
        Ok(serde_json::to_writer(&mut self.json, value)?)
    }

    /// Writes a string without a copy of it in UTF-8.
    fn put_letters<I: Iterator<Item = char>>(&mut self, letters: impl Fn() -> I) -> Result<()> {
        self.put(&format_args!("{}", fmt::from_fn(|f| letters().try_for_each(|letter| f.write_char(letter)))))
    }

    /// Writes an array or an object.
    fn enclose<I: IntoIterator>(
        &mut self,
        [open, close]: [u8; 2],
        items: I,
        mut write: impl FnMut(&mut Self, I::Item) -> Result<()>,
    ) -> Result<()> {
        self.json.write_all(&[open])?;
        for (at, item) in items.into_iter().enumerate() {
            if at > 0 {
                self.json.write_all(b",")?;
            }
            write(self, item)?;
        }
        Ok(self.json.write_all(&[close])?)
    }
}

fn outside() -> wasmtime::Error {
    format_err!("its result is out of the bounds of its memory")
}
