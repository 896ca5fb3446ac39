//! A compressor: Zstandard (RFC 8878), with or without a dictionary. `docs/stages.md` describes its settings.

use std::cell::RefCell;

use bellwether_guest::{Compressor, Configure, Settings};
use zrip::{CompressContext, DecompressContext, DecompressError, Dictionary};

struct Zstd {
    compressor: CompressContext,
    decompressor: DecompressContext,
}

thread_local!(static PREPARED: RefCell<Option<Zstd>> = const { RefCell::new(None) });

const DEFAULT_LEVEL: i32 = 3;

/// The size for which the tables of a dictionary are laid out. A dictionary matters most for small values.
const USUAL_SIZE: usize = 1024;

impl Configure for Zstd {
    fn configure(settings: &mut Settings) -> Result<(), String> {
        let level = settings.parse("level")?.unwrap_or(DEFAULT_LEVEL);
        let (compressor, decompressor) = match settings.bytes("dictionary") {
            None => (CompressContext::new(level), DecompressContext::new()),
            Some(bytes) => {
                let dictionary = Dictionary::from_bytes(&bytes).map_err(
                    |_| "`dictionary` is not a Zstandard dictionary: give a file from `bellwether cache tune` or `zstd --train`",
                )?;
                (
                    CompressContext::with_dict_for_size(level, dictionary.clone(), USUAL_SIZE),
                    DecompressContext::with_dict(dictionary),
                )
            }
        };
        let compressor = compressor.map_err(|_| "`level` is out of range: choose from -7, the fastest, to 4")?;
        PREPARED.set(Some(Self { compressor, decompressor }));
        Ok(())
    }
}

impl Compressor for Zstd {
    /// Never declines, so that it also serves caches without an envelope. Other caches keep the original if that is shorter.
    fn compress(bytes: Vec<u8>) -> Result<Option<Vec<u8>>, String> {
        prepared(|zstd| zstd.compressor.compress(&bytes).map(|packed| Some(packed.into_owned())).map_err(|why| why.to_string()))
    }

    fn decompress(bytes: Vec<u8>, max_size: u64) -> Result<Vec<u8>, String> {
        // The library takes no frames at all for an empty value.
        if bytes.is_empty() {
            return Err("the stored bytes are not Zstandard: they are empty".to_owned());
        }
        let (mut plain, max) = (Vec::new(), usize::try_from(max_size).unwrap_or(usize::MAX));
        prepared(|zstd| {
            zstd.decompressor.decompress_into_with_limit(&bytes, &mut plain, max).map_err(|why| match why {
                DecompressError::OutputTooSmall => format!("the value is larger than the {max_size} bytes that are allowed"),
                DecompressError::DictMismatch { .. } | DecompressError::DictRequired => {
                    format!("the value was compressed with another `dictionary`: {why}")
                }
                why => format!("the stored bytes are not Zstandard: {why}"),
            })
        })?;
        Ok(plain)
    }
}

fn prepared<T>(work: impl FnOnce(&mut Zstd) -> Result<T, String>) -> Result<T, String> {
    PREPARED.with_borrow_mut(|zstd| work(zstd.as_mut().ok_or("the host gave it no settings: update the host")?))
}

bellwether_guest::export_compressor!(Zstd);
bellwether_guest::export_settings!(Zstd);
