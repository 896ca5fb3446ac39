//! Gives `apply` and `limit` the worst arguments, and then writes until its `write_bytes` are spent.

use bindings::bellwether::sync::cache::{Cache, LimitAction, Operation, Rate, SetOptions, TakeOptions};

use crate::defaults::defaults;

#[allow(missing_docs, unreachable_pub, clippy::all, clippy::pedantic, reason = "generated code")]
mod bindings {
    wit_bindgen::generate!({ path: "../../../wit/sync", world: "imports" });
}
mod defaults;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let cache = Cache::open("counters", &defaults())?;
    let apply = |key: &str, operation: &Operation, expire, tags| {
        let tags = (0..tags).map(|tag: u32| tag.to_string()).collect();
        cache.apply(key, operation, &SetOptions { content: None, expire, tags, extension: None })
    };
    let limit = |key: &str, action, (count, period, capacity)| {
        cache.limit(key, action, &TakeOptions { rate: Some(Rate { count, period, capacity }), extension: None })
    };
    let (long, usual) = ("k".repeat(100_000), (1, 600_000, 1));
    for operation in [Operation::Touch, Operation::Increment(i64::MIN), Operation::SetIfAbsent(vec![1])] {
        for (key, expire, tags) in
            [("", None, 0), (&long, None, 0), ("k", Some(0), 0), ("k", Some(u64::MAX), 0), ("k", None, 1_000)]
        {
            assert!(apply(key, &operation, expire, tags).is_err());
        }
    }
    for value in [Vec::new(), vec![0xff], vec![0x81; 100_000]] {
        assert!(apply("k", &Operation::SetIfAbsent(value), None, 0).is_err());
    }
    for action in [LimitAction::Take(1), LimitAction::Peek(1), LimitAction::Reset] {
        for (key, rate) in [("", usual), (&long, usual), ("k", (0, 0, 0)), ("k", (1, u64::MAX, 1)), ("k", (1, 600_000, u32::MAX))]
        {
            assert!(limit(key, action, rate).is_err());
        }
    }
    assert!(limit("k", LimitAction::Peek(u32::MAX), usual).is_err());
    for call in 0..1_000 {
        assert_eq!(limit("k", LimitAction::Take(1), usual)?.decision.allowed, call == 0);
    }
    let refusal = (0..1_000).find_map(|key: u32| apply(&key.to_string(), &Operation::Increment(1), None, 0).err());
    assert!(refusal.is_some_and(|refusal| refusal.message.contains("write_bytes")));
    println!("works");
    Ok(())
}
