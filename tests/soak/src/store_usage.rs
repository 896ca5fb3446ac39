//! Asks the primaries what they hold.

use anyhow::Result;
use bellwether_soak_host::now;
use bellwether_tests::Server;

use crate::history::StoreUsage;

pub(crate) fn sample(primaries: &[&Server]) -> Result<StoreUsage> {
    let sum = |ask: fn(&Server) -> Result<u64>| primaries.iter().copied().map(ask).sum::<Result<u64>>();
    Ok(StoreUsage {
        // DBSIZE would also count keys that have expired but are not removed yet.
        keys: sum(|server| server.command(&["EVAL", "return #redis.call('KEYS', '*')", "0"]))?,
        at: now(),
        subscriptions: channels(primaries)?.len().try_into()?,
        connections: sum(|server| server.info("connected_clients"))?,
        tracking: sum(|server| server.info("tracking_clients"))?,
    })
}

/// The channels that hosts are subscribed to.
pub(crate) fn channels(primaries: &[&Server]) -> Result<Vec<String>> {
    let mut channels = Vec::new();
    for server in primaries {
        channels.extend(server.command::<Vec<String>>(&["PUBSUB", "CHANNELS"])?);
        if primaries.len() > 1 {
            channels.extend(server.command::<Vec<String>>(&["PUBSUB", "SHARDCHANNELS"])?);
        }
    }
    channels.retain(|channel| !channel.starts_with("__sentinel__"));
    Ok(channels)
}

/// All keys, each with its time to live in ms if it has one.
pub(crate) fn keys(primaries: &[&Server]) -> Result<Vec<(String, Option<u64>)>> {
    /// What PTTL answers for a key that has expired since it was listed.
    const GONE: i64 = -2;
    let mut all = Vec::new();
    for server in primaries {
        for keys in server.command::<Vec<String>>(&["KEYS", "*"])?.chunks(1_000) {
            let mut pipeline = redis::pipe();
            for key in keys {
                pipeline.cmd("PTTL").arg(key);
            }
            let times: Vec<i64> = pipeline.query(&mut server.connection()?)?;
            all.extend(keys.iter().zip(times).filter(|(_, ms)| *ms != GONE).map(|(key, ms)| (key.clone(), ms.try_into().ok())));
        }
    }
    Ok(all)
}
