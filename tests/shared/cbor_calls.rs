//! Short forms of the cache's calls on CBOR. The harness does not depend on the library, so test programs include this file.
#![allow(dead_code, reason = "each program uses some of them")]

use std::time::Duration;

use bellwether::cache::Found;
use bellwether::cache::contract::{self, GetOptions, LookupOptions, WriteOptions};
use bellwether::{Cache, Error};
use bytes::Bytes;

pub(crate) trait CborCalls {
    async fn get_cbor(&self, key: &str, content: Option<&[u8]>) -> Result<Option<Bytes>, Error>;
    async fn get_many_cbor(&self, keys: &[String], content: Option<&[u8]>) -> Result<Vec<Option<Bytes>>, Error>;
    async fn lookup_cbor(&self, key: &str, content: Option<&[u8]>, wait: Duration) -> Result<Found<Bytes>, Error>;
    async fn set_cbor(&self, key: &str, value: Bytes, content: Option<&[u8]>, expire: Option<Duration>) -> Result<(), Error>;
    async fn set_many_cbor(
        &self,
        entries: Vec<(String, Bytes)>,
        content: Option<&[u8]>,
        expire: Option<Duration>,
    ) -> Result<(), Error>;
}

impl CborCalls for Cache {
    async fn get_cbor(&self, key: &str, content: Option<&[u8]>) -> Result<Option<Bytes>, Error> {
        contract::only_value(contract::get(self, &[key], GetOptions { content, joined: false }).await?)
    }

    async fn get_many_cbor(&self, keys: &[String], content: Option<&[u8]>) -> Result<Vec<Option<Bytes>>, Error> {
        let answers = contract::get(self, keys, GetOptions { content, joined: false }).await?;
        let mut values = Vec::with_capacity(answers.len());
        for answer in answers {
            values.push(answer?.deliver().into_value());
        }
        Ok(values)
    }

    async fn lookup_cbor(&self, key: &str, content: Option<&[u8]>, wait: Duration) -> Result<Found<Bytes>, Error> {
        let options = LookupOptions { content, wait: contract::wait_of(wait), tags: &[] };
        Ok(contract::lookup(self, &[key], options, |_, value| Ok(value)).await?.remove(0))
    }

    async fn set_cbor(&self, key: &str, value: Bytes, content: Option<&[u8]>, expire: Option<Duration>) -> Result<(), Error> {
        contract::set(self, [(key, value)], content, WriteOptions::expiring(expire)).await.map(drop)
    }

    async fn set_many_cbor(
        &self,
        entries: Vec<(String, Bytes)>,
        content: Option<&[u8]>,
        expire: Option<Duration>,
    ) -> Result<(), Error> {
        contract::set(self, entries, content, WriteOptions::expiring(expire)).await.map(drop)
    }
}
