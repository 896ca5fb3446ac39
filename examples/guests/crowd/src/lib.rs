//! The guest of the demo. Many instances run at once, and each does the task that its argument names.

use std::error::Error;
use std::thread::sleep;
use std::time::Duration;

use bellwether_guest::{Cache, Lock, LockOptions};

bellwether_guest::main!(run);

async fn run() -> Result<(), Box<dyn Error>> {
    let cache = Cache::open("shop")?;
    match std::env::args().nth(1).as_deref() {
        Some("get-then-set") => {
            if cache.get::<u32>("price").await?.is_none() {
                cache.set("price", &compute_price()).await?;
            }
        }
        Some("get-or-insert") => {
            cache.get_or_insert_with("price", async || compute_price()).await?;
        }
        Some("increment") => {
            // This loses an increment if another guest runs between the read and the write.
            cache.set("counter", &add_one(cache.get("counter").await?)).await?;
        }
        Some("update") => {
            cache.update("counter", add_one).await?;
        }
        Some("locked-increment") => {
            let guard = Lock::open("counter", LockOptions::default())?.acquire().await?;
            println!("{} {}", cache.update_under(&guard, "counter", add_one).await?, guard.fence());
            guard.release().await?;
        }
        _ => return Err("name a task: get-then-set, get-or-insert, increment, update or locked-increment".into()),
    }
    Ok(())
}

/// Stands for a slow query.
fn compute_price() -> u32 {
    println!("computed");
    sleep(Duration::from_secs(1));
    120
}

/// Stands for work on a value.
fn add_one(count: Option<u64>) -> u64 {
    sleep(Duration::from_millis(20));
    count.unwrap_or(0) + 1
}
