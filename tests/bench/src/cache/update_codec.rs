//! `cache-codec-*`: the processor time that an update of a large value spends in the codec, against that of a get and a set.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::hint::black_box;
use std::net::Ipv4Addr;

use anyhow::{Result, ensure};
use bellwether_cbor::{Format, Original, decode, encode, encode_readable};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::cost::process_time;
use crate::measure::{Figure, median};
use crate::report::Report;

const NOTHING_UNKNOWN: &str = "≤ 10 ×";
const UNKNOWN_FIELDS: &str = "≤ 25 ×";

/// The records that each side handles in a round.
const RECORDS: u32 = 20_000;

#[derive(Serialize, Deserialize)]
struct Document<T> {
    visits: u32,
    items: T,
}

#[derive(PartialEq, Eq, Hash, Serialize, Deserialize)]
struct Record {
    id: u32,
    #[serde(alias = "title")]
    name: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    note: Option<u32>,
}

/// As a later release writes a record.
#[derive(Serialize)]
struct Later {
    id: u32,
    name: String,
    added: u32,
}

/// As a release in another language does, with a former name and a null.
#[derive(Serialize)]
struct Foreign {
    added: u32,
    id: u32,
    note: (),
    title: String,
}

#[derive(Serialize, Deserialize)]
struct Room {
    id: u32,
    members: HashSet<u32>,
}

#[derive(Serialize, Deserialize)]
struct Flat<T> {
    #[serde(flatten)]
    record: T,
}

#[derive(Serialize, Deserialize)]
#[serde(tag = "kind")]
enum Tagged<T> {
    Record(T),
}

pub(super) fn run(rounds: usize, report: &mut Report) -> Result<()> {
    for size in [100, 10_000] {
        for format in [Format::Cbor, Format::Json] {
            let mut cases = Cases { size, format, rounds, report };
            cases.nothing_unknown()?;
            cases.unknown_fields()?;
        }
    }
    Ok(())
}

struct Cases<'a> {
    size: u32,
    format: Format,
    rounds: usize,
    report: &'a mut Report,
}

