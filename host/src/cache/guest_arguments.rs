//! What guests say through arguments that would otherwise be invalid: see `open` and `lookup-tagged` in `wit/cache.wit`.
//!
//! Guests of version 0.2.0 have no other way, as they lack `open-version` and `lookup-many`. The items are public for the SDK, whose
//! native tests stand in for a host.

use std::time::Duration;

use bytes::Bytes;

use super::budget::read_memory::Reservation;
use super::contract::rejecting;
#[cfg(any(test, feature = "component"))]
use super::read::UndeliveredRead;
use super::{Cache, CacheOptions, Caches, Found};
use crate::error::{Corrupt, Error};

/// Stands between the name of a cache and its version.
const VERSION_MARK: &str = "\u{1f}version=";

impl Caches {
    /// Opens a cache by a name that a version can follow. `check` can refuse the name itself.
    #[doc(hidden)]
    pub fn open_for_guest(
        &self,
        name: &str,
        options: Option<CacheOptions>,
        check: impl FnOnce(&str) -> Result<(), Error>,
    ) -> Result<Cache, Error> {
        match name.split_once(VERSION_MARK) {
            Some((name, version)) => {
                check(name).and_then(|()| self.open_with(name, options, &super::CacheSettings::default().version(version)))
            }
            None => check(name).and_then(|()| self.open_with_options(name, options)),
        }
    }
}

impl Cache {
    /// [`Cache::lookup_cbor`] with the arguments of `lookup-tagged`.
    #[doc(hidden)]
    pub async fn lookup_for_guest(
        &self,
        key: &str,
        content: Option<&[u8]>,
        wait: Duration,
        tags: &[String],
    ) -> Result<Found<Bytes>, Error> {
        self.lookup_tagged(key, content, wait, tags, &mut Reservation::default()).await
    }

    /// A lookup with tags, which can begin with the checksum of a value that the guest cannot decode.
    pub(super) async fn lookup_tagged(
        &self,
        key: &str,
        content: Option<&[u8]>,
        wait: Duration,
        tags: &[String],
        reserved: &mut Reservation,
    ) -> Result<Found<Bytes>, Error> {
        let (rejected, tags) = split_checksum(tags).map_or((None, tags), |(checksum, tags)| (Some(checksum), tags));
        let read = |value: Bytes| match rejected {
            Some(checksum) if checksum == crc32fast::hash(&value) => Err(Corrupt::OtherType { key: key.to_owned() }.into()),
            _ => Ok(value),
        };
        self.with_tags(tags)?.lookup_content(key, content, wait, reserved, read).await
    }

    /// [`Cache::lookup_many_cbor`] with tags, and with the CRC-32 of each value that the guest cannot decode.
    #[doc(hidden)]
    pub async fn lookup_many_for_guest(
        &self,
        keys: &[String],
        content: Option<&[u8]>,
        wait: Duration,
        tags: &[String],
        unreadable: &[u32],
    ) -> Result<Vec<Found<Bytes>>, Error> {
        self.with_tags(tags)?.lookup_many_content(keys, content, wait, &mut Reservation::default(), rejecting(unreadable)).await
    }

    /// The same within the memory of the guest.
    #[cfg(any(test, feature = "component"))]
    pub(crate) async fn lookup_many_undelivered(
        &self,
        keys: &[String],
        content: Option<&[u8]>,
        wait: Duration,
        tags: &[String],
        unreadable: &[u32],
    ) -> Result<UndeliveredRead<Vec<Found<Bytes>>>, Error> {
        let mut reserved = self.reservation();
        let found = self.with_tags(tags)?.lookup_many_content(keys, content, wait, &mut reserved, rejecting(unreadable)).await?;
        Ok(UndeliveredRead::new(found, self, Vec::new(), reserved))
    }
}

fn split_checksum(tags: &[String]) -> Option<(u32, &[String])> {
    let ([mark, checksum], tags) = tags.split_first_chunk()?;
    let checksum = checksum.strip_prefix("unreadable=").filter(|_| mark.is_empty())?;
    Some((checksum.parse().ok()?, tags))
}
