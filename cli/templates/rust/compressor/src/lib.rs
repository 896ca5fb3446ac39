//! A compressor: it makes the bytes of a cache entry smaller, and restores them.
//!
//! This one replaces runs of the same byte by their length. Put your own algorithm in its place.

use std::cell::Cell;

use bellwether_guest::{Compressor, Configure, Settings};

struct Stage;

thread_local!(static MIN_SIZE: Cell<usize> = const { Cell::new(0) });

impl Configure for Stage {
    /// Runs once for each instance. `--setting min_size=64` leaves shorter values as they are.
    fn configure(settings: &mut Settings) -> Result<(), String> {
        MIN_SIZE.set(settings.parse("min_size")?.unwrap_or(0));
        Ok(())
    }
}

impl Compressor for Stage {
    /// `None` for bytes that do not get smaller: they are stored as they are.
    fn compress(bytes: Vec<u8>) -> Result<Option<Vec<u8>>, String> {
        if bytes.len() < MIN_SIZE.get() {
            return Ok(None);
        }
        let mut packed = u64::try_from(bytes.len()).map_err(|why| why.to_string())?.to_le_bytes().to_vec();
        for run in bytes.chunk_by(|one, next| one == next) {
            for part in run.chunks(255) {
                packed.extend([part.len() as u8, part[0]]);
            }
        }
        Ok((packed.len() < bytes.len()).then_some(packed))
    }

    fn decompress(bytes: Vec<u8>, max_size: u64) -> Result<Vec<u8>, String> {
        let (size, runs) = bytes.split_first_chunk().ok_or("the entry is cut off")?;
        let size = u64::from_le_bytes(*size);
        // Before memory is allocated: the entry can be damaged, and claim any size.
        if size > max_size {
            return Err(format!("the entry has {size} bytes, more than the {max_size} that are allowed"));
        }
        let (runs, rest) = runs.as_chunks::<2>();
        let sum: u64 = runs.iter().map(|[length, _]| u64::from(*length)).sum();
        if sum != size || !rest.is_empty() {
            return Err("the entry is damaged".to_owned());
        }
        Ok(runs.iter().flat_map(|[length, byte]| std::iter::repeat_n(*byte, usize::from(*length))).collect())
    }
}

bellwether_guest::export_compressor!(Stage);
bellwether_guest::export_settings!(Stage);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_are_restored_within_the_size_that_is_allowed() {
        let packed = Stage::compress(vec![7; 1000]).unwrap().unwrap();
        assert_eq!(Stage::decompress(packed.clone(), 1000), Ok(vec![7; 1000]));
        assert!(Stage::decompress(packed[..10].to_vec(), 1000).is_err());
        assert!(Stage::decompress(packed, 999).is_err());
    }

    #[test]
    fn short_values_are_left_as_they_are() {
        Settings::from_iter([("min_size", "64")]).apply::<Stage>().unwrap();
        assert_eq!(Stage::compress(vec![7; 63]), Ok(None));
    }
}
