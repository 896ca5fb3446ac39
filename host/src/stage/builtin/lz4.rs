//! The compressor `lz4`.

use bytes::Bytes;
use lz4_flex::block;

use super::work;
use crate::error::StageFault;
use crate::stage::{Compressor, MaybeReady};

/// The built-in compressor `lz4`. It is faster than `zlib`, and saves less.
///
/// It writes the size of the value in four little-endian bytes, and one LZ4 block. Values under 64 bytes, and values that would not
/// become smaller, are stored uncompressed.
#[derive(Debug, Clone, Copy)]
pub struct Lz4Stage;

impl Lz4Stage {
    /// The most bytes that these can decompress to. Nothing larger is allocated for them.
    pub(crate) fn largest_output(compressed: usize) -> usize {
        compressed.saturating_mul(MAX_RATIO)
    }
}

impl Compressor for Lz4Stage {
    fn compress(&self, bytes: Bytes) -> MaybeReady<'_, Option<Bytes>> {
        if bytes.len() < MIN_SIZE {
            return MaybeReady::done(Ok(None));
        }
        work(bytes.len() > LARGE, move || Ok(compress(&bytes).ok().filter(|compressed| compressed.len() < bytes.len())))
    }

    fn compress_always(&self, bytes: Bytes) -> MaybeReady<'_, Bytes> {
        work(bytes.len() > LARGE, move || compress(&bytes))
    }

    fn decompress(&self, bytes: Bytes, max_size: u64) -> MaybeReady<'_, Bytes> {
        match stated_size(&bytes, max_size) {
            Ok(size) => {
                work(size.max(bytes.len()) > LARGE, move || decompress(bytes.get(SIZE_BYTES..).unwrap_or_default(), size))
            }
            Err(fault) => MaybeReady::done(Err(fault)),
        }
    }

    /// The format has no checksum, but the envelope has one. Entries without an envelope are checked with every compressor.
    fn trusted(&self) -> bool {
        true
    }
}

/// Smaller values gain next to nothing.
const MIN_SIZE: usize = 64;

/// Takes about a millisecond to compress.
const LARGE: usize = 512 * 1024;

/// The length of the size before the block.
const SIZE_BYTES: usize = size_of::<u32>();

/// One byte of a length in a block stands for at most this many bytes.
const MAX_RATIO: usize = 255;

fn compress(bytes: &[u8]) -> Result<Bytes, StageFault> {
    if u32::try_from(bytes.len()).is_err() {
        return Err(StageFault::Refused("LZ4 takes less than 4 GiB: use another compressor".to_owned()));
    }
    Ok(block::compress_prepend_size(bytes).into())
}

/// The size that compressed bytes state for their value. Anybody may have written it, so it is checked before memory is allocated.
fn stated_size(bytes: &[u8], max_size: u64) -> Result<usize, StageFault> {
    let (size, block) = bytes.split_first_chunk().ok_or_else(|| not_lz4("they end too early"))?;
    let size = u32::from_le_bytes(*size);
    let possible = usize::try_from(size).ok().filter(|size| *size <= Lz4Stage::largest_output(block.len()));
    let possible = possible.ok_or_else(|| not_lz4("they are too short for the size that they state"))?;
    if u64::from(size) > max_size {
        return Err(StageFault::Output { size: size.into(), max: max_size });
    }
    Ok(possible)
}

fn decompress(block: &[u8], size: usize) -> Result<Bytes, StageFault> {
    let mut value = vec![0; size];
    match block::decompress_into(block, &mut value) {
        Ok(written) if written == size => Ok(value.into()),
        Ok(_) => Err(not_lz4("they end too early")),
        Err(_) => Err(not_lz4("they are damaged")),
    }
}

fn not_lz4(why: &str) -> StageFault {
    StageFault::Refused(format!("the stored bytes are not an LZ4 block after its size: {why}"))
}
