//! Copies the arguments of a call into the guest. Wasmtime's own dynamic values would take 40 bytes for each byte of a list.

use std::mem::MaybeUninit;
use std::sync::{Mutex, PoisonError};

use wasmtime::component::__internal::{CanonicalAbiInfo, InstanceType, InterfaceType, LowerContext};
use wasmtime::component::{ComponentNamedList, ComponentType, Lower};
use wasmtime::{Result, ValRaw, bail, format_err};

use super::allowance::Allowance;
use super::layout::{self, Place, SLOTS};
use super::reader::Argument;

/// The arguments of any function. They are freed, and cease to count, as soon as the guest has them.
pub(super) struct Arguments(Mutex<Option<(Argument, Allowance)>>);

impl Arguments {
    pub(super) fn new(values: Box<[Argument]>, allowance: Allowance) -> Self {
        Self(Mutex::new(Some((Argument::Items(values), allowance))))
    }
}

// SAFETY: Wasmtime hands `Lower` to the core function, which reads as many values as it has parameters. The validator allows at most
// `SLOTS`, and only numbers, because our engines have no canonical ABI for GC. `linear_lower_to_flat` initialises all slots, and any bits
// are a number. So every function can be called, as in wasmtime's own dynamic call, which passes `SLOTS` values too. `ABI` is only used
// for parameters that exceed the slots.
unsafe impl ComponentType for Arguments {
    type Lower = [ValRaw; SLOTS];

    const ABI: CanonicalAbiInfo = CanonicalAbiInfo::ZERO;

    fn typecheck(_: &InterfaceType, _: &InstanceType<'_>) -> Result<()> {
        Ok(())
    }
}

// SAFETY: It is lowered as the tuple of all parameters.
unsafe impl ComponentNamedList for Arguments {}

// SAFETY: Each `Ok` has initialised all of `slots`. The guest's memory is only written through a slice.
unsafe impl Lower for Arguments {
    fn linear_lower_to_flat<T>(
        &self,
        cx: &mut LowerContext<'_, T>,
        ty: InterfaceType,
        slots: &mut MaybeUninit<Self::Lower>,
    ) -> Result<()> {
        let taken = self.0.lock().unwrap_or_else(PoisonError::into_inner).take();
        let Some((values, _allowance)) = taken else { bail!("the arguments have been passed already") };
        let abi = cx.types.canonical_abi(&ty);
        let mut guest = Guest { cx, slots: [0; SLOTS] };
        let mut place = Place::Slot(0);
        if abi.flat_count(SLOTS).is_none() {
            let address = guest.allocate(abi, 1)?;
            guest.number(place, 4, address as u64)?;
            place = Place::Address(address);
        }
        guest.value(place, ty, &values)?;
        slots.write(guest.slots.map(ValRaw::u64));
        Ok(())
    }

    fn linear_lower_to_memory<T>(&self, _: &mut LowerContext<'_, T>, _: InterfaceType, _: usize) -> Result<()> {
        bail!("the arguments are not part of another value")
    }
}

struct Guest<'a, 'cx, T: 'static> {
    cx: &'a mut LowerContext<'cx, T>,
    /// Those that a shorter case leaves unused have to be 0.
    slots: [u64; SLOTS],
}

impl<T> Guest<'_, '_, T> {
    fn value(&mut self, mut place: Place, ty: InterfaceType, value: &Argument) -> Result<()> {
        let types = self.cx.types;
        match (value, ty) {
            (Argument::Bits(bits), _) => self.number(place, types.canonical_abi(&ty).size32, *bits),
            (Argument::Text(text), InterfaceType::String) => self.text(place, text),
            (Argument::Bytes(bytes), InterfaceType::List(_)) => {
                let address = self.list(place, &CanonicalAbiInfo::SCALAR1, bytes.len())?;
                self.copy(address, bytes)
            }
            (Argument::Items(items), InterfaceType::List(list)) => {
                let (ty, abi) = (types[list].element, types.canonical_abi(&types[list].element));
                let mut place = Place::Address(self.list(place, abi, items.len())?);
                items.iter().try_for_each(|item| self.value(place.next(abi), ty, item))
            }
            (Argument::Items(items), InterfaceType::Tuple(tuple)) => {
                let mut fields = types[tuple].types.iter().zip(items);
                fields.try_for_each(|(ty, item)| self.value(place.next(types.canonical_abi(ty)), *ty, item))
            }
            (Argument::Items(items), InterfaceType::Record(record)) => {
                let mut fields = types[record].fields.iter().zip(items);
                fields.try_for_each(|(field, item)| self.value(place.next(types.canonical_abi(&field.ty)), field.ty, item))
            }
            (Argument::Case(at, payload), _)
                if let Some((info, (_, ty))) = layout::cases(types, ty).zip(layout::case(types, ty, *at)) =>
            {
                self.number(place, info.size.into(), *at as u64)?;
                ty.zip(payload.as_deref()).map_or(Ok(()), |(ty, payload)| self.value(place.payload(info), ty, payload))
            }
            _ => bail!("an argument does not have the type of its parameter"),
        }
    }

    fn number(&mut self, place: Place, size: u32, bits: u64) -> Result<()> {
        match place {
            Place::Slot(at) => self.slots.get_mut(at).map(|slot| *slot = bits).ok_or_else(outside),
            Place::Address(at) => self.copy(at, bits.to_le_bytes().get(..size as usize).ok_or_else(outside)?),
        }
    }

    fn copy(&mut self, address: usize, bytes: &[u8]) -> Result<()> {
        let room = self.cx.as_slice_mut().get_mut(address..).and_then(|rest| rest.get_mut(..bytes.len()));
        room.map(|room| room.copy_from_slice(bytes)).ok_or_else(outside)
    }

    /// Wasmtime checks that the guest's answer is aligned, and within its memory.
    fn allocate(&mut self, item: &CanonicalAbiInfo, length: usize) -> Result<usize> {
        self.cx.realloc(0, 0, item.align32, length.saturating_mul(item.size32 as usize))
    }

    /// Puts a list at this place, and returns the address for its items.
    fn list(&mut self, place: Place, item: &CanonicalAbiInfo, length: usize) -> Result<usize> {
        let address = self.allocate(item, length)?;
        self.pair(place, [address as u64, length as u64]).map(|()| address)
    }

    fn pair(&mut self, place: Place, numbers: [u64; 2]) -> Result<()> {
        place.pair().into_iter().zip(numbers).try_for_each(|(place, number)| self.number(place, 4, number))
    }

    /// Wasmtime converts it to the guest's encoding.
    fn text(&mut self, place: Place, text: &str) -> Result<()> {
        let mut pair = MaybeUninit::new([ValRaw::u64(0); 2]);
        text.linear_lower_to_flat(self.cx, InterfaceType::String, &mut pair)?;
        // SAFETY: It was initialised from the start, and wasmtime has only written two numbers into it.
        self.pair(place, unsafe { pair.assume_init() }.map(|number| number.get_u32().into()))
    }
}

fn outside() -> wasmtime::Error {
    format_err!("an argument does not fit its place")
}
