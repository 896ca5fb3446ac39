//! Calls one function of the contract on handles that were opened before, for `tests/tests/components/tenants/imports.rs`.

use std::pin::pin;

use futures_util::future::{join, poll_immediate};

use crate::bindings::bellwether::core::cache::{Cache, Change, LimitAction, Operation, Outcome, Revision, Vacancy};
use crate::bindings::bellwether::core::lock::{Guard, Lock, Wait};
use crate::contract::{Error, commit_options, entry_options, set_options, take_options};
use crate::locks::acquire;

pub(crate) async fn run(function: &str, end: &str) {
    let handles = Handles::open(function).await;
    // The test changes the policy while the guest waits here.
    let _gate = acquire("gate").await;
    let mut call = pin!(handles.call(function));
    if end == "trap-in-the-call" {
        poll_immediate(&mut call).await;
    } else {
        println!("{:?}", call.await);
    }
    assert!(end == "return", "trapped on request");
}

struct Handles {
    lock: Lock,
    /// For `adopt`. Otherwise `lock` is free.
    token: Option<String>,
    guard: Guard,
    cache: Cache,
    vacancy: Vacancy,
    revision: Revision,
}

impl Handles {
    async fn open(function: &str) -> Self {
        let token = if function == "lock.adopt" { Some(acquire("opened").await.hand_over().await.unwrap()) } else { None };
        let cache = Cache::named("pages").unwrap();
        cache.set_tagged("stored".to_owned(), vec![1], vec!["tag".to_owned()]).await.unwrap();
        let Ok(Outcome::Vacant(vacancy)) = cache.lookup_one("claimed".to_owned(), 0).await else { panic!("there is no vacancy") };
        let (_, revision) = cache.revise("revised".to_owned(), entry_options(None)).await.unwrap();
        Self { lock: Lock::named("opened").unwrap(), token, guard: acquire("held").await, cache, vacancy, revision }
    }

    async fn call(&self, function: &str) -> Result<(), Error> {
        let Self { lock, token, guard, cache, vacancy, revision } = self;
        let (stored, new) = ("stored".to_owned(), "new".to_owned());
        let (rate, options) = (take_options(1, 3_600_000, 1), set_options(None, Vec::new()));
        match function {
            "lock.open" => keep(Lock::named("opened")?),
            "lock.acquire" => keep(lock.acquire(Wait::None).await?.unwrap()),
            "lock.available" => assert_eq!(lock.available().await?, 1),
            "lock.adopt" => keep(lock.adopt(token.clone().unwrap()).await?),
            "guard.fence" => assert!(guard.fence() > 0),
            "guard.extend" => guard.extend(1_000).await?,
            "guard.renew" => guard.renew().await?,
            "guard.remaining" => assert!(guard.remaining().await?.is_some()),
            // It returns only when the guard has ended.
            "guard.lost" => join(guard.lost(), guard.release()).await.0?,
            "guard.release" => guard.release().await?,
            "guard.hand-over" => keep(guard.hand_over().await?),
            "vacancy.fill" => assert!(vacancy.fill_one(vec![2], None).await?),
            "vacancy.fail" => assert!(vacancy.fail("no luck".to_owned(), Some(3_600_000)).await?.recorded),
            "revision.require-held" => revision.require_held(guard),
            "revision.commit" => keep(revision.commit(Change::Set(vec![2]), commit_options(None)).await?),
            "cache.open" => keep(Cache::named("pages")?),
            "cache.value-form" => keep(cache.value_form()),
            "cache.use-json" => cache.use_json(),
            "cache.get" => assert_eq!(cache.get_one(stored, None).await?, Some(vec![1])),
            "cache.lookup" => keep(cache.lookup_one(new, 0).await?),
            "cache.set" => cache.set_one(new, vec![2]).await?,
            "cache.ttl" => assert!(cache.exists(stored, None).await?),
            "cache.delete" => assert!(cache.delete_one(stored).await?),
            "cache.delete-pattern" => assert_eq!(cache.delete_pattern("st*".to_owned()).await?, 1),
            "cache.clear" => assert!(cache.clear().await? > 0),
            "cache.invalidate-tag" => assert!(cache.invalidate_tag("tag".to_owned()).await?),
            "cache.revise" => keep(cache.revise(new, entry_options(None)).await?),
            "cache.take" => assert!(cache.take(new, 1, rate).await?.allowed),
            "cache.apply" => keep(cache.apply(new, Operation::Increment(1), options).await?),
            "cache.limit" => assert!(cache.limit(new, LimitAction::Take(1), rate).await?.decision.allowed),
            other => panic!("the probe cannot call {other}"),
        }
        Ok(())
    }
}

/// Leaves it to the host to free what a call has returned.
fn keep<T>(result: T) {
    std::mem::forget(result);
}
