//! A serializer, a compressor and an identity with the faults that authors make. `bellwether check` has to find them all.

use bellwether_guest::{Compressor, Identity, Serializer};

struct Wrong;

impl Serializer for Wrong {
    /// Takes null for an empty text and a date for its text, and refuses byte strings.
    fn serialize(value: Vec<u8>) -> Result<Vec<u8>, String> {
        match value.first() {
            Some(0xf6) => Ok(vec![0x60]),
            Some(0xc0) => Ok(value[1..].to_vec()),
            Some(0x40..0x60) => Err("bytes are not supported".to_owned()),
            _ => Ok(value),
        }
    }

    fn deserialize(bytes: Vec<u8>) -> Result<Vec<u8>, String> {
        Ok(bytes)
    }
}

impl Compressor for Wrong {
    /// Pairs of a length and a byte. It also draws a nonce, as a cipher would.
    fn compress(bytes: Vec<u8>) -> Result<Option<Vec<u8>>, String> {
        getrandom::fill(&mut [0; 12]).map_err(|why| why.to_string())?;
        let runs = bytes.chunk_by(|one, next| one == next).flat_map(|run| run.chunks(255));
        let packed: Vec<u8> = runs.flat_map(|run| [u8::try_from(run.len()).unwrap_or_default(), run[0]]).collect();
        Ok((packed.len() < bytes.len()).then_some(packed))
    }

    /// Ignores the size, and does not notice that the end is missing.
    fn decompress(bytes: Vec<u8>, _: u64) -> Result<Vec<u8>, String> {
        let (runs, _) = bytes.as_chunks::<2>();
        Ok(runs.iter().flat_map(|[length, byte]| std::iter::repeat_n(*byte, usize::from(*length))).collect())
    }
}

impl Identity for Wrong {
    /// Gives `a` and `A` the same name.
    fn generate(_: &str, key: &str, content: Option<&[u8]>) -> Result<String, String> {
        Ok(format!("{} {:?}", key.to_lowercase(), content))
    }
}

bellwether_guest::export_serializer!(Wrong);
bellwether_guest::export_compressor!(Wrong);
bellwether_guest::export_identity!(Wrong);
