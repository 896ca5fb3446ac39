//! Short forms of the contract's calls, for the guests `probe` and `hostile`. Each is one call of the host, and checks no argument.

#![allow(dead_code, reason = "each of the two guests uses a part")]

use std::fmt;

use crate::bindings::bellwether::core::cache::{
    self, Cache, CommitOptions, EntryOptions, FillOptions, Filling, GetOptions, Herd, LookupOptions, Outcome, Rate, Reading,
    SetOptions, Stage, TakeOptions, TimeToLive, Vacancy,
};
use crate::bindings::bellwether::core::lock::{self, Guard, Lock, Target};
use crate::bindings::bellwether::core::types::{Cbor, ErrorKind, Expiry, Wait};

/// `error` of the WIT. The bindings use this type, which prints as `Error::Limit("…")`.
#[derive(Clone)]
#[allow(unreachable_pub, reason = "the bindings export it")]
pub struct Error {
    pub(crate) kind: ErrorKind,
    pub(crate) message: String,
    pub(crate) transient: bool,
    pub(crate) may_have_happened: bool,
}

impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = format!("{:?}", self.kind).replace("ErrorKind", "Error");
        if self.kind == ErrorKind::NotHeld { f.write_str(&kind) } else { write!(f, "{kind}({:?})", self.message) }
    }
}

pub(crate) fn lock_options() -> lock::Options<'static> {
    let (renew, fair, quorum) = (Some(true), Some(false), Some(false));
    lock::Options { lease: Expiry::After(30_000), renew, fair, quorum, retry: Some(200), lock_class: None, extension: None }
}

pub(crate) fn cache_options() -> cache::Options<'static> {
    let (identity, serializer, compressor) = (Stage::Default, Stage::Default, Stage::Default);
    let (expire, herd) = (Expiry::Default, Herd::Default);
    cache::Options { version: None, expire, herd, identity, serializer, compressor, extension: None }
}

pub(crate) fn entry_options(content: Option<Cbor>) -> EntryOptions<'static> {
    EntryOptions { content, extension: None }
}

pub(crate) fn set_options(expire: Option<u64>, tags: Vec<String>) -> SetOptions<'static> {
    SetOptions { content: None, expire, tags, extension: None }
}

pub(crate) fn fill_options(expire: Option<u64>, tags: Vec<String>) -> FillOptions<'static> {
    FillOptions { expire, tags, extension: None }
}

pub(crate) fn commit_options(expire: Option<u64>) -> CommitOptions<'static> {
    CommitOptions { expire, tags: Vec::new(), extension: None }
}

pub(crate) fn take_options(count: u32, period: u64, capacity: u32) -> TakeOptions<'static> {
    TakeOptions { rate: Some(Rate { count, period, capacity }), extension: None }
}

impl Lock {
    pub(crate) fn named(name: &str) -> Result<Self, Error> {
        Self::open(&Target::One(name.to_owned()), &lock_options())
    }

    pub(crate) async fn is_locked(&self) -> Result<bool, Error> {
        Ok(self.available().await? == 0)
    }
}

impl Guard {
    pub(crate) async fn held(&self) -> Result<bool, Error> {
        match self.remaining().await {
            Err(why) if why.kind == ErrorKind::NotHeld => Ok(false),
            answer => answer.map(|_| true),
        }
    }
}

impl Cache {
    pub(crate) fn named(name: &str) -> Result<Self, Error> {
        Self::open(name, &cache_options())
    }

    pub(crate) async fn get_one(&self, key: String, content: Option<Cbor>) -> Result<Option<Cbor>, Error> {
        self.get_many(vec![key], content).await.map(only)
    }

    pub(crate) async fn get_many(&self, keys: Vec<String>, content: Option<Cbor>) -> Result<Vec<Option<Cbor>>, Error> {
        let value = |reading| match reading {
            Reading::Hit(value) => Some(value),
            Reading::Miss => None,
            Reading::Deferred => panic!("only a joined get can be deferred"),
        };
        let readings = self.get(keys, GetOptions { content, joined: false, extension: None }).await?;
        readings.into_iter().map(|reading| reading.map(value)).collect()
    }

    pub(crate) async fn set_one(&self, key: String, value: Cbor) -> Result<(), Error> {
        self.set_tagged(key, value, Vec::new()).await
    }

    pub(crate) async fn set_tagged(&self, key: String, value: Cbor, tags: Vec<String>) -> Result<(), Error> {
        self.set_many(vec![(key, value)], set_options(None, tags)).await
    }

    pub(crate) async fn set_many(&self, entries: Vec<(String, Cbor)>, options: SetOptions<'_>) -> Result<(), Error> {
        let count = entries.len();
        assert_eq!(self.set(entries, options).await?, vec![true; count]);
        Ok(())
    }

    pub(crate) async fn ttl_one(&self, key: String, content: Option<Cbor>) -> Result<TimeToLive, Error> {
        self.ttl(vec![key], entry_options(content)).await.map(only)
    }

    pub(crate) async fn exists(&self, key: String, content: Option<Cbor>) -> Result<bool, Error> {
        Ok(!matches!(self.ttl_one(key, content).await?, TimeToLive::Absent))
    }

    pub(crate) async fn delete_one(&self, key: String) -> Result<bool, Error> {
        Ok(self.delete(vec![key], entry_options(None)).await? == 1)
    }

    pub(crate) async fn lookup_one(&self, key: String, wait: u64) -> Result<Outcome, Error> {
        self.lookup_tagged(key, wait, Vec::new()).await
    }

    pub(crate) async fn lookup_tagged(&self, key: String, wait: u64, tags: Vec<String>) -> Result<Outcome, Error> {
        let wait = if wait == 0 { Wait::None } else { Wait::UpTo(wait) };
        self.lookup(vec![key], LookupOptions { content: None, wait, tags, unreadable: Vec::new(), extension: None })
            .await
            .map(only)
    }
}

impl Vacancy {
    pub(crate) async fn fill_one(&self, value: Cbor, expire: Option<u64>) -> Result<bool, Error> {
        self.fill_tagged(value, expire, Vec::new()).await
    }

    pub(crate) async fn fill_tagged(&self, value: Cbor, expire: Option<u64>, tags: Vec<String>) -> Result<bool, Error> {
        Ok(only(Self::fill(vec![(self, value)], fill_options(expire, tags)).await?)? == Filling::Stored)
    }
}

/// The result for a list of one.
fn only<T>(mut results: Vec<T>) -> T {
    assert_eq!(results.len(), 1);
    results.remove(0)
}
