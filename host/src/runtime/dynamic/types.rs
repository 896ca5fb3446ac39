//! The types of WIT that JSON can express.

use wasmtime::component::Type;

/// The type of an argument or a result.
#[derive(Debug, PartialEq)]
pub(super) enum ValueType {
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
    Record(Vec<String>, Vec<Self>),
    Variant(Vec<String>, Vec<Option<Self>>),
    Enum(Vec<String>),
    Flags(Vec<String>),
    Option(Box<Self>),
    /// The payloads of `ok` and `err`.
    Result(Box<[Option<Self>; 2]>),
}

impl ValueType {
    /// Whether its dynamic values can be many times as large as those of the guest.
    pub(super) fn has_list(&self) -> bool {
        match self {
            Self::Bytes | Self::List(_) => true,
            Self::Tuple(types) | Self::Record(_, types) => types.iter().any(Self::has_list),
            Self::Variant(_, payloads) => payloads.iter().flatten().any(Self::has_list),
            Self::Result(payloads) => payloads.iter().flatten().any(Self::has_list),
            Self::Option(inner) => inner.has_list(),
            _ => false,
        }
    }
}

/// Copies the types of one build. A small component can use one type many times in the next, so the copies have a limit.
pub(super) struct TypeCopier {
    bytes_left: usize,
}

impl TypeCopier {
    pub(super) fn new() -> Self {
        Self { bytes_left: 8 << 20 }
    }

    /// `None` for a type with resources, streams or the like, and beyond the limit.
    pub(super) fn copy(&mut self, ty: &Type) -> Option<ValueType> {
        self.bytes_left = self.bytes_left.checked_sub(size_of::<ValueType>())?;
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

    pub(super) fn names<'a>(&mut self, names: impl Iterator<Item = &'a str>) -> Option<Vec<String>> {
        let copy = |name: &str| {
            self.bytes_left = self.bytes_left.checked_sub(size_of::<String>() + name.len())?;
            Some(name.to_owned())
        };
        names.map(copy).collect()
    }
}
