//! Counts the frames that arrive over HTTP/2, which hyper does not tell.
//!
//! A window limits only the bytes of a reply. But each unread frame takes memory too, and a feed sends a frame for each event. So the
//! connection is not read while it has many unread frames.

use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};

use crate::util::link::{Link, Watcher};
use crate::util::lock;

/// What the crate h2 keeps for a frame besides its content.
const FRAME_BYTES: u32 = 256;

/// The most of that for one reply.
pub(super) const MAX_UNREAD: u32 = 128 << 10;

/// The types of frames (RFC 9113, section 6).
const DATA: u8 = 0;
const HEADERS: u8 = 1;
const CONTINUATION: u8 = 9;

/// What has arrived on one connection.
#[derive(Debug, Default)]
pub(super) struct Frames(Mutex<Count>);

#[derive(Debug, Default)]
struct Count {
    /// The start of the next frame's header, and the bytes until that header.
    header: Vec<u8>,
    rest: usize,
    /// What the frames take that have arrived since the reader of the reply last found none.
    unread: u32,
    /// The compressed bytes of the last head.
    head: u32,
    paused: Option<Waker>,
    is_discarding: bool,
}

impl Frames {
    pub(super) fn watch<S>(self: &Arc<Self>, stream: S) -> Link<S, Arc<Self>> {
        Link { stream, watcher: Arc::clone(self) }
    }

    pub(super) fn head_bytes(&self) -> u32 {
        lock(&self.0).head
    }

    /// Notes that no frame waits for the reader.
    pub(super) fn all_read(&self) {
        let mut count = lock(&self.0);
        count.unread = 0;
        count.paused.take().into_iter().for_each(Waker::wake);
    }

    /// Notes that the reply was dropped before its end. The connection gets no further request.
    pub(super) fn discard(&self) {
        lock(&self.0).is_discarding = true;
        self.all_read();
    }
}

impl Watcher for Arc<Frames> {
    fn poll_wanted(&self, cx: &Context<'_>) -> Poll<()> {
        let mut count = lock(&self.0);
        count.paused = (count.unread >= MAX_UNREAD && !count.is_discarding).then(|| cx.waker().clone());
        if count.paused.is_some() { Poll::Pending } else { Poll::Ready(()) }
    }

    fn on_read(&self, mut bytes: &[u8]) {
        let count = &mut *lock(&self.0);
        while let Some((byte, later)) = bytes.get(count.rest..).and_then(<[u8]>::split_first) {
            (bytes, count.rest) = (later, 0);
            count.header.push(*byte);
            let [high, middle, low, kind, _, _, _, _, _] = count.header[..] else { continue };
            let length = u32::from_be_bytes([0, high, middle, low]);
            match kind {
                DATA => count.unread = count.unread.saturating_add(FRAME_BYTES),
                HEADERS => count.head = length,
                CONTINUATION => count.head = count.head.saturating_add(length),
                _ => {}
            }
            count.header.clear();
            count.rest = length as usize;
        }
        count.rest -= bytes.len();
    }
}
