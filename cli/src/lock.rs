//! `bellwether lock`: runs a command under a lock, like `flock`, but across machines.

use std::ffi::OsString;
use std::num::NonZeroU32;
use std::time::Duration;

use bellwether::lock::{Holder, Kind, LockOptions, Quorum};
use clap::Args;

use self::target::{Mode, Target};
use self::wait::WaitOptions;
use crate::failure::Failure;
use crate::metrics::Metrics;
use crate::owner::LockOwner;
use crate::settings::Settings;
use crate::signals::{self, Signals};
use crate::{output, time};

pub(crate) mod child;
mod descendants;
mod enclosing_locks;
pub(crate) mod guardian;
mod job_control;
mod run_command;
pub(crate) mod signal_relay;
pub(crate) mod target;
mod timetable;
pub(crate) mod wait;

/// Runs a command while holding a lock.
///
/// Waits until the lock is free, runs the command, and releases the lock when the command has ended. The exit status is that of the
/// command. The lease is renewed while the command runs; if this program or its machine dies, the lock is free when the lease ends.
///
/// The command's environment has the lock's name in `BELLWETHER_LOCK`, and in `BELLWETHER_FENCE` a number that is larger than that of
/// every earlier holder. A resource that remembers the largest number can refuse writes of earlier holders.
///
/// The lock is the plain lock of that name, which guests and other programs take too. With --shared, several commands hold it together,
/// and exclude those without --shared, as with `flock -s`. Another program that holds the plain lock keeps new --shared holders out, but
/// does not notice the ones there are. Holders of --permits exclude both.
///
/// If renewals fail, the command is ended before the lease runs out: it gets SIGTERM, after --grace SIGKILL, and the exit status is 79.
/// The same happens when the lock turns out to be lost. Processes that the command started get the same signals, unless they have a
/// process group of their own.
///
/// If the command succeeds but the store does not confirm the release, the exit status is 69: the lock may stay held until its lease
/// ends, and standard error says why.
///
/// SIGINT, SIGTERM, SIGHUP, SIGQUIT, SIGUSR1, SIGUSR2, SIGALRM and SIGWINCH are passed on to the command, unless their sender sent them to
/// the command too. Signals that were ignored when this program started, for example by nohup, are ignored by both. If this program is
/// killed, also by SIGKILL, the command is ended as after a loss.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Options {
    /// The lock's name. It is also the key in the store, so lock libraries of other languages can use the same lock.
    name: String,

    /// Another name to lock together with the first: all are held, or none. In a Redis Cluster they need the same hash tag.
    #[arg(long = "and", value_name = "NAME")]
    others: Vec<String>,

    /// Shares the lock with other commands that give this option too.
    #[arg(short, long, conflicts_with_all = ["exclusive", "permits", "others"])]
    shared: bool,

    /// Holds the lock alone. This is the default.
    #[arg(short = 'x', long, conflicts_with = "permits")]
    exclusive: bool,

    /// Runs at most this many commands at once: takes one of N permits instead of the lock. Give the same number everywhere.
    #[arg(long, value_name = "N", conflicts_with = "others")]
    permits: Option<NonZeroU32>,

    /// How long the lock stays held if this program dies.
    #[arg(long, value_name = "TIME", default_value = "30s", value_parser = lease, allow_hyphen_values = true)]
    lease: Duration,

    /// Keeps the lock for at least this long after it was acquired, even if the command ends sooner. With --no-wait, a short job that many
    /// machines start at about the same time runs on one of them. This program ends with the command.
    #[arg(long, value_name = "TIME", value_parser = time::parse, allow_hyphen_values = true, conflicts_with_all = ["shared", "permits", "others"])]
    at_least: Option<Duration>,

    /// How many replicas have to confirm the lock: off, one, majority, all, or a number from 1. By default one, if any is in service.
    /// Beyond off and one, a plain lock is a quorum lock, which is never granted without replicas. Without a value, that takes the
    /// majority, or the configuration's stricter quorum.
    #[allow(clippy::option_option, reason = "how clap says that a flag is absent, is there alone, or has a value")]
    #[arg(long, value_name = "REPLICAS", num_args = 0..=1, require_equals = true, value_parser = quorum)]
    quorum: Option<Option<Quorum>>,

    #[command(flatten)]
    wait: WaitOptions,

    #[command(flatten)]
    owner: LockOwner,

    /// How long the command has between SIGTERM and SIGKILL. If the lease is running out, it has at most a third of the lease.
    #[arg(long, value_name = "TIME", default_value = "5s", value_parser = time::parse, allow_hyphen_values = true)]
    grace: Duration,

    /// Changes nothing: the command always ends within the lease.
    #[arg(long = "within-lease", hide = true)]
    _within_lease: bool,

    /// The holder's label in `bellwether locks`: a word of at most 64 characters. The default is HOST:PID of this program.
    #[arg(long, value_name = "LABEL", value_parser = label)]
    holder: Option<Holder>,

    #[command(flatten)]
    metrics: Metrics,

    /// The command and its arguments.
    #[arg(required = true, trailing_var_arg = true, value_name = "COMMAND")]
    command: Vec<OsString>,
}

