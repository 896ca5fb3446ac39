//! Waiting for a lock: for how long, what is printed meanwhile, and the exit status of a wait that fails.

use std::future::{pending, poll_fn};
use std::pin::pin;
use std::time::Duration;

use bellwether::Runtime;
use bellwether::lock::{HeldLock, Holder, HolderInfo, Wait, WaitReason};
use clap::Args;
use tokio::time::{Instant, sleep, timeout};

use super::enclosing_locks::EnclosingLocks;
use super::target::{Hold, Target};
use crate::failure::{Failure, status};
use crate::owner::LockOwner;
use crate::settings::Settings;
use crate::{output, time};

/// The options of commands that wait for a lock.
#[derive(Debug, Args)]
pub(crate) struct WaitOptions {
    /// How long to wait for the lock; without this option, until it is free. A number without a unit is seconds, as in flock. With this
    /// option a store that is not up yet, or is loading, is waited for too; without it, a store that cannot be reached at the start is an
    /// error.
    #[arg(short, long, value_name = "TIME", value_parser = time::parse, allow_hyphen_values = true)]
    wait: Option<Duration>,

    /// Does not wait: the same as --wait 0s.
    #[arg(short, long, conflicts_with = "wait")]
    no_wait: bool,

    /// The exit status if the lock is still held by another when the wait is over. With 0 no message is printed either. A lock
    /// that nobody can get is an error all the same.
    #[arg(short = 'E', long, value_name = "STATUS", default_value_t = status::BUSY)]
    conflict_exit_code: u8,
}

/// On a terminal, a wait is explained after this time.
const TERMINAL_DELAY: Duration = Duration::from_secs(1);

/// Elsewhere, after this time. The line may end in a log or a mail, where a short wait is no news.
const LOG_DELAY: Duration = Duration::from_secs(10);

/// How long the store may take to report the holders: a little more than it takes to report its own failure.
const INSPECT_TIMEOUT: Duration = Duration::from_secs(3);

/// How many holders are named.
const MAX_NAMED: usize = 3;

impl WaitOptions {
    /// How long to wait.
    pub(crate) fn limit(&self) -> Wait {
        match self.wait {
            _ if self.no_wait => Wait::None,
            Some(time) => Wait::UpTo(time),
            None => Wait::Forever,
        }
    }

    /// Opens the store. It need not be up yet if there is time to wait for it.
    ///
    /// # Errors
    /// As [`Settings::lazy_locks`] and [`Settings::shared_locks`].
    pub(crate) async fn store(&self, settings: &Settings, owner: &LockOwner) -> Result<Runtime, Failure> {
        match self.wait {
            Some(_) => settings.lazy_locks(owner.guest()).await,
            // A wrong address has to be reported. A program that waits forever would never report it.
            None => settings.shared_locks(owner.guest()).await,
        }
    }

    /// Whether a lock that another holds is not worth a message.
    fn is_quiet(&self) -> bool {
        self.conflict_exit_code == 0
    }

    /// The failure of a wait that could never succeed. It is a failure even if --conflict-exit-code is 0.
    fn refused(&self, why: String) -> Failure {
        Failure::new(if self.is_quiet() { status::BUSY } else { self.conflict_exit_code }, why)
    }
}

/// Acquires the target. `None` if others still hold it when the wait is over.
///
/// # Errors
/// As [`Target::acquire`], for a lock that this program already runs under, and if the store was in the way and not a holder.
pub(crate) async fn acquire(target: &Target, options: &WaitOptions) -> Result<Option<Hold>, Failure> {
    let (mut acquire, mut reason) = (pin!(target.acquire(options.limit())), None);
    // The reason is known only while the wait lasts.
    let watched = poll_fn(|context| {
        let polled = acquire.as_mut().poll(context);
        if polled.is_pending() {
            reason = target.waiting_for();
        }
        polled
    });
    let hold = tokio::select! {
        biased;
        hold = watched => hold?,
        failure = explain(target, options) => return Err(failure),
    };
    match (hold, reason) {
        (None, Some(WaitReason::Store(why))) => Err(why.into()),
        (hold, _) => Ok(hold),
    }
}

/// Prints once why the program waits. Returns only if the wait can never succeed.
async fn explain(target: &Target, options: &WaitOptions) -> Failure {
    let enclosing = EnclosingLocks::of_process();
    let began = Instant::now();
    let delay = if output::is_terminal() { TERMINAL_DELAY } else { LOG_DELAY };
    // A command that waits for its own lock fails at once.
    let mut pause = if enclosing.is_empty() { delay } else { Duration::ZERO };
    let mut explained = false;
    loop {
        sleep(pause).await;
        let seen = timeout(INSPECT_TIMEOUT, target.blockers()).await;
        if let Ok(Ok(held)) = &seen
            && enclosing.block(held, target.lock_type())
        {
            return options.refused(deadlock(target));
        }
        if !explained && began.elapsed() >= delay {
            explained = true;
            match &seen {
                Ok(Ok(_)) if options.is_quiet() => {}
                Ok(Ok(held)) => output::note(&format!("waiting for {}{}", target.title(), held_by(held))),
                Ok(Err(why)) => output::note(&format!("waiting for {}: {why}", target.title())),
                Err(_) => output::note(&format!("waiting for {}: the store does not answer", target.title())),
            }
        }
        if explained && (enclosing.is_empty() || matches!(seen, Ok(Ok(_)))) {
            pending::<()>().await;
        }
        pause = delay;
    }
}

/// The outcome of a wait that is over without the lock.
///
/// # Errors
/// Unless --conflict-exit-code is 0, and the lock was busy.
pub(crate) async fn timed_out(target: &Target, options: &WaitOptions) -> Result<u8, Failure> {
    let began = Instant::now();
    let seen = timeout(INSPECT_TIMEOUT, target.blockers()).await;
    // A lease that ends before the store's answer arrives is no lock.
    if matches!(&seen, Ok(Ok(held)) if held.is_empty()) && target.lease().is_some_and(|lease| lease <= began.elapsed()) {
        let text = format!("nobody holds {}, but the store answers too slowly for its lease: raise --lease", target.title());
        return Err(Failure::new(status::UNAVAILABLE, text));
    }
    // The holder may have released it by now.
    let held = seen.ok().and_then(Result::ok).unwrap_or_default();
    if EnclosingLocks::of_process().block(&held, target.lock_type()) {
        return Err(options.refused(deadlock(target)));
    }
    if options.is_quiet() {
        return Ok(0);
    }
    Err(options.refused(format!("somebody else holds {}{}", target.title(), held_by(&held))))
}

fn deadlock(target: &Target) -> String {
    format!("this command runs under {} already and would wait for itself: take it once, around both", target.title())
}

/// The holders, if there are any.
fn held_by(held: &[HeldLock]) -> String {
    let holders: Vec<_> = held.iter().flat_map(HeldLock::holders).collect();
    if holders.is_empty() {
        return String::new();
    }
    let mut names: Vec<_> = holders.iter().take(MAX_NAMED).map(|holder| describe(holder)).collect();
    if holders.len() > MAX_NAMED {
        names.push(format!("{} more", holders.len() - MAX_NAMED));
    }
    format!(": held by {}", names.join(", "))
}

/// One holder, as `bellwether locks` shows it.
fn describe(holder: &HolderInfo) -> String {
    let label = holder.label.as_ref().map_or("another program", Holder::as_str);
    let lease = holder.lease_left.map_or_else(|| "without a lease".to_owned(), |left| format!("{} left", time::show(left)));
    format!("{label} [{}] ({lease})", holder.fingerprint)
}
