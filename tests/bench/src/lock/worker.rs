//! A process that acquires and releases a lock on command, and reports the times.

use std::time::Duration;

use anyhow::bail;
use tokio::io::{AsyncBufReadExt as _, BufReader};

use super::contender::{Contender, LockClient};
use crate::processes::{input, monotonic};

/// The lock to use.
#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    contender: Contender,
    url: String,
    name: String,
}

/// Runs one command for each line of its input, until that ends:
///
/// | command | reply |
/// | --- | --- |
/// | `acquire` | `acquired` and the time, as soon as the worker has the lock |
/// | `release` | none, because a reply would cost processor time while the next holder is waking up |
/// | `report` | `released` and the time at which the last release began |
///
/// Times are nanoseconds of the monotonic clock, which all processes of a machine share. The worker in Python has the same
/// commands.
pub(crate) async fn run(options: Options) -> anyhow::Result<()> {
    let mut client = LockClient::open(options.contender, &options.url, &options.name).await?;
    let mut commands = BufReader::new(input()?).lines();
    println!("ready");
    let mut released = Duration::ZERO;
    while let Some(command) = commands.next_line().await? {
        match command.as_str() {
            "acquire" => {
                client.acquire().await?;
                println!("acquired {}", monotonic().as_nanos());
            }
            "release" => {
                released = monotonic();
                client.release().await?;
            }
            "report" => println!("released {}", released.as_nanos()),
            _ => bail!("unknown command {command:?}"),
        }
    }
    Ok(())
}
