//! Updates and rate limiters.

use std::time::Duration;

use bellwether_guest::{Cache, Change, Error, Lock, LockOptions, Rate, RateLimiter, Result, join_all};

pub(crate) async fn all() -> Result<()> {
    let (cache, other) = (Cache::open("updates")?, bellwether_guest::blocking::Cache::open("updates")?);
    join_all((0..100).map(|_| cache.increment("k", 1))).await.into_iter().collect::<Result<Vec<_>>>()?;
    let guard = Lock::open("updates", LockOptions::default())?.acquire().await?;
    let overtaken_once = |count: Option<u32>| {
        if count == Some(100) {
            other.set("k", &7)?;
        }
        Ok::<_, Error>(count.unwrap_or(0) + 1)
    };
    assert_eq!(cache.update_under(&guard, "k", overtaken_once).await??, 8);
    assert!(cache.touch("k", Some(Duration::from_hours(1))).await? && !cache.set_if_absent("k", &0, None).await?);
    assert!(matches!(cache.increment("k", i64::MAX).await, Err(Error::Invalid(_))));
    cache.update("k", |_: Option<u32>| Change::Delete).await?;
    assert!(!cache.exists("k").await?);

    let limiter = RateLimiter::open("updates", Rate::new(10, Duration::from_hours(24)))?;
    let decisions = join_all((0..20).map(|_| limiter.take("k", 1))).await.into_iter().collect::<Result<Vec<_>>>()?;
    assert_eq!(decisions.iter().filter(|decision| decision.allowed).count(), 10);
    assert!(limiter.peek("k", 1).await.is_ok_and(|decision| !decision.allowed && decision.full_after > Duration::from_hours(23)));
    limiter.reset("k").await?;
    assert_eq!(limiter.peek("k", 1).await?.remaining, 10);
    guard.release().await
}
