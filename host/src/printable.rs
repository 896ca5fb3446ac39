//! Makes the texts of users, guests and clients safe for a terminal, a log and a shell.

use std::borrow::Cow;
use std::fmt::Write as _;

use unicode_properties::{GeneralCategoryGroup, UnicodeGeneralCategory as _};

/// The most characters of a guest's text in an error.
pub const MAX_TEXT: usize = 2_000;

/// Whether a character acts on a terminal, or cannot be seen.
#[must_use]
pub fn is_hidden(character: char) -> bool {
    if character.is_ascii() {
        return character.is_ascii_control();
    }
    matches!(character.general_category_group(), GeneralCategoryGroup::Other | GeneralCategoryGroup::Separator)
}

/// Letters and marks that show nothing: fillers, selectors of variations, and the empty pattern of Braille.
fn is_blank(character: char) -> bool {
    matches!(character, '\u{115f}' | '\u{1160}' | '\u{17b4}' | '\u{17b5}' | '\u{180b}'..='\u{180f}' | '\u{2800}' | '\u{3164}')
        || matches!(character, '\u{fe00}'..='\u{fe0f}' | '\u{ffa0}' | '\u{e0100}'..='\u{e01ef}')
}

/// A text for one line: its hidden characters are escaped.
#[must_use]
pub fn line(text: &str) -> Cow<'_, str> {
    escaped(text, is_hidden)
}

/// The same with its line breaks and tabs.
#[must_use]
pub fn lines(text: &str) -> Cow<'_, str> {
    escaped(text, |character| !matches!(character, '\n' | '\t') && is_hidden(character))
}

/// One line of at most `max` of the text's characters. The middle is left out, because an error often ends with its cause.
#[must_use]
pub fn short_line(text: &str, max: usize) -> String {
    let mut places = text.char_indices();
    match (places.nth(max.div_ceil(2)), places.nth_back((max / 2).saturating_sub(1))) {
        (Some((end, _)), Some((start, _))) => format!("{}…{}", line(&text[..end]), line(&text[start..])),
        _ => line(text).into_owned(),
    }
}

/// A name as it is, or in quotes if it could be taken for another. No two names have the same result.
#[must_use]
pub fn name(text: &str) -> Cow<'_, str> {
    // A letter with a separate accent looks like the one that includes it.
    let is_unclear = |character| is_hidden(character) || is_blank(character) || ('\u{300}'..='\u{36f}').contains(&character);
    if !text.starts_with(['"', ' ']) && !text.ends_with(' ') && !text.contains(is_unclear) {
        return text.into();
    }
    format!("\"{}\"", escaped(text, |character| matches!(character, '"' | '\\') || is_unclear(character))).into()
}

/// The same JSON with its hidden characters escaped. They can only be inside its strings.
#[must_use]
pub fn json(text: String) -> String {
    let is_raw = |character| character >= '\x7f' && is_hidden(character);
    if !text.contains(is_raw) {
        return text;
    }
    text.chars().fold(String::new(), |mut shown, character| {
        if is_raw(character) {
            character.encode_utf16(&mut [0; 2]).iter().for_each(|unit| _ = write!(shown, "\\u{unit:04x}"));
        } else {
            shown.push(character);
        }
        shown
    })
}

/// A text as one word of a shell.
#[must_use]
pub fn shell_word(text: &str) -> Cow<'_, str> {
    let is_plain = |character: char| character.is_ascii_alphanumeric() || "_-./:@".contains(character);
    if !text.is_empty() && text.chars().all(is_plain) {
        return text.into();
    }
    format!("'{}'", line(text).replace('\'', r"'\''")).into()
}

/// A backtrace of wasmtime. The guest has chosen the names in it.
#[cfg(feature = "component")]
#[must_use]
pub fn backtrace(stack: &wasmtime::WasmBacktrace) -> String {
    let mut text = stack.to_string();
    for frame in stack.frames() {
        let functions = frame.symbols().iter().map(wasmtime::FrameSymbol::name).chain([frame.func_name()]).flatten();
        // Wasmtime prints the hash of each crate in a function of Rust, which hides the function's name.
        for function in functions.filter_map(|name| rustc_demangle::try_demangle(name).ok()) {
            text = text.replace(&function.to_string(), &format!("{function:#}"));
        }
        for name in [frame.module().name(), frame.func_name()].into_iter().flatten().filter(|name| name.contains('\n')) {
            text = text.replace(name, &line(name));
        }
    }
    text.split('\n').map(|frame| short_line(frame, MAX_TEXT)).collect::<Vec<_>>().join("\n")
}

fn escaped(text: &str, needs_escape: impl Fn(char) -> bool) -> Cow<'_, str> {
    if !text.contains(&needs_escape) {
        return text.into();
    }
    let mut shown = String::with_capacity(text.len());
    for character in text.chars() {
        if needs_escape(character) { shown.extend(character.escape_default()) } else { shown.push(character) }
    }
    shown.into()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const AWKWARD: &str = "[a\"\\\\n u{}1b\n\x1b\u{9b}\u{202e}\u{2028}\u{200b}\u{a0}\u{301}é\u{e0001}]{0,4}";

    #[test]
    fn name_shows_letters_and_marks_that_cannot_be_seen() {
        assert_eq!(name("x\u{fe0f}y\u{3164}"), r#""x\u{fe0f}y\u{3164}""#);
    }

    #[test]
    fn text_of_any_script_stays_as_it_is() {
        for text in ["größe", "किताब", "น้ำ", "価格 2", r"C:\a'b", "😀"] {
            assert_eq!((line(text), name(text)), (text.into(), text.into()));
        }
        assert_eq!(short_line("ä\u{202e}\nü", 3), r"ä\u{202e}…ü");
        assert_eq!([short_line("abcd", 4), short_line("abcde", 4)], ["abcd", "ab…de"]);
    }

    proptest! {
        #[test]
        fn names_never_print_alike(one in AWKWARD, other in AWKWARD) {
            prop_assert!(!name(&one).contains(is_hidden));
            prop_assert_eq!(name(&one) == name(&other), one == other);
            prop_assert_eq!(name(&name(&one)) == name(&one), name(&one) == one);
        }

        #[test]
        fn json_keeps_its_meaning(text in AWKWARD) {
            let shown = json(serde_json::to_string(&text)?);
            prop_assert!(!shown.contains(is_hidden));
            prop_assert_eq!(serde_json::from_str::<String>(&shown)?, text);
        }
    }
}
