//! The schemas of numbers and bytes, in the forms that the library writes.

use bellwether::json_forms::{Integer, MAX_F32};
use serde_json::{Value, json};

/// Standard base64 with padding. V8 needs stack for each turn of a loop that has another loop in it, such as `{4}`.
const BASE64: &str = "^(?:[A-Za-z0-9+/][A-Za-z0-9+/][A-Za-z0-9+/][A-Za-z0-9+/])*(?:[A-Za-z0-9+/]{2}==|[A-Za-z0-9+/]{3}=)?$";

/// The schema of what [`Integer::written`] returns.
pub(super) fn integer_schema(ty: Integer) -> Value {
    let Integer { min, max } = ty;
    if !ty.is_string() {
        // Without a format, Go and Java take 32 bits with a sign.
        let format = if i32::try_from(max).is_ok() { "int32" } else { "int64" };
        return json!({ "type": "integer", "format": format, "minimum": min, "maximum": max });
    }
    let (format, negative) =
        if min < 0 { ("int64", format!("|-(?:{})", from_1_to(min.unsigned_abs()))) } else { ("uint64", String::new()) };
    with_pattern(json!({ "type": "string", "format": format }), &format!("^(?:0|{}{negative})$", from_1_to(max)))
}

/// The schema of a finite `f32`.
pub(super) fn f32_schema() -> Value {
    json!({ "type": "number", "format": "float", "minimum": -MAX_F32, "maximum": MAX_F32 })
}

/// The schema of a finite `f64`. It has no bounds, because their distance is infinite, and a common generator crashes at that.
pub(super) fn f64_schema() -> Value {
    json!({ "type": "number", "format": "double" })
}

/// The schema of `list<u8>`.
pub(super) fn bytes_schema() -> Value {
    with_pattern(json!({ "type": "string", "contentEncoding": "base64" }), BASE64)
}

/// A generated client in Go would check a pattern outside `allOf`, and refuse every optional string that has one.
fn with_pattern(mut schema: Value, pattern: &str) -> Value {
    schema["allOf"] = json!([{ "pattern": pattern }]);
    schema
}

/// A regular expression for these numbers: those with fewer digits, those with a lower digit at some place, and `max`.
fn from_1_to(max: u64) -> String {
    let max = max.to_string();
    let lower = max.bytes().enumerate().filter_map(|(at, digit)| {
        let least = if at == 0 { b'1' } else { b'0' };
        (digit > least)
            .then(|| format!("{}[{}-{}][0-9]{{{}}}", &max[..at], char::from(least), char::from(digit - 1), max.len() - at - 1))
    });
    [format!("[1-9][0-9]{{0,{}}}", max.len() - 2)].into_iter().chain(lower).chain([max.clone()]).collect::<Vec<_>>().join("|")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn integer_schema_has_the_form_that_is_written() {
        for ty in [Integer::S8, Integer::U8, Integer::S16, Integer::U16, Integer::S32, Integer::U32, Integer::S64, Integer::U64] {
            let written = if json!(ty.written(ty.max)).is_string() { "string" } else { "integer" };
            assert_eq!(integer_schema(ty)["type"], written, "{ty:?}");
        }
    }
}
