//! Uses all that version 1.2.0 of the contract has added. Never change this guest.

use bindings::bellwether::sync::cache::{
    Applied, Cache, Expiry, Herd, LimitAction, Operation, Options, Rate, SetOptions, Stage, TakeOptions,
};

#[allow(missing_docs, unreachable_pub, clippy::all, clippy::pedantic, reason = "generated code")]
mod bindings {
    wit_bindgen::generate!({ path: "../../../wit/previous/1.2.0/sync", world: "imports" });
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
    let options = SetOptions { content: None, expire: Some(600_000), tags: Vec::new(), extension: None };
    assert!(matches!(cache.apply("k", &Operation::Touch, &options)?, Applied::Skipped));
    assert!(matches!(cache.apply("k", &Operation::SetIfAbsent(vec![1]), &options)?, Applied::Done));
    assert!(matches!(cache.apply("k", &Operation::Increment(2), &options)?, Applied::Sum(3)));
    let options = TakeOptions { rate: Some(Rate { count: 1, period: 600_000, capacity: 1 }), extension: None };
    for (action, expected) in
        [(LimitAction::Take(1), (true, true)), (LimitAction::Peek(1), (false, true)), (LimitAction::Reset, (true, false))]
    {
        let outcome = cache.limit("k", action, &options)?;
        assert_eq!((outcome.decision.allowed, outcome.full_after > 0), expected);
    }
    println!("works");
    Ok(())
}
