//! The rule of `docs/updates.md`, natively and in the SDK: to a reader of the same type, an update is a `get` and a `set`.
//!
//! The reference is `serde_json`, which reads and writes its own copy of each value.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::fmt::Debug;
use std::sync::Arc;

use bellwether::cache::{Change, Replace};
use bellwether::store::memory::MemoryStore;
use bellwether_guest::blocking as guest;
use fastrand::Rng;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, from_value, json, to_value};
use uuid::Uuid;

thread_local! {
    static DAY: Cell<u32> = const { Cell::new(1) };
}

fn today() -> u32 {
    DAY.get()
}

enum Client {
    Native(tokio::runtime::Runtime, bellwether::Cache),
    Guest(guest::Cache),
}

impl Client {
    fn all() -> impl Iterator<Item = Self> {
        ["cbor", "json"].into_iter().flat_map(|serializer| {
            let tokio = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
            let native = bellwether::Caches::new(Arc::new(MemoryStore::new())).cache("c").serializer(serializer).open().unwrap();
            let guest = guest::Cache::open_with(serializer, guest::CacheOptions::default().serializer(serializer)).unwrap();
            [Self::Native(tokio, native), Self::Guest(guest)]
        })
    }

    fn set(&self, value: &Value) {
        match self {
            Self::Native(tokio, cache) => tokio.block_on(cache.set("k", value, None)).unwrap(),
            Self::Guest(cache) => cache.set("k", value).unwrap(),
        }
    }

    fn get<T: DeserializeOwned>(&self) -> T {
        match self {
            Self::Native(tokio, cache) => tokio.block_on(cache.get("k")).unwrap().unwrap(),
            Self::Guest(cache) => cache.get("k").unwrap().unwrap(),
        }
    }

    fn update<T: Serialize + DeserializeOwned>(&self, change: impl Fn(&mut T)) {
        self.try_update(change).unwrap();
    }

    fn try_update<T: Serialize + DeserializeOwned>(&self, change: impl Fn(&mut T)) -> Result<(), String> {
        let function = |old: Option<T>| {
            let mut value = old.unwrap();
            change(&mut value);
            value
        };
        match self {
            Self::Native(tokio, cache) => tokio.block_on(cache.update("k", function)).map(drop).map_err(|why| why.to_string()),
            Self::Guest(cache) => cache.update("k", function).map(drop).map_err(|why| why.to_string()),
        }
    }
}

#[derive(Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
struct Account {
    id: u32,
    #[serde(alias = "score")]
    points: u32,
    #[serde(default, skip_serializing)]
    bonus: u32,
    #[serde(default = "today")]
    began: u32,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    note: Option<u32>,
    #[serde(skip)]
    scratch: u32,
    #[serde(skip_deserializing)]
    shown: u32,
}

/// Each field but the first two can be missing. No type knows `unknown`, which repeats the id.
fn stored_account(random: &mut Rng) -> Value {
    let id = random.u32(..);
    let mut account = json!({"id": id, "unknown": id});
    account[if random.bool() { "score" } else { "points" }] = random.u32(..3).into();
    for name in ["bonus", "began", "note", "scratch", "shown"] {
        if random.bool() {
            account[name] = random.u32(..3).into();
        }
    }
    account
}

fn change_account(account: &mut Account, random: &mut Rng) {
    match random.u8(..5) {
        0 => account.points += std::mem::take(&mut account.bonus),
        1 => account.points += 1,
        2 => account.note = random.bool().then(|| random.u32(..3)),
        3 => (account.scratch, account.shown) = (7, account.points),
        _ => {}
    }
}

/// Each object with an id still has its own unknown field, and no field that was read and not written.
fn assert_fields(value: &Value) {
    if let Some(id) = value.get("id") {
        assert_eq!([value.get("unknown"), value.get("bonus"), value.get("score")], [Some(id), None, None], "{value}");
    }
    value
        .as_array()
        .into_iter()
        .flatten()
        .chain(value.as_object().into_iter().flat_map(|map| map.values()))
        .for_each(assert_fields);
}

fn assert_rule<T: Serialize + DeserializeOwned + PartialEq + Debug>(stored: fn(&mut Rng) -> Value, change: fn(&mut T, &mut Rng)) {
    for client in Client::all() {
        for seed in 0..30 {
            let mut random = Rng::with_seed(seed);
            let mut reference = stored(&mut random);
            client.set(&reference);
            for step in 0..3 {
                let (choices, mut value) = (random.u64(..), from_value::<T>(reference).unwrap());
                change(&mut value, &mut Rng::with_seed(choices));
                reference = to_value(value).unwrap();
                client.update(|value| change(value, &mut Rng::with_seed(choices)));
                DAY.set(today() + 1);
                assert_eq!(client.get::<T>(), from_value(reference.clone()).unwrap(), "seed {seed}, step {step}");
                assert_fields(&client.get());
            }
        }
    }
}

