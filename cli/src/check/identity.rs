//! The rules of identities: the same entry always has the same name, and different entries have different ones.

use std::collections::HashMap;

use bellwether::stage::Identity;
use ciborium::Value;

use super::report::Report;
use crate::value::{diagnostic, to_cbor};

/// Keys that names can confuse.
pub(super) const KEYS: [&str; 22] = [
    "", "a", "b", "A", "aa", "a:b", "a/b", "a b", "a%20b", "a-b", "a_b", "a.b", "ab", "é", "e\u{301}", "e", "{a}", "*", "a\n",
    " a", "0", "00",
];

pub(super) async fn check(stage: &dyn Identity, fresh: &dyn Identity, report: &mut Report) {
    let long = "long ".repeat(200);
    let contents = [None, Some(Value::Null), Some(Value::Integer(1.into())), Some(Value::Text("1".to_owned()))];
    let mut names: HashMap<String, String> = HashMap::new();
    for key in KEYS.into_iter().chain([long.as_str(), &format!("{long}.")]) {
        for content in &contents {
            let shown = content.as_ref().map_or_default(|content| format!(" with the content {}", diagnostic(content)));
            let input = format!("the key {key:?}{shown}");
            let cbor = content.as_ref().and_then(|content| to_cbor(content).ok());
            // A stage may refuse a key or a content.
            let Ok(name) = stage.generate("cache", key, cbor.as_deref()).await else { continue };
            report.tried += 1;
            for (again, what) in
                [(stage, "gives an entry another name the next time"), (fresh, "gives an entry another name after a restart")]
            {
                match again.generate("cache", key, cbor.as_deref()).await {
                    Ok(same) if same == name => {}
                    Ok(other) => report.problem(what, &input, format!("{name:?} and then {other:?}")),
                    Err(why) => report.problem("names an entry once and then fails", &input, why.to_string()),
                }
            }
            if let Some(other) = names.insert(name.clone(), input.clone()) {
                report.problem("gives two entries the same name", format!("{other}, and {input}"), format!("{name:?}"));
            }
        }
    }
    if names.is_empty() {
        report.problem("refuses every key", "the key \"a\"", "an error");
    }
}
