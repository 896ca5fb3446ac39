//! Decodes the WIT of a component or of a binary package.

use wasmparser::Parser;
use wit_bindgen_core::wit_parser::decoding::{self, DecodedWasm};

/// An error says what is wrong with the bytes.
pub(crate) fn decode(bytes: &[u8]) -> Result<DecodedWasm, String> {
    // The decoder allocates as much as a section or a function claims to have, before it looks whether the input is that long.
    Parser::new(0).parse_all(bytes).try_for_each(|part| part.map(drop)).map_err(|why| format!("the file is damaged: {why}"))?;
    decoding::decode(bytes).map_err(|why| format!("{why:#}"))
}
