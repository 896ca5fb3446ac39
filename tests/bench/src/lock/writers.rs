//! Many concurrent writers in a separate process.

use anyhow::Context as _;
use tokio::io::AsyncReadExt as _;
use tokio::task::JoinSet;

use crate::processes::input;

/// The number of writers and their targets.
#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// The number of concurrent writers, each with its own connection.
    #[arg(long)]
    tasks: usize,
    /// Addresses of servers, each with a key that the server owns.
    #[arg(required = true, value_parser = parse)]
    targets: Vec<(String, String)>,
}

/// Writes continuously until the input ends.
pub(crate) async fn run(options: Options) -> anyhow::Result<()> {
    let mut writers = JoinSet::new();
    for (url, key) in options.targets.iter().cycle().take(options.tasks) {
        let mut connection = redis::Client::open(url.as_str())?.get_multiplexed_async_connection().await?;
        let key = key.clone();
        writers.spawn(async move {
            loop {
                let set = redis::cmd("SET").arg(&key).arg([b'v'; 100].as_slice()).query_async::<()>(&mut connection).await;
                if let Err(why) = set {
                    return why;
                }
            }
        });
    }
    println!("ready");
    let mut input = input()?;
    tokio::select! {
        _ended = input.read_u8() => Ok(()),
        Some(failed) = writers.join_next() => Err(failed?.into()),
    }
}

/// Parses `URL=KEY`.
fn parse(target: &str) -> anyhow::Result<(String, String)> {
    let (url, key) = target.rsplit_once('=').context("it is not URL=KEY")?;
    Ok((url.to_owned(), key.to_owned()))
}
