//! `bellwether take`: a rate limiter.

use bellwether::cache::Rate;
use bellwether::cache::contract::{self, LimitAction};
use bellwether::clock::millis;
use clap::Args;
use serde_json::json;

use crate::failure::{Failure, status};
use crate::owner::Owner;
use crate::settings::Settings;
use crate::stages::Stages;
use crate::{output, time};

/// Takes units from a rate limiter that all machines share.
///
/// Prints the units that remain. If the key has too few, none are taken, standard error says how long to wait, and the exit status is 75.
/// Each rate has its own keys, and `bellwether cache clear` resets them all.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  bellwether take alerts disk-full --rate 3/1h && ./send-alert.sh
  bellwether take uploads user:42 --rate 100/1m --capacity 500 --cost 20 --json
  bellwether take logins user:42 --rate 5/1h --reset")]
pub(crate) struct Options {
    /// The name of the cache that has the limiter's keys.
    cache: String,

    /// What is limited, such as a user.
    key: String,

    /// How many units a key gains in which time: 10/1s, 100/5m. The default is the cache's `rate` in the configuration.
    #[arg(long, value_name = "COUNT/TIME", value_parser = parse_rate)]
    rate: Option<Rate>,

    /// How many units a key can save. The default is the count of the rate.
    #[arg(long, value_name = "UNITS", requires = "rate")]
    capacity: Option<u32>,

    /// How many units to take.
    #[arg(long, value_name = "UNITS", default_value_t = 1)]
    cost: u32,

    /// Only decides, and takes nothing.
    #[arg(long)]
    peek: bool,

    /// Gives the key its full capacity, and takes nothing.
    #[arg(long, conflicts_with_all = ["peek", "cost"])]
    reset: bool,

    /// Prints an object with `allowed`, `remaining`, `retry_after_ms` and `full_after_ms`.
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    owner: Owner,
}

/// Performs [`Options`].
pub(crate) async fn take(settings: &Settings, options: &Options) -> Result<u8, Failure> {
    let rate = options.rate.map(|rate| options.capacity.map_or(rate, |capacity| rate.capacity(capacity)));
    let caches = options.owner.cache(settings, &options.cache, &Stages::default()).await?.caches;
    let action = match options {
        Options { reset: true, .. } => LimitAction::Reset,
        Options { peek: true, cost, .. } => LimitAction::Peek(*cost),
        Options { cost, .. } => LimitAction::Take(*cost),
    };
    let decision = contract::limit(&caches.cache(&options.cache).open()?, &options.key, action, rate).await?;
    if options.json {
        output::json(&json!({
            "allowed": decision.allowed,
            "remaining": decision.remaining,
            "retry_after_ms": millis(decision.retry_after),
            "full_after_ms": millis(decision.full_after),
        }))?;
    } else {
        output::line(&decision.remaining.to_string())?;
        if !decision.allowed {
            output::note(&format!("the rate is exceeded: try again in {}s", decision.retry_after_seconds()));
        }
    }
    Ok(if decision.allowed { 0 } else { status::BUSY })
}

fn parse_rate(text: &str) -> Result<Rate, String> {
    let parts = text.split_once('/').and_then(|(count, period)| Some((count.trim().parse().ok()?, period.trim())));
    let (count, period) = parts.ok_or("write a whole number and a time, such as 100/1m")?;
    // As in 10/s.
    let one = if period.starts_with(char::is_alphabetic) { "1" } else { "" };
    Ok(Rate::new(count, time::parse_with_unit(&format!("{one}{period}"))?))
}
