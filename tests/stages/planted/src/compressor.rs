//! Deflate, for the faults whose names begin with that word.

use bellwether_guest::Compressor;
use miniz_oxide::inflate::stream::{InflateState, inflate};
use miniz_oxide::{DataFormat, MZFlush, MZStatus};

use crate::{Planted, fault};

/// A debug build would take long for more.
const MOST: usize = 20_000;

impl Compressor for Planted {
    fn compress(bytes: Vec<u8>) -> Result<Option<Vec<u8>>, String> {
        Ok((fault().starts_with("deflate") && bytes.len() < MOST).then(|| miniz_oxide::deflate::compress_to_vec(&bytes, 1)))
    }

    fn decompress(bytes: Vec<u8>, max_size: u64) -> Result<Vec<u8>, String> {
        let (mut plain, fault) = (vec![0; MOST], fault());
        let done = inflate(&mut InflateState::new_boxed(DataFormat::Raw), &bytes, &mut plain, MZFlush::None);
        plain.truncate(done.bytes_written);
        let checks = [
            ("deflate-cut-off", done.status == Ok(MZStatus::StreamEnd)),
            ("deflate-ignored-bytes", done.bytes_consumed == bytes.len()),
            ("deflate-without-limit", plain.len() as u64 <= max_size),
        ];
        if checks.iter().all(|(name, holds)| *holds || *name == fault) { Ok(plain) } else { Err("it is damaged".to_owned()) }
    }
}
