//! Runs the command while the lock is held, and releases the lock.

use std::fmt::Display;
use std::time::Duration;

use bellwether::error::{Error, LossReason};
use bellwether::lock::{Guard, LockOptions, Locks};
use rustix::process::Signal;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};

use super::child::{self, Running};
use super::enclosing_locks::{self, EnclosingLocks};
use super::guardian::Guardian;
use super::job_control::Job;
use super::signal_relay::SignalRelay;
use super::target::Hold;
use super::timetable::Timetable;
use super::{MIN_LEASE, Options};
use crate::failure::{Failure, status};
use crate::signals::Signals;
use crate::{output, time};

/// Why it is unknown whether the lock was released, if the store has not said anything else.
pub(super) const NO_ANSWER: &str = "the store has not answered";

const NO_TERMINAL: &str = "the command was ended, because it waits for the terminal, which this program cannot give it as PID 1: \
    redirect the command's input, or start an interactive shell in the PID namespace first";

/// Runs the command, then releases the lock.
pub(super) async fn run(held: Hold, locks: &Locks, options: &Options, signals: &mut Signals) -> Result<u8, Failure> {
    let since = Instant::now();
    let ended = supervise(&held, options, signals).await;
    // If the command could not be started, other machines should still run it.
    let has_run = ended.as_ref().err().is_none_or(|why| ![status::UNUSABLE, status::NOT_FOUND].contains(&why.status()));
    let rest = options.at_least.filter(|_| has_run).and_then(|time| time.checked_sub(since.elapsed()));
    let kept = rest.filter(|rest| !rest.is_zero()).zip(held.plain());
    let last_request = async {
        match kept {
            Some((rest, guard)) => keep_for(guard, locks, options, rest).await,
            None => release(&held, locks).await,
        }
    };
    let left = match signals.finish(last_request).await {
        Some(Err(Error::NotHeld(why))) if ended.is_ok() => {
            let cause =
                held.loss().filter(|loss| loss.reason() == why.why).map_or_else(|| why.why.to_string(), |loss| loss.to_string());
            let text = format!("the lock {:?} was lost before the command ended ({cause})", options.name);
            return Err(Failure::new(status::LOST, text));
        }
        // A loss that ended the command is reported by its failure.
        Some(Ok(()) | Err(Error::NotHeld(_))) => return ended,
        Some(Err(why)) if kept.is_some() => not_kept(options, &why),
        None if kept.is_some() => not_kept(options, &NO_ANSWER),
        Some(Err(why)) => release_unconfirmed(options, &why),
        None => release_unconfirmed(options, &NO_ANSWER),
    };
    // The status of a command that failed matters more to the caller.
    if matches!(ended, Ok(0)) {
        return Err(Failure::new(status::UNAVAILABLE, left));
    }
    output::note(&left);
    ended
}

/// The message if the store did not confirm a release.
pub(super) fn release_unconfirmed(options: &Options, why: &dyn Display) -> String {
    let lease = time::show(options.lease);
    format!("the lock {:?} may not be released ({why}): it is free after its lease of {lease} at the latest", options.name)
}

/// The message if the store did not confirm --at-least.
fn not_kept(options: &Options, why: &dyn Display) -> String {
    let (wanted, lease) = (time::show(options.at_least.unwrap_or_default()), time::show(options.lease));
    format!("the lock {:?} may not be kept for {wanted} ({why}): it is free when its lease of {lease} ends", options.name)
}

/// Leaves the lock held, with a lease that ends after `rest`.
async fn keep_for(guard: &Guard, locks: &Locks, options: &Options, rest: Duration) -> Result<(), Error> {
    let lock_options = LockOptions { renew: false, ..options.lock(rest.max(MIN_LEASE)) };
    let lock = locks.lock(guard.name()).options(lock_options);
    // Before the lock is given up.
    lock.check()?;
    let adopted = lock.adopt(&guard.hand_over().await?).await?;
    let renewed = adopted.renew().await;
    // Dropping the guard would release the lock. If the renewal failed, the rest of the old lease is better than nothing.
    adopted.hand_over().await?;
    renewed
}

/// Releases the lock.
async fn release(held: &Hold, locks: &Locks) -> Result<(), Error> {
    let released = held.release().await;
    // A release that failed goes on in the background.
    locks.wait_idle().await;
    match released {
        Ok(()) | Err(Error::NotHeld(_)) => released,
        // The request may have succeeded without an answer, so ask the store.
        Err(why) => match held.is_held(locks).await {
            Ok(false) => Ok(()),
            Ok(true) | Err(_) => Err(why),
        },
    }
}