fn assert_stores<T: Serialize + DeserializeOwned>(stored: &Value, change: fn(&mut T), expected: &Value) {
    for client in Client::all() {
        client.set(stored);
        client.update(change);
        assert_eq!(client.get::<Value>(), *expected);
    }
}

#[test]
fn update_follows_defaults_skips_and_aliases() {
    assert_rule(stored_account, change_account);
}

#[test]
fn update_follows_flattened_fields() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Former {
        credit: Value,
    }
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Flat {
        #[serde(flatten)]
        account: Account,
        #[serde(flatten, skip_serializing)]
        former: Option<Former>,
    }
    let stored = |random: &mut Rng| {
        let mut account = stored_account(random);
        account["credit"] = 5.into();
        account
    };
    assert_rule::<Flat>(stored, |flat, random| change_account(&mut flat.account, random));
}

#[test]
fn update_follows_each_kind_of_enum() {
    macro_rules! kind {
        ($($attribute:meta),*; $stored:expr) => {{
            #[derive(Debug, PartialEq, Serialize, Deserialize)]
            #[serde($($attribute),*)]
            enum State {
                Closed { reason: String },
                Open(Account),
            }
            assert_rule::<State>(|random| $stored(stored_account(random)), |state, random| match state {
                State::Open(account) if random.u8(..4) > 0 => change_account(account, random),
                _ => *state = State::Closed { reason: "moved".into() },
            });
        }};
    }
    kind!(; |account| json!({"Open": account}));
    kind!(tag = "t", content = "c"; |account| json!({"t": "Open", "c": account}));
    kind!(untagged; std::convert::identity);
    kind!(tag = "t"; |mut account: Value| {
        account["t"] = "Open".into();
        account
    });
}

#[test]
fn update_follows_a_conversion_from_a_former_type() {
    #[derive(Deserialize)]
    struct Former {
        id: u32,
        version: u8,
        price: String,
        bonus: Option<u32>,
        began: Option<u32>,
    }
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    #[serde(from = "Former")]
    struct Present {
        id: u32,
        version: u8,
        price: String,
        began: u32,
    }
    impl From<Former> for Present {
        fn from(Former { id, version, price, bonus, began }: Former) -> Self {
            let cents = price.parse::<u32>().unwrap() * if version == 1 { 100 } else { 1 } + bonus.unwrap_or(0);
            Self { id, version: 2, price: cents.to_string(), began: began.filter(|day| *day > 0).unwrap_or_else(today) }
        }
    }
    let stored = |random: &mut Rng| {
        let [bonus, began] = [(); 2].map(|()| random.u32(..3).checked_sub(1));
        json!({"id": 1, "unknown": 1, "version": random.u8(1..3), "price": "5", "bonus": bonus, "began": began})
    };
    assert_rule::<Present>(stored, |present, random| present.began += random.u32(..2));
}

#[test]
fn update_follows_the_items_of_lists_sets_and_maps() {
    fn list(random: &mut Rng) -> Value {
        (0..random.u8(..5)).map(|_| stored_account(random)).collect()
    }
    fn map(random: &mut Rng) -> Value {
        (0..3).map(|_| (Uuid::from_u128(random.u128(..)).to_string(), stored_account(random))).collect()
    }
    assert_rule::<Vec<Account>>(list, |list, random| if random.bool() { random.shuffle(list) } else { list.truncate(2) });
    assert_rule::<BTreeSet<Account>>(list, |set, random| set.retain(|_| random.u8(..4) > 0));
    assert_rule::<HashSet<Account>>(list, |_, _| {});
    assert_rule::<BTreeMap<String, Account>>(map, |map, random| map.values_mut().for_each(|it| change_account(it, random)));
    assert_rule::<HashMap<Uuid, Account>>(map, |_, _| {});
}

#[test]
fn update_of_a_long_list_tells_read_fields_from_ignored_ones() {
    let (client, mut random) = (Client::all().next().unwrap(), Rng::with_seed(0));
    client.set(&(0..2_000).map(|_| stored_account(&mut random)).collect());
    client.update(|_: &mut Vec<Account>| {});
    assert_fields(&client.get());
}

