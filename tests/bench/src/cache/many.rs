//! `cache-many-*`: a thousand keys in one call, compared with raw pipelines to the same servers.

use std::collections::BTreeMap;

use anyhow::ensure;
use bellwether::cache::{Cache, Caches, StageChoice};
use bellwether::store::StoreBuilder;
use bellwether_tests::Cluster;
use bytes::Bytes;
use futures_util::future::try_join_all;
use redis::Pipeline;
use redis::aio::MultiplexedConnection;

use super::document_value;
use crate::cache::cbor_calls::CborCalls as _;
use crate::measure::{Figure, in_turn_async};
use crate::report::Report;

pub(super) const KEYS: usize = 1_000;

/// Measures the selected cases on one server and on a cluster with three primaries.
pub(super) async fn run(url: &str, rounds: usize, report: &mut Report) -> anyhow::Result<()> {
    measure(["cache-many-get", "cache-many-set"], url, |_| Ok(url.to_owned()), rounds, report).await?;
    let cases = ["cache-many-get-cluster", "cache-many-set-cluster"];
    if !cases.into_iter().any(|case| report.wants(case)) {
        return Ok(());
    }
    let cluster = Cluster::start()?;
    measure(cases, &cluster.url(), |key| Ok(cluster.primary_of(key)?.url()), rounds, report).await
}

async fn measure(
    [get, set]: [&'static str; 2],
    url: &str,
    server: impl Fn(&str) -> anyhow::Result<String>,
    rounds: usize,
    report: &mut Report,
) -> anyhow::Result<()> {
    const CALLS: usize = 20;
    if !report.wants(get) && !report.wants(set) {
        return Ok(());
    }
    let caches = Caches::new(StoreBuilder::new(url).open().await?);
    let cache = caches.cache("bench-many").serializer("cbor").compressor(StageChoice::None).open()?;
    let value = document_value();
    let entries: Vec<_> = (0..KEYS).map(|number| (format!("key-{number}"), value.clone())).collect();
    let keys: Vec<_> = entries.iter().map(|(key, _)| key.clone()).collect();
    cache.set_many_cbor(entries.clone(), None, None).await?;
    let raw = Raw::connect(&cache, &keys, server).await?;

    if report.wants(get) {
        let ours = async || {
            let values = cache.get_many_cbor(&keys, None).await?;
            ensure!(values.iter().all(Option::is_some), "an entry is missing");
            Ok(())
        };
        let times = in_turn_async(rounds, CALLS, ours, async || raw.get(true).await).await?;
        let figure = Figure::of_times(get, times, rounds * CALLS);
        report.print(&figure.against("raw pipelines of 1,000 GETs, p50").goal("≤ 1.3 ×"))?;
    }
    if report.wants(set) {
        // Both sides create their keys each time, as programs do.
        let ours = async || Ok(cache.set_many_cbor(entries.clone(), None, None).await?);
        let times = in_turn_async(rounds, CALLS, ours, async || raw.set(&value).await).await?;
        let figure = Figure::of_times(set, times, rounds * CALLS);
        report.print(&figure.against("raw pipelines of 1,000 SETs, p50").goal("≤ 1.3 ×"))?;
    }
    Ok(())
}

/// Connections to the servers, each with the keys of that server.
pub(super) struct Raw(Vec<(MultiplexedConnection, Vec<String>)>);

impl Raw {
    pub(super) async fn connect(
        cache: &Cache,
        keys: &[String],
        server: impl Fn(&str) -> anyhow::Result<String>,
    ) -> anyhow::Result<Self> {
        let mut servers = BTreeMap::<String, Vec<String>>::new();
        for key in keys {
            let stored = cache.entry_key(key.as_str()).await?;
            servers.entry(server(&stored)?).or_default().push(stored);
        }
        let connections = servers
            .into_iter()
            .map(async |(url, keys)| anyhow::Ok((redis::Client::open(url)?.get_multiplexed_async_connection().await?, keys)));
        Ok(Self(try_join_all(connections).await?))
    }

    /// Reads all entries, which all have to exist, or none.
    async fn get(&self, exist: bool) -> anyhow::Result<()> {
        let gets = self.0.iter().map(async |(connection, keys)| {
            let mut pipeline = redis::pipe();
            for key in keys {
                pipeline.get(key);
            }
            let values: Vec<Option<Bytes>> = pipeline.query_async(&mut connection.clone()).await?;
            ensure!(values.iter().all(|value| value.is_some() == exist), "an entry is missing, or exists too early");
            Ok(())
        });
        try_join_all(gets).await.map(drop)
    }

    /// Finds all entries missing, and then sets them.
    pub(super) async fn fill_missing(&self, text: &str) -> anyhow::Result<()> {
        self.get(false).await?;
        self.for_each_key(|pipeline, key| pipeline.set(key, text.to_owned())).await
    }

    /// The same with a claim for each entry, and the shortest script that sets it only if it still has that claim.
    pub(super) async fn claim_and_fill_missing(&self, script: &redis::Script, text: &str) -> anyhow::Result<()> {
        self.get(false).await?;
        self.for_each_key(|pipeline, key| pipeline.cmd("SET").arg(key).arg("claim").arg("PX").arg(10_000).arg("NX")).await?;
        self.for_each_key(|pipeline, key| pipeline.cmd("EVALSHA").arg(script.get_hash()).arg(1).arg(key).arg(text.to_owned()))
            .await
    }

    /// Loads the script for [`Raw::claim_and_fill_missing`].
    pub(super) async fn load_fill_script(&self) -> anyhow::Result<redis::Script> {
        let script = redis::Script::new(
            "if redis.call('GET', KEYS[1]) == 'claim' then redis.call('SET', KEYS[1], ARGV[1]) return 1 end return 0",
        );
        for (connection, _) in &self.0 {
            script.load_async(&mut connection.clone()).await?;
        }
        Ok(script)
    }

    pub(super) async fn delete(&self) -> anyhow::Result<()> {
        self.for_each_key(|pipeline, key| pipeline.del(key)).await
    }

    /// Sends one pipeline to each server, with a command for each of its keys.
    async fn for_each_key(&self, add: impl for<'p> Fn(&'p mut Pipeline, &str) -> &'p mut Pipeline) -> anyhow::Result<()> {
        let requests = self.0.iter().map(async |(connection, keys)| {
            let mut pipeline = redis::pipe();
            for key in keys {
                add(&mut pipeline, key).ignore();
            }
            anyhow::Ok(pipeline.exec_async(&mut connection.clone()).await?)
        });
        try_join_all(requests).await.map(drop)
    }

    async fn set(&self, value: &Bytes) -> anyhow::Result<()> {
        // The hash tag puts the entry into the slot of the key.
        self.for_each_key(|pipeline, key| pipeline.set(format!("{{{key}}}-raw"), &value[..])).await
    }
}
