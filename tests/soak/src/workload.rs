//! The requests. Each client repeats one scenario, and waits for its answers, so a slow machine gets less work.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{scope, sleep};
use std::time::Duration;

use bellwether_soak_host::protocol::{Entry, LEASE_MS, Operation, TENANTS};
use fastrand::Rng;

use crate::check::caches::NOTIFIED_MS;
use crate::fleet::{Fleet, PLACES};
use crate::settings::{FILES, LARGEST, PAGES, PROFILES, SMALLEST, TAGS};

type Scenario = fn(&mut Client);

/// The scenarios, each with the mean pause after it in ms. The pauses leave most of a processor to others.
const SCENARIOS: [(Scenario, u64); 9] = [
    (contended_lock, 300),
    (herd, 300),
    (invalidation, 700),
    (popular_page, 500),
    (near_copies, 700),
    (large_value, 1_500),
    (long_work, 1_500),
    (short_lived_tenant, 400),
    (changed_tenant, 500),
];

/// Sends requests until `stop` is true.
pub(crate) fn run(fleet: &Fleet, seed: u64, quorum: bool, stop: &AtomicBool) {
    let mut seeds = Rng::with_seed(seed);
    scope(|scope| {
        for (scenario, pause_ms) in SCENARIOS {
            let mut client = Client { fleet, quorum, random: seeds.fork(), round: 0, first_place: 0 };
            scope.spawn(move || {
                while !stop.load(Ordering::Relaxed) {
                    client.first_place = client.random.usize(..PLACES);
                    scenario(&mut client);
                    client.round += 1;
                    pause(client.random.u64(pause_ms / 2..pause_ms * 3 / 2));
                }
            });
        }
    });
}

/// Three callers want a lock. Some names are used again, also after the store has forgotten their fences.
fn contended_lock(client: &mut Client) {
    let number = if client.random.u8(..8) == 0 { client.random.usize(..=client.number()) } else { client.number() };
    let (work_ms, release) = (client.random.u64(20..60), client.random.u8(..5) > 0);
    let quorum = client.quorum && number % 2 == 1;
    client.at_once(3, &Operation::Hold { name: format!("order-{number}"), quorum, work_ms, release });
}

/// Three callers want a value that nobody has computed yet.
fn herd(client: &mut Client) {
    let fetch = client.fetch(client.entry(PAGES, "page"), None);
    client.at_once(3, &fetch);
}

/// An entry is deleted or its tag invalidated, during its computation or after it. Then it is read again.
fn invalidation(client: &mut Client) {
    let (entry, tag) = (client.entry(PAGES, "book"), format!("author-{}", client.random.usize(..TAGS)));
    let fetch = client.fetch(entry.clone(), Some(tag.clone()));
    let end =
        if client.random.u8(..4) == 0 { Operation::Delete { entry } } else { Operation::Invalidate { cache: entry.cache, tag } };
    let delay = client.random.u64(..300);
    scope(|scope| {
        scope.spawn(|| client.at_once(2, &fetch));
        pause(delay);
        client.call(1, &end);
        client.at_once(2, &fetch);
    });
}

/// The same entry is read throughout the run, so it becomes stale again and again.
fn popular_page(client: &mut Client) {
    let fetch = client.fetch(Entry { cache: PAGES.to_owned(), key: "home".to_owned() }, None);
    client.at_once(2, &fetch);
}

/// Both hosts have a copy of an entry when one of them changes it.
fn near_copies(client: &mut Client) {
    let entry = client.entry(PROFILES, "user");
    let set = Operation::Set { entry: entry.clone(), size: client.size(6) };
    let (get, delete) = (Operation::Get { entry: entry.clone() }, Operation::Delete { entry });
    let change = if client.random.bool() { &set } else { &delete };
    client.call(0, &set);
    client.at_once(2, &get);
    client.call(1, change);
    client.at_once(2, &get);
    pause(NOTIFIED_MS);
    client.call(0, &get);
}

/// A large value shares the connections with everything else.
fn large_value(client: &mut Client) {
    let size = if client.round.is_multiple_of(4) { LARGEST } else { client.size(15) };
    client.at_once(2, &Operation::Fetch { entry: client.entry(FILES, "file"), tag: None, size, work_ms: 50 });
}

/// A hold and a computation outlast their leases, while the other host waits.
fn long_work(client: &mut Client) {
    let work_ms = LEASE_MS + 500;
    let (name, quorum) = (format!("report-{}", client.number()), client.quorum && client.round.is_multiple_of(2));
    let hold = |work_ms| Operation::Hold { name: name.clone(), quorum, work_ms, release: true };
    let fetch = Operation::Fetch { entry: client.entry(PAGES, "report"), tag: None, size: SMALLEST, work_ms };
    scope(|scope| {
        scope.spawn(|| client.at_once(2, &fetch));
        scope.spawn(|| client.call(0, &hold(work_ms)));
        pause(500);
        client.call(1, &hold(0));
    });
}

/// A new tenant uses the same names as those before it, and is removed.
fn short_lived_tenant(client: &mut Client) {
    // The rule of keys knows a lock from the calls, so the removal uses the same one.
    const LOCK: &str = "order-0";
    let entry = |cache: &str| Entry { cache: cache.to_owned(), key: "home".to_owned() };
    let get = Operation::Get { entry: entry(PROFILES) };
    let operations = [
        get.clone(),
        Operation::Set { entry: entry(PROFILES), size: client.size(6) },
        client.fetch(entry(PAGES), None),
        get,
        Operation::Hold { name: LOCK.to_owned(), quorum: false, work_ms: 0, release: true },
    ];
    client.fleet.add_use_and_remove(client.first_place, TENANTS + client.round, &operations, LOCK);
}

/// A permanent tenant gets another policy and other builds, during the calls of the other scenarios.
fn changed_tenant(client: &mut Client) {
    client.fleet.change(client.first_place, client.round % TENANTS, client.number());
}

struct Client<'a> {
    fleet: &'a Fleet<'a>,
    quorum: bool,
    random: Rng,
    round: usize,
    /// The place of the host that is the first in this round.
    first_place: usize,
}

impl Client<'_> {
    /// The number in new names. One tenant after the other uses each name, so a value of the wrong tenant would be found.
    fn number(&self) -> usize {
        self.round / TENANTS
    }

    fn entry(&self, cache: &str, stem: &str) -> Entry {
        Entry { cache: cache.to_owned(), key: format!("{stem}-{}", self.number()) }
    }

    /// A size of up to this many doublings of the smallest. Each doubling is equally likely.
    fn size(&mut self, doublings: u32) -> usize {
        let least = SMALLEST << self.random.u32(..doublings);
        self.random.usize(least..2 * least)
    }

    fn fetch(&mut self, entry: Entry, tag: Option<String>) -> Operation {
        Operation::Fetch { entry, tag, size: self.size(8), work_ms: self.random.u64(50..150) }
    }

    fn call(&self, host: usize, operation: &Operation) {
        self.fleet.call(self.first_place + host, self.round % TENANTS, operation);
    }

    /// Makes the same call several times at once, in both hosts.
    fn at_once(&self, count: usize, operation: &Operation) {
        scope(|scope| {
            for host in 0..count {
                scope.spawn(move || self.call(host, operation));
            }
        });
    }
}

fn pause(ms: u64) {
    sleep(Duration::from_millis(ms));
}
