//! The stages that cached values pass through: identity, serializer, compressor.
//!
//! Each kind is a small trait. The implementations are built in, sandboxed components, or an embedder's own Rust code.

use std::borrow::Cow;
use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures_util::future::BoxFuture;

use crate::error::StageFault;
use crate::glob::Glob;

mod binding;
pub mod builtin;
#[cfg(feature = "component")]
pub mod component;
mod large_jobs;
#[cfg(not(feature = "component"))]
mod native_only;
mod registry;

#[doc(inline)]
pub use crate::envelope::{Digest, StageId};
#[cfg(feature = "component")]
pub(crate) use component::{in_operation, one_build, use_present_builds};
pub(crate) use large_jobs::run_large;
#[cfg(not(feature = "component"))]
pub(crate) use native_only::{in_operation, one_build, use_present_builds};
pub use registry::{Registered, StageChoice, Stages};

/// Turns the key of a cache entry into a part of its key in the store.
pub trait Identity: fmt::Debug + Send + Sync + 'static {
    /// Returns the part of the store's key after the cache's name. It has to be the same for the same arguments, and different for
    /// different entries. `content`, if there is any, is canonical CBOR.
    fn generate<'a>(&'a self, cache: &'a str, key: &'a str, content: Option<&'a [u8]>) -> MaybeReady<'a, String>;

    /// Whether the output of `generate` can be used in a key as it is: it is never empty, and contains no braces and no control characters.
    /// The caller checks and escapes the output of other identities.
    fn escapes(&self) -> bool {
        false
    }

    /// Returns the text that the pattern of `delete-pattern` has to match, given the output of [`Identity::generate`]: the caller's own key
    /// if it can be recovered, otherwise the whole output.
    fn matched<'a>(&self, identity: &'a str) -> Cow<'a, str> {
        Cow::Borrowed(identity)
    }

    /// Returns a pattern that matches the stored text of every identity whose [`Identity::matched`] text matches `pattern`. It only saves
    /// work.
    fn hint(&self, pattern: &Glob) -> Glob {
        let _ = pattern;
        Glob::any()
    }

    /// Whether two keys with the same output are a fault, which the cache then reports. True for components, whose authors the platform may
    /// not know. Others may give keys the same name on purpose, for example to ignore their case.
    fn must_separate_keys(&self) -> bool {
        false
    }

    /// Returns the stage that the caches of this tenant use, which shares no data with that of any other:
    /// [`Caches::with_tenant`](crate::cache::Caches::with_tenant). `None`: this one, because it keeps nothing of a call.
    ///
    /// Two guests can have the same name. A stage that wraps a component has to call the component's `for_tenant` within this call,
    /// and must not reuse the result for an equal name. The component then keeps such guests apart.
    fn for_tenant(&self, tenant: &str) -> Option<Arc<dyn Identity>> {
        let _ = tenant;
        None
    }
}

/// Turns values into bytes and back.
pub trait Serializer: fmt::Debug + Send + Sync + 'static {
    /// Returns the bytes to store for a value, which is one well-formed CBOR data item.
    fn serialize(&self, value: Bytes) -> MaybeReady<'_, Bytes>;

    /// Returns the value of stored bytes, as one CBOR data item. The caller checks that it is one, unless this serializer and the
    /// compressor of the bytes, if any, are both `trusted`.
    fn deserialize(&self, bytes: Bytes) -> MaybeReady<'_, Bytes>;

    /// Whether `deserialize` may exceed its limits for a value and a serialized form of these sizes. The cache then reads the bytes back
    /// before it stores them. A stage that wraps a component has to pass the call on.
    fn may_exceed_limits(&self, value_bytes: usize, serialized_bytes: usize) -> bool {
        let _ = (value_bytes, serialized_bytes);
        false
    }

    /// Whether the output of `deserialize` needs no check, given exactly the bytes that `serialize` returned.
    fn trusted(&self) -> bool {
        false
    }

    /// Identifies the format of the stored bytes, so that entries in another one are reported as
    /// [`Corrupt::OtherFormat`](crate::error::Corrupt::OtherFormat) instead of misread. `None`: the format never changes.
    fn format(&self) -> Option<Digest> {
        None
    }

    /// As [`Identity::for_tenant`].
    fn for_tenant(&self, tenant: &str) -> Option<Arc<dyn Serializer>> {
        let _ = tenant;
        None
    }
}

