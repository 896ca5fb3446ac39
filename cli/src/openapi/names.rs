//! The names of schemas and operations, which generators turn into those of classes and functions.
//!
//! A generator that meets a name twice drops a class or writes code that does not compile. It also does so for a name of its own. So
//! the document names everything that becomes a class, and all names pass through here. People's code has these names, so a name
//! depends neither on the order of the world nor on a type with an unrelated name.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, HashMap, HashSet};
use std::ops::Index;

use heck::ToUpperCamelCase as _;
use wit_bindgen_core::wit_parser::{TypeId, TypeOwner, WorldItem};

use crate::world::World;

/// What generated code in Python, Go and Java declares or imports. The check `sidecar` finds the names that are missing here.
const OF_GENERATORS: &str = include_str!("names_of_generators.txt");

/// Ends a name that would otherwise be taken.
const OTHER: &str = "Model";

/// The most characters of a name, without [`OTHER`]. Generators name files after it.
const MAX_LENGTH: usize = 100;

/// Stands for a name until all names are chosen.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Name(usize);

/// Where a type without a name is used. A schema there is named after that place, such as `OrderStatus` for the field `status`.
#[derive(Clone)]
pub(super) struct Place {
    owner: Name,
    words: String,
}

impl Place {
    pub(super) fn of(owner: Name) -> Self {
        Self { owner, words: String::new() }
    }

    pub(super) fn then(&self, words: &str) -> Self {
        Self { owner: self.owner, words: joined(&self.words, &camel(words)) }
    }
}

enum Wish {
    /// The document's own schema, which always has this name.
    Fixed(&'static str),
    /// The name of an operation only begins those of its schemas.
    Operation(String),
    Type(TypeId),
    At(Place),
}

/// Collects what needs a name.
#[derive(Default)]
pub(super) struct Wishes(Vec<Wish>);

/// The chosen names.
pub(super) struct Names {
    names: Vec<String>,
    /// A sentence for each type and function that does not have its own name.
    pub(super) notes: Vec<String>,
}

/// A name that something asks for. The least one is served first, so the fields say what gives way to what.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Request {
    is_second_choice: bool,
    /// `ParseErr` stays with the function `parse` if the world gains a type `parse-err`.
    is_of_type: bool,
    /// `User` comes before `NewUser`, and a variant before its cases.
    length: usize,
    /// `DiscountGift` stays with the case `gift` if the world gains a type `discount-gift`.
    is_declared: bool,
    text: String,
    name: Name,
}

impl Wishes {
    /// The name has to be in [`OF_GENERATORS`], so that no type has it while the document does not need it.
    pub(super) fn fixed(&mut self, name: &'static str) -> Name {
        self.add(Wish::Fixed(name))
    }

    pub(super) fn of_operation(&mut self, function: &str) -> Name {
        self.add(Wish::Operation(function.to_owned()))
    }

    pub(super) fn of_type(&mut self, id: TypeId) -> Name {
        self.add(Wish::Type(id))
    }

    pub(super) fn at(&mut self, place: Place) -> Name {
        self.add(Wish::At(place))
    }

    fn add(&mut self, wish: Wish) -> Name {
        self.0.push(wish);
        Name(self.0.len() - 1)
    }

    pub(super) fn choose(&self, world: &World) -> Names {
        let mut chosen = Names { names: vec![String::new(); self.0.len()], notes: Vec::new() };
        let (mut operations, mut types, mut parts) = (Vec::new(), Vec::new(), vec![Vec::new(); self.0.len()]);
        for (name, wish) in self.0.iter().enumerate().map(|(at, wish)| (Name(at), wish)) {
            match wish {
                Wish::Fixed(text) => (*text).clone_into(&mut chosen.names[name.0]),
                Wish::Operation(function) => operations.push((function.as_str(), name)),
                Wish::Type(id) => types.push((*id, name)),
                Wish::At(place) => parts[place.owner.0].push((place.words.as_str(), name)),
            }
        }
        let request = |text: String, name, is_of_type, is_declared| {
            Reverse(Request { is_second_choice: false, is_of_type, length: text.len(), is_declared, text, name })
        };
        let of_parts = |owner: Name, text: &str, is_of_type| -> Vec<_> {
            parts[owner.0].iter().map(|(words, name)| request(joined(text, words), *name, is_of_type, false)).collect()
        };

        let mut classes = Namespace::default();
        classes
            .taken
            .extend(OF_GENERATORS.lines().filter(|line| !line.starts_with('#')).flat_map(str::split_whitespace).map(key));
        let mut requests = BinaryHeap::new();
        chosen.choose_operations(&mut operations);
        for (_, name) in operations {
            let text = camel(&chosen[name]);
            classes.taken.insert(key(&format!("Api{text}Request")));
            requests.extend(of_parts(name, &text, false));
        }
        requests.extend(distinct(world, &types).map(|(text, name)| request(text, name, true, true)));
        while let Some(Reverse(request)) = requests.pop() {
            let text = if request.is_second_choice {
                classes.take_numbered(&format!("{}{OTHER}", request.text), "", of_class)
            } else if classes.take(of_class(&request.text)) {
                request.text
            } else {
                requests.push(Reverse(Request { is_second_choice: true, ..request }));
                continue;
            };
            requests.extend(of_parts(request.name, &text, request.is_of_type));
            chosen.names[request.name.0] = text;
        }

        for (id, name) in types {
            let (own, text) = (world.resolve.types[id].name.as_deref().unwrap_or_default(), &chosen[name]);
            if camel(own) != *text {
                let note = format!("the type `{own}` is called {text}, because generated clients have another use for its name");
                chosen.notes.push(note);
            }
        }
        chosen
    }
}

