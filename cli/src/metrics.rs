//! `--metrics`: serves the metrics of locks and caches to Prometheus while the program runs.

use std::net::{SocketAddr, ToSocketAddrs};

use clap::Args;
use metrics_exporter_prometheus::{BuildError, Matcher, PrometheusBuilder};

use crate::failure::{Failure, status};

/// The option of commands that may run for a long time.
#[derive(Debug, Args)]
pub(crate) struct Metrics {
    /// Serves metrics of locks and caches for Prometheus at `http://ADDRESS/metrics` while the program runs. ADDRESS is HOST:PORT, for example
    /// `127.0.0.1:9464`. Access is not restricted.
    #[arg(long, value_name = "ADDRESS", value_parser = address)]
    metrics: Option<SocketAddr>,
}

/// In seconds, from half a round trip within one machine to the time-outs of a server that is down. Each is twice the one before.
const BUCKETS: [f64; 20] = [
    0.000_064, 0.000_128, 0.000_256, 0.000_512, 0.001_024, 0.002_048, 0.004_096, 0.008_192, 0.016_384, 0.032_768, 0.065_536,
    0.131_072, 0.262_144, 0.524_288, 1.048_576, 2.097_152, 4.194_304, 8.388_608, 16.777_216, 33.554_432,
];

impl Metrics {
    pub(crate) fn is_served(&self) -> bool {
        self.metrics.is_some()
    }

    /// Starts the server, if the option is given. Events before this call are not counted.
    ///
    /// # Errors
    /// If the program cannot listen on the address.
    pub(crate) fn serve(&self) -> Result<(), Failure> {
        let Some(address) = self.metrics else { return Ok(()) };
        let builder = PrometheusBuilder::new().with_http_listener(address);
        let builder = builder.set_buckets_for_metric(Matcher::Suffix("_seconds".to_owned()), &BUCKETS);
        builder.and_then(PrometheusBuilder::install).map_err(|why| {
            let why = match why {
                BuildError::FailedToCreateHTTPListener(why) => why,
                why => why.to_string(),
            };
            Failure::new(status::SYSTEM, format!("cannot serve metrics on {address}: {why}: give --metrics another address"))
        })
    }
}

fn address(text: &str) -> Result<SocketAddr, String> {
    let mut found = text.to_socket_addrs().map_err(|why| format!("{why}: write HOST:PORT"))?;
    found.next().ok_or_else(|| "it has no address: write HOST:PORT".to_owned())
}
