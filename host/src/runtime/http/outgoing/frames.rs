//! Counts the frames that arrive over HTTP/2, which hyper does not tell.
//!
//! A window limits only the bytes of a reply. But each unread frame takes memory too, and a feed sends a frame for each event. So those
//! count for their request. The connection pauses only if they do not fit, because that also holds back its pings and its upload.

use std::sync::{Arc, Mutex, Weak};
use std::task::{Context, Poll, Waker};

use super::open_request::OpenRequest;
use crate::util::link::Watcher;
use crate::util::lock;

/// What the crate h2 keeps for a frame besides its content.
const FRAME_BYTES: u32 = 256;

/// How much of that each request has room for. It adds more room in such steps.
pub(super) const ROOM: u32 = 128 << 10;

/// The most room of one request.
pub(super) const MAX_ROOM: u32 = 4 << 20;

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
    /// What the frames take that wait for the reader, and how much of that its request counts for.
    unread: u32,
    room: u32,
    request: Weak<OpenRequest>,
    /// The compressed bytes of the last head.
    head: u32,
    paused: Option<Waker>,
    is_discarding: bool,
}

impl Frames {
    /// Notes the next request.
    pub(super) fn begin(&self, request: &Arc<OpenRequest>) {
        let mut count = lock(&self.0);
        (count.room, count.request) = (ROOM, Arc::downgrade(request));
    }

    pub(super) fn one_read(&self) {
        let mut count = lock(&self.0);
        count.unread = count.unread.saturating_sub(FRAME_BYTES);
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
        let is_full = |count: &Count| count.unread > count.room && !count.is_discarding;
        while is_full(&count) && count.room < MAX_ROOM && count.request.upgrade().is_some_and(|it| it.grow(ROOM).is_ok()) {
            count.room += ROOM;
        }
        count.paused = is_full(&count).then(|| cx.waker().clone());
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
