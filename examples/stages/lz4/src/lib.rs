//! A compressor stage that uses LZ4. It suits caches for which fast reads matter more than memory.
//!
//! The compressed form is the decompressed size in four little-endian bytes, followed by one LZ4 block. LZ4 libraries for other languages
//! call this a block with its size stored.

use bellwether_guest::Compressor;
use lz4_flex::block;

/// The highest possible compression ratio of a block: one byte of length in LZ4 stands for at most 255 bytes.
const MAX_RATIO: usize = 255;

struct Lz4;

impl Compressor for Lz4 {
    fn compress(bytes: Vec<u8>) -> Result<Option<Vec<u8>>, String> {
        if u32::try_from(bytes.len()).is_err() {
            return Ok(None);
        }
        let compressed = block::compress_prepend_size(&bytes);
        Ok((compressed.len() < bytes.len()).then_some(compressed))
    }

    fn decompress(bytes: Vec<u8>, max_size: u64) -> Result<Vec<u8>, String> {
        let (size, block) = bytes.split_first_chunk().ok_or("there is no size before the LZ4 block")?;
        let size = u32::from_le_bytes(*size) as usize;
        // Checked before memory is allocated, because the size may come from an attacker.
        if size as u64 > max_size {
            return Err(format!("the size of {size} bytes is over the limit of {max_size}"));
        }
        if size > block.len().saturating_mul(MAX_RATIO) {
            return Err(format!("an LZ4 block of {} bytes cannot contain the stated {size} bytes", block.len()));
        }
        let decompressed = block::decompress(block, size).map_err(|error| format!("the LZ4 block is damaged: {error}"))?;
        if decompressed.len() != size {
            return Err(format!("the LZ4 block contains {} bytes, not the stated {size}", decompressed.len()));
        }
        Ok(decompressed)
    }
}

bellwether_guest::export_compressor!(Lz4);

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]
    use super::*;

    fn compress(bytes: &[u8]) -> Option<Vec<u8>> {
        Lz4::compress(bytes.to_vec()).unwrap()
    }

    fn decompress(bytes: &[u8], max_size: u64) -> Result<Vec<u8>, String> {
        Lz4::decompress(bytes.to_vec(), max_size)
    }

    fn document() -> Vec<u8> {
        (0..500).flat_map(|n| format!("{{\"id\": {n}, \"licence\": \"MIT OR Apache-2.0\"}}\n").into_bytes()).collect()
    }

    #[test]
    fn lz4_round_trip_of_a_document() {
        let document = document();
        let compressed = compress(&document).unwrap();
        assert!(compressed.len() * 3 < document.len(), "{} of {}", compressed.len(), document.len());
        assert_eq!(decompress(&compressed, document.len() as u64).unwrap(), document);
    }

    #[test]
    fn lz4_round_trip_at_the_highest_ratio() {
        for len in [64, 1_000, 1 << 20, 5_000_000] {
            let run = vec![b'a'; len];
            let compressed = compress(&run).unwrap();
            assert_eq!(decompress(&compressed, u64::MAX).unwrap(), run);
        }
    }

    #[test]
    fn lz4_leaves_incompressible_bytes_unchanged() {
        let mut state = 1_u32;
        let noise = std::iter::repeat_with(|| {
            state = state.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
            state.to_be_bytes()[0]
        });
        assert_eq!(compress(&noise.take(10_000).collect::<Vec<_>>()), None);
        assert_eq!(compress(b""), None);
        assert_eq!(compress(b"short"), None);
    }

    #[test]
    fn lz4_refuses_a_size_over_the_limit() {
        let compressed = compress(&document()).unwrap();
        let error = decompress(&compressed, document().len() as u64 - 1).unwrap_err();
        assert!(error.contains("over the limit"), "{error}");
    }

    #[test]
    fn lz4_refuses_an_impossible_size_before_allocating() {
        let bomb = [&u32::MAX.to_le_bytes()[..], &[0; 10]].concat();
        let error = decompress(&bomb, u64::MAX).unwrap_err();
        assert!(error.contains("cannot contain"), "{error}");
    }

    #[test]
    fn lz4_refuses_damaged_bytes() {
        let compressed = compress(&document()).unwrap();
        for end in 0..compressed.len() {
            assert!(decompress(&compressed[..end], u64::MAX).is_err(), "up to {end}");
        }
        let mut other_size = compressed;
        other_size[0] ^= 1;
        assert!(decompress(&other_size, u64::MAX).is_err());
    }
}
