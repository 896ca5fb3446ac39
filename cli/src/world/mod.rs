//! A world of WIT: what a plugin exports, and what it imports from its platform.

use std::collections::HashSet;

use wit_bindgen_core::wit_parser::{self, IndexMap, Resolve, Type, TypeDefKind, WorldId, WorldItem, WorldKey};

pub(crate) use self::binary::decode;

mod binary;
mod limits;
mod text;

/// A world, with all the packages that it uses.
pub(crate) struct World {
    pub(crate) resolve: Resolve,
    pub(crate) id: WorldId,
}

/// A function that a world imports or exports.
#[derive(Clone, Copy)]
pub(crate) struct Function<'a> {
    pub(crate) world: &'a World,
    /// `None` for a function of the world itself.
    pub(crate) interface: Option<&'a WorldKey>,
    pub(crate) wit: &'a wit_parser::Function,
}

/// The imports or the exports of a world.
pub(crate) type Items = IndexMap<WorldKey, WorldItem>;

impl World {
    /// An error continues a sentence about the world or its component.
    pub(crate) fn new(resolve: Resolve, id: WorldId) -> Result<Self, String> {
        let world = Self { resolve, id };
        limits::check(&world).map(|()| world)
    }

    /// Its name with that of its package.
    pub(crate) fn name(&self) -> String {
        let world = &self.resolve.worlds[self.id];
        world.package.map_or_else(|| world.name.clone(), |package| self.resolve.id_of_name(package, &world.name))
    }

    pub(crate) fn imports(&self) -> &Items {
        &self.resolve.worlds[self.id].imports
    }

    pub(crate) fn exports(&self) -> &Items {
        &self.resolve.worlds[self.id].exports
    }

    /// The functions of these imports or exports.
    pub(crate) fn functions<'a>(&'a self, items: impl IntoIterator<Item = (&'a WorldKey, &'a WorldItem)>) -> Vec<Function<'a>> {
        let mut found = Vec::new();
        for (key, item) in items {
            match item {
                WorldItem::Function(wit) => found.push(Function { world: self, interface: None, wit }),
                WorldItem::Interface { id, .. } => {
                    let functions = self.resolve.interfaces[*id].functions.values();
                    found.extend(functions.map(|wit| Function { world: self, interface: Some(key), wit }));
                }
                WorldItem::Type { .. } => {}
            }
        }
        found
    }

    /// The names of the resources that an import or export defines. Those that it only uses are left out.
    pub(crate) fn resources(&self, item: &WorldItem) -> Vec<&str> {
        let types = match item {
            WorldItem::Interface { id, .. } => self.resolve.interfaces[*id].types.values().copied().collect(),
            WorldItem::Type { id, .. } => vec![*id],
            WorldItem::Function(_) => Vec::new(),
        };
        let types = types.into_iter().map(|id| &self.resolve.types[id]);
        types.filter(|ty| ty.kind == TypeDefKind::Resource).filter_map(|ty| ty.name.as_deref()).collect()
    }

    /// The exports that are worth showing to a user of the shell.
    pub(crate) fn callable(&self) -> Vec<Function<'_>> {
        let mut functions = self.functions(self.exports());
        functions.retain(|function| function.special_type().is_none() && function.wit.kind.resource().is_none());
        functions
    }

    /// The name of an interface, without its package.
    pub(crate) fn short_name<'a>(&'a self, key: &'a WorldKey) -> &'a str {
        match key {
            WorldKey::Name(name) => name,
            WorldKey::Interface(id) => self.resolve.interfaces[*id].name.as_deref().unwrap_or_default(),
        }
    }

    /// The type that an alias stands for.
    pub(crate) fn dealias(&self, mut ty: Type) -> Type {
        while let Some(TypeDefKind::Type(original)) = self.definition(ty) {
            ty = *original;
        }
        ty
    }

    /// What a type is made of. `None` for numbers, texts and the like.
    pub(crate) fn kind(&self, ty: Type) -> Option<&TypeDefKind> {
        self.definition(self.dealias(ty))
    }

    fn definition(&self, ty: Type) -> Option<&TypeDefKind> {
        if let Type::Id(id) = ty { Some(&self.resolve.types[id].kind) } else { None }
    }

    /// The types of the fields, cases or elements of a type.
    pub(crate) fn parts(&self, ty: Type) -> Vec<Type> {
        match self.kind(ty) {
            Some(TypeDefKind::Record(record)) => record.fields.iter().map(|field| field.ty).collect(),
            Some(TypeDefKind::Tuple(tuple)) => tuple.types.clone(),
            Some(TypeDefKind::Variant(variant)) => variant.cases.iter().filter_map(|case| case.ty).collect(),
            Some(TypeDefKind::Result(result)) => result.ok.into_iter().chain(result.err).collect(),
            Some(TypeDefKind::Option(part) | TypeDefKind::List(part) | TypeDefKind::FixedLengthList(part, _)) => vec![*part],
            Some(TypeDefKind::Map(key, value)) => vec![*key, *value],
            Some(TypeDefKind::Future(part) | TypeDefKind::Stream(part)) => part.iter().copied().collect(),
            _ => Vec::new(),
        }
    }

    /// Whether a value of this type is a resource, owned or borrowed.
    pub(crate) fn is_resource(&self, ty: Type) -> bool {
        matches!(self.kind(ty), Some(TypeDefKind::Handle(_) | TypeDefKind::Resource))
    }

    /// Whether a type, or one of its parts at any depth, passes the test.
    pub(crate) fn contains(&self, ty: Type, test: &impl Fn(Type) -> bool) -> bool {
        self.with_parts(vec![ty]).any(test)
    }

    /// These types with all their parts, each once, and without aliases.
    fn with_parts(&self, mut open: Vec<Type>) -> impl Iterator<Item = Type> {
        let mut found = HashSet::new();
        open.reverse();
        std::iter::from_fn(move || {
            let ty = std::iter::from_fn(|| open.pop()).map(|ty| self.dealias(ty)).find(|ty| found.insert(*ty))?;
            open.extend(self.parts(ty).into_iter().rev());
            Some(ty)
        })
    }

    /// A resource of this type, if each value has one. `none` and an empty list have none.
    fn needed_resource(&self, ty: Type) -> Option<Type> {
        let cases = match self.kind(ty)? {
            TypeDefKind::Record(_) | TypeDefKind::Tuple(_) => {
                return self.parts(ty).into_iter().find_map(|part| self.needed_resource(part));
            }
            TypeDefKind::Variant(variant) => variant.cases.iter().map(|case| case.ty).collect(),
            TypeDefKind::Result(result) => vec![result.ok, result.err],
            _ => return self.is_resource(ty).then_some(ty),
        };
        cases.into_iter().map(|case| self.needed_resource(case?)).reduce(Option::and)?
    }

    /// Whether a type is plain data, apart from its parts. WAVE can write such a value, and all languages have it.
    pub(crate) fn is_plain(&self, ty: Type) -> bool {
        use TypeDefKind as Kind;
        match self.kind(ty) {
            None => self.dealias(ty) != Type::ErrorContext,
            Some(kind) => matches!(
                kind,
                Kind::Record(_)
                    | Kind::Tuple(_)
                    | Kind::Variant(_)
                    | Kind::Enum(_)
                    | Kind::Flags(_)
                    | Kind::Option(_)
                    | Kind::Result(_)
                    | Kind::List(_)
            ),
        }
    }
}

