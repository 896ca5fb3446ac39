//! What a call costs besides its elapsed time. A network hides the wait for a processor, but not its use.

use std::fmt;
use std::time::Duration;

use anyhow::{Context as _, Result};
use rustix::time::{ClockId, clock_gettime};
use serde::{Deserialize, Serialize};

/// The mean cost of a call.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub(crate) struct Cost {
    /// How often the server has read from a connection. Requests that arrive together count once, awaited or not.
    round_trips: f64,
    /// The processor time of all threads of this process.
    client_micros: f64,
    server_micros: f64,
}

/// Adds up the cost of one side's turns. Nothing else may use the server or this process during a turn.
pub(crate) struct Meter {
    server: redis::Connection,
    total: Cost,
}

impl Meter {
    pub(crate) fn connect(url: &str) -> Result<Self> {
        Ok(Self { server: redis::Client::open(url)?.get_connection()?, total: Cost::default() })
    }

    /// Runs a turn, and adds its cost.
    pub(crate) async fn count<T>(&mut self, turn: impl Future<Output = Result<T>>) -> Result<T> {
        // Two readings in a row show what a reading costs the server. That would be a large share of a short turn.
        let (idle, before, began) = (self.of_server()?, self.of_server()?, process_time()?);
        let result = turn.await?;
        let (ended, after) = (process_time()?, self.of_server()?);
        self.total.round_trips += after.round_trips - before.round_trips - 1.0;
        self.total.client_micros += ended.saturating_sub(began).as_secs_f64() * 1e6;
        self.total.server_micros += (after.server_micros - before.server_micros) - (before.server_micros - idle.server_micros);
        Ok(result)
    }

    /// Divides the cost of all turns by their calls.
    pub(crate) fn per_call(&self, calls: usize) -> Cost {
        #[allow(clippy::cast_precision_loss, reason = "a count of calls")]
        let calls = calls as f64;
        let Cost { round_trips, client_micros, server_micros } = self.total;
        Cost { round_trips: round_trips / calls, client_micros: client_micros / calls, server_micros: server_micros / calls }
    }

    fn of_server(&mut self) -> Result<Cost> {
        let (stats, cpu): (redis::InfoDict, redis::InfoDict) =
            redis::pipe().cmd("INFO").arg("stats").cmd("INFO").arg("cpu").query(&mut self.server)?;
        let field = |name| stats.get::<f64>(name).or_else(|| cpu.get(name)).with_context(|| format!("INFO has no {name}"));
        let server_micros = (field("used_cpu_sys")? + field("used_cpu_user")?) * 1e6;
        Ok(Cost { round_trips: field("total_reads_processed")?, client_micros: 0.0, server_micros })
    }
}

impl fmt::Display for Cost {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { round_trips, client_micros, server_micros } = self;
        write!(
            to,
            "{round_trips:.2} round trips, processor {client_micros:.1} µs in the client and {server_micros:.1} µs in the server"
        )
    }
}

/// The processor time of all threads of this process.
pub(crate) fn process_time() -> Result<Duration> {
    Ok(clock_gettime(ClockId::ProcessCPUTime).try_into()?)
}
