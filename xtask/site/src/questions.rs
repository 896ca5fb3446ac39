//! Gives the questions of the FAQ to the search, which then finds a section also by the questions that it answers.

use crate::{book, links};

/// The page whose list items are the questions.
pub(crate) const FAQ: &str = "docs/faq.md";

/// A script with each question and the address of its answer.
pub(crate) fn script(faq: &str) -> String {
    let questions = faq.lines().filter(|line| line.starts_with("- ")).flat_map(|item| links::named(FAQ, item)).map(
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
        let faq =
            "See [this](a.md).\n\n- [Is it \"fair\"?](locks.md#order)\n- [Why?](../README.md)\n- [Where?](https://example.com)";
        let expected = r#"window.search.questions = [["Is it \"fair\"?", "docs/locks.html#order"], ["Why?", "index.html"]];"#;
        assert_eq!(script(faq).trim_end(), expected);
    }
}
