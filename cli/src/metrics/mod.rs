//! `--metrics`: serves the metrics of locks and caches to Prometheus while the program runs, and answers probes.
//!
//! The endpoints have a thread of their own, so that they do not wait behind the work of the program.

use std::collections::VecDeque;
use std::fmt::Display;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use clap::Args;
use http::{HeaderValue, Request, Response, StatusCode, header};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use metrics::{describe_gauge, gauge};
use metrics_exporter_prometheus::{Matcher, PrometheusBuilder, PrometheusHandle};
use tokio::net::TcpListener;
use tokio::runtime::{Builder, Handle};
use tokio::task::{JoinError, JoinHandle, spawn_blocking};
use tokio::time::sleep;

use self::exact_labels::ExactLabels;
pub(crate) use self::guest_counts::GuestCounts;
pub(crate) use self::process::{GuestState, GuestStates, WITHOUT_ROUTE};
use self::progress::Progress;
use crate::failure::Failure;
use crate::listen::{address, next_connection};

mod exact_labels;
mod guest_counts;
mod process;
mod progress;

const READY: &str = "bellwether_ready";

/// The most connections at once. Clients that leave theirs open would otherwise use up the files of the process.
const CONNECTIONS: usize = 32;

/// The option of commands that may run for a long time.
#[derive(Debug, Default, Args)]
pub(crate) struct Metrics {
    /// Serves metrics of locks and caches for Prometheus at `http://ADDRESS/metrics` while the program runs. ADDRESS is HOST:PORT, for example
    /// `127.0.0.1:9464`. `/health` is there too, and for `serve` also `/ready`. Access is not restricted.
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
        self.start(None)
    }

    /// The same with `/ready`, which answers as the result says.
    ///
    /// # Errors
    /// As [`Metrics::serve`].
    pub(crate) fn serve_with_readiness(&self) -> Result<Readiness, Failure> {
        let readiness = Readiness::default();
        self.start(Some(readiness.clone()))?;
        describe_gauge!(READY, "1 while the server wants requests");
        readiness.set(false);
        Ok(readiness)
    }

    fn start(&self, readiness: Option<Readiness>) -> Result<(), Failure> {
        let Some(address) = self.metrics else { return Ok(()) };
        let cannot = |why: &dyn Display| Failure::system(&format!("cannot serve metrics on {address}"), why);
        let listener = crate::listen::bind(address);
        let listener = listener.map_err(|why| cannot(&format!("{why}: give --metrics another address")))?;
        let builder = PrometheusBuilder::new().set_buckets_for_metric(Matcher::Suffix("_seconds".to_owned()), &BUCKETS);
        let exporter = builder.map_err(|why| cannot(&why))?.build_recorder();
        let recorder = exporter.handle();
        metrics::set_global_recorder(ExactLabels(exporter)).map_err(|why| cannot(&why))?;
        let (workers, (report, started)) = (Handle::current(), std::sync::mpsc::channel());
        let endpoints = Endpoints { recorder, readiness, progress: Progress::default() };
        let serve = move || {
            // Pages are rendered one at a time, so that scrapes cannot take more than one core.
            Builder::new_current_thread().enable_all().max_blocking_threads(1).build()?.block_on(async {
                let listener = TcpListener::from_std(listener)?;
                let _ = report.send(());
                tokio::spawn(keep_up(endpoints.recorder.clone()));
                tokio::spawn(endpoints.progress.clone().watch(workers, progress::PAUSE));
                endpoints.accept(listener).await;
                std::io::Result::Ok(())
            })
        };
        let thread = std::thread::Builder::new().name("bellwether-probes".to_owned()).spawn(serve).map_err(|why| cannot(&why))?;
        started
            .recv()
            .map_err(|ended| thread.join().ok().and_then(Result::err).map_or_else(|| cannot(&ended), |why| cannot(&why)))
    }
}

/// Whether a server wants requests, and with which builds it answers them. Clones share it.
///
/// The store has no part in it: all processes share the store, so its outage would leave a load balancer without any of them.
#[derive(Clone, Default)]
pub(crate) struct Readiness {
    is_ready: Arc<AtomicBool>,
    guests: Arc<OnceLock<ReadGuests>>,
}

type ReadGuests = Box<dyn Fn() -> GuestStates + Send + Sync>;

impl Readiness {
    pub(crate) fn set(&self, is_ready: bool) {
        gauge!(READY).set(u8::from(is_ready));
        self.is_ready.store(is_ready, SeqCst);
    }

    pub(crate) fn is_ready(&self) -> bool {
        self.is_ready.load(SeqCst)
    }

    /// Each scrape calls the function from now on.
    pub(crate) fn show_guests(&self, read: impl Fn() -> GuestStates + Send + Sync + 'static) {
        self.guests.get_or_init(|| Box::new(read));
    }
}

#[derive(Clone)]
struct Endpoints {
    recorder: PrometheusHandle,
    readiness: Option<Readiness>,
    progress: Progress,
}

impl Endpoints {
    async fn accept(self, listener: TcpListener) {
        let mut open = VecDeque::<JoinHandle<_>>::new();
        loop {
            let (stream, _) = next_connection(|| listener.accept()).await;
            open.retain(|connection| !connection.is_finished());
            // The oldest one makes room, because a probe that had to wait would get the process killed.
            if open.len() == CONNECTIONS
                && let Some(oldest) = open.pop_front()
            {
                oldest.abort();
                let _ = oldest.await;
            }
            let endpoints = self.clone();
            let service = service_fn(move |request: Request<Incoming>| endpoints.clone().answer(request));
            open.push_back(tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service)));
        }
    }

    async fn answer(self, request: Request<Incoming>) -> Result<Response<String>, JoinError> {
        let (status, text) = match (request.uri().path(), self.readiness.as_ref().map(Readiness::is_ready)) {
            ("/health", _) | ("/ready", Some(_)) if self.progress.has_stopped() => {
                (StatusCode::SERVICE_UNAVAILABLE, "no progress".to_owned())
            }
            ("/health", _) | ("/ready", Some(true)) => (StatusCode::OK, "OK".to_owned()),
            ("/ready", Some(false)) => (StatusCode::SERVICE_UNAVAILABLE, "not ready".to_owned()),
            _ => (StatusCode::OK, spawn_blocking(move || self.page()).await?),
        };
        let mut response = Response::new(text);
        *response.status_mut() = status;
        response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("text/plain"));
        Ok(response)
    }

    fn page(&self) -> String {
        let mut page = self.recorder.render();
        let read_guests = self.readiness.as_ref().and_then(|readiness| readiness.guests.get());
        process::append(&mut page, read_guests.map_or_default(|read| read()));
        page
    }
}

/// Moves samples into their buckets. They would pile up while nobody asks for metrics.
async fn keep_up(recorder: PrometheusHandle) {
    loop {
        sleep(Duration::from_secs(5)).await;
        let recorder = recorder.clone();
        let _ = spawn_blocking(move || recorder.run_upkeep()).await;
    }
}
