//! Writes plain values of `wit/values.json`, or reads those that another language wrote. It takes the place of `src/lib.rs` in a new guest.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::fmt::Debug;

use bellwether_guest::{Cache, Lock, LockOptions};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

bellwether_guest::main!(app);

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Record {
    note: Option<String>,
    id: u64,
}

struct Table {
    cache: Cache,
    /// The language whose values are read; `None` to write.
    writer: Option<String>,
    count: usize,
}

impl Table {
    async fn row<T: Serialize + DeserializeOwned + PartialEq + Debug>(
        &mut self,
        name: &str,
        value: T,
    ) -> Result<(), Box<dyn Error>> {
        let by_content = self.cache.with_content(&value)?;
        self.count += 1;
        let Some(writer) = &self.writer else {
            self.cache.set(format!("rust:{name}"), &value).await?;
            return Ok(by_content.set("rust", name).await?);
        };
        let found = (self.cache.get::<T>(format!("{writer}:{name}")).await?, by_content.get::<String>(writer).await?);
        if found != (Some(value), Some(name.to_owned())) {
            return Err(format!("{name} of {writer} is {found:?}").into());
        }
        Ok(())
    }
}

async fn count(cache: &Cache) -> Result<(), Box<dyn Error>> {
    for _ in 0..50 {
        cache.increment("sum", 1).await?;
        let guard = Lock::open("turns", LockOptions::default())?.acquire().await?;
        cache.update_under(&guard, "sum", |sum: Option<u32>| sum.unwrap_or(0) + 1).await?;
        cache.set("turns", &(cache.get::<u32>("turns").await?.unwrap_or(0) + 1)).await?;
        guard.release().await?;
    }
    Ok(())
}

async fn app() -> Result<(), Box<dyn Error>> {
    if std::env::args().nth(1).as_deref() == Some("count") {
        return count(&Cache::open("values")?).await;
    }
    let mut table = Table { cache: Cache::open("values")?, writer: std::env::args().nth(2), count: 0 };
    let bytes = |bytes: &[u8]| ByteBuf::from(bytes);
    table.row("null", None::<u8>).await?;
    table.row("boolean", true).await?;
    table.row("zero", 0_u8).await?;
    table.row("negative", -1000_i32).await?;
    table.row("largest-safe-integer", (1_u64 << 53) - 1).await?;
    table.row("unsafe-integer", (1_u64 << 53) + 1).await?;
    table.row("largest-i64", i64::MAX).await?;
    table.row("smallest-i64", i64::MIN).await?;
    table.row("largest-u64", u64::MAX).await?;
    table.row("half", 0.5_f64).await?;
    table.row("tenth", 0.1_f64).await?;
    table.row("empty-text", String::new()).await?;
    table.row("text", "Grüß 🐑".to_owned()).await?;
    table.row("empty-bytes", bytes(&[])).await?;
    table.row("bytes", bytes(&[0, 0xff])).await?;
    table.row("empty-list", Vec::<u8>::new()).await?;
    table.row("list", (1_u8, "a".to_owned(), None::<u8>, bytes(&[1]))).await?;
    table.row("empty-map", BTreeMap::<String, u8>::new()).await?;
    table.row("record", Record { note: None, id: 7 }).await?;
    table.row("integer-keys", BTreeMap::from([(1_u8, "a".to_owned())])).await?;
    // Each language has another form for these.
    let date = chrono::DateTime::parse_from_rfc3339("2026-01-02T03:04:00Z")?;
    let typed = (date, uuid::Uuid::from_u128(7), BTreeSet::from([1_u8, 2]));
    let Some(writer) = table.writer else { return Ok(table.cache.set("rust:typed", &typed).await?) };
    assert_eq!(table.cache.get(format!("{writer}:typed")).await?, Some(typed));
    println!("{} values read", table.count);
    Ok(())
}
