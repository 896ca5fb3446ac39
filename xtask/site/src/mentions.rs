//! Errors, help texts, alerts and comments name pages of the manual by their paths. This turns them into links that can be checked.

use std::fmt::Write as _;

use crate::book::place_of;

/// The tests of the checkers of links name pages that do not exist.
const LEFT_OUT: [&str; 2] = ["xtask/site/src/", "tests/docs/src/links.rs"];

/// A page of HTML with a link from the site's root for each page that this file names. `None` if it names none.
pub(crate) fn page(path: &str, text: &str) -> Option<String> {
    if LEFT_OUT.iter().any(|start| path.starts_with(start)) {
        return None;
    }
    let mut html = String::new();
    for word in text.split(|letter: char| !letter.is_ascii_alphanumeric() && !"/.#-_".contains(letter)) {
        let word = word.trim_start_matches(['.', '/']).trim_end_matches('.');
        let (page, anchor) = word.split_at(word.find('#').unwrap_or(word.len()));
        if let Some(name) = place_of(page).strip_suffix(".md").filter(|name| name.starts_with("docs/")) {
            writeln!(html, r#"<a href="/{name}.html{anchor}"></a>"#).ok()?;
        }
    }
    Some(html).filter(|html| !html.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mentions_are_found_in_sentences_and_strings() {
        let text =
            r#"bail!("see docs/locks.md#quorum-locks."); // `../../docs/README.md`, tests/docs/a.md, https://x.org/docs/b.md"#;
        let expected = "<a href=\"/docs/locks.html#quorum-locks\"></a>\n<a href=\"/docs/index.html\"></a>\n";
        assert_eq!(page("cli/src/a.rs", text).as_deref(), Some(expected));
        assert_eq!(page("cli/src/a.rs", "docs/ and a.md"), None);
    }
}
