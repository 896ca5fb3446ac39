//! The types of WIT that JSON can express.

use std::ops::Deref;

use wasmtime::component::Type;

use super::json_forms::Integer;

/// The most bytes of the types of one build.
pub(super) const MAX_BYTES: usize = 16 << 20;

/// The names of fields, cases or parameters, in their order. A type can have thousands, so they are not searched one by one.
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(unreachable_pub, reason = "a fuzz target has this file as a private module")]
pub struct Labels {
    names: Box<[String]>,
    /// Their places, in the order of the names.
    sorted: Box<[usize]>,
}

impl Labels {
    pub(super) fn position(&self, name: &str) -> Option<usize> {
        self.sorted.binary_search_by_key(&name, |at| &self.names[*at]).ok().map(|found| self.sorted[found])
    }
}

impl<S: Into<String>> FromIterator<S> for Labels {
    fn from_iter<I: IntoIterator<Item = S>>(names: I) -> Self {
        let names: Box<[String]> = names.into_iter().map(Into::into).collect();
        let mut sorted: Box<[usize]> = (0..names.len()).collect();
        sorted.sort_unstable_by_key(|at| &names[*at]);
        Self { names, sorted }
    }
}

impl Deref for Labels {
    type Target = [String];

    fn deref(&self) -> &[String] {
        &self.names
    }
}

/// The type of an argument or a result.
#[derive(Debug, PartialEq, Eq)]
#[allow(
    missing_docs,
    unreachable_pub,
    reason = "its cases have the names of WIT, and a fuzz target has this file as a private module"
)]
pub enum ValueType {
    Bool,
    S8,
    U8,
    S16,
    U16,
    S32,
    U32,
    S64,
    U64,
    F32,
    F64,
    Char,
    String,
    /// `list<u8>`.
    Bytes,
    List(Box<Self>),
    Tuple(Vec<Self>),
    Record(Labels, Vec<Self>),
    Variant(Labels, Vec<Option<Self>>),
    Enum(Labels),
    Flags(Labels),
    Option(Box<Self>),
    /// The payloads of `ok` and `err`.
    Result(Box<[Option<Self>; 2]>),
}

impl ValueType {
    /// The type of the part with this number: of a field, of the items, or of the payload of a case.
    pub(super) fn part(&self, at: usize) -> Option<&Self> {
        match self {
            Self::List(part) | Self::Option(part) => Some(part),
            Self::Tuple(parts) | Self::Record(_, parts) => parts.get(at),
            Self::Variant(_, payloads) => payloads.get(at)?.as_ref(),
            Self::Result(payloads) => payloads.get(at)?.as_ref(),
            _ => None,
        }
    }

    /// How many core values it has in the canonical ABI.
    pub(super) fn slots(&self) -> usize {
        let with_case = |payloads: &[Option<Self>]| 1 + payloads.iter().flatten().map(Self::slots).max().unwrap_or(0);
        match self {
            Self::String | Self::Bytes | Self::List(_) => 2,
            Self::Tuple(types) | Self::Record(_, types) => types.iter().map(Self::slots).sum(),
            Self::Variant(_, payloads) => with_case(payloads),
            Self::Result(payloads) => with_case(&**payloads),
            Self::Option(inner) => 1 + inner.slots(),
            _ => 1,
        }
    }

    pub(super) fn integer(&self) -> Option<Integer> {
        Some(match self {
            Self::S8 => Integer::S8,
            Self::U8 => Integer::U8,
            Self::S16 => Integer::S16,
            Self::U16 => Integer::U16,
            Self::S32 => Integer::S32,
            Self::U32 => Integer::U32,
            Self::S64 => Integer::S64,
            Self::U64 => Integer::U64,
            _ => return None,
        })
    }
}

/// Copies the types of one build. A small component can use one type many times in the next, so the copies have a limit.
pub(super) struct TypeCopier {
    /// `None` beyond the limit.
    bytes_left: Option<usize>,
}

impl TypeCopier {
    pub(super) fn new() -> Self {
        Self { bytes_left: Some(MAX_BYTES) }
    }

    pub(super) fn is_spent(&self) -> bool {
        self.bytes_left.is_none()
    }

    fn take(&mut self, bytes: usize) -> Option<()> {
        self.bytes_left = self.bytes_left?.checked_sub(bytes);
        self.bytes_left.map(drop)
    }

    /// `None` for a type with resources, streams or the like, and beyond the limit.
    pub(super) fn copy(&mut self, ty: &Type) -> Option<ValueType> {
        self.take(size_of::<ValueType>())?;
        Some(match ty {
            Type::Bool => ValueType::Bool,
            Type::S8 => ValueType::S8,
            Type::U8 => ValueType::U8,
            Type::S16 => ValueType::S16,
            Type::U16 => ValueType::U16,
            Type::S32 => ValueType::S32,
            Type::U32 => ValueType::U32,
            Type::S64 => ValueType::S64,
            Type::U64 => ValueType::U64,
            Type::Float32 => ValueType::F32,
            Type::Float64 => ValueType::F64,
            Type::Char => ValueType::Char,
            Type::String => ValueType::String,
            Type::List(list) if matches!(list.ty(), Type::U8) => ValueType::Bytes,
            Type::List(list) => ValueType::List(Box::new(self.copy(&list.ty())?)),
            Type::Tuple(tuple) => ValueType::Tuple(self.copy_all(tuple.types())?),
            Type::Record(record) => {
                ValueType::Record(self.names(record.fields().map(|it| it.name))?, self.copy_all(record.fields().map(|it| it.ty))?)
            }
            Type::Variant(variant) => {
                let payloads = variant.cases().map(|case| self.copy_payload(case.ty).ok()).collect::<Option<_>>()?;
                ValueType::Variant(self.names(variant.cases().map(|case| case.name))?, payloads)
            }
            Type::Enum(cases) => ValueType::Enum(self.names(cases.names())?),
            Type::Flags(flags) => ValueType::Flags(self.names(flags.names())?),
            Type::Option(option) => ValueType::Option(Box::new(self.copy(&option.ty())?)),
            Type::Result(result) => {
                ValueType::Result(Box::new([self.copy_payload(result.ok()).ok()?, self.copy_payload(result.err()).ok()?]))
            }
            _ => return None,
        })
    }

    pub(super) fn copy_all(&mut self, types: impl Iterator<Item = Type>) -> Option<Vec<ValueType>> {
        types.map(|ty| self.copy(&ty)).collect()
    }

    /// An error is a payload that cannot be copied.
    pub(super) fn copy_payload(&mut self, ty: Option<Type>) -> Result<Option<ValueType>, ()> {
        ty.map(|ty| self.copy(&ty).ok_or(())).transpose()
    }

    pub(super) fn names<'a>(&mut self, names: impl Iterator<Item = &'a str>) -> Option<Labels> {
        names.map(|name| self.take(size_of::<(String, usize)>() + name.len()).map(|()| name)).collect()
    }
}
