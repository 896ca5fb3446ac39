//! Where the canonical ABI of the component model puts the parts of a value. Wasmtime supplies the sizes of all types.

use wasmtime::component::__internal::wasmtime_environ::component::{MAX_FLAT_PARAMS, VariantInfo};
use wasmtime::component::__internal::{CanonicalAbiInfo, ComponentTypes, InterfaceType};

use super::json_forms::{ERR, OK, SOME};

/// The most core values that a function takes. More are passed in memory.
pub(super) const SLOTS: usize = MAX_FLAT_PARAMS;

/// The start of a value.
#[derive(Clone, Copy)]
pub(super) enum Place {
    /// Among the core values of a call, of which each number takes one.
    Slot(usize),
    /// In the guest's memory.
    Address(usize),
}

impl Place {
    /// The place of the next field or item. This moves behind it.
    pub(super) fn next(&mut self, abi: &CanonicalAbiInfo) -> Self {
        let (start, end) = match *self {
            Self::Slot(at) => (*self, Self::Slot(at + abi.flat_count(SLOTS).unwrap_or(SLOTS))),
            Self::Address(at) => {
                let start = at.next_multiple_of(abi.align32 as usize);
                (Self::Address(start), Self::Address(start + abi.size32 as usize))
            }
        };
        *self = end;
        start
    }

    /// The places of the address and of the length, if this is a list or a string.
    pub(super) fn pair(mut self) -> [Self; 2] {
        [self.next(&CanonicalAbiInfo::SCALAR4), self]
    }

    /// The place of the payload, if this is a type with cases. The number of the case comes first.
    pub(super) fn payload(self, info: &VariantInfo) -> Self {
        match self {
            Self::Slot(at) => Self::Slot(at + 1),
            Self::Address(at) => Self::Address(at + info.payload_offset32 as usize),
        }
    }
}

/// The layout of a type with cases.
pub(super) fn cases(types: &ComponentTypes, ty: InterfaceType) -> Option<&VariantInfo> {
    match ty {
        InterfaceType::Variant(ty) => Some(&types[ty].info),
        InterfaceType::Enum(ty) => Some(&types[ty].info),
        InterfaceType::Option(ty) => Some(&types[ty].info),
        InterfaceType::Result(ty) => Some(&types[ty].info),
        _ => None,
    }
}

/// The name and the payload of the case with this number.
pub(super) fn case(types: &ComponentTypes, ty: InterfaceType, at: usize) -> Option<(&str, Option<InterfaceType>)> {
    match ty {
        InterfaceType::Variant(ty) => types[ty].cases.get_index(at).map(|(name, payload)| (name.as_str(), *payload)),
        InterfaceType::Enum(ty) => (at < types[ty].names.len()).then(|| (types[ty].names[at].as_str(), None)),
        InterfaceType::Option(ty) => [("none", None), (SOME, Some(types[ty].ty))].get(at).copied(),
        InterfaceType::Result(ty) => [(OK, types[ty].ok), (ERR, types[ty].err)].get(at).copied(),
        _ => None,
    }
}
