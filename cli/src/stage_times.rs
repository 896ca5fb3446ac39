//! Measures the calls of stages, each next to the same call of the built-in stage.

use std::time::{Duration, Instant};

use bellwether::cache::StageChoice;
use bellwether::stage::Stages;
use bellwether::stage::component::StageComponent;
use bytes::Bytes;
use ciborium::Value;
use serde_json::json;

use crate::failure::Failure;
use crate::time::micros;
use crate::value::to_cbor;

/// How long a call takes, and the same call of the built-in stage.
#[derive(Debug, Clone, Copy)]
pub(crate) struct CallTime {
    pub(crate) call: &'static str,
    /// The size of the value, in bytes.
    pub(crate) size: usize,
    pub(crate) time: Duration,
    pub(crate) builtin: Duration,
}

impl CallTime {
    pub(crate) fn to_json(self) -> serde_json::Value {
        let Self { call, size, time, builtin } = self;
        json!({ "call": call, "bytes": size, "microseconds": micros(time), "builtin_microseconds": micros(builtin) })
    }
}

/// Measures all calls of a component with this value, and a key of this size. Calls that fail are left out.
pub(crate) async fn measure(component: &StageComponent, value: &Value, key_size: usize) -> Result<Vec<CallTime>, Failure> {
    let stages = Stages::builtin();
    let value = to_cbor(value).map_or_default(Bytes::from);
    let mut times = Times { size: value.len(), measured: Vec::new() };
    if let (Some(ours), Some(theirs)) = (component.serializer(), stages.serializer(&StageChoice::Default)?) {
        let theirs = theirs.stage();
        let stage = async || ours.serialize(value.clone()).await.is_ok();
        times.add("serialize", stage, async || theirs.serialize(value.clone()).await.is_ok()).await;
        if let (Ok(one), Ok(other)) = (ours.serialize(value.clone()).await, theirs.serialize(value.clone()).await) {
            let stage = async || ours.deserialize(one.clone()).await.is_ok();
            times.add("deserialize", stage, async || theirs.deserialize(other.clone()).await.is_ok()).await;
        }
    }
    if let (Some(ours), Some(theirs)) = (component.compressor(), stages.compressor(&StageChoice::Default)?) {
        let (theirs, max) = (theirs.stage(), value.len() as u64);
        let stage = async || ours.compress(value.clone()).await.is_ok();
        times.add("compress", stage, async || theirs.compress_always(value.clone()).await.is_ok()).await;
        if let (Ok(Some(one)), Ok(other)) = (ours.compress(value.clone()).await, theirs.compress_always(value.clone()).await) {
            let stage = async || ours.decompress(one.clone(), max).await.is_ok();
            times.add("decompress", stage, async || theirs.decompress(other.clone(), max).await.is_ok()).await;
        }
    }
    if let (Some(ours), Some(theirs)) = (component.identity(), stages.identity(&StageChoice::Default)?) {
        let (theirs, key) = (theirs.stage(), format!("k/{}", "k".repeat(key_size.clamp(2, MAX_KEY) - 2)));
        times.size = key.len();
        let stage = async || ours.generate("cache", &key, None).await.is_ok();
        times.add("generate", stage, async || theirs.generate("cache", &key, None).await.is_ok()).await;
    }
    Ok(times.measured)
}

/// The longest key of a cache, by default.
const MAX_KEY: usize = 16 * 1024;

struct Times {
    size: usize,
    measured: Vec<CallTime>,
}

impl Times {
    /// Makes both calls in turn.
    async fn add(&mut self, call: &'static str, stage: impl AsyncFn() -> bool, builtin: impl AsyncFn() -> bool) {
        const ROUNDS: usize = 9;
        const ROUND: Duration = Duration::from_millis(5);
        let began = Instant::now();
        if !stage().await || !builtin().await {
            return;
        }
        // Large values and slow languages need fewer calls.
        let calls = u32::try_from(ROUND.as_nanos() / began.elapsed().as_nanos().max(1)).unwrap_or(1).clamp(1, 1_000);
        let (mut ours, mut theirs) = (Vec::new(), Vec::new());
        for _ in 0..ROUNDS {
            let began = Instant::now();
            for _ in 0..calls {
                stage().await;
            }
            ours.push(began.elapsed() / calls);
            let began = Instant::now();
            for _ in 0..calls {
                builtin().await;
            }
            theirs.push(began.elapsed() / calls);
        }
        let median = |mut times: Vec<Duration>| {
            times.sort_unstable();
            times.get(times.len() / 2).copied().unwrap_or_default()
        };
        self.measured.push(CallTime { call, size: self.size, time: median(ours), builtin: median(theirs) });
    }
}

/// A list of records with about this size in CBOR.
pub(crate) fn document(size: usize) -> Value {
    /// The size of one record.
    const RECORD: usize = 46;
    let record = |n: usize| {
        Value::Map(vec![
            (Value::Text("id".into()), Value::Integer((n * 7919).into())),
            (Value::Text("name".into()), Value::Text(format!("customer {n}"))),
            (Value::Text("balance".into()), Value::Float(f64::from(u32::try_from(n).unwrap_or_default()) * 1.25)),
        ])
    };
    Value::Array((0..size.div_ceil(RECORD)).map(record).collect())
}
