//! Calls for many entries, made in ways that the SDK avoids.

use crate::bindings::bellwether::core::cache::{Cache, Outcome, Vacancy};
use crate::contract::fill_options;

pub(crate) async fn run(args: &[&str]) {
    let cache = Cache::named("batches").unwrap();
    match args {
        ["fill-twice"] => {
            let found = cache.lookup_one("key".to_owned(), 0).await.unwrap();
            let Outcome::Vacant(vacancy) = &found else { panic!("{found:?}") };
            println!("{:?}", Vacancy::fill(vec![(vacancy, vec![1]), (vacancy, vec![2])], fill_options(None, Vec::new())).await);
            println!(
                "{:?}",
                Vacancy::fill(vec![(vacancy, vec![0x18])], fill_options(None, Vec::new()))
                    .await
                    .map(|results| results[0].is_ok())
            );
        }
        other => panic!("the probe does not know {other:?}"),
    }
}
