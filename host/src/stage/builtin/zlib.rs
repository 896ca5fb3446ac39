//! The compressor `zlib`.

use std::cell::RefCell;

use bytes::Bytes;
use miniz_oxide::deflate::core::{CompressorOxide, TDEFLFlush, TDEFLStatus, compress};
use zlib_rs::{Inflate, InflateFlush, Status};

use super::work;
use crate::error::StageFault;
use crate::stage::{Compressor, MaybeReady};

/// The built-in default compressor `zlib`: RFC 1950, at level 1 up to 4 KiB and at level 4 above. Values under 64 bytes, and values
/// that would not become smaller, are stored uncompressed.
#[derive(Debug, Clone, Copy)]
pub struct ZlibStage;

impl Compressor for ZlibStage {
    fn compress(&self, bytes: Bytes) -> MaybeReady<'_, Option<Bytes>> {
        if bytes.len() < MIN_SIZE {
            return MaybeReady::done(Ok(None));
        }
        let most = bytes.len() - 1;
        work(bytes.len() > LARGE, move || Ok(deflate(&bytes, most).map(Bytes::from)))
    }

    fn compress_always(&self, bytes: Bytes) -> MaybeReady<'_, Bytes> {
        // Incompressible bytes are stored in blocks of some kilobytes, each with a header of five bytes.
        let most = bytes.len() + bytes.len() / 1024 + 64;
        let compressed = move || {
            let compressed = deflate(&bytes, most).map(Bytes::from);
            compressed.ok_or_else(|| StageFault::Refused("the compressed bytes have no end".to_owned()))
        };
        work(most > LARGE, compressed)
    }

    fn decompress(&self, bytes: Bytes, max_size: u64) -> MaybeReady<'_, Bytes> {
        if bytes.len() <= LARGE {
            // A few bytes can decompress to a thousand times as many, and the size is known only afterwards.
            let now = max_size.min(LARGE_OUTPUT);
            match inflate(&bytes, now) {
                Err(StageFault::Output { .. }) if now < max_size => {}
                answer => return MaybeReady::done(answer.map(Bytes::from)),
            }
        }
        work(true, move || inflate(&bytes, max_size).map(Bytes::from))
    }

    /// The checksum confirms that the output is what was compressed.
    fn trusted(&self) -> bool {
        true
    }
}

/// Smaller values gain next to nothing.
const MIN_SIZE: usize = 64;

/// Takes about a millisecond to compress.
const LARGE: usize = 64 * 1024;

/// If the output is larger than this, decompression starts again on another thread.
const LARGE_OUTPUT: u64 = 512 * 1024;

/// The largest window of RFC 1950.
const WINDOW_BITS: u8 = 15;

/// A short value has few earlier matches to choose from, so a longer search gains little. Beyond level 4, it gains about 1 % in a
/// long one.
fn level(size: usize) -> u8 {
    if size <= 4 * 1024 { 1 } else { 4 }
}

thread_local! {
    // The state of a compressor takes some 300 KiB and that of a decompressor 40 KiB, which is too much to set up for each value.
    static DEFLATE: RefCell<Option<Box<CompressorOxide>>> = const { RefCell::new(None) };
    static INFLATE: RefCell<Inflate> = RefCell::new(Inflate::new(true, WINDOW_BITS));
}

/// The compressed bytes, or `None` if they are more than `most`.
fn deflate(bytes: &[u8], most: usize) -> Option<Vec<u8>> {
    let mut out = vec![0; most];
    DEFLATE.with_borrow_mut(|state| {
        let state = state.get_or_insert_default();
        state.reset();
        state.set_compression_level_raw(level(bytes.len()));
        let (mut read, mut written) = (0, 0);
        loop {
            let (rest, room) = (bytes.get(read..)?, out.get_mut(written..)?);
            let full = room.is_empty();
            let (status, more_read, more_written) = compress(state, rest, room, TDEFLFlush::Finish);
            read += more_read;
            written += more_written;
            match status {
                TDEFLStatus::Done => break,
                TDEFLStatus::Okay if !full => {}
                // There is no room left, so the result is too large.
                _ => return None,
            }
        }
        out.truncate(written);
        Some(out)
    })
}

fn inflate(bytes: &[u8], max_size: u64) -> Result<Vec<u8>, StageFault> {
    let refused = |why: &str| Err(StageFault::Refused(format!("the stored bytes are not zlib: {why}")));
    let size = |bytes: u64| usize::try_from(bytes).unwrap_or(usize::MAX);
    // One more byte shows that the output is too large.
    let room = size(max_size.saturating_add(1));
    INFLATE.with_borrow_mut(|state| {
        state.reset(true);
        let mut out = vec![0; bytes.len().saturating_mul(4).max(1024).min(room)];
        let (mut read, mut written) = (0, 0);
        loop {
            let (rest, free) = (bytes.get(read..).unwrap_or_default(), out.get_mut(written..).unwrap_or_default());
            let status = state.decompress(rest, free, InflateFlush::Finish);
            (read, written) = (size(state.total_in()), size(state.total_out()));
            match status {
                _ if written == room => return Err(StageFault::Output { size: max_size.saturating_add(1), max: max_size }),
                Ok(Status::StreamEnd) if read == bytes.len() => break,
                Ok(Status::StreamEnd) => return refused("there are more bytes after the end"),
                Ok(_) if written == out.len() => {
                    let larger = written.saturating_mul(2).min(room);
                    out.reserve_exact(larger - written);
                    out.resize(larger, 0);
                }
                Ok(_) => return refused("they end too early"),
                Err(_) if state.error_message() == Some("incorrect data check") => return refused("the checksum does not match"),
                Err(_) => return refused("they are damaged"),
            }
        }
        out.truncate(written);
        if written > LARGE {
            // Up to half of a buffer that doubled is unused, and a value can be kept for long.
            out.shrink_to_fit();
        }
        Ok(out)
    })
}
