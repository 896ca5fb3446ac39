//! A plugin that returns each type alone and within others, for generated clients.
#![cfg(target_family = "wasm")]
#![allow(missing_docs, clippy::option_option, reason = "the world has every combination of types")]

use exports::test::extremes::{alone, in_list, in_option, in_result};
use test::extremes::types::{Colour, Only, Rights, Shape, Signal, Span};

wit_bindgen::generate!();

struct Extremes;
export!(Extremes);

impl Guest for Extremes {
    fn nothing() {}
}

macro_rules! echo {
    ($($name:ident: $ty:ty,)*) => {
        impl alone::Guest for Extremes {
            $(fn $name(value: $ty) -> $ty { value })*
        }
        impl in_list::Guest for Extremes {
            $(fn $name(value: Vec<$ty>) -> Vec<$ty> { value })*
        }
        impl in_option::Guest for Extremes {
            $(fn $name(value: Option<$ty>) -> Option<$ty> { value })*
        }
        impl in_result::Guest for Extremes {
            $(fn $name(value: Result<Option<$ty>, $ty>) -> Result<Option<$ty>, $ty> { value })*
        }
    };
}

echo! {
    truth: bool,
    int_s8: i8,
    int_u8: u8,
    int_s16: i16,
    int_u16: u16,
    int_s32: i32,
    int_u32: u32,
    int_s64: i64,
    int_u64: u64,
    single: f32,
    real: f64,
    letter: char,
    text: String,
    data: Vec<u8>,
    paint: Colour,
    access: Rights,
    figure: Shape,
    lamp: Signal,
    sole: Only,
    extent: Span,
    counts: Vec<u32>,
    pair: (u32, u64, Span),
    nested: Option<Option<u8>>,
    outcome: Result<u64, Colour>,
    done: Result<(), ()>,
}
