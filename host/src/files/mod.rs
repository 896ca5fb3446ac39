//! Reads, decodes and writes the files that users name.

pub mod limited_read;
#[cfg(feature = "component")]
pub mod own_files;
pub mod text;