#[test]
fn update_stores_the_order_that_a_migration_gives_beside_a_hash_set() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Trip {
        version: u8,
        position: (u8, u8),
        stops: HashSet<u8>,
        guests: Vec<Account>,
    }
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    #[serde(from = "Trip")]
    struct Migrated(Trip);
    impl From<Trip> for Migrated {
        fn from(trip: Trip) -> Self {
            Self(Trip {
                version: 2,
                position: if trip.version < 2 { (trip.position.1, trip.position.0) } else { trip.position },
                ..trip
            })
        }
    }
    let stored =
        |random: &mut Rng| json!({"version": 1, "position": [13, 52], "stops": [1, 2, 3, 4], "guests": [stored_account(random)]});
    assert_rule::<Migrated>(stored, |_, _| {});
}

#[test]
fn update_tells_fields_of_one_name_apart_and_gives_their_readers_only_real_content() {
    fn trusting<'de, D: serde::Deserializer<'de>>(reader: D) -> Result<u8, D::Error> {
        String::deserialize(reader).unwrap().parse().map_err(serde::de::Error::custom)
    }
    #[derive(Serialize, Deserialize)]
    struct Buyer {
        #[serde(default, skip_serializing, rename = "note", deserialize_with = "trusting")]
        _note: u8,
    }
    #[derive(Serialize, Deserialize)]
    struct Item {}
    #[derive(Serialize, Deserialize)]
    struct Sale {
        buyer: Buyer,
        item: Item,
    }
    let [stored, expected] =
        [json!({"note": "1"}), json!({})].map(|buyer| vec![json!({"buyer": buyer, "item": {"note": "2"}}); 300].into());
    assert_stores::<Vec<Sale>>(&stored, |_| {}, &expected);
}

#[test]
fn update_drops_an_ignored_field_that_the_new_variant_would_read() {
    #[derive(Serialize, Deserialize)]
    #[serde(tag = "t")]
    enum Role {
        Visitor {},
        Member {
            #[serde(default, skip_serializing, rename = "admin")]
            _admin: bool,
        },
    }
    let stored = json!({"t": "Visitor", "admin": true, "unknown": 1});
    assert_stores(&stored, |role| *role = Role::Member { _admin: false }, &json!({"t": "Member", "unknown": 1}));
}

#[test]
fn update_keeps_the_stored_form_of_what_it_has_not_changed() {
    #[derive(Serialize, Deserialize)]
    struct Forms {
        count: u8,
        rest: (Uuid, std::net::IpAddr, f32, f64, HashSet<u8>, chrono::DateTime<chrono::Utc>),
        #[serde(skip_deserializing)]
        ignored: u8,
    }
    let rest = json!([Uuid::max(), "127.0.0.1", 0.1, 2, [5, 3, 4, 1, 2], "2026-01-02T03:04:00+01:00"]);
    let [stored, expected] = [0, 1].map(|count| json!({"count": count, "rest": rest, "ignored": 9}));
    assert_stores::<Forms>(&stored, |forms| forms.count = 1, &expected);
}

#[test]
fn update_with_replace_keeps_nothing_of_the_old_value() {
    for (client, wrapped) in
        ["value", "change", "result"].into_iter().flat_map(|it| Client::all().map(move |client| (client, it)))
    {
        client.set(&json!({"id": 1, "points": 1, "admin": true}));
        macro_rules! replace {
            ($native:expr, $guest:expr) => {
                match &client {
                    Client::Native(tokio, cache) => {
                        tokio.block_on(cache.update("k", |_: Option<Account>| Replace($native))).is_ok()
                    }
                    Client::Guest(cache) => cache.update("k", |_: Option<Account>| guest::Replace($guest)).is_ok(),
                }
            };
        }
        let new = Account::default;
        assert!(match wrapped {
            "value" => replace!(new(), new()),
            "change" => replace!(Change::Set(new()), guest::Change::Set(new())),
            _ => replace!(Ok::<_, ()>(new()), Ok::<_, ()>(new())),
        });
        assert_eq!(client.get::<Value>(), to_value(new()).unwrap());
    }
}

/// The rows of `wit/updates.json`, which the SDKs for Python and TypeScript run too.
mod shared_examples {
    use super::*;

    #[derive(Serialize, Deserialize)]
    struct Item {
        id: u32,
        n: u32,
    }

    const ADDED: Item = Item { id: 9, n: 0 };

    #[derive(Serialize, Deserialize)]
    struct Nested {
        n: u32,
        item: Item,
    }

    #[derive(Serialize, Deserialize)]
    struct Items<T> {
        n: u32,
        items: T,
    }

    type List = Items<Vec<Item>>;
    type Map = Items<HashMap<String, Item>>;

    #[derive(Serialize, Deserialize)]
    struct Defaults {
        n: u32,
        #[serde(default = "guest")]
        role: String,
    }

    fn guest() -> String {
        "guest".into()
    }

