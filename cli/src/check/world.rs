//! Compares a plugin with the world of its platform.

use std::collections::{BTreeMap, HashMap, HashSet};

use bellwether::Runtime;
use bellwether::runtime::{ComponentInfo, FetchedComponent, GuestPolicy, ReadingTrial};
use wit_bindgen_core::wit_parser::{WorldItem, WorldKey};

use super::report::Report;
use super::type_difference::{Fit, first_difference};
use crate::failure::{Failure, status};
use crate::settings::Settings;
use crate::world::{Function, Items, World};
use crate::{call, world_source};

/// Reports what the plugin lacks, and what it needs that the platform does not have. The plugin is compiled and linked, but not run.
pub(super) async fn check(
    settings: &Settings,
    platform: &World,
    component: &FetchedComponent,
    info: &ComponentInfo,
    fit: Fit,
    report: &mut Report,
) -> Result<(), Failure> {
    let plugin = world_source::of_component(component, &ReadingTrial::within(settings.limits_for_trials()));
    let plugin = plugin.map_err(|why| Failure::new(status::UNUSABLE, format!("the component {why}")))?;
    report.tried = platform.functions(platform.exports()).len();
    let needed: Vec<_> = info.platform_imports().collect();
    for Difference { what, in_world, in_plugin } in differences(platform, &plugin, &needed, fit) {
        report.difference(what, in_world, in_plugin);
    }
    if report.is_good() {
        let older = differences(platform, &plugin, &needed, Fit::Exact);
        report.remarks.extend(older.iter().map(|difference| ("older", format!("it {}", difference.what))));
        if !older.is_empty() {
            report.advise(
                "`serve` takes this build: it leaves out what the build lacks, and answers 501 for a missing function. A platform in \
                 Rust would refuse it, and so does --exact.",
            );
        }
        let runtime = settings.with_options(Runtime::builder()).compile_limits(settings.limits_for_trials()).build().await?;
        let tenant = runtime.unlisted_tenant("check", GuestPolicy::default())?;
        call::load(&runtime, &tenant, component.clone(), &plugin, &[]).await?;
    }
    Ok(())
}

/// Why `serve` refuses a plugin that has these imports of its platform. Each text continues after "it".
pub(crate) fn misfits(platform: &World, plugin: &World, needed: &[&str]) -> Vec<String> {
    let mut found: Vec<_> =
        differences(platform, plugin, needed, Fit::Grown).into_iter().map(|difference| difference.what).collect();
    let exported = by_name(plugin, plugin.exports());
    for name in platform.exports().keys().map(|key| platform.resolve.name_canonicalized_world_key(key)) {
        // Only the first was compared, and the linker could choose another.
        if exported.get(&name).is_some_and(|versions| versions.len() > 1) {
            found.push(format!("exports several versions of `{name}`"));
        }
    }
    found
}

/// A reason why the platform would refuse the plugin.
#[derive(Debug)]
struct Difference {
    /// What the plugin does wrong, after "it".
    what: String,
    in_world: String,
    in_plugin: String,
}

const NOTHING: &str = "nothing";

/// `needed` are the names of the plugin's imports that the runtime does not have.
fn differences(platform: &World, plugin: &World, needed: &[&str], fit: Fit) -> Vec<Difference> {
    let (mut found, exported, imported) = (Vec::new(), by_name(plugin, plugin.exports()), by_name(platform, platform.imports()));
    let has_function = |(key, item)| {
        let present = exported.get(&platform.resolve.name_canonicalized_world_key(key)).and_then(|versions| versions.first());
        let present: HashSet<_> = plugin.functions(present.copied()).iter().map(|it| &it.wit.name).collect();
        platform.functions([(key, item)]).iter().any(|it| present.contains(&it.wit.name))
    };
    // A build without any function of the world is for another world, and not for an earlier version.
    let may_lack = fit == Fit::Grown && platform.exports().iter().any(has_function);
    for (key, item) in platform.exports() {
        let gaps = gaps(platform, (key, item), plugin, &exported, false, fit);
        // An interface in another version was not added later.
        let is_wrong = |gap: &Gap| !(may_lack && gap.is_missing && gap.present == NOTHING);
        for Gap { name, wanted, present, is_missing, place } in gaps.into_iter().filter(is_wrong) {
            let what =
                if is_missing { format!("lacks the export `{name}`") } else { format!("exports `{name}` with another type") };
            found.push(Difference { what: what + &place, in_world: wanted, in_plugin: present });
        }
    }
    for (key, item) in plugin.imports().iter().filter(|(key, _)| needed.contains(&&*plugin.resolve.name_world_key(key))) {
        for Gap { name, wanted, present, is_missing, place } in gaps(plugin, (key, item), platform, &imported, true, fit) {
            let what =
                format!("imports `{name}`{}", if is_missing { ", which the world does not offer" } else { " with another type" });
            found.push(Difference { what: what + &place, in_world: present, in_plugin: wanted });
        }
    }
    found
}

