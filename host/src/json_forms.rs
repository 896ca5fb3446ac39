//! The forms that the values of a plugin have in JSON.
//!
//! `runtime/dynamic/` reads and writes by these rules, and the program makes the schemas of a plugin's document from them. The reader
//! also takes numbers for integers of 64 bits and for bytes.

use std::fmt::Display;

use serde::{Serialize, Serializer};

/// The key of a result that is a success.
pub const OK: &str = "ok";

/// The key of a result that is an error.
pub const ERR: &str = "err";

/// The key of an option that has another option in it. Any other option is its value, or `null`.
pub const SOME: &str = "some";

/// The strings for the floats that JSON has no number for: not a number, and infinity with each sign.
pub const NOT_FINITE: [&str; 3] = ["nan", "inf", "-inf"];

/// The largest `f32` as JSON writes it.
pub const MAX_F32: f64 = 3.402_823_5e38;

/// A type of integers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Integer {
    /// Its least value.
    pub min: i64,
    /// Its greatest value.
    pub max: u64,
}

#[allow(missing_docs, reason = "they have the names of the WIT")]
impl Integer {
    pub const S8: Self = Self::signed(8);
    pub const U8: Self = Self::unsigned(8);
    pub const S16: Self = Self::signed(16);
    pub const U16: Self = Self::unsigned(16);
    pub const S32: Self = Self::signed(32);
    pub const U32: Self = Self::unsigned(32);
    pub const S64: Self = Self::signed(64);
    pub const U64: Self = Self::unsigned(64);

    const fn signed(bits: u32) -> Self {
        Self { min: i64::MIN >> (64 - bits), max: u64::MAX >> (65 - bits) }
    }

    const fn unsigned(bits: u32) -> Self {
        Self { min: 0, max: u64::MAX >> (64 - bits) }
    }
}

impl Integer {
    /// Whether it has this value.
    #[must_use]
    pub fn has(self, number: i128) -> bool {
        (self.min.into()..=self.max.into()).contains(&number)
    }

    /// Whether it is written as a string, because JavaScript would round some of its values.
    #[must_use]
    pub const fn is_string(self) -> bool {
        self.max >= 1 << 53
    }

    /// The JSON of one of its values.
    #[must_use]
    pub fn written(self, number: impl Serialize + Display) -> impl Serialize {
        struct Written<N>(N, bool);

        impl<N: Serialize + Display> Serialize for Written<N> {
            fn serialize<S: Serializer>(&self, json: S) -> Result<S::Ok, S::Error> {
                if self.1 { json.collect_str(&self.0) } else { self.0.serialize(json) }
            }
        }

        Written(number, self.is_string())
    }
}

/// The string for a float, unless it is finite.
#[must_use]
pub fn not_finite(number: f64) -> Option<&'static str> {
    let [nan, positive, negative] = NOT_FINITE;
    if number.is_nan() { Some(nan) } else { number.is_infinite().then_some(if number > 0.0 { positive } else { negative }) }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn integers_have_the_bounds_of_their_types_and_are_strings_beyond_32_bits() {
        for (ty, min, max) in [
            (Integer::S8, i128::from(i8::MIN), i128::from(i8::MAX)),
            (Integer::U8, i128::from(u8::MIN), i128::from(u8::MAX)),
            (Integer::S16, i128::from(i16::MIN), i128::from(i16::MAX)),
            (Integer::U16, i128::from(u16::MIN), i128::from(u16::MAX)),
            (Integer::S32, i128::from(i32::MIN), i128::from(i32::MAX)),
            (Integer::U32, i128::from(u32::MIN), i128::from(u32::MAX)),
            (Integer::S64, i128::from(i64::MIN), i128::from(i64::MAX)),
            (Integer::U64, i128::from(u64::MIN), i128::from(u64::MAX)),
        ] {
            assert_eq!([min - 1, min, max, max + 1].map(|number| ty.has(number)), [false, true, true, false], "{ty:?}");
            let expected = if max > u32::MAX.into() { json!(max.to_string()) } else { json!(max) };
            assert_eq!(json!(ty.written(max)), expected);
        }
    }
}
