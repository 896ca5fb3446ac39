//! The words for refusals and waits.

use bellwether::error::{Denied, Right};
use bellwether::guest::observer::Awaited;

pub(super) const HIDDEN_LINE: &str = "; its interpreter hides the line: print how far it gets, or run the code in its unit tests";

/// Names the setting that would allow a call. `table` has the guest's settings.
pub(super) fn refusal(denied: &Denied, table: &str) -> Option<String> {
    match denied {
        Denied::NotGranted { right, what, .. } => {
            let remedy = match right {
                Right::Lock => "add it to `locks`",
                Right::LockClass => "add it to `lock_classes`",
                Right::Cache => "add it to `caches`",
                Right::Lease => "raise `max_lease`",
                _ => return None,
            };
            Some(format!("{what} was refused: to allow it, {remedy} under {table} in the configuration"))
        }
        // No setting lets a guest choose its keys.
        Denied::Pinned { part, .. } if *part != "encryption" => Some(format!(
            "the guest's own choice of {part} was refused: to allow it, change `pin` under [cache] or [caches.NAME] in the configuration"
        )),
        _ => None,
    }
}

/// The header of a guest's table, as TOML writes it.
pub(super) fn table_of(guest: &str) -> String {
    let is_bare = guest.chars().all(|letter| letter.is_ascii_alphanumeric() || "-_".contains(letter));
    if is_bare { format!("[guests.{guest}]") } else { format!("[guests.{}]", toml::Value::from(guest)) }
}

/// Continues "the guest was".
pub(super) fn wait(awaited: &Awaited) -> String {
    match awaited {
        Awaited::Lock { names, held: None } => format!("waiting for the lock {}", list(names)),
        Awaited::Lock { names, held: Some(held) } => {
            let which = if names.len() == 1 { "which it holds".to_owned() } else { format!("of which it holds {held:?}") };
            format!("waiting for the lock {}, {which} itself: use the guard that it has, or release that first", list(names))
        }
        Awaited::Entries { cache, keys } => format!("waiting for an entry of the cache {cache:?}: {}", list(keys)),
    }
}

fn list(names: &[String]) -> String {
    const SHOWN: usize = 5;
    let shown: Vec<_> = names.iter().take(SHOWN).map(|name| format!("{name:?}")).collect();
    match names.len().saturating_sub(SHOWN) {
        0 => shown.join(", "),
        more => format!("{} and {more} more", shown.join(", ")),
    }
}
