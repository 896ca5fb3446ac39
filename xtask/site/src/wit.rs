//! The reference of the WIT. Each interface has a page of its own, because the generator gives types of one name the same anchor.

use anyhow::{Context as _, Result};
use wit_bindgen_core::wit_parser::{InterfaceId, Resolve, Type, TypeDefKind};

use crate::book::wit_page;

/// The folders of the packages.
const PACKAGES: [&str; 2] = ["wit", "wit/sync"];

/// The name and the Markdown of each interface.
pub(crate) fn reference() -> Result<Vec<(String, String)>> {
    let mut pages = Vec::new();
    for folder in PACKAGES {
        let mut resolve = Resolve::default();
        let (package, _) = resolve.push_path(folder)?;
        for &interface in resolve.packages[package].interfaces.values() {
            let name = name_of(&resolve, interface)?;
            let page = describe(resolve.clone(), interface).with_context(|| format!("cannot describe {name}"))?;
            pages.push((name, page));
        }
    }
    pages.sort();
    Ok(pages)
}

/// The name without the version.
fn name_of(resolve: &Resolve, interface: InterfaceId) -> Result<String> {
    let id = resolve.id_of(interface).context("an interface has no name")?;
    Ok(id.split('@').next().unwrap_or(&id).to_owned())
}

/// The generator describes only worlds, so this makes one and keeps the part on the interface.
fn describe(mut resolve: Resolve, interface: InterfaceId) -> Result<String> {
    let id = resolve.id_of(interface).context("an interface has no name")?;
    let package = resolve.push_str("page.wit", &format!("package site:page; world page {{ import {id}; }}"))?;
    let (world, mut files) = (resolve.select_world(&[package], None)?, wit_bindgen_core::Files::default());
    wit_bindgen_markdown::Opts::default().build().generate(&mut resolve, world, &mut files)?;
    let whole = String::from_utf8(files.remove("page.md").context("the generator has written no Markdown")?)?;
    let (_, part) = whole.split_once(&format!("Import interface {id}\n")).context("the generator has left it out")?;

    let mut page = format!("# `{id}`\n{part}");
    // A type from another interface, and a name for bytes, would be shown as a link to itself.
    for (name, &used) in &resolve.interfaces[interface].types {
        let anchor = name.replace('-', "_");
        let meaning = if let Some(owner) = resolve.type_interface_dep(used) {
            let owner = name_of(&resolve, owner)?;
            format!("It comes from [`{owner}`]({}#{anchor}).", wit_page(&owner))
        } else if resolve.types[used].kind == TypeDefKind::List(Type::U8) {
            "`list<u8>`".to_owned()
        } else {
            continue;
        };
        page = page.replace(&format!("\n[`{name}`](#{anchor})\n"), &format!("\n{meaning}\n"));
    }
    for (name, _) in resolve.interfaces[interface].functions.iter().filter(|(_, function)| function.kind.is_async()) {
        page = page.replace(&format!("`{name}: func`"), &format!("`{name}: async func`"));
    }
    Ok(page.lines().map(tidy).collect())
}

/// Repairs what mdBook would read in another way than the generator means it.
fn tidy(line: &str) -> String {
    if let Some((indent, comment)) = line.split_once("<p>") {
        // The comment would count as HTML, and its Markdown would stay as it is.
        format!("\n{indent}{comment}\n")
    } else if let Some((anchor, title)) = line.strip_prefix("#### ").and_then(|rest| rest.split_once("</a>")) {
        // The sidebar would have an empty entry.
        format!("\n{anchor}</a>\n\n### {title}\n")
    } else if let Some(title) = line.strip_prefix("### ") {
        format!("## {title}\n")
    } else if let Some(title) = line.strip_prefix("##### ") {
        format!("**{title}**\n")
    } else if line == "----" {
        // It would turn the line above into a heading.
        "\n".to_owned()
    } else {
        format!("{line}\n")
    }
}
