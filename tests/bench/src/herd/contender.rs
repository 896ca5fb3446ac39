//! The caches that are compared.

use std::convert::Infallible;
use std::time::Duration;

use bellwether::cache::{Cache, Caches, ComputeError, Herd};
use bellwether::store::StoreBuilder;
use clap::ValueEnum;
use tokio::time::sleep;

#[cfg(feature = "peers")]
use super::moka::Moka;
use super::{COMPUTES, EXPIRES};
use crate::processes::monotonic;

/// The kind of cache, and how it is used.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Contender {
    /// Ours with herd protection, used by `get` and `set`. A stale value is kept.
    Hot,
    /// Ours without herd protection, used by `get_or_try_insert_with`. An expired value is deleted.
    Cold,
    /// The crate `moka` in front of Redis. An expired value is deleted.
    Moka,
}

impl Contender {
    /// The name on the command line.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Hot => "hot",
            Self::Cold => "cold",
            Self::Moka => "moka",
        }
    }
}

/// A client of the cache, in one process. Cloning it is cheap.
#[derive(Debug, Clone)]
pub(super) enum CacheClient {
    Hot(Cache),
    Cold(Cache),
    #[cfg(feature = "peers")]
    Moka(Moka),
}

/// When a computation began and ended, on the monotonic clock.
pub(super) type Computed = (Duration, Duration);

pub(super) const WITHOUT_PEERS: &str = "this program was built without the feature `peers`";

const KEY: &str = "entry";

/// How long a stale value is kept, and how long a claim lasts without a renewal. Both outlast the benchmark.
const HERD: Herd = Herd { herd_timeout: Duration::from_mins(1), extend_timeout: Duration::from_secs(10) };

impl CacheClient {
    /// Connects. All processes would compute the first value of an empty cache, so `hot` begins with a value.
    pub(super) async fn open(contender: Contender, url: &str) -> anyhow::Result<Self> {
        let name = format!("bench-herd-{}", contender.name());
        let open = async |herd| {
            let caches = Caches::new(StoreBuilder::new(url).open().await?);
            anyhow::Ok(caches.cache(&name).herd(herd).expire(EXPIRES).open()?)
        };
        Ok(match contender {
            Contender::Hot => {
                let cache = open(Some(HERD)).await?;
                cache.set(KEY, &value(), None).await?;
                Self::Hot(cache)
            }
            Contender::Cold => Self::Cold(open(None).await?),
            #[cfg(feature = "peers")]
            Contender::Moka => Self::Moka(Moka::open(url).await?),
            #[cfg(not(feature = "peers"))]
            Contender::Moka => anyhow::bail!("{WITHOUT_PEERS}"),
        })
    }

    /// Reads the entry, and computes it when necessary. Returns the times of the computation.
    pub(super) async fn read(&self) -> anyhow::Result<Option<Computed>> {
        let mut computed = None;
        let mut compute = async || {
            let began = monotonic();
            sleep(COMPUTES).await;
            computed = Some((began, monotonic()));
            value()
        };
        match self {
            Self::Hot(cache) => {
                if cache.get::<String>(KEY).await?.is_none() {
                    cache.set(KEY, &compute().await, None).await?;
                }
            }
            Self::Cold(cache) => {
                let compute = async || Ok::<_, Infallible>(compute().await);
                cache.get_or_try_insert_with(KEY, compute).await.map_err(|why: ComputeError<Infallible>| why)?;
            }
            #[cfg(feature = "peers")]
            Self::Moka(cache) => {
                cache.get_or_compute(KEY, compute()).await?;
            }
        }
        Ok(computed)
    }
}

/// Returns about 100 bytes.
fn value() -> String {
    "value ".repeat(16)
}