impl Cases<'_> {
    fn nothing_unknown(&mut self) -> Result<()> {
        let (ids, name) = (0..self.size, |id| format!("room{id}"));
        let room = |id| Room { id, members: [id, id + 1].into() };
        let record = |id| Record { id, name: name(id), note: None };
        self.own("map", &ids.clone().map(|id| (name(id), record(id))).collect::<HashMap<_, _>>(), |_| {})?;
        self.own("map-changed", &ids.clone().map(|id| (id, id)).collect::<HashMap<_, _>>(), |map| _ = map.remove(&7))?;
        let text = |id| (id, format!("The guests of {} are talking. ", name(id)).repeat(8));
        self.own("map-of-texts", &ids.clone().map(text).collect::<HashMap<_, _>>(), |_| {})?;
        self.own("set", &ids.clone().collect::<HashSet<_>>(), |_| {})?;
        self.own("set-changed", &ids.clone().collect::<HashSet<_>>(), |set| _ = set.insert(u32::MAX))?;
        self.own("set-of-addresses", &ids.clone().map(Ipv4Addr::from).collect::<HashSet<_>>(), |_| {})?;
        self.own("set-of-records-changed", &ids.clone().map(record).collect::<HashSet<_>>(), |set| set.retain(|it| it.id != 7))?;
        let rooms: HashMap<_, _> = ids.clone().map(|id| (name(id), room(id).members)).collect();
        self.own("map-of-sets", &rooms, |_| {})?;
        self.own("map-of-sets-changed", &rooms, |rooms| rooms.values_mut().for_each(|members| _ = members.insert(u32::MAX)))?;
        let rooms: Vec<_> = ids.map(room).collect();
        self.own("list-of-sets", &rooms, |_| {})?;
        self.own("list-of-sets-changed", &rooms, |rooms| rooms.iter_mut().step_by(50).for_each(|room| room.id += 1))
    }

    fn unknown_fields(&mut self) -> Result<()> {
        let (ids, name) = (0..self.size, |id| format!("room{id}"));
        let later = |id| Later { id, name: name(id), added: id };
        let foreign = |id| Foreign { id, title: name(id), note: (), added: id };
        let list: Vec<_> = ids.clone().map(later).collect();
        let map: BTreeMap<_, _> = ids.clone().map(|id| (name(id), later(id))).collect();
        let tagged: Vec<_> = ids.clone().map(|id| Tagged::Record(later(id))).collect();
        let former: Vec<_> = ids.map(foreign).collect();
        let change_all = |map: &mut HashMap<String, Record>| map.values_mut().for_each(|record| record.id += 1);
        self.measure("unknown-list", UNKNOWN_FIELDS, &list, |_: &mut Vec<Record>| {})?;
        self.measure("unknown-list-changed", UNKNOWN_FIELDS, &list, |list: &mut Vec<Record>| list.reverse())?;
        self.measure("unknown-set", UNKNOWN_FIELDS, &list, |_: &mut HashSet<Record>| {})?;
        self.measure("unknown-map", UNKNOWN_FIELDS, &map, |_: &mut HashMap<String, Record>| {})?;
        self.measure("unknown-map-changed", UNKNOWN_FIELDS, &map, change_all)?;
        self.measure("unknown-aliases", UNKNOWN_FIELDS, &former, |_: &mut Vec<Record>| {})?;
        self.measure("unknown-flatten", UNKNOWN_FIELDS, &list, |_: &mut Vec<Flat<Record>>| {})?;
        self.measure("unknown-tag", UNKNOWN_FIELDS, &tagged, |_: &mut Vec<Tagged<Record>>| {})?;
        // Each field that is read and not written needs a probe. The first update removes these fields.
        self.measure("unknown-flatten-aliases", "report", &former, |_: &mut Vec<Flat<Record>>| {})
    }

    fn own<T: Serialize + DeserializeOwned>(&mut self, name: &str, items: &T, change: fn(&mut T)) -> Result<()> {
        self.measure(name, NOTHING_UNKNOWN, items, change)
    }

    fn measure<T: Serialize + DeserializeOwned>(
        &mut self,
        name: &str,
        goal: &'static str,
        items: &impl Serialize,
        change: fn(&mut T),
    ) -> Result<()> {
        let Self { size, format, rounds, .. } = *self;
        let case = format!("cache-codec-{name}-{size}{}", if format == Format::Cbor { "" } else { "-json" });
        if !self.report.wants(&case) {
            return Ok(());
        }
        let stored = encode(&Document { visits: 0, items }, format)?.bytes;
        let read = |bytes: &[u8]| decode::<Document<T>>(bytes, format).map(|(value, _)| value);
        let write = |value: &Document<T>| encode_readable(value, format, read).map(|encoded| encoded.bytes);
        let visit = |mut value: Document<T>| {
            change(&mut value.items);
            Document { visits: 1, ..value }
        };
        let apart = || Ok(encode(&visit(read(&stored)?), format)?.bytes);
        // The steps of the library and of the SDK.
        let update = || {
            let value = read(&stored)?;
            let original = Original::new(&stored, &value, format, |value| write(value).ok());
            let whole = write(&visit(value))?;
            let Some(original) = original else { return Ok(whole) };
            Ok(original.merge(&whole, |bytes| read(bytes).ok())?)
        };
        let count = |bytes: &[u8]| bytes.windows(5).filter(|text| text == b"added").count();
        ensure!(count(&update()?) == count(&stored), "{case} has lost unknown fields");
        let (calls, mut times) = (RECORDS / size, [Vec::new(), Vec::new()]);
        for _ in 0..rounds {
            for (times, call) in times.iter_mut().zip([&update as &dyn Fn() -> Result<Vec<u8>>, &apart]) {
                let began = process_time()?;
                (0..calls).try_for_each(|_| black_box(call()).map(drop))?;
                times.push(process_time()?.saturating_sub(began) / calls);
            }
        }
        let figure = Figure::of_times(case, times.map(|mut times| median(&mut times)).into(), rounds * calls as usize);
        self.report.print(&figure.against("the codec in a get and a set, processor time").goal(goal))
    }
}
