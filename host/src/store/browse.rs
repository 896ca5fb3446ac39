//! Scans of entries, with their sizes, times to live and tags.

use std::ops::ControlFlow;

use bytes::Bytes;
use futures_util::future::BoxFuture;

use super::Ttl;
use crate::glob::Glob;

/// How many of an entry's first bytes [`ScannedDetails`] has: enough to identify its writer.
pub const HEAD: usize = 64;

/// Which entries to scan, and of how many to read the details.
#[derive(Clone, Copy)]
pub struct Browse<'a> {
    /// What their keys begin with, literally.
    pub prefix: &'a str,
    /// A pattern that the rest of each key matches; it only saves work.
    pub hint: &'a Glob,
    /// Whether an entry is wanted, given the rest of its key.
    pub chosen: &'a (dyn Fn(&str) -> bool + Send + Sync),
    /// For about how many entries to read [`ScannedEntry::about`]. For the others only the key is reported. Details are read for whole
    /// batches.
    pub closely: u64,
}

/// Called with each batch. The scan of that node waits for the answer.
/// [`ControlFlow::Break`] ends the scan; other nodes still finish their current batch.
pub type ScanCallback<'a> = &'a mut (dyn FnMut(Vec<ScannedEntry>) -> BoxFuture<'static, ControlFlow<()>> + Send);

/// An entry that was found.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ScannedEntry {
    /// Its whole key.
    pub key: String,
    /// Its details, if they were read.
    pub about: Option<ScannedDetails>,
}

/// The details of an entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ScannedDetails {
    /// Its size in bytes, envelope and payload together.
    pub bytes: u64,
    /// Its first bytes, at most [`HEAD`].
    pub head: Bytes,
    /// Its remaining time to live. Never [`Ttl::Absent`].
    pub ttl: Ttl,
    /// Its tags. They may have been invalidated.
    pub tags: Vec<String>,
}