/// Compresses bytes.
pub trait Compressor: fmt::Debug + Send + Sync + 'static {
    /// Returns the compressed bytes, or `None` to store the bytes uncompressed. The bytes are stored even if they are longer.
    fn compress(&self, bytes: Bytes) -> MaybeReady<'_, Option<Bytes>>;

    /// Returns the compressed bytes even if they are not smaller, for entries that do not record whether they are compressed.
    /// [`StageFault::Declined`] if [`Compressor::compress`] returns `None` and the stage does not implement this method.
    fn compress_always(&self, bytes: Bytes) -> MaybeReady<'_, Bytes> {
        let compressed = self.compress(bytes);
        MaybeReady::later(async move { compressed.await?.ok_or(StageFault::Declined) })
    }

    /// Decompresses bytes. The error is [`StageFault::Output`] if the result is larger than `max_size` bytes, and
    /// [`StageFault::Refused`] for bytes in another format. A cache without an envelope may read those as they are.
    fn decompress(&self, bytes: Bytes, max_size: u64) -> MaybeReady<'_, Bytes>;

    /// Fails with [`StageFault::Output`] if `decompress` has refused these bytes only because of `max_size`. Components need this,
    /// because their errors are only texts. A stage that wraps a component has to pass the call on.
    fn check_refused_size(&self, bytes: Bytes, max_size: u64) -> MaybeReady<'_, ()> {
        let _ = (bytes, max_size);
        MaybeReady::done(Ok(()))
    }

    /// Whether `decompress` always returns exactly what was compressed, so that the output needs no check by a trusted [`Serializer`].
    fn trusted(&self) -> bool {
        false
    }

    /// As [`Serializer::format`].
    fn format(&self) -> Option<Digest> {
        None
    }

    /// As [`Identity::for_tenant`].
    fn for_tenant(&self, tenant: &str) -> Option<Arc<dyn Compressor>> {
        let _ = tenant;
        None
    }
}

/// The most bytes that a compressor can make of values up to this size. Bytes that cannot be compressed grow by headers, and a cipher
/// adds a tag.
pub(crate) fn largest_payload(value_bytes: usize) -> usize {
    value_bytes.saturating_add(value_bytes / 128).saturating_add(60 * 1024)
}

/// The result of a stage. Most stages have it at once. It comes later if the work was moved to another thread.
#[derive(derive_more::Debug)]
pub enum MaybeReady<'a, T> {
    /// The result; `None` once it has been taken.
    #[debug("MaybeReady::Done")]
    Done(Option<Result<T, StageFault>>),
    /// The result comes later.
    #[debug("MaybeReady::Later")]
    Later(BoxFuture<'a, Result<T, StageFault>>),
}

impl<'a, T> MaybeReady<'a, T> {
    /// A result that is there at once.
    pub fn done(answer: Result<T, StageFault>) -> Self {
        Self::Done(Some(answer))
    }

    /// A result that comes later.
    pub fn later(answer: impl Future<Output = Result<T, StageFault>> + Send + 'a) -> Self {
        Self::Later(Box::pin(answer))
    }
}

impl<T> Unpin for MaybeReady<'_, T> {}

impl<T> Future for MaybeReady<'_, T> {
    type Output = Result<T, StageFault>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        match &mut *self {
            Self::Done(answer) => answer.take().map_or(Poll::Pending, Poll::Ready),
            Self::Later(answer) => answer.as_mut().poll(cx),
        }
    }
}
