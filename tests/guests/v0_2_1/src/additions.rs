//! Calls every function that version 0.2.1 has added, and traps if one has an unexpected result.

#![allow(clippy::unwrap_used, clippy::panic, reason = "a trap is how a test guest fails")]

use crate::contract::cache::{Cache, Error, GetQueue, Options, Outcome, Stage, Started, Vacancy};

pub(crate) async fn try_out() {
    versions().await;
    batches().await;
    queue().await;
    json().await;
}

async fn versions() {
    let second = Cache::open_version("versions", "2", None).unwrap();
    wait!(second.set(arg!("one"), arg!([1]), None, None)).unwrap();
    assert!(wait!(Cache::open("versions\u{1f}version=2", None).unwrap().exists(arg!("one"), None)).unwrap());
    assert!(!wait!(Cache::open_version("versions", "", None).unwrap().exists(arg!("one"), None)).unwrap());
}

async fn batches() {
    let cache = Cache::open("batches", None).unwrap();
    wait!(cache.set(arg!("hit"), arg!([2]), None, None)).unwrap();
    wait!(cache.set(arg!("unreadable"), arg!([1]), None, None)).unwrap();
    let keys = ["hit", "unreadable", "missing", "missing"].map(str::to_owned);
    // The number is the CRC-32 of the unreadable value.
    let found = wait!(cache.lookup_many(arg!(keys), None, u64::MAX, arg!(["tag".to_owned()]), arg!([2_768_625_435]))).unwrap();
    let [Outcome::Hit(hit), Outcome::Vacant(first), Outcome::Vacant(second), Outcome::Busy] = &found[..] else {
        panic!("{found:?}")
    };
    assert_eq!(hit, &[2]);
    let twice = wait!(Vacancy::fill_many(arg!([(first, vec![3]), (first, vec![4])]), None));
    assert!(matches!(twice, Err(Error::Invalid(_))));
    // The second value is no CBOR.
    let filled = wait!(Vacancy::fill_many(arg!([(first, vec![3]), (second, vec![0xff])]), None)).unwrap();
    assert!(matches!(filled[..], [Ok(true), Err(Error::Invalid(_))]), "{filled:?}");
    assert!(wait!(cache.invalidate_tag(arg!("tag"))).unwrap());
    assert_eq!(wait!(cache.get(arg!("unreadable"), None)).unwrap(), None);
}

async fn queue() {
    let (cache, queue) = (Cache::open("queue", None).unwrap(), GetQueue::open().unwrap());
    let large = [&[0x5a, 0, 1, 0, 0][..], &vec![7; 1 << 16]].concat();
    wait!(cache.set(arg!("small"), arg!([1]), None, None)).unwrap();
    wait!(cache.set(arg!("small"), arg!([2]), Some(arg!([0])), None)).unwrap();
    wait!(cache.set(arg!("large"), arg!(large.clone()), None, None)).unwrap();
    if let Started::Waiting(ticket) = queue.start(&cache, "cancelled", None).unwrap() {
        queue.cancel(ticket);
    }
    let gets = [
        ("small", None, Some(vec![1])),
        ("small", Some(&[0][..]), Some(vec![2])),
        ("large", None, Some(large)),
        ("none", None, None),
    ];
    let mut waiting = Vec::new();
    for (key, content, expected) in gets.iter().cycle().take(200) {
        match queue.start(&cache, key, *content).unwrap() {
            Started::Answered(value) => assert_eq!(&value, expected),
            Started::Waiting(ticket) => waiting.push((ticket, expected)),
        }
    }
    while !waiting.is_empty() {
        for answer in wait!(queue.answers()).unwrap() {
            let at = waiting.iter().position(|(ticket, _)| *ticket == answer.ticket).unwrap();
            assert_eq!(&answer.value.unwrap(), waiting.swap_remove(at).1);
        }
    }
    assert!(wait!(queue.answers()).unwrap().is_empty());
}

/// The SDK of that version learns the serializer from the text of this error.
async fn json() {
    let serializer = Stage::Named("json".to_owned());
    let options = Options { herd: None, expire: None, identity: Stage::Default, serializer, compressor: Stage::Default };
    let cache = Cache::open("json", Some(&options)).unwrap();
    let refused = wait!(cache.set(arg!("bytes"), arg!([0x41, 0]), None, None));
    assert!(matches!(&refused, Err(Error::Stage(why)) if why.contains("JSON cannot hold")), "{refused:?}");
}
