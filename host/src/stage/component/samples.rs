//! Some inputs that a build has stored or read, with which [its successor is tried](super::succession).

use std::sync::OnceLock;

use bytes::Bytes;

/// The number of small samples.
const SMALL: usize = 16;

/// The size of the largest small sample, in bytes.
const MAX_SMALL: usize = 4 << 10;

/// The size of the one larger sample, for caches that have no small values.
const MAX_LARGE: usize = 256 << 10;

/// The length of an input chooses its place, so that values of different shapes are kept. The first input keeps the place. Later calls
/// therefore neither allocate nor write to memory that threads share.
#[derive(Default, derive_more::Debug)]
#[debug("Samples")] // The values can be secrets.
pub(super) struct Samples([OnceLock<Bytes>; SMALL + 1]);

impl Samples {
    #[inline]
    pub(super) fn offer(&self, input: &[u8]) {
        let place = &self.0[if input.len() <= MAX_SMALL { input.len() % SMALL } else { SMALL }];
        if input.len() <= MAX_LARGE {
            // A copy, because the input can be a part of a large buffer.
            place.get_or_init(|| Bytes::copy_from_slice(input));
        }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Bytes> {
        self.0.iter().filter_map(OnceLock::get)
    }
}