impl Function<'_> {
    /// The name by which people call it: `sell`, or `pricing.quote` for a function of an interface.
    pub(crate) fn name(&self) -> String {
        let own = &self.wit.name;
        self.interface.map_or_else(|| own.clone(), |key| format!("{}.{own}", self.world.short_name(key)))
    }

    /// The name of its interface in a component, with package and version.
    pub(crate) fn interface_name(&self) -> Option<String> {
        self.interface.map(|key| self.world.resolve.name_world_key(key))
    }

    /// The name that no other function has, as wasmtime writes it: `my:shop/pricing.quote@1.0.0`.
    pub(crate) fn full_name(&self) -> String {
        let own = &self.wit.name;
        match self.interface_name() {
            None => own.clone(),
            Some(name) => match name.split_once('@') {
                Some((interface, version)) => format!("{interface}.{own}@{version}"),
                None => format!("{name}.{own}"),
            },
        }
    }

    /// The types of its parameters and its result with all their parts, each once.
    pub(crate) fn types(&self) -> Vec<Type> {
        self.world.with_parts(self.wit.parameter_and_result_types().collect()).collect()
    }

    /// The first of its types that is neither [plain](World::is_plain) nor a resource, such as a stream.
    pub(crate) fn unsupported_type(&self) -> Option<Type> {
        self.types().into_iter().find(|ty| !self.world.is_plain(*ty) && !self.world.is_resource(*ty))
    }

    /// The type because of which no call can be written as text: an unsupported one, or a resource that cannot be left out.
    pub(crate) fn special_type(&self) -> Option<Type> {
        self.unsupported_type().or_else(|| self.wit.parameter_and_result_types().find_map(|ty| self.world.needed_resource(ty)))
    }
}

#[cfg(test)]
impl World {
    /// The only world of this text.
    #[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    pub(crate) fn of_text(text: &str) -> Self {
        let mut resolve = Resolve::default();
        let package = resolve.push_source("test.wit", text).unwrap();
        let id = resolve.select_world(&[package], None).unwrap();
        Self::new(resolve, id).unwrap()
    }
}
