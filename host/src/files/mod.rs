//! Reads, decodes and writes the files that users name.

pub mod limited_read;
pub mod own_files;
pub mod text;
