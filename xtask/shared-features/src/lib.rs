//! Only the manifest of this package matters.
//!
//! Cargo chooses features separately for macros and for programs. Both use the parsers of WebAssembly and WIT, and one different
//! feature in a crate below them compiles them all twice.
