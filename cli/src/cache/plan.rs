//! How `bellwether cache rewrite` shows its plan.

use bellwether::cache::{RewriteAction, RewriteGroup, StoredFormat};
use serde_json::{Value, json};

use super::formats;
use crate::failure::Failure;
use crate::output;

/// Prints a row for each group.
pub(super) fn print(plan: &[RewriteGroup]) -> Result<(), Failure> {
    let titles = ["PREFIX", "TENANT", "CACHE", "ENTRIES", "FROM", "TO", "ACTION", "FIRST DIFFERENCE"].map(str::to_owned);
    output::table(&std::iter::once(titles).chain(plan.iter().map(row)).collect::<Vec<_>>())
}

/// What the new serializer makes of the first entry, unless that is the same value.
pub(super) fn first_difference(group: &RewriteGroup) -> Option<String> {
    let refused = || group.refused_path.as_ref().map(|path| format!("`{path}` is refused"));
    group.difference.as_ref().map(ToString::to_string).or_else(refused)
}

fn row(group: &RewriteGroup) -> [String; 8] {
    let cells = [
        group.prefix.clone(),
        group.tenants.join(",") + if group.has_known_owner { "" } else { "?" },
        group.cache.clone(),
        group.entries.to_string(),
        format_text(&group.from),
        group.to.as_ref().map_or_default(format_text),
        action(group.action).to_owned(),
        first_difference(group).unwrap_or_default(),
    ];
    cells.map(|cell| if cell.is_empty() { "-".to_owned() } else { cell })
}

fn format_text(format: &StoredFormat) -> String {
    if format.serializer.is_none() {
        return "(no envelope)".to_owned();
    }
    let [serializer, compressor] = formats::stages(format);
    format!("{},{serializer},{compressor}", formats::key_id(format))
}

fn action(action: RewriteAction) -> &'static str {
    match action {
        RewriteAction::Rewrite => "rewrite",
        RewriteAction::KeyOnly => "key-only",
        RewriteAction::Skip => "skip",
        _ => "leave",
    }
}

pub(super) fn object(group: &RewriteGroup, advice: Option<&str>) -> Value {
    let format = |format: &StoredFormat| {
        let mut object = json!({});
        formats::add_key_and_stages(&mut object, format);
        object
    };
    let difference = group.difference.as_ref().map(|it| json!({ "kind": it.kind.to_string(), "path": it.path }));
    let refusal = || group.refused_path.as_ref().map(|path| json!({ "kind": "refused", "path": path }));
    json!({
        "prefix": group.prefix,
        "cache": group.cache,
        "tenants": group.tenants,
        "known_owner": group.has_known_owner,
        "entries": group.entries,
        "first_key": group.first_key,
        "from": format(&group.from),
        "to": group.to.as_ref().map(format),
        "action": action(group.action),
        "difference": difference.or_else(refusal),
        "error": advice,
    })
}
