//! Short forms of the calls on CBOR.

use std::time::Duration;

use bytes::Bytes;

use crate::cache::contract::{self, GetOptions, LookupOptions, WriteOptions};
use crate::cache::{Cache, Found};
use crate::error::Error;

impl Cache {
    pub(in crate::cache) async fn get_cbor(&self, key: &str, content: Option<&[u8]>) -> Result<Option<Bytes>, Error> {
        contract::only_value(contract::get(self, &[key], GetOptions { content, joined: false }).await?)
    }

    pub(in crate::cache) async fn get_many_cbor(
        &self,
        keys: &[String],
        content: Option<&[u8]>,
    ) -> Result<Vec<Option<Bytes>>, Error> {
        let answers = contract::get(self, keys, GetOptions { content, joined: false }).await?;
        let mut values = Vec::with_capacity(answers.len());
        for answer in answers {
            values.push(answer?.deliver().into_value());
        }
        Ok(values)
    }

    pub(in crate::cache) async fn lookup_cbor(
        &self,
        key: &str,
        content: Option<&[u8]>,
        wait: Duration,
    ) -> Result<Found<Bytes>, Error> {
        let options = LookupOptions { content, wait: contract::wait_of(wait), tags: &[] };
        Ok(contract::lookup(self, &[key], options, |_, value| Ok(value)).await?.remove(0))
    }

    pub(in crate::cache) async fn set_cbor(
        &self,
        key: &str,
        value: Bytes,
        content: Option<&[u8]>,
        expire: Option<Duration>,
    ) -> Result<(), Error> {
        contract::set(self, [(key, value)], content, WriteOptions::expiring(expire)).await.map(drop)
    }

    pub(in crate::cache) async fn set_many_cbor(
        &self,
        entries: Vec<(String, Bytes)>,
        content: Option<&[u8]>,
        expire: Option<Duration>,
    ) -> Result<(), Error> {
        contract::set(self, entries, content, WriteOptions::expiring(expire)).await.map(drop)
    }
}