    #[derive(Serialize, Deserialize)]
    struct Renamed {
        #[serde(alias = "count")]
        n: u32,
    }

    #[derive(Serialize, Deserialize)]
    struct Account {
        n: u32,
        plan: Plan,
    }

    #[derive(Serialize, Deserialize)]
    #[serde(rename_all = "lowercase")]
    enum Plan {
        Pro,
        #[serde(other)]
        Free,
    }

    macro_rules! wide {
        ($($field:ident)*) => {
            #[derive(Serialize, Deserialize)]
            #[allow(dead_code, reason = "these fields are read and not written")]
            struct Wide {
                id: u32,
                $(#[serde(default, skip_serializing)] $field: Option<u32>,)*
            }
        };
    }

    wide! {
        a0 a1 a2 a3 a4 a5 a6 a7 a8 a9 a10 a11 a12 a13 a14 a15 a16 a17 a18 a19
        a20 a21 a22 a23 a24 a25 a26 a27 a28 a29 a30 a31 a32 a33 a34 a35 a36 a37 a38 a39
    }

    fn update(client: &Client, kind: &str, change: &str) -> Result<(), String> {
        match (kind, change) {
            ("Item", "none") => client.try_update(|_: &mut Item| {}),
            ("Item", "count") => client.try_update(|item: &mut Item| item.n += 1),
            ("Nested", "count") => client.try_update(|nested: &mut Nested| nested.n += 1),
            ("Nested", "count-item") => client.try_update(|nested: &mut Nested| nested.item.n += 1),
            ("List", "count") => client.try_update(|list: &mut List| list.n += 1),
            ("List", "count-first") => client.try_update(|list: &mut List| list.items[0].n += 1),
            ("List", "remove-first") => client.try_update(|list: &mut List| _ = list.items.remove(0)),
            ("List", "reverse") => client.try_update(|list: &mut List| list.items.reverse()),
            ("List", "add") => client.try_update(|list: &mut List| list.items.push(ADDED)),
            ("Map", "count") => client.try_update(|map: &mut Map| map.n += 1),
            ("Map", "count-first") => client.try_update(|map: &mut Map| map.items.get_mut("a").unwrap().n += 1),
            ("Map", "remove-first") => client.try_update(|map: &mut Map| _ = map.items.remove("a")),
            ("Map", "add") => client.try_update(|map: &mut Map| _ = map.items.insert("z".into(), ADDED)),
            ("Defaults", "none") => client.try_update(|_: &mut Defaults| {}),
            ("Defaults", "count") => client.try_update(|defaults: &mut Defaults| defaults.n += 1),
            ("Renamed", "count") => client.try_update(|renamed: &mut Renamed| renamed.n += 1),
            ("Account", "count") => client.try_update(|account: &mut Account| account.n += 1),
            ("Account", "upgrade") => client.try_update(|account: &mut Account| account.plan = Plan::Pro),
            ("WideList", "count") => client.try_update(|list: &mut Items<Vec<Wide>>| list.n += 1),
            _ => Err(format!("add the type {kind} and the change {change} to this test")),
        }
    }

    fn repeated(value: &Value, repeat: Option<u64>) -> Value {
        let mut value = value.clone();
        if let Some(copies) = repeat {
            let item = value["items"][0].to_string();
            let copy = |index: u64| serde_json::from_str::<Value>(&item.replace("\"#\"", &index.to_string())).unwrap();
            value["items"] = (0..copies).map(copy).collect();
        }
        value
    }

    #[test]
    fn update_keeps_what_the_shared_examples_state_and_fails_only_where_it_would_lose_a_field() {
        let examples: Value = serde_json::from_str(include_str!("../../../wit/updates.json")).unwrap();
        for client in Client::all() {
            let mut failures = Vec::new();
            for row in examples["rows"].as_array().unwrap() {
                let ([name, kind, change], repeat) =
                    (["name", "type", "change"].map(|key| row[key].as_str().unwrap()), row["repeat"].as_u64());
                let mut expected = row.get("rust").unwrap_or(&row["result"]);
                client.set(&repeated(&row["stored"], repeat));
                let outcome = update(&client, kind, change);
                if let Some(path) = expected.as_str() {
                    assert!(outcome.as_ref().is_err_and(|why| why.contains(path)), "{name}: {outcome:?}");
                    failures.push(name);
                    expected = &row["stored"];
                } else {
                    assert_eq!(outcome, Ok(()), "{name}");
                }
                let found = client.get::<Value>();
                assert!(found == repeated(expected, repeat), "{name}: {:.300}", found.to_string());
            }
            assert_eq!(failures, ["list-item-changed", "list-item-removed-among-alike"]);
        }
    }
}
