//! The limits of the headers of a request or a response, which are the same for HTTP/1.1 and HTTP/2.

use http::HeaderMap;

/// The limits of a head. This is public for the command line only.
#[doc(hidden)]
#[derive(Debug)]
pub struct HeadLimits;

impl HeadLimits {
    /// The most bytes of all names and values.
    pub const BYTES: u32 = 128 << 10;

    /// The most fields.
    pub const FIELDS: usize = 1_000;

    /// The limit for hyper. Each version adds its own bytes to a field, and the target has up to 64 KiB, so this has room for both.
    pub const ON_THE_WIRE: u32 = 2 * Self::BYTES;

    /// Whether these headers are within the limits.
    #[must_use]
    pub fn admit(headers: &HeaderMap) -> bool {
        let bytes: usize = headers.iter().map(|(name, value)| name.as_str().len() + value.len()).sum();
        headers.len() <= Self::FIELDS && bytes <= Self::BYTES as usize
    }
}
