//! Tests of failed computations, with different settings of the platform.

use std::cell::Cell;
use std::time::Duration;

use bellwether_guest::{Cache, ComputeError, Found, Result, join_all};

type Computed = Result<u8, ComputeError<&'static str>>;

/// Lets several callers fail to compute the entry. Returns their results, and the number of computations.
async fn fail(cache: &Cache, callers: usize) -> (Vec<Computed>, u32) {
    let tried = Cell::new(0);
    let compute = async || {
        tried.set(tried.get() + 1);
        Err("no luck")
    };
    (join_all((0..callers).map(|_| cache.get_or_try_insert_with("key", &compute))).await, tried.get())
}

pub(crate) async fn failure_is_remembered() -> Result<()> {
    let cache = Cache::open("failures")?;
    let (mut results, tried) = fail(&cache, 8).await;
    results.retain(|results| *results != Err(ComputeError::Failed("no luck".into())));
    assert_eq!((results, tried), (vec![Err(ComputeError::Compute("no luck"))], 1));
    assert_eq!(cache.get::<u8>("key").await?, None);
    Ok(())
}

pub(crate) async fn failure_is_remembered_as_long_as_requested() -> Result<()> {
    let (cache, forgetful) = (Cache::open("failures")?, Cache::open("failures")?.with_failures(Duration::ZERO));
    let (results, tried) = fail(&cache.with_failures(Duration::from_hours(1)), 8).await;
    assert_eq!(
        (results.iter().filter(|results| **results == Err(ComputeError::Failed("no luck".into()))).count(), tried),
        (7, 1)
    );
    let (results, tried) = fail(&cache, 8).await;
    assert_eq!(
        (results, tried),
        (vec![Err(ComputeError::Failed("no luck".into())); 8], 0),
        "other handles should get the remembered failure too"
    );
    // With a duration of zero, failures are remembered only for the shortest possible time.
    let retried = async |computed: &str| loop {
        match forgetful.get_or_try_insert_with(computed, async || Err::<u8, _>("no luck")).await {
            Err(ComputeError::Failed(_)) => {}
            other => break other,
        }
    };
    assert_eq!(retried("other").await, Err(ComputeError::Compute("no luck")));
    assert_eq!(retried("other").await, Err(ComputeError::Compute("no luck")));
    // The whole text would be too long for a call, so it is truncated.
    let long = "é".repeat(64 << 10);
    let computed =
        cache.with_failures(Duration::from_hours(1)).get_or_try_insert_with("long", async || Err::<u8, _>(&long)).await;
    assert!(computed.is_err());
    let Err(ComputeError::Failed(kept)) = cache.get_or_try_insert_with("long", async || Ok::<u8, &str>(1)).await else {
        panic!("the failure was not remembered");
    };
    assert_eq!(kept, "é".repeat(512));
    Ok(())
}

pub(crate) async fn failure_is_returned_to_other_guests() -> Result<()> {
    let (results, tried) = fail(&Cache::open("failures")?, 8).await;
    assert_eq!((results, tried), (vec![Err(ComputeError::Failed("no luck".into())); 8], 0));
    Ok(())
}

pub(crate) async fn stale_value_replaces_a_failure() -> Result<()> {
    let cache = Cache::open("failures")?;
    assert_eq!(fail(&cache, 1).await, (vec![Err(ComputeError::Compute("no luck"))], 1), "there is no stale value yet");
    cache.set_for("key", &1, Duration::from_millis(1)).await?;
    // The entry can be computed only when it is stale.
    let tried = loop {
        let (computed, tried) = fail(&cache, 1).await;
        assert_eq!(computed, [Ok(1)]);
        if tried > 0 {
            break tried;
        }
    };
    assert_eq!(tried, 1);
    assert_eq!(fail(&cache, 8).await, (vec![Ok(1); 8], 0));

    // A stale value of another type cannot replace the error.
    cache.set_for("text", "text", Duration::from_millis(1)).await?;
    let vacancy = loop {
        if let Found::Vacant(vacancy) = cache.lookup::<String>("text", Duration::ZERO).await? {
            break vacancy;
        }
    };
    assert!(vacancy.computation_failed::<u8>("no luck").await.is_err());
    assert_eq!(cache.get::<String>("text").await?.as_deref(), Some("text"));
    Ok(())
}

pub(crate) async fn failure_is_not_remembered() -> Result<()> {
    let cache = Cache::open("failures")?;
    // Two callers try, and the two that still wait learn of the second failure.
    // A caller that comes after the first failure has not waited for it. So each attempt takes a while, by a wait for a busy entry.
    let (_busy, tried) = (cache.lookup::<u8>("pause", Duration::ZERO).await?, Cell::new(0));
    let compute = async || {
        tried.set(tried.get() + 1);
        assert!(matches!(cache.lookup::<u8>("pause", Duration::from_millis(300)).await, Ok(Found::Busy)));
        Err("no luck")
    };
    let results: Vec<Computed> = join_all((0..4).map(|_| cache.get_or_try_insert_with("key", &compute))).await;
    let tried = tried.get();
    let count = |error| results.iter().filter(|result| result.as_ref().err() == Some(&error)).count();
    assert_eq!((tried, count(ComputeError::Compute("no luck")), count(ComputeError::Failed("no luck".to_owned()))), (2, 2, 2));
    assert_eq!(cache.get_or_try_insert_with("key", async || Ok::<u8, &str>(1)).await, Ok(1));
    Ok(())
}
