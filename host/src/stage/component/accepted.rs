//! Which components can be stages, decided by the names of their exports and imports, before anything is compiled.

use super::{exports, sandbox};
use crate::component_info::{ComponentInfo, Language, is_stage};

/// Why a component cannot be a stage, and what to change.
pub(crate) fn refusal(info: &ComponentInfo) -> Option<String> {
    if let Some(why) = info.is_no_component() {
        return Some(why);
    }
    let needs_host = info.all_imports().iter().filter(|import| import.content.as_ref().is_some_and(|content| content.needs_host));
    let ungranted: Vec<_> = needs_host.map(|import| import.name.as_str()).filter(|name| !sandbox::has(name)).collect();
    if !ungranted.is_empty() {
        let text = ungranted_imports(&ungranted);
        return Some(match info.language() {
            Some(Language::JavaScript) => format!("{text}. Build it with `jco componentize --disable all`"),
            _ => text,
        });
    }
    (!info.exports().any(is_stage)).then(exports::no_stage)
}

/// The text for imports that stages cannot have.
pub(super) fn ungranted_imports(names: &[impl AsRef<str>]) -> String {
    format!(
        "imports {}, which stages cannot import: a stage is pure, and can import only the WASI interfaces that the standard library of its \
         language needs",
        names.iter().map(AsRef::as_ref).collect::<Vec<_>>().join(", ")
    )
}
