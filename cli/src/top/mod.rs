//! `bellwether top`: a live view of held locks and of metrics.

use std::time::{Duration, Instant};

use clap::Args;
use tokio::sync::{mpsc, watch};
use tokio::time::sleep;

use self::activity::History;
use self::lock_list::LockList;
use self::scrape::{MetricsAddress, Scraper};
use self::screen::View;
use self::terminal::{FullScreen, Input};
use crate::failure::Failure;
use crate::settings::Settings;
use crate::signals::{self, Signals};
use crate::stages::Stages;
use crate::time;

mod activity;
mod exposition;
mod lock_list;
mod lock_reader;
mod scrape;
mod screen;
mod terminal;

/// Shows held locks and metrics in the terminal, and keeps them up to date.
///
/// The locks come from the store, with their holders and waiters as in `bellwether locks`. Those with the most waiters are first. With
/// --metrics, the view also has requests, hit ratios, waits, fallbacks and the busiest tenants, and the store can be left out.
///
/// Finding locks takes a scan of all keys. Each scan is followed by a pause of 20 times its length, so new locks appear late in a
/// large store. Meanwhile only the locks on the screen are read again.
///
/// The arrows, Page Up, Page Down, Home and End move through the locks. q and Ctrl-C end the program.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  bellwether top --store redis://localhost
  bellwether top --store redis://localhost --metrics 127.0.0.1:9464
  bellwether top --metrics web-1:9464 --metrics web-2:9464 --interval 5s")]
pub(crate) struct Options {
    /// Reads the metrics of a process: the HOST:PORT of its own --metrics, or a URL. Can be repeated; the view then has the sums.
    #[arg(long, value_name = "ADDRESS")]
    metrics: Vec<MetricsAddress>,

    /// The time between two updates, from 100ms to 1h. Rates and ratios are those of this time.
    #[arg(long, value_name = "TIME", default_value = "1s", value_parser = interval)]
    interval: Duration,
}

/// The screen is drawn at least this often, because it shows the time since the last scan.
const REDRAW: Duration = Duration::from_secs(1);

/// Performs [`Options`].
pub(crate) async fn top(settings: &Settings, options: &Options) -> Result<u8, Failure> {
    terminal::check()?;
    let Options { metrics, interval } = options;
    let stages = Stages::default();
    let runtime = if metrics.is_empty() { settings.lazy_locks(None).await? } else { settings.runtime(&stages).await? };
    let store = runtime.lock_store().address().to_owned();
    let scraper = Scraper::new(metrics)?;
    let mut view = View {
        locks: (store != "memory:").then(|| LockList::new(store)),
        metrics: (!metrics.is_empty()).then(|| History::new(scraper.names())),
        interval: *interval,
    };

    // A reader waits while its last result has not been drawn.
    let (to_locks, mut readings) = mpsc::channel(1);
    let (to_metrics, mut samples) = mpsc::channel(1);
    let (watched, to_read) = watch::channel(Vec::new());
    if view.locks.is_some() {
        tokio::spawn(lock_reader::run(runtime.locks(), *interval, to_read, to_locks));
    }
    if view.metrics.is_some() {
        tokio::spawn(scraper.run(*interval, to_metrics));
    }

    // From here on, no signal that can be handled ends the program with the terminal in disorder.
    let (mut ending, _ignored) = (Signals::listen()?, Signals::listen_for_others()?);
    let mut screen = FullScreen::enter()?;
    let mut inputs = terminal::inputs()?;
    loop {
        screen.draw(|frame| view.draw(frame, Instant::now()))?;
        watched.send_replace(view.locks.as_ref().map_or_default(LockList::watched));
        tokio::select! {
            signal = ending.next() => return Ok(signals::exit_status(signal.as_raw())),
            input = inputs.recv() => match (input, &mut view.locks) {
                (None | Some(Input::Quit), _) => return Ok(0),
                (Some(Input::Suspend), _) => screen = screen.suspend()?,
                (Some(Input::Scroll(scroll)), Some(locks)) => locks.scroll(scroll),
                (Some(Input::Scroll(_) | Input::Resize), _) => {}
            },
            Some(reading) = readings.recv() => if let Some(locks) = &mut view.locks {
                locks.update(reading);
            },
            Some(sample) = samples.recv() => if let Some(history) = &mut view.metrics {
                history.add(sample);
            },
            () = sleep(REDRAW) => {}
        }
    }
}

fn interval(text: &str) -> Result<Duration, String> {
    let allowed = Duration::from_millis(100)..=Duration::from_hours(1);
    Some(time::parse(text)?).filter(|time| allowed.contains(time)).ok_or_else(|| "give a time from 100ms to 1h".to_owned())
}
