//! Which components can be stages, decided by the names of their exports and imports, before anything is compiled.

use super::{exports, sandbox};
use crate::component_info::{ComponentInfo, Language, is_stage};

/// Why a component cannot be a stage, and what to change.
pub(crate) fn refusal(info: &ComponentInfo) -> Option<String> {
    if let Some(why) = info.is_no_component() {
        return Some(why);
    }
    let ungranted: Vec<_> = info.needed_imports().filter(|name| !sandbox::has(name)).collect();
    if !ungranted.is_empty() {
        let text = sandbox::ungranted_imports(&ungranted);
        return Some(match info.language() {
            Some(Language::JavaScript) => format!("{text}. Build it with `jco componentize --disable all`"),
            _ => text,
        });
    }
    (!info.exports().any(is_stage)).then(exports::no_stage)
}
