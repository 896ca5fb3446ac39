//! Uses all that version 1.1.0 of the contract has added. Never change this guest.

use bindings::bellwether::sync::cache::{
    Cache, Change, CommitOptions, CommitOutcome, EntryOptions, Expiry, Herd, Options, Rate, Stage, TakeOptions,
};

#[allow(missing_docs, unreachable_pub, clippy::all, clippy::pedantic, reason = "generated code")]
mod bindings {
    wit_bindgen::generate!({ path: "../../../wit/previous/1.1.0/sync", world: "imports" });
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let (identity, serializer, compressor) = (Stage::Default, Stage::Default, Stage::Default);
    let options = Options {
        version: None,
        expire: Expiry::Default,
        herd: Herd::Default,
        identity,
        serializer,
        compressor,
        extension: None,
    };
    let cache = Cache::open("counters", &options)?;
    let changes = [Change::Set(vec![1]), Change::Increment(2), Change::Touch, Change::Keep, Change::Delete, Change::Keep];
    for (change, before) in changes.iter().zip([None, Some(1), Some(3), Some(3), Some(3), None]) {
        let (value, revision) = cache.revise("k", &EntryOptions { content: None, extension: None })?;
        assert_eq!(value, before.map(|number| vec![number]));
        let outcome = revision.commit(change, &CommitOptions { expire: Some(600_000), tags: Vec::new(), extension: None })?;
        assert!(matches!(outcome, CommitOutcome::Done | CommitOutcome::Sum(3)));
    }
    let options = TakeOptions { rate: Some(Rate { count: 1, period: 600_000, capacity: 1 }), extension: None };
    for (cost, allowed) in [(1, true), (1, false), (0, true)] {
        assert_eq!(cache.take("k", cost, &options)?.allowed, allowed);
    }
    println!("works");
    Ok(())
}
