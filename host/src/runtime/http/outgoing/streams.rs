//! Spreads a tenant's requests to one server over several connections of HTTP/2.
//!
//! hyper's pool keeps one such connection for a server. A request beyond the server's limit of streams would wait there unseen, and
//! hyper does not tell that limit. So a tenant has several pools, and the limit is read from the server's first frame.

use std::sync::{Arc, Mutex};

use hyper_util::client::legacy::connect::Connection;

use crate::util::link::Link;
use crate::util::lock;

/// The most shared connections of a tenant to one server. A request that fits into none has its own connection, as with HTTP/1.1.
pub(super) const POOLS: usize = 8;

/// RFC 9113 recommends that a server allows at least this many streams. hyper assumes the same.
const USUAL_LIMIT: u32 = 100;

/// The sizes of a frame's header and of one setting, and the most bytes that are searched for the limit.
const HEADER: usize = 9;
const SETTING: usize = 6;
const MAX_PREFACE: usize = 256;

/// The open requests of a tenant to one server.
#[derive(Debug, Default)]
pub(super) struct Streams(Mutex<Count>);

#[derive(Debug, Default)]
struct Count {
    /// `None` until a connection has shown it.
    limit: Option<u32>,
    open: [u32; POOLS],
}

/// Counts a request in its pool until this is dropped.
pub(super) struct Stream {
    streams: Arc<Streams>,
    pub(super) pool: usize,
}

impl Streams {
    /// A stream in the first pool that has room, so that the further connections become idle and end.
    pub(super) fn open(self: Arc<Self>) -> Option<Stream> {
        let mut count = lock(&self.0);
        let pool = count.open.iter().position(|open| *open < count.limit.unwrap_or(USUAL_LIMIT))?;
        count.open[pool] += 1;
        drop(count);
        Some(Stream { streams: self, pool })
    }

    fn set_limit(&self, limit: u32) {
        lock(&self.0).limit = Some(limit.max(1));
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        lock(&self.streams.0).open[self.pool] -= 1;
    }
}

/// The limit of streams in the SETTINGS with which a server begins. `None` while that frame is incomplete.
fn limit_in(preface: &[u8]) -> Option<u32> {
    let (&[high, middle, low, ..], rest) = preface.split_first_chunk::<HEADER>()?;
    let length = usize::try_from(u32::from_be_bytes([0, high, middle, low])).ok()?.min(MAX_PREFACE - HEADER);
    let mut settings = rest.get(..length)?.as_chunks::<SETTING>().0.iter().rev();
    let limit = settings.find_map(|&[high, low, value @ ..]| ([high, low] == [0, 3]).then(|| u32::from_be_bytes(value)));
    Some(limit.unwrap_or(u32::MAX))
}

/// A connection above TLS that tells its server's limit to the [`Streams`], and keeps them alive.
pub(super) type LimitReader<S> = Link<S, Box<dyn FnMut(&[u8]) + Send>>;

pub(super) fn limit_reader<S: Connection>(stream: S, streams: Arc<Streams>) -> LimitReader<S> {
    // What the server has sent so far. `None` once the limit is known.
    let mut preface = stream.connected().is_negotiated_h2().then(Vec::new);
    if preface.is_none() {
        // One pool has any number of connections of HTTP/1.1.
        streams.set_limit(u32::MAX);
    }
    let on_read = move |bytes: &[u8]| {
        let Some(begun) = &mut preface else { return };
        begun.extend(bytes.iter().take(MAX_PREFACE));
        if let Some(limit) = limit_in(begun) {
            streams.set_limit(limit);
            preface = None;
        }
    };
    Link { stream, describe: S::connected, on_read: Box::new(on_read) }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn limit_is_read_once_the_settings_are_complete() {
        let frame = [0, 0, 12, 4, 0, 0, 0, 0, 0, 0, 4, 0, 1, 0, 0, 0, 3, 0, 0, 1, 2];
        assert!((0..frame.len()).all(|end| limit_in(&frame[..end]).is_none()));
        assert_eq!(limit_in(&frame), Some(258));
        assert_eq!(limit_in(&[0, 0, 0, 4, 0, 0, 0, 0, 0]), Some(u32::MAX));
    }

    #[test]
    fn streams_fill_one_pool_after_the_other_up_to_a_bound() {
        let streams = Arc::new(Streams::default());
        streams.set_limit(2);
        let mut open: Vec<_> = std::iter::from_fn(|| Arc::clone(&streams).open()).collect();
        assert!(open.iter().map(|stream| stream.pool).eq((0..POOLS).flat_map(|pool| [pool; 2])));
        open.remove(3);
        assert_eq!(streams.open().map(|stream| stream.pool), Some(1));
    }

    proptest! {
        #[test]
        fn preface_of_any_content_is_kept_only_up_to_its_bound(preface in prop::collection::vec(any::<u8>(), MAX_PREFACE)) {
            prop_assert!(limit_in(&preface).is_some());
        }
    }
}
