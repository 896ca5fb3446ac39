//! A guest that behaves.

use std::time::{Duration, Instant};

use crate::open_cache;

/// Sets an entry, and reads it `count` times with a pause of `pause` milliseconds in between. Prints the microseconds that each hit took.
pub(crate) async fn hit(count: u64, pause: u64) {
    let cache = open_cache("shared");
    let (key, value) = (|| "key".to_owned(), || b"\x65value".to_vec());
    cache.set_one(key(), value()).await.unwrap();
    for _ in 0..count {
        let began = Instant::now();
        let found = cache.get_one(key(), None).await.unwrap();
        println!("{}", began.elapsed().as_micros());
        assert_eq!(found, Some(value()));
        std::thread::sleep(Duration::from_millis(pause));
    }
}
