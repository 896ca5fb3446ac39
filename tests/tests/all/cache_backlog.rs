//! The backlog of a process is no outage of its store.

use std::time::Duration;

use anyhow::Result;
use bellwether::store::StoreBuilder;
use bellwether::{Cache, Caches, Locks};
use bellwether_tests::wait::PATIENCE;
use bellwether_tests::{Cluster, Server};
use futures_util::FutureExt as _;
use futures_util::future::try_join_all;
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::timeout;

async fn open(url: &str) -> Result<Cache> {
    Ok(Caches::new(StoreBuilder::new(url).open().await?).cache("pages").open()?)
}

async fn miss(cache: Cache, number: usize) -> Result<String, bellwether::Error> {
    cache.get_or_insert_with(number.to_string(), || async { format!("page {number} ").repeat(100) }).await
}

async fn stored(cache: &Cache, misses: usize) -> Result<usize> {
    let (keys, mut stored): (Vec<_>, _) = ((0..misses).map(|number| number.to_string()).collect(), 0);
    for keys in keys.chunks(1_000) {
        stored += cache.get_many::<String, _>(keys).await?.iter().flatten().count();
    }
    Ok(stored)
}

async fn miss_in_tasks(cache: &Cache, misses: usize) -> Result<()> {
    let tasks: JoinSet<_> = (0..misses).map(|number| miss(cache.clone(), number)).collect();
    timeout(PATIENCE, tasks.join_all()).await?.into_iter().try_for_each(|value| value.map(drop))?;
    assert_eq!(stored(cache, misses).await?, misses);
    Ok(())
}

#[tokio::test]
async fn small_backlog_with_tags_is_stored() -> Result<()> {
    let server = spawn_blocking(Server::start).await??;
    miss_in_tasks(&open(&server.url()).await?.with_tags(["all"])?, 1_000).await
}

#[tokio::test]
async fn backlog_of_calls_that_nobody_polls_delays_no_other_call() -> Result<()> {
    let server = spawn_blocking(Server::start).await??;
    let store = StoreBuilder::new(server.url()).open().await?;
    let (cache, lock) = (Caches::new(store.clone()).cache("pages").open()?, Locks::new(store).lock("busy"));
    // The connection is never idle.
    tokio::spawn(async move { while lock.try_acquire().await.is_ok() {} });
    let read = |page| cache.get_many::<u8, _>((0..100).map(move |number| format!("{page}:{number}")));
    let mut paused: Vec<_> = (0..1_000).map(|page| Box::pin(read(page))).collect();
    for call in &mut paused {
        assert!(tokio::task::unconstrained(call).now_or_never().is_none());
    }
    timeout(Duration::from_secs(30), cache.set("progress", &1, None)).await??;
    assert_eq!(try_join_all(paused).await?.len(), 1_000);
    Ok(())
}

mod floods {
    use super::*;

    const MISSES: usize = 20_000;

    #[tokio::test]
    async fn backlog_of_tasks_on_one_thread_is_stored() -> Result<()> {
        let server = spawn_blocking(Server::start).await??;
        miss_in_tasks(&open(&server.url()).await?, MISSES).await
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn backlog_with_tags_is_stored_on_a_cluster() -> Result<()> {
        let cluster = spawn_blocking(Cluster::start).await??;
        miss_in_tasks(&open(&cluster.url()).await?.with_tags(["all"])?, MISSES).await
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn backlog_of_one_task_is_stored() -> Result<()> {
        let server = spawn_blocking(Server::start).await??;
        let cache = open(&server.url()).await?;
        timeout(PATIENCE, try_join_all((0..MISSES).map(|number| miss(cache.clone(), number)))).await??;
        assert_eq!(stored(&cache, MISSES).await?, MISSES);
        Ok(())
    }
}