/// Imports or exports by the name that compatible versions share.
type ByName<'a> = BTreeMap<String, Vec<(&'a WorldKey, &'a WorldItem)>>;

fn by_name<'a>(world: &World, items: &'a Items) -> ByName<'a> {
    items.iter().fold(ByName::new(), |mut all, item| {
        all.entry(world.resolve.name_canonicalized_world_key(item.0)).or_default().push(item);
        all
    })
}

/// Something that one side needs, and the other side does not have in that form.
struct Gap {
    name: String,
    wanted: String,
    present: String,
    is_missing: bool,
    /// Where two types first differ, in brackets. Empty for other gaps.
    place: String,
}

/// What `offered` lacks of one import or export. The linker of wasmtime has the same rules: versions have to be compatible, and types have to
/// have the same structure. It compares `async` only for imports.
fn gaps(
    needs: &World,
    (key, item): (&WorldKey, &WorldItem),
    offers: &World,
    offered: &ByName<'_>,
    is_import: bool,
    fit: Fit,
) -> Vec<Gap> {
    let name = needs.resolve.name_canonicalized_world_key(key);
    let counterpart = offered.get(&name).and_then(|versions| versions.first()).copied();
    let (wanted, present) = (needs.functions([(key, item)]), offers.functions(counterpart));
    let missing_resources: Vec<_> = {
        let offered = counterpart.map_or_default(|(_, item)| offers.resources(item));
        needs.resources(item).into_iter().filter(|name| is_import && !offered.contains(name)).collect()
    };
    if counterpart.is_none() && matches!(item, WorldItem::Interface { .. }) {
        // The linker does not ask for an import that has only plain types.
        if is_import && wanted.is_empty() && missing_resources.is_empty() {
            return Vec::new();
        }
        let similar =
            offered.values().flatten().map(|(other, _)| *other).find(|other| offers.short_name(other) == needs.short_name(key));
        let present = similar.map_or_else(|| NOTHING.to_owned(), |other| offers.resolve.name_world_key(other));
        let name = needs.resolve.name_world_key(key);
        let wanted = [name.clone()].into_iter().chain(wanted.iter().map(|function| format!("  {}", function.signature())));
        return vec![Gap {
            wanted: wanted.collect::<Vec<_>>().join("\n"),
            name,
            present,
            is_missing: true,
            place: String::new(),
        }];
    }
    let present: HashMap<_, _> = present.iter().map(|function| (&function.wit.name, function)).collect();
    let gap = |wanted: &Function<'_>| {
        let present = present.get(&wanted.wit.name).copied();
        // The world comes first, whichever side needs the function.
        let place =
            present.and_then(|it| if is_import { first_difference(it, wanted, fit) } else { first_difference(wanted, it, fit) });
        let has_kind = |present: Function<'_>| !is_import || wanted.wit.kind.is_async() == present.wit.kind.is_async();
        (place.is_some() || !present.copied().is_some_and(has_kind)).then(|| Gap {
            place: place.map_or_default(|place| format!(" ({place})")),
            name: wanted.name(),
            wanted: wanted.description().join("\n"),
            present: present.map_or_else(|| NOTHING.to_owned(), |present| present.description().join("\n")),
            is_missing: present.is_none(),
        })
    };
    let resource = |name: &str| Gap {
        name: name.to_owned(),
        wanted: format!("resource {name}"),
        present: NOTHING.to_owned(),
        is_missing: true,
        place: String::new(),
    };
    missing_resources.into_iter().map(resource).chain(wanted.iter().filter_map(gap)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const SHOP: &str = "package my:shop@1.2.0;
        interface pricing {
            record order { total: u32, kinds: list<kind> }
            enum kind { food, book }
            price: func(order: order) -> result<u32>;
        }
        world shop { import stock: func(article: string) -> u32; export sell: func(show: string); export pricing; }";

    /// What is wrong with a plugin whose world is the shop's with one change.
    fn after(from: &str, to: &str) -> Vec<String> {
        assert!(SHOP.contains(from), "{from}");
        let found =
            differences(&World::of_text(SHOP), &World::of_text(&SHOP.replace(from, to)), &["stock", "supply"], Fit::Exact);
        found.into_iter().map(|difference| difference.what).collect()
    }

    #[test]
    fn world_accepts_what_the_linker_accepts() {
        let changes = [
            ("@1.2.0", "@1.0.3"),
            ("order", "purchase"),
            ("show: string", "play: string"),
            ("import stock: func(article: string) -> u32;", ""),
            ("export pricing;", "export pricing; export more: func();"),
        ];
        for (from, to) in changes {
            assert_eq!(after(from, to), [""; 0], "{to}");
        }
    }

    #[test]
    fn world_can_gain_only_functions_and_what_is_optional() {
        let misfits = |from: &str, to: &str| {
            assert!(SHOP.contains(from), "{from}");
            misfits(&World::of_text(&SHOP.replace(from, to)), &World::of_text(SHOP), &["stock"])
        };
        for (from, to) in [
            ("{ total", "{ note: option<string>, total"),
            ("show: string", "seat: option<string>, show: string, row: option<u8>"),
            ("article: string", "article: string, shop: option<string>"),
            ("show: string)", "show: string) -> option<u8>"),
            ("price: func", "tax: func(); price: func"),
            ("export pricing;", "export pricing; export more: interface { refund: func(); } import weather: func();"),
        ] {
            assert_eq!(misfits(from, to), [""; 0], "{to}");
        }
        for (from, to, told) in [
            ("{ total", "{ tip: option<u8>, note: string, total", "has the field `note` only in the world"),
            ("total: u32, kinds: list<kind>", "kinds: list<kind>, tip: option<u8>, total: u32", "where the plugin has `total`"),
            ("total: u32", "total: option<u32>", "`order.total` is `option<u32>` in the world"),
            ("total: u32, ", "", "has the field `total` only in the plugin"),
            ("show: string", "show: string, seat: string", "the world has 2 parameters"),
            ("show: string", "play: string, seat: option<string>", "the world has 2 parameters"),
            ("food, book", "food, book, toy", "has the case `toy` only in the world"),
            ("show: string)", "show: string) -> u8", "only the world has a result"),
            ("show: string", "show: string, film: option<stream<u8>>", "the world has 2 parameters"),
            ("@1.2.0", "@2.0.0", "lacks the export `my:shop/pricing@2.0.0`"),
            ("export sell: func(show: string); export pricing;", "export other: func();", "lacks the export `other`"),
        ] {
            assert!(matches!(&misfits(from, to)[..], [only] if only.contains(told)), "{to}: {:?}", misfits(from, to));
        }
    }

    #[test]
    fn world_refuses_a_served_plugin_that_has_a_parameter_at_another_position() {
        let world = |parameters: &str| World::of_text(&SHOP.replace("show: string", parameters));
        let misfits = |parameters| misfits(&world("source: string, target: string"), &world(parameters), &["stock"]);
        assert_eq!(misfits("origin: string, target: string"), [""; 0]);
        for parameters in ["target: string, source: string", "target: string, other: string"] {
            assert!(matches!(&misfits(parameters)[..], [only] if only.contains("`target` has another position")), "{parameters}");
        }
    }

    #[test]
    fn world_tells_resources_of_two_interfaces_apart() {
        let world = |of: &str| {
            let interfaces = "package my:shop; interface cash { resource account; } interface card { resource account; }";
            World::of_text(&format!(
                "{interfaces} world shop {{ use {of}.{{account}}; export pay: func(account: borrow<account>); }}"
            ))
        };
        let found = |of| {
            differences(&world("cash"), &world(of), &["my:shop/cash", "my:shop/card", "account"], Fit::Exact)
                .into_iter()
                .map(|it| it.what)
        };
        assert_eq!(found("cash").count(), 0);
        let pay =
            "exports `pay` with another type (`account` is a resource of another interface or with another name in the plugin)";
        let expected = [pay, "imports `my:shop/card`, which the world does not offer"];
        assert_eq!(found("card").collect::<Vec<_>>(), expected);
    }

    #[test]
    fn world_names_each_difference() {
        let other_type = |place: &str| format!("exports `pricing.price` with another type ({place})");
        let changes = [
            ("export sell", "export sells", "lacks the export `sell`"),
            ("@1.2.0", "@2.0.0", "lacks the export `my:shop/pricing@1.2.0`"),
            ("price:", "cost:", "lacks the export `pricing.price`"),
            ("total: u32", "total: u64", &other_type("`order.total` is `u32` in the world, and `u64` in the plugin")),
            ("total:", "sum:", &other_type("`order` has the field `total` only in the world")),
            ("total: u32", "total: u32, tip: u8", &other_type("`order` has the field `tip` only in the plugin")),
            (
                "food, book",
                "book, food",
                &other_type("`order.kinds` has the case `food` in the world where the plugin has `book`"),
            ),
            (
                "result<u32>",
                "result<_, u32>",
                &other_type("the result is `result<u32>` in the world, and `result<_, u32>` in the plugin"),
            ),
            (
                "func(show: string)",
                "func() -> string",
                "exports `sell` with another type (the world has 1 parameter, and the plugin 0)",
            ),
            ("import stock", "import supply", "imports `supply`, which the world does not offer"),
            ("stock: func", "stock: async func", "imports `stock` with another type"),
            ("-> u32; export", "; export", "imports `stock` with another type (only the world has a result)"),
        ];
        for (from, to, what) in changes {
            assert_eq!(after(from, to), [what], "{to}");
        }
    }
}