impl Names {
    /// `pricing.quote` and `pricing-quote` are one name in every language.
    fn choose_operations(&mut self, operations: &mut [(&str, Name)]) {
        let of_method = |text: &str| ["", "execute", "withhttpinfo"].map(|end| key(text) + end);
        let (mut methods, mut others) = (Namespace::default(), Vec::new());
        operations.sort_unstable_by_key(|(function, _)| (function.len(), *function));
        for &(function, name) in &*operations {
            if methods.take(of_method(function)) {
                function.clone_into(&mut self.names[name.0]);
            } else {
                others.push((function, name));
            }
        }
        for (function, name) in others {
            let text = methods.take_numbered(function, "-", of_method);
            self.notes.push(format!(
                "the function {function} is called {text}, because generated clients have another use for its name"
            ));
            self.names[name.0] = text;
        }
    }
}

impl Index<Name> for Names {
    type Output = String;

    fn index(&self, name: Name) -> &String {
        &self.names[name.0]
    }
}

#[derive(Default)]
struct Namespace {
    /// In the form of [`key`].
    taken: HashSet<String>,
    /// The last number that each name has had.
    numbers: HashMap<String, usize>,
}

impl Namespace {
    /// Takes all of these, unless one is taken.
    fn take<const N: usize>(&mut self, keys: [String; N]) -> bool {
        let is_free = !keys.iter().any(|key| self.taken.contains(key));
        if is_free {
            self.taken.extend(keys);
        }
        is_free
    }

    /// Takes the name, with a number from 2 on if it needs one.
    fn take_numbered<const N: usize>(&mut self, name: &str, separator: &str, keys: impl Fn(&str) -> [String; N]) -> String {
        let mut text = name.to_owned();
        while !self.take(keys(&text)) {
            let number = self.numbers.entry(key(name)).or_insert(1);
            *number += 1;
            text = format!("{name}{separator}{number}");
        }
        text
    }
}

/// A class, and what a client in Go declares beside it.
fn of_class(name: &str) -> [String; 7] {
    let key = key(name);
    [
        ("", ""),
        ("new", ""),
        ("new", "withdefaults"),
        ("new", "fromvalue"),
        ("nullable", ""),
        ("newnullable", ""),
        ("allowed", "enumvalues"),
    ]
    .map(|(start, end)| format!("{start}{key}{end}"))
}

/// Generators split words in different ways, and some file systems ignore the case.
fn key(name: &str) -> String {
    name.chars().filter(char::is_ascii_alphanumeric).map(|letter| letter.to_ascii_lowercase()).collect()
}

fn camel(words: &str) -> String {
    words.chars().take(2 * MAX_LENGTH).collect::<String>().to_upper_camel_case().chars().take(MAX_LENGTH).collect()
}

fn joined(first: &str, second: &str) -> String {
    first.chars().chain(second.chars()).take(MAX_LENGTH).collect()
}

/// The shortest name of each type that no other type has. If the first type kept a name, moving an export would give it to another.
fn distinct(world: &World, types: &[(TypeId, Name)]) -> impl Iterator<Item = (String, Name)> {
    let choices: Vec<_> = types.iter().map(|(id, name)| (qualified(world, *id), *name)).collect();
    let mut uses = HashMap::<_, usize>::new();
    for choice in choices.iter().flat_map(|(choices, _)| choices.iter().map(|it| key(it)).enumerate()) {
        *uses.entry(choice).or_default() += 1;
    }
    choices.into_iter().map(move |(choices, name)| {
        let level = (0..choices.len()).find(|level| uses.get(&(*level, key(&choices[*level]))) == Some(&1));
        (choices[level.unwrap_or_default()].clone(), name)
    })
}

/// The name of a type: alone, with its interface, with its package too, and with the version too.
fn qualified(world: &World, id: TypeId) -> [String; 4] {
    let definition = &world.resolve.types[id];
    let own = definition.name.as_deref().unwrap_or_default();
    let TypeOwner::Interface(owner) = definition.owner else { return [own; 4].map(camel) };
    let interface = &world.resolve.interfaces[owner];
    let name = interface.name.as_deref().or_else(|| {
        let is_owner = |item: &WorldItem| matches!(item, WorldItem::Interface { id, .. } if *id == owner);
        world.exports().iter().chain(world.imports()).find(|(_, item)| is_owner(item)).map(|(key, _)| world.short_name(key))
    });
    let short = format!("{} {own}", name.unwrap_or_default());
    // The package of an inline interface is `root:component` in every build.
    let package = interface.package.filter(|_| interface.name.is_some()).map(|id| &world.resolve.packages[id].name);
    let long = package.map_or_else(|| short.clone(), |it| format!("{} {} {short}", it.namespace, it.name));
    let whole = package.and_then(|it| it.version.as_ref()).map_or_else(|| long.clone(), |version| format!("{long} v{version}"));
    [own, &short, &long, &whole].map(camel)
}
