//! A compressor: Zstandard (RFC 8878), with or without a dictionary. `docs/stages.md` describes its settings.

use std::cell::RefCell;

use bellwether_guest::{Compressor, Configure, Settings};
use zrip::frame::header::parse_frame_header;
use zrip::{CompressContext, DecompressContext, DecompressError, Dictionary};

struct Zstd {
    compressor: CompressContext,
    decompressor: DecompressContext,
    level: i32,
    dictionary: Option<Dictionary>,
}

thread_local!(static PREPARED: RefCell<Option<Zstd>> = const { RefCell::new(None) });

const DEFAULT_LEVEL: i32 = 3;

/// The size for which the tables of a dictionary are laid out. A dictionary matters most for small values.
const USUAL_SIZE: usize = 1024;

/// Above this size, the usual growth of buffers could exceed the memory of an instance.
const LARGE: usize = 1 << 20;

impl Configure for Zstd {
    fn configure(settings: &mut Settings) -> Result<(), String> {
        let level = settings.parse("level")?.unwrap_or(DEFAULT_LEVEL);
        let dictionary = settings.bytes("dictionary").map(|bytes| Dictionary::from_bytes(&bytes)).transpose().map_err(
            |_| "`dictionary` is not a Zstandard dictionary: give a file from `bellwether cache tune` or `zstd --train`",
        )?;
        let compressor = compressor(level, dictionary.clone())?;
        let decompressor = dictionary.clone().map_or_else(DecompressContext::new, DecompressContext::with_dict);
        PREPARED.set(Some(Self { compressor, decompressor, level, dictionary }));
        Ok(())
    }
}

impl Compressor for Zstd {
    /// Never declines, so that it also serves caches without an envelope.
    fn compress(bytes: Vec<u8>) -> Result<Option<Vec<u8>>, String> {
        let mut packed = vec![0; zrip::compress_bound(bytes.len())];
        let length = prepared(|zstd| {
            // A context keeps a copy of its largest input, which the next large value would have no room beside.
            let mut own = (bytes.len() > LARGE).then(|| compressor(zstd.level, zstd.dictionary.clone())).transpose()?;
            own.as_mut().unwrap_or(&mut zstd.compressor).compress_into(&bytes, &mut packed).map_err(|why| why.to_string())
        })?;
        packed.truncate(length);
        Ok(Some(packed))
    }

    fn decompress(bytes: Vec<u8>, max_size: u64) -> Result<Vec<u8>, String> {
        // The library takes no frames at all for an empty value.
        if bytes.is_empty() {
            return Err("the stored bytes are not Zstandard: they are empty".to_owned());
        }
        let (mut plain, max) = (Vec::new(), usize::try_from(max_size).unwrap_or(usize::MAX));
        // A frame of a stream does not state its size, so the buffer would double until it is too large.
        if bytes.len() > LARGE && parse_frame_header(&bytes).is_ok_and(|header| header.frame_content_size.is_none()) {
            // Without the room, the limit is too high to plan for.
            _ = plain.try_reserve_exact(max.saturating_add(LARGE));
        }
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

fn compressor(level: i32, dictionary: Option<Dictionary>) -> Result<CompressContext, String> {
    let context = match dictionary {
        Some(dictionary) => CompressContext::with_dict_for_size(level, dictionary, USUAL_SIZE),
        None => CompressContext::new(level),
    };
    context.map_err(|_| "`level` is out of range: choose from -7, the fastest, to 4".to_owned())
}

fn prepared<T>(work: impl FnOnce(&mut Zstd) -> Result<T, String>) -> Result<T, String> {
    PREPARED.with_borrow_mut(|zstd| work(zstd.as_mut().ok_or("the host gave it no settings: update the host")?))
}

bellwether_guest::export_compressor!(Zstd);
bellwether_guest::export_settings!(Zstd);
