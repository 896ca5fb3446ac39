//! Calls for many entries, made in ways that the SDK avoids.

use std::pin::pin;
use std::task::Poll;

use crate::bindings::bellwether::core::cache::{Cache, GetQueue, Outcome, Started, Vacancy};

pub(crate) async fn run(args: &[&str]) {
    let cache = Cache::open("batches", None).unwrap();
    match args {
        ["fill-twice"] => {
            let found = cache.lookup_many(vec!["key".to_owned()], None, 0, Vec::new(), Vec::new()).await.unwrap();
            let [Outcome::Vacant(vacancy)] = &found[..] else { panic!("{found:?}") };
            println!("{:?}", Vacancy::fill_many(vec![(vacancy, vec![1]), (vacancy, vec![2])], None).await);
            println!("{:?}", Vacancy::fill_many(vec![(vacancy, vec![0x18])], None).await.map(|results| results[0].is_ok()));
        }
        // The store does not answer.
        ["queue"] => {
            let queue = GetQueue::open().unwrap();
            println!("empty {:?}", queue.answers().await.map(|answers| answers.len()));
            let Ok(Started::Waiting(ticket)) = queue.start(&cache, "key", None) else { panic!("the get does not wait") };
            let mut first = pin!(queue.answers());
            assert!(std::future::poll_fn(|cx| Poll::Ready(first.as_mut().poll(cx).is_pending())).await);
            println!("second {:?}", queue.answers().await.map(|answers| answers.len()));
            queue.cancel(ticket + 1);
            queue.cancel(ticket);
            println!("cancelled {:?}", first.await.map(|answers| answers.len()));
        }
        other => panic!("the probe does not know {other:?}"),
    }
}
