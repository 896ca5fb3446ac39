//! Values between a guest and its caches. They are CBOR, unless the guest has asked for JSON too: see `cache.use-json` in the WIT.

use bytes::Bytes;

use super::budget::read_memory::Reservation;
use super::pipeline::work_on;
use super::{Cache, contract};
use crate::cbor::{Fidelity, from_marked_json, is_marked_json, to_marked_json};
use crate::error::Error;

/// The formats in which the values of one resource travel.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Transport {
    #[default]
    Cbor,
    CborOrJson,
}

impl Transport {
    /// Converts a value that the guest is about to get. It stays CBOR if the guest has no memory for both forms now.
    pub(crate) async fn send(self, cache: &Cache, value: &mut Bytes, fidelity: Fidelity) {
        if self == Self::Cbor {
            return;
        }
        let cbor = value.clone();
        let json = work_on(&cache.inner.pipeline.stages, value.len(), move || to_marked_json(&cbor, fidelity)).await;
        let mut reserved = Reservation::of(cache.inner.read_memory.as_ref());
        if let Some(json) = json.filter(|json| reserved.try_reserve(json.len())) {
            *value = reserved.attach(json.into());
        }
        tokio::task::consume_budget().await;
    }

    /// Converts a value that the guest has given. Malformed JSON stays as it is, and is refused like any other bytes that are no CBOR.
    pub(crate) async fn receive(self, cache: &Cache, value: &mut Bytes) {
        if self == Self::Cbor || !is_marked_json(value) {
            return;
        }
        let json = value.clone();
        if let Ok(cbor) = work_on(&cache.inner.pipeline.stages, value.len(), move || from_marked_json(&json)).await {
            *value = cbor.into();
        }
        tokio::task::consume_budget().await;
    }

    /// [`contract::rejecting`] for a guest, which has the checksum of the form that it got.
    pub(crate) fn rejecting(self, checksums: &[u32]) -> impl Fn(&str, Bytes) -> Result<Bytes, Error> + use<> {
        let (check, may_be_json) = (contract::rejecting(checksums), self == Self::CborOrJson && !checksums.is_empty());
        move |key, value| {
            if may_be_json && let Some(json) = to_marked_json(&value, Fidelity::Value) {
                check(key, json.into())?;
            }
            check(key, value)
        }
    }
}
