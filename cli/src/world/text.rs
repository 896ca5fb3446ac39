//! Types and functions as WIT writes them, and examples of their values as WAVE writes them.

use std::cell::Cell;

use wit_bindgen_core::wit_parser::{Handle, Type, TypeDefKind};

use super::{Function, World};

/// The words of WAVE. A case with such a name needs a `%` before it.
const KEYWORDS: [&str; 8] = ["true", "false", "some", "none", "ok", "err", "inf", "nan"];

/// The most values in an example.
const MAX_EXAMPLE: usize = 1_000;

impl Function<'_> {
    /// `sell: func(show: string) -> u32`
    pub(crate) fn signature(&self) -> String {
        let Self { world, wit, .. } = self;
        let params = list(wit.params.iter().map(|param| format!("{}: {}", param.name, world.type_name(param.ty))));
        let result = wit.result.map_or_default(|ty| format!(" -> {}", world.type_name(ty)));
        format!("{}: {}func({params}){result}", self.name(), if wit.kind.is_async() { "async " } else { "" })
    }

    /// The signature, and below it the records, variants, enums and flags that it names.
    pub(crate) fn description(&self) -> Vec<String> {
        let definitions = self.types().into_iter().filter_map(|ty| self.world.type_definition(ty));
        [self.signature()].into_iter().chain(definitions.map(|text| format!("  {text}"))).collect()
    }

    /// `sell("text")`
    pub(crate) fn example(&self) -> String {
        format!("{}({})", self.name(), list(self.wit.params.iter().map(|param| self.world.example(param.ty))))
    }
}

impl World {
    /// How a signature names a type. An alias is replaced by what it stands for.
    pub(crate) fn type_name(&self, ty: Type) -> String {
        let id = match self.dealias(ty) {
            Type::Id(id) => id,
            Type::ErrorContext => return "error-context".to_owned(),
            simple => return format!("{simple:?}").to_lowercase(),
        };
        let definition = &self.resolve.types[id];
        let parts = || list(self.parts(ty).into_iter().map(|part| self.type_name(part)));
        match &definition.kind {
            TypeDefKind::Handle(Handle::Own(resource)) => self.type_name(Type::Id(*resource)),
            TypeDefKind::Handle(Handle::Borrow(resource)) => format!("borrow<{}>", self.type_name(Type::Id(*resource))),
            TypeDefKind::Result(result) if result.ok.is_none() && result.err.is_some() => format!("result<_, {}>", parts()),
            TypeDefKind::FixedLengthList(_, length) => format!("list<{}, {length}>", parts()),
            TypeDefKind::Record(_)
            | TypeDefKind::Variant(_)
            | TypeDefKind::Enum(_)
            | TypeDefKind::Flags(_)
            | TypeDefKind::Resource => definition.name.as_deref().unwrap_or(definition.kind.as_str()).to_owned(),
            kind if self.parts(ty).is_empty() => kind.as_str().to_owned(),
            kind => format!("{}<{}>", kind.as_str(), parts()),
        }
    }

    /// `None` for a type that its name describes completely.
    fn type_definition(&self, ty: Type) -> Option<String> {
        let kind = self.kind(ty)?;
        let members = match kind {
            TypeDefKind::Record(record) => {
                list(record.fields.iter().map(|field| format!("{}: {}", field.name, self.type_name(field.ty))))
            }
            TypeDefKind::Variant(variant) => {
                list(variant.cases.iter().map(|case| with_payload(&case.name, case.ty.map(|ty| self.type_name(ty)))))
            }
            TypeDefKind::Enum(cases) => list(cases.cases.iter().map(|case| case.name.clone())),
            TypeDefKind::Flags(flags) => list(flags.flags.iter().map(|flag| flag.name.clone())),
            _ => return None,
        };
        Some(format!("{} {} {{ {members} }}", kind.as_str(), self.type_name(ty)))
    }

    /// A value without a resource. A very long one is shortened.
    pub(crate) fn example(&self, ty: Type) -> String {
        self.example_within(ty, &Cell::new(MAX_EXAMPLE))
    }

    fn example_within(&self, ty: Type, values: &Cell<usize>) -> String {
        if values.replace(values.get().saturating_sub(1)) == 0 {
            return "…".to_owned();
        }
        let example = |ty| self.example_within(ty, values);
        let label = |name: &str| if KEYWORDS.contains(&name) { format!("%{name}") } else { name.to_owned() };
        let is_text = |ty: Option<Type>| ty.and_then(|ty| self.needed_resource(ty)).is_none();
        let payload = |ty: Option<Type>| ty.map(example);
        let parts = || list(self.parts(ty).into_iter().map(example));
        match (self.dealias(ty), self.kind(ty)) {
            (Type::Bool, _) => "true".to_owned(),
            (Type::String, _) => "\"text\"".to_owned(),
            (Type::Char, _) => "'a'".to_owned(),
            (_, Some(TypeDefKind::Record(record))) => {
                format!("{{{}}}", list(record.fields.iter().map(|field| format!("{}: {}", field.name, example(field.ty)))))
            }
            (_, Some(TypeDefKind::Variant(variant))) => {
                let cases = variant.cases.iter().filter(|case| is_text(case.ty));
                list(cases.take(1).map(|case| with_payload(&label(&case.name), payload(case.ty))))
            }
            (_, Some(TypeDefKind::Enum(cases))) => list(cases.cases.iter().take(1).map(|case| label(&case.name))),
            (_, Some(TypeDefKind::Flags(flags))) => {
                format!("{{{}}}", list(flags.flags.iter().take(1).map(|flag| flag.name.clone())))
            }
            (_, Some(TypeDefKind::Tuple(_))) => format!("({})", parts()),
            (_, Some(TypeDefKind::List(item))) if !is_text(Some(*item)) => "[]".to_owned(),
            (_, Some(TypeDefKind::List(_))) => format!("[{}]", parts()),
            (_, Some(TypeDefKind::Option(_))) => "none".to_owned(),
            (_, Some(TypeDefKind::Result(result))) if !is_text(result.ok) => with_payload("err", payload(result.err)),
            (_, Some(TypeDefKind::Result(result))) => with_payload("ok", payload(result.ok)),
            _ => "1".to_owned(),
        }
    }
}

fn with_payload(case: &str, payload: Option<String>) -> String {
    payload.map_or_else(|| case.to_owned(), |payload| format!("{case}({payload})"))
}

fn list(items: impl Iterator<Item = String>) -> String {
    items.collect::<Vec<_>>().join(", ")
}