impl Options {
    /// The library's options for the lock, with this lease.
    fn lock(&self, lease: Duration) -> LockOptions {
        LockOptions { kind: self.kind(), ..options_with_lease(lease) }
    }

    /// Only a plain lock can be of kind quorum. Other types take a quorum that is named as an ordinary lock does.
    fn kind(&self) -> Kind {
        match self.quorum {
            None | Some(Some(Quorum::Off | Quorum::One)) => Kind::Simple,
            Some(Some(_)) if self.shared || self.permits.is_some() || !self.others.is_empty() => Kind::Simple,
            Some(_) => Kind::Quorum,
        }
    }

    fn mode(&self) -> Mode {
        match self.permits {
            Some(permits) => Mode::Permit(permits.get()),
            None if self.shared => Mode::Shared,
            None => Mode::Exclusive,
        }
    }
}

/// The default options with this lease.
pub(crate) fn options_with_lease(lease: Duration) -> LockOptions {
    let defaults = LockOptions::default();
    // The pause between attempts has to be shorter than the lease.
    let retry = (lease / 3).clamp(MIN_LEASE / 2, defaults.retry);
    LockOptions { lease: Some(lease), retry, ..defaults }
}

fn quorum(text: &str) -> Result<Quorum, String> {
    match text {
        "off" => Ok(Quorum::Off),
        "one" => Ok(Quorum::One),
        "majority" => Ok(Quorum::Majority),
        "all" => Ok(Quorum::All),
        number => number
            .parse()
            .map(Quorum::AtLeast)
            .map_err(|_| "write off, one, majority, all, or a number of replicas from 1".to_owned()),
    }
}

const EXAMPLES: &str = "\
Examples:
  bellwether lock nightly -- ./backup.sh --full
  bellwether lock deploy --no-wait -E 0 -- ./deploy.sh     does nothing if another runs it
  bellwether lock mail -n -E 0 --at-least 30s -- ./send    runs once if all machines start it
  bellwether lock data --shared -- ./report.sh             together with other readers, not with writers
  bellwether lock encoder --permits 4 -- ./encode.sh       four at a time
  bellwether lock stock --and till -- ./count.sh           both locks, or none
  bellwether lock ledger --quorum=all -- ./close.sh        once all replicas have the lock
  bellwether lock db --wait 10s -- sh -c 'psql -v fence=$BELLWETHER_FENCE -f migrate.sql'

To hold a lock across several commands, use `bellwether acquire`, `extend` and `release`.";

/// The pause between attempts is at least a millisecond, and has to be shorter than the lease.
const MIN_LEASE: Duration = Duration::from_millis(2);

/// Reads a lease.
pub(crate) fn lease(text: &str) -> Result<Duration, String> {
    let lease = time::parse(text)?;
    if lease < MIN_LEASE {
        return Err(format!("a lease of {} is too short: give at least {}", time::show(lease), time::show(MIN_LEASE)));
    }
    Ok(lease)
}

/// Reads a holder's label.
pub(crate) fn label(text: &str) -> Result<Holder, String> {
    Holder::new(text).map_err(|why| why.to_string())
}

/// Runs the command.
pub(crate) async fn lock(settings: &Settings, options: &Options) -> Result<u8, Failure> {
    let mut signals = Signals::listen()?;
    options.metrics.serve()?;
    let mut locks = tokio::select! {
        runtime = options.wait.store(settings, &options.owner) => runtime?.locks(),
        signal = signals.next() => return Ok(signals::exit_status(signal.as_raw())),
    };
    if let Some(quorum) = options.quorum.flatten() {
        locks = locks.with_quorum(quorum);
    }
    if let Some(holder) = &options.holder {
        locks = locks.with_holder(holder.clone());
    }
    let names: Vec<_> = std::iter::once(&options.name).chain(&options.others).map(String::as_str).collect();
    let target = Target::new(&locks, &names, options.mode(), options.lock(options.lease))?;
    let outcome = tokio::select! {
        held = wait::acquire(&target, &options.wait) => Ok(held),
        // Dropping the attempt withdraws it.
        signal = signals.next() => Err(signals::exit_status(signal.as_raw())),
    };
    let status = match outcome {
        Ok(Ok(Some(hold))) => return run_command::run(hold, &locks, options, &mut signals).await,
        Ok(Ok(None)) => wait::timed_out(&target, &options.wait).await,
        Ok(Err(failure)) => Err(failure),
        Err(interrupted) => Ok(interrupted),
    };
    if signals.finish(locks.wait_idle()).await.is_none() {
        output::note(&run_command::release_unconfirmed(options, &run_command::NO_ANSWER));
    }
    status
}
