//! Short forms of the calls on CBOR, as a guest makes them.

use super::*;
use crate::cache::contract::{GetOptions, LookupOptions, WriteOptions};

impl Cache {
    pub(in crate::cache) async fn guest_get(&self, key: &str) -> contract::Answer {
        self.guest_get_many(&[key.to_owned()]).await.remove(0)
    }

    pub(in crate::cache) async fn guest_get_many(&self, keys: &[String]) -> Vec<contract::Answer> {
        contract::get(self, keys, GetOptions::default()).await.unwrap().into_iter().map(Result::unwrap).collect()
    }

    pub(in crate::cache) async fn guest_lookup(&self, key: &str, wait: Duration) -> Result<Found<Bytes>, Error> {
        Ok(self.guest_lookup_many(&[key.to_owned()], wait, &[]).await?.remove(0))
    }

    pub(super) async fn guest_lookup_many(
        &self,
        keys: &[String],
        wait: Duration,
        unreadable: &[u32],
    ) -> Result<Vec<Found<Bytes>>, Error> {
        let options = LookupOptions { wait: contract::wait_of(wait), ..Default::default() };
        contract::lookup(self, keys, options, contract::rejecting(unreadable)).await.map(contract::List::into_vec)
    }

    pub(super) async fn get_cbor(&self, key: &str, content: Option<&[u8]>) -> Result<Option<Bytes>, Error> {
        contract::only_value(contract::get(self, &[key], GetOptions { content, joined: false }).await?)
    }

    pub(super) async fn get_many_cbor(&self, keys: &[String], content: Option<&[u8]>) -> Result<Vec<Option<Bytes>>, Error> {
        let answers = contract::get(self, keys, GetOptions { content, joined: false }).await?;
        answers.into_iter().map(|answer| answer.map(|answer| answer.deliver().into_value())).collect()
    }

    pub(super) async fn set_cbor(&self, key: &str, value: Bytes, content: Option<&[u8]>) -> Result<(), Error> {
        contract::set(self, [(key, value)], content, WriteOptions::expiring(None)).await.map(drop)
    }

    pub(super) async fn set_many_cbor(&self, entries: Vec<(String, Bytes)>, content: Option<&[u8]>) -> Result<(), Error> {
        contract::set(self, entries, content, WriteOptions::expiring(None)).await.map(drop)
    }
}
