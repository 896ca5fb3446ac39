//! Reads the diagnostic notation that this program prints for a value without a JSON form.

use bellwether::cbor::MAX_DEPTH;
use ciborium::Value;

use super::from_json;

/// # Errors
/// Says what was expected, and where.
pub(crate) fn from_diagnostic(text: &str) -> Result<Value, String> {
    let mut reader = Reader { rest: text };
    let value = reader.item(0).and_then(|value| reader.rest.trim().is_empty().then_some(value).ok_or("the end"));
    value.map_err(|expected| {
        format!("expected {expected} after {} characters", text[..text.len() - reader.rest.len()].chars().count())
    })
}

/// Each error is what was expected.
struct Reader<'a> {
    rest: &'a str,
}

impl Reader<'_> {
    fn item(&mut self, depth: usize) -> Result<Value, &'static str> {
        if depth > MAX_DEPTH {
            return Err("less nesting");
        }
        if self.takes("[") {
            return self.list("]", |reader| reader.item(depth + 1)).map(Value::Array);
        }
        if self.takes("{") {
            let field = |reader: &mut Self| {
                let key = reader.item(depth + 1)?;
                reader.takes(":").then_some(()).ok_or("a colon")?;
                Ok((key, reader.item(depth + 1)?))
            };
            let fields = self.list("}", field)?;
            let is_repeated = |(at, (key, _)): (usize, &(Value, Value))| fields[..at].iter().any(|(other, _)| other == key);
            return if fields.iter().enumerate().any(is_repeated) { Err("each key once") } else { Ok(Value::Map(fields)) };
        }
        if self.takes("h'") {
            return self.bytes();
        }
        let value = self.scalar()?;
        let Some(tag) = value.as_integer().and_then(|tag| u64::try_from(tag).ok()).filter(|_| self.takes("(")) else {
            return Ok(value);
        };
        let content = self.item(depth + 1)?;
        self.takes(")").then(|| Value::Tag(tag, content.into())).ok_or("a closing parenthesis")
    }

    fn list<T>(&mut self, end: &str, part: impl Fn(&mut Self) -> Result<T, &'static str>) -> Result<Vec<T>, &'static str> {
        let mut parts = Vec::new();
        while !self.takes(end) {
            if !parts.is_empty() && !self.takes(",") {
                return Err("a comma or a closing bracket");
            }
            parts.push(part(self)?);
        }
        Ok(parts)
    }

    fn bytes(&mut self) -> Result<Value, &'static str> {
        const PAIRS: &str = "pairs of hexadecimal digits, and then '";
        let (hex, rest) = self.rest.split_once('\'').ok_or(PAIRS)?;
        let bytes = from_hex(hex).ok_or(PAIRS)?;
        self.rest = rest;
        Ok(Value::Bytes(bytes))
    }

    fn scalar(&mut self) -> Result<Value, &'static str> {
        let length = if self.rest.starts_with('"') {
            let mut texts = serde_json::Deserializer::from_str(self.rest).into_iter::<String>();
            texts.next().and_then(Result::ok).ok_or("a text as in JSON")?;
            texts.byte_offset()
        } else {
            self.rest.find(|letter: char| !letter.is_ascii_alphanumeric() && !"+-.".contains(letter)).unwrap_or(self.rest.len())
        };
        let (token, rest) = self.rest.split_at(length);
        let value = match (token, token.parse::<i128>().ok().and_then(|number| number.try_into().ok())) {
            (_, Some(integer)) => Value::Integer(integer),
            ("NaN", _) => Value::Float(f64::NAN),
            ("Infinity", _) => Value::Float(f64::INFINITY),
            ("-Infinity", _) => Value::Float(f64::NEG_INFINITY),
            _ => from_json(token.as_bytes()).map_err(|_| "a value")?,
        };
        self.rest = rest;
        Ok(value)
    }

    /// Skips white space, and `token` if it comes next.
    fn takes(&mut self, token: &str) -> bool {
        self.rest = self.rest.trim_start();
        self.rest.strip_prefix(token).map(|rest| self.rest = rest).is_some()
    }
}

/// `None` unless the text consists of pairs of hexadecimal digits.
pub(crate) fn from_hex(hex: &str) -> Option<Vec<u8>> {
    let byte =
        |at: usize| hex.get(at..at + 2).filter(|pair| !pair.starts_with('+')).and_then(|pair| u8::from_str_radix(pair, 16).ok());
    (0..hex.len()).step_by(2).map(byte).collect()
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use super::*;
    use crate::value::diagnostic;

    #[test]
    fn printed_value_is_read_back() {
        let text = r#"{"id": h'00ff', 7: [0("2026"), -18446744073709551616, 1.0, NaN, -Infinity], "a\"é": {}, h'': null}"#;
        assert_eq!(diagnostic(&from_diagnostic(text).unwrap()), text);
    }

    #[test]
    fn mistake_has_its_place() {
        assert_eq!(from_diagnostic("[h'0']").unwrap_err(), "expected pairs of hexadecimal digits, and then ' after 3 characters");
        for wrong in
            ["", "[1 2]", "[1,]", "{1}", "{1: 1, 1: 2}", "1(2", "-1(2)", "h'é'", "h'+1'", "\"é", "1 1", "é", &"[".repeat(100_000)]
        {
            assert!(from_diagnostic(wrong).is_err(), "{wrong}");
        }
    }
}
