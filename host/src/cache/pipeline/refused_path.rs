//! Finds the field at which a serializer has refused a value.
//!
//! The text of a refusal can quote the value, so it is not for every log. A part of it that is a path in the value is harmless.

use bellwether_cbor::is_field_name;
use ciborium::Value;

/// The first quoted text of the `reason` that is the path of a field in the value, in the form `.items[0].note`.
pub(super) fn refused_path(reason: &str, value: &[u8]) -> Option<String> {
    let value: Value = ciborium::from_reader(value).ok()?;
    let quoted = ['`', '"', '\''].into_iter().flat_map(|quote| reason.split(quote).skip(1).step_by(2));
    let mut paths = quoted.map(|text| if text.starts_with(['.', '[']) { text.to_owned() } else { format!(".{text}") });
    paths.find(|path| find(&value, path).is_some())
}

fn find<'a>(mut value: &'a Value, mut path: &str) -> Option<&'a Value> {
    while !path.is_empty() {
        while let Value::Tag(_, inner) = value {
            value = inner;
        }
        if let Some(rest) = path.strip_prefix('[') {
            let (index, rest) = rest.split_once(']')?;
            (value, path) = (value.as_array()?.get(index.parse::<usize>().ok()?)?, rest);
        } else {
            let rest = path.strip_prefix('.')?;
            let (name, rest) = rest.split_at_checked(rest.find(['.', '[']).unwrap_or(rest.len()))?;
            let (_, field) =
                value.as_map()?.iter().find(|(key, _)| key.as_text() == Some(name)).filter(|_| is_field_name(name))?;
            (value, path) = (field, rest);
        }
    }
    Some(value)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use super::*;

    #[test]
    fn refused_path_is_a_quoted_path_of_the_value_and_never_data() {
        let value = crate::cbor::from_json(br#"{"card": "secret", "lines": [{"note": 1}], "by": {"ann@shop": 1}}"#).unwrap();
        for (reason, path) in [
            ("the field `lines[0].note` is not in Line", Some(".lines[0].note")),
            ("`secret` is too long for `.card`", Some(".card")),
            ("unknown field 'card'", Some(".card")),
            ("the card \"secret\" is invalid", None),
            ("`by.ann@shop`, `lines[1]`, `lines[`, `.`, ``, `", None),
        ] {
            assert_eq!(refused_path(reason, &value).as_deref(), path, "{reason}");
        }
    }
}
