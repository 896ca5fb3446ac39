//! Values that the released SDKs for Rust cached. `cargo xtask compatibility` runs these tests with the present SDK.

#![cfg(test)]

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::net::Ipv4Addr;
use std::time::Duration;

use bellwether_guest::testing::{Host, block_on};
use bellwether_guest::{Cache, CacheOptions};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
enum Payment {
    Cash,
    Card { digits: u16 },
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Order<T> {
    id: u64,
    #[serde(flatten)]
    details: Option<Details<T>>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Details<T> {
    items: T,
}

fn assert_cached<T: Clone + Debug + PartialEq + Serialize + DeserializeOwned>(serializer: &str, value: &T) {
    Host::new().enter(|| {
        let cache = Cache::open_with("shop", CacheOptions::default().serializer(serializer)).unwrap();
        let mut computations = 0;
        for _ in 0..2 {
            let compute = async || {
                computations += 1;
                value.clone()
            };
            assert_eq!(&block_on(cache.get_or_insert_with("key", compute)).unwrap(), value, "under {serializer}");
        }
        assert_eq!(computations, 1, "{value:?} under {serializer}");
    });
}

#[test]
fn plain_values_are_cached_under_both_serializers() {
    for serializer in ["cbor", "json"] {
        assert_cached(serializer, &None::<u8>);
        assert_cached(serializer, &vec![("tea".to_owned(), u64::MAX, i64::MIN, 0.1_f32, 'é')]);
        assert_cached(serializer, &[Payment::Cash, Payment::Card { digits: 7 }]);
        assert_cached(serializer, &(BTreeSet::from([1, 2]), Duration::from_millis(1500), Ipv4Addr::LOCALHOST));
        assert_cached(serializer, &Order { id: 1, details: Some(Details { items: BTreeMap::from([("7".to_owned(), 1)]) }) });
        assert_cached(serializer, &Order::<u8> { id: 1, details: None });
    }
}

#[test]
fn values_beyond_json_are_cached_under_cbor() {
    assert_cached("cbor", &(u128::MAX, f64::INFINITY));
    assert_cached("cbor", &BTreeMap::from([((1, 2), 3)]));
    assert_cached("cbor", &Order { id: 1, details: Some(Details { items: BTreeMap::from([(7, 1)]) }) });
}
