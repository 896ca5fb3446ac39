//! Gives common questions to the search, which then finds a section also by the questions that it answers.

use crate::{book, links};

/// The file whose list items are the questions. It is no page of the manual.
pub(crate) const FILE: &str = "xtask/site/questions.md";

/// A script with each question and the address of its answer.
pub(crate) fn script(text: &str) -> String {
    let questions = text.lines().filter(|line| line.starts_with("- ")).flat_map(|item| links::named(FILE, item)).map(
        |(question, path, anchor)| {
            [question.to_owned(), format!("{}.html{anchor}", book::place_of(&path).trim_end_matches(".md"))]
        },
    );
    // JavaScript reads Rust's arrays and escapes.
    format!("window.search.questions = {:?};\n", questions.collect::<Vec<_>>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn script_has_the_addresses_of_the_built_pages() {
        let text = "See [this](a.md).\n\n- [Is it \"fair\"?](../../docs/locks.md#order)\n- [Why?](../../README.md)\n\
            - [Where?](https://example.com)";
        let expected = r#"window.search.questions = [["Is it \"fair\"?", "docs/locks.html#order"], ["Why?", "index.html"]];"#;
        assert_eq!(script(text).trim_end(), expected);
    }
}