/// Runs the command to its end, and ends it if the lock is lost or about to expire.
async fn supervise(held: &Hold, options: &Options, signals: &mut Signals) -> Result<u8, Failure> {
    let (fence, enclosing) = (held.fence().to_string(), EnclosingLocks::of_process().with(held));
    let variables = [
        ("BELLWETHER_LOCK", options.name.as_str()),
        ("BELLWETHER_FENCE", fence.as_str()),
        (enclosing_locks::VARIABLE, enclosing.as_str()),
    ];
    // Before the command starts, so that none is missed.
    let mut others = Signals::listen_for_others()?;
    let in_foreground = child::in_foreground();
    // The relay starts its witness first too: Ctrl-Z in the middle of a start would stop the new process, and this program would wait for it.
    let mut relay = SignalRelay::new(&options.command, in_foreground);
    let times = Timetable::new(options.lease, options.grace);
    let until_kill = || times.until_kill(held.valid_for());
    let mut guardian = Guardian::start(&variables, in_foreground, options.grace, until_kill() + times.guardian_delay())
        .inspect_err(|why| {
            tracing::warn!("the command would outlive this program, because its guardian cannot be started: {why}");
        })
        .ok();
    let mut job = Job::listen()?;
    let mut command = Running::start(&options.command, &variables, in_foreground, guardian.as_ref())?;
    let id = command.id();
    // False if the guardian may have killed the command, because this program was held up.
    let mut allow = |time: Duration| {
        let Some((guardian, id)) = guardian.as_mut().zip(id) else { return true };
        guardian.allow(id, time.saturating_add(times.guardian_delay()))
    };
    let why = loop {
        let until_term = times.until_term(held.valid_for());
        if !allow(until_kill()) || until_term.is_zero() {
            break held.loss().map(|loss| loss.reason());
        }
        tokio::select! {
            biased;
            // Nobody knows which came first if this program was stopped, so the loss counts.
            why = held.lost() => break Some(why),
            ended = command.ended() => {
                let is_in_time = allow(until_kill()) && held.loss().is_none();
                return if is_in_time { ended.map(child::exit_status) } else { Err(lost(held, options)) };
            }
            signal = signals.next() => relay.take(signal, &command),
            signal = others.next() => relay.take(signal, &command),
            signal = relay.next() => command.send(signal),
            event = job.event() => if job.must_stop(event, &command) {
                if job.is_stuck(&command) {
                    command.end(until_kill().min(options.grace)).await;
                    return Err(Failure::new(status::SYSTEM, NO_TERMINAL));
                }
                suspend(&mut job, &command, held, times).await;
            },
            () = sleep(until_term.min(times.report_interval())) => {}
        }
    };
    let failure = lost(held, options);
    let state = why.map_or_else(|| "is about to expire".to_owned(), |why| format!("is lost ({why})"));
    // A terminal can hold this up, and the command has to end all the same.
    let text = format!("the lock {:?} {state}; ending the command", options.name);
    let note = spawn_blocking(move || output::note(&text));
    // A lock that was taken away has no lease left to keep to.
    let grace = if why.is_none_or(|why| why == LossReason::Expired) { until_kill().min(options.grace) } else { options.grace };
    allow(grace);
    if grace.is_zero() {
        // With SIGTERM first, a stopped command would run again.
        command.send(Signal::KILL);
    }
    command.end(grace).await;
    drop(job);
    let _ = note.await;
    Err(failure)
}

/// The failure of a command whose lock is lost or about to expire.
fn lost(held: &Hold, options: &Options) -> Failure {
    let cause = match (held.loss(), held.renewal_failure()) {
        (Some(loss), _) => loss.to_string(),
        (None, Some(why)) => format!("its lease was not renewed in time: {why}"),
        (None, None) => "its lease was not renewed in time: check the store, or raise --lease".to_owned(),
    };
    Failure::new(status::LOST, format!("the lock {:?} was lost while the command ran: {cause}", options.name))
}

/// Stops this program beside its stopped command. Afterwards the command goes on only if the lock is still held.
async fn suspend(job: &mut Job, command: &Running, held: &Hold, times: Timetable) {
    job.stop(command);
    // Without a renewal, a long pause would look like a store that is away.
    tokio::select! {
        biased;
        _ = held.lost() => {}
        () = held.renew() => {}
        () = sleep(times.until_kill(held.valid_for())) => {}
    }
    if held.loss().is_none() && !times.until_kill(held.valid_for()).is_zero() {
        job.resume(command);
    } else if command.group().is_some() {
        // To react to SIGTERM it would have to run, in the middle of its work and beside the next holder.
        command.send(Signal::KILL);
    }
}
