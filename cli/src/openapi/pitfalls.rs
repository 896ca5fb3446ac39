//! What generators get wrong in a way that no document can prevent, because it follows from the names on the wire.

use std::collections::{HashMap, HashSet};

use wit_bindgen_core::wit_parser::{Type, TypeDefKind as Kind};

use super::schemas::is_option;
use crate::world::{Function, World};

/// The variables and methods of each class of openapi-python-client.
const OF_PYTHON: [&str; 8] =
    ["additional-keys", "additional-properties", "cast", "cls", "d", "field-dict", "from-dict", "to-dict"];

/// A sentence for each pitfall in the clients of these functions.
pub(crate) fn pitfalls(world: &World, functions: &[Function<'_>]) -> Vec<String> {
    let (mut notes, mut seen, mut constants, mut repeated) = (Vec::new(), HashSet::new(), HashSet::new(), None);
    for function in functions {
        let parameters: Vec<_> = function.wit.params.iter().map(|it| (it.name.as_str(), it.ty)).collect();
        notes.extend(of_fields(world, &parameters).map(|why| format!("in the function {}, {why}", function.name())));
        for ty in function.types().into_iter().filter(|ty| seen.insert(*ty)) {
            let mut check = |fields: &[_]| {
                notes.extend(of_fields(world, fields).map(|why| format!("in the type `{}`, {why}", world.type_name(ty))));
            };
            let cases: Vec<_> = match world.kind(ty) {
                Some(Kind::Record(record)) => {
                    check(&record.fields.iter().map(|it| (it.name.as_str(), it.ty)).collect::<Vec<_>>());
                    continue;
                }
                Some(Kind::Enum(cases)) => cases.cases.iter().map(|it| &it.name).collect(),
                Some(Kind::Flags(flags)) => flags.flags.iter().map(|it| &it.name).collect(),
                Some(Kind::Variant(variant)) => {
                    variant.cases.iter().filter_map(|it| Some([(it.name.as_str(), it.ty?)])).for_each(|field| check(&field));
                    variant.cases.iter().filter(|it| it.ty.is_none()).map(|it| &it.name).collect()
                }
                _ => continue,
            };
            for case in cases.into_iter().filter(|case| !constants.insert(case.to_uppercase())) {
                repeated.get_or_insert((ty, case));
            }
        }
    }
    notes.extend(repeated.map(|(ty, case)| {
        let ty = world.type_name(ty);
        format!(
            "the type `{ty}` and another both have the case `{case}`: generate a client for Go with `-p enumClassPrefix=true`"
        )
    }));
    notes
}

fn of_fields(world: &World, fields: &[(&str, Type)]) -> impl Iterator<Item = String> + use<> {
    let types: HashMap<_, _> = fields.iter().copied().collect();
    let (mut notes, mut options) = (Vec::new(), HashMap::new());
    for &(name, ty) in fields {
        // The dictionary `d` is needed only for a further field.
        let is_taken = OF_PYTHON.contains(&name) && (name != "d" || fields.len() > 1);
        // The loop over a list `line` has the variables `line_item` and `line_item_data`.
        let list = ["-item", "-item-data"].into_iter().find_map(|end| types.get(name.strip_suffix(end)?));
        if is_taken || list.is_some_and(|ty| is_list(world, *ty)) {
            notes.push(format!("a client of openapi-python-client has its own use for the name `{name}`: rename it"));
        }
        let is_field = |other: Option<&str>| other.is_some_and(|other| types.contains_key(other));
        let tested = name.strip_prefix("has-").and_then(|other| types.get(other));
        if name == "to-map"
            || [name.strip_prefix("get-"), name.strip_prefix("set-"), name.strip_suffix("-ok")].into_iter().any(is_field)
            || tested.is_some_and(|ty| is_option(world, *ty))
        {
            notes.push(format!("a client in Go has its own use for the name `{name}`, and does not compile: rename it"));
        }
        // The server refuses arguments of different types if they are swapped.
        if let Some(Kind::Option(inner)) = world.kind(ty) {
            options.entry(world.dealias(*inner)).or_insert(name);
        } else if let Some(option) = options.remove(&world.dealias(ty)) {
            notes.push(format!(
                "a client of openapi-python-client takes `{name}` before the option `{option}`: pass both by name"
            ));
        }
    }
    notes.into_iter()
}

fn is_list(world: &World, ty: Type) -> bool {
    match world.kind(ty) {
        Some(Kind::Option(inner)) => is_list(world, *inner),
        kind => matches!(kind, Some(Kind::List(_) | Kind::Tuple(_) | Kind::Flags(_))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn field_that_a_client_in_python_overwrites_gets_a_warning() {
        for (fields, count) in
            [("line-item: u8, line: list<u32>", 1), ("line-item: u8, line: u32", 0), ("additional-properties: u8", 1)]
        {
            let world =
                World::of_text(&format!("package a:b; world c {{ record order {{ {fields} }} export place: func(it: order); }}"));
            assert_eq!(pitfalls(&world, &world.functions(world.exports())).len(), count, "{fields}");
        }
    }
}
