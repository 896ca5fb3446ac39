//! `bellwether locks`: lists the locks that are held, and breaks one.

use std::sync::Arc;
use std::time::Duration;

use bellwether::clock::millis;
use bellwether::error::{Error, Unavailable, UnavailableReason};
use bellwether::lock::{BreakOutcome, Confirmation, HeldLock, Holder, HolderAccess, HolderInfo, LockType, Locks};
use bellwether::store::Store;
use clap::{Args, Subcommand, ValueEnum};
use serde_json::{Value, json};

use crate::failure::{Failure, status};
use crate::owner::LockOwner;
use crate::settings::Settings;
use crate::{output, prompt, time};

/// Lists the locks that are held, or breaks one.
///
/// There is a row for each holder of a lock under the prefix: the lock's name and type; the holder's label (see `bellwether lock --holder`)
/// and, in brackets, its fingerprint; whether it holds the whole lock, reads, writes, or has a permit; its fence; the time left of its
/// lease; how many places in the lock's queue are taken; and how long the holder has had the lock. A lock that only another program
/// holds is listed if a bellwether client has used it within five minutes. A note says how the replicas of each primary confirm locks.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  bellwether locks
  bellwether locks --prefix tenant-a:
  bellwether locks --json | jq -r '.locks[] | select(.waiters > 0).name'
  bellwether locks break nightly")]
pub(crate) struct Options {
    #[command(subcommand)]
    command: Option<Action>,

    /// Prints an object with `locks`, a list of objects that each have a list of `holders`. `lease_ms` is null without a lease,
    /// `holder` for another program, and `held_ms` if it is not known. `confirmation` has wait, direct, no-replica or impossible
    /// for each primary.
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    owner: LockOwner,
}

#[derive(Debug, Subcommand)]
enum Action {
    Break(Break),
}

/// Takes a lock away from its holders.
///
/// Shows the lock and asks first. If it has several holders, for example readers, it is taken from all that were shown, or only from the
/// one given by --fingerprint. Holders that acquired it since then keep it. The next waiter gets the lock.
///
/// A holder notices the loss when it next renews its lease, and may continue its work until then. Only the resource that the lock protects
/// can stop it earlier, by refusing stale fences. The command prints which fences are stale.
///
/// The exit status is 1 if nobody holds the lock or the answer was no, and 75 if the lock changed hands in the meantime.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  bellwether locks break nightly
  bellwether locks break nightly --yes --fingerprint 1f0c9a3e
  bellwether locks break licences --type semaphore")]
struct Break {
    /// The lock's name, without the prefix.
    name: String,

    /// The type of the lock. Needed only if another program has taken the name while a lock of another type held it.
    #[arg(long = "type", value_name = "TYPE")]
    lock_type: Option<TypeArgument>,

    /// Does not ask.
    #[arg(short, long)]
    yes: bool,

    /// Takes the lock only from the holder with this fingerprint, which `bellwether locks` shows in brackets.
    #[arg(long, value_name = "DIGITS")]
    fingerprint: Option<String>,

    /// Prints an object with `broken`, `fence` (new ones are larger), `taken_from` (fingerprints), `handed_on`, and `was`, the lock as
    /// `bellwether locks --json` showed it.
    #[arg(long)]
    json: bool,
}

/// The type of a lock, as an argument.
#[derive(Debug, Clone, Copy, ValueEnum)]
enum TypeArgument {
    /// A plain lock
    Lock,
    /// A read-write lock
    ReadWrite,
    /// A semaphore
    Semaphore,
}

impl From<TypeArgument> for LockType {
    fn from(argument: TypeArgument) -> Self {
        match argument {
            TypeArgument::Lock => Self::Plain,
            TypeArgument::ReadWrite => Self::ReadWrite,
            TypeArgument::Semaphore => Self::Semaphore,
        }
    }
}

/// Performs [`Options`].
pub(crate) async fn locks(settings: &Settings, options: &Options) -> Result<u8, Failure> {
    match &options.command {
        Some(Action::Break(command)) => break_lock(settings, &options.owner, command, options.json || command.json).await,
        None => list(settings, &options.owner, options.json).await,
    }
}

/// The error that an acquire would get, if the store may evict locks.
pub(crate) async fn refusal_of_locks(store: &dyn Store) -> Result<Option<Unavailable>, Error> {
    let refusal = |policy| Unavailable { store: store.address().to_owned(), why: UnavailableReason::EvictsLocks(policy) };
    Ok(store.eviction_of_locks().await?.map(refusal))
}

/// Warns of that error. A store that cannot tell is no failure.
pub(crate) async fn warn_of_refusals(store: Arc<dyn Store>) {
    if let Ok(Some(refusal)) = refusal_of_locks(&*store).await {
        output::warn(&refusal.to_string());
    }
}

async fn list(settings: &Settings, owner: &LockOwner, as_json: bool) -> Result<u8, Failure> {
    let runtime = settings.shared_locks(owner.guest()).await?;
    let held = runtime.locks().held_locks().await?;
    warn_of_refusals(runtime.lock_store()).await;
    let confirmations = runtime.locks().confirmations().await.unwrap_or_default();
    if !as_json {
        confirmations.iter().filter_map(|(server, way)| confirmation_note(server, *way)).for_each(|note| output::note(&note));
    }
    if as_json {
        let ways: serde_json::Map<_, _> = confirmations.into_iter().map(|(server, way)| (server, way.as_str().into())).collect();
        output::json(&json!({ "locks": held.iter().map(object).collect::<Vec<_>>(), "confirmation": ways }))?;
    } else if held.is_empty() {
        if output::is_terminal() {
            output::note("no lock is held");
        }
    } else {
        let rows = held.iter().flat_map(|lock| rows(lock, usize::MAX, time::show));
        output::table(&std::iter::once(TITLES.map(str::to_owned)).chain(rows).collect::<Vec<_>>())?;
    }
    Ok(0)
}

/// A server without replicas is the usual case, and is mentioned only on a terminal.
fn confirmation_note(server: &str, way: Confirmation) -> Option<String> {
    let what = match way {
        Confirmation::Wait => "its replicas confirm locks by WAIT",
        Confirmation::Direct => "its replicas confirm locks directly, because WAIT is refused",
        Confirmation::NoReplica if output::is_terminal() => "no replica is in service, so none confirms locks",
        Confirmation::NoReplica => return None,
        _ => "no replica can confirm locks, so a failover can lose them: allow INFO and WAIT, and connect without a proxy",
    };
    Some(format!("{server}: {what}"))
}

/// The titles of the columns of a [`Row`].
pub(crate) const TITLES: [&str; 8] = ["LOCK", "TYPE", "HELD BY", "HOLDS", "FENCE", "LEASE LEFT", "WAITERS", "HELD FOR"];

/// A holder of a lock, in a table.
pub(crate) type Row = [String; TITLES.len()];

/// A row for each of the first holders, and one for the number of the others.
pub(crate) fn rows(lock: &HeldLock, most_holders: usize, show_time: fn(Duration) -> String) -> Vec<Row> {
    let row = |holder: String, holds: &str, fence: String, left: String, held: String| {
        let (name, lock_type) = (lock.name().to_owned(), lock.lock_type().as_str().to_owned());
        [name, lock_type, holder, holds.to_owned(), fence, left, lock.waiters().to_string(), held]
    };
    let dash = || "-".to_owned();
    let of = |holder: &HolderInfo| {
        let fence = holder.fence.map_or_else(dash, |fence| fence.to_string());
        let left = holder.lease_left.map_or_else(|| "none".to_owned(), show_time);
        row(title(holder), holder.part.as_str(), fence, left, lock.held_for(holder).map_or_else(dash, show_time))
    };
    let mut rows: Vec<_> = lock.holders().iter().take(most_holders).map(of).collect();
    let unlisted = lock.count().saturating_sub(rows.len() as u64);
    if unlisted > 0 {
        rows.push(row(format!("{unlisted} more"), "-", dash(), dash(), dash()));
    }
    rows
}

fn object(lock: &HeldLock) -> Value {
    let holder = |holder: &HolderInfo| {
        json!({
            "holder": label(holder),
            "fingerprint": holder.fingerprint.short(),
            "holds": holder.part.as_str(),
            "fence": holder.fence,
            "lease_ms": holder.lease_left.map(millis),
            "held_ms": lock.held_for(holder).map(millis),
        })
    };
    json!({
        "name": lock.name(),
        "type": lock.lock_type().as_str(),
        "holders": lock.holders().iter().map(holder).collect::<Vec<_>>(),
        "count": lock.count(),
        "fence": lock.fence(),
        "waiters": lock.waiters(),
    })
}

/// A holder's label and fingerprint.
fn title(holder: &HolderInfo) -> String {
    format!("{} [{}]", label(holder).unwrap_or("another program"), holder.fingerprint)
}

fn label(holder: &HolderInfo) -> Option<&str> {
    holder.label.as_ref().map(Holder::as_str)
}

async fn break_lock(settings: &Settings, owner: &LockOwner, options: &Break, as_json: bool) -> Result<u8, Failure> {
    prompt::check_terminal(options.yes, "it breaks a lock")?;
    let locks = settings.shared_locks(owner.guest()).await?.locks();
    let lock = find(&locks, options).await?;
    let chosen: Vec<_> = lock.holders().iter().filter(|holder| is_chosen(holder, options.fingerprint.as_deref())).collect();
    if chosen.is_empty() {
        return changed_hands(&lock);
    }
    if !options.yes && !confirm(&lock, &chosen).await? {
        return Err(Failure::new(status::ABSENT, "left as it is"));
    }
    let mut outcomes = Vec::new();
    for holder in chosen {
        outcomes.push((holder, locks.break_lock(&lock, holder).await?));
    }
    report(&lock, &outcomes, as_json)
}

/// The one lock that is meant.
async fn find(locks: &Locks, options: &Break) -> Result<HeldLock, Failure> {
    let name = &options.name;
    let mut held = match options.lock_type {
        Some(lock_type) => locks.inspect_type(name, lock_type.into()).await?.into_iter().collect(),
        None => locks.inspect(name).await?,
    };
    if held.len() > 1 {
        let types: Vec<_> = held.iter().map(|lock| format!("--type {}", lock.lock_type().as_str())).collect();
        return Err(Failure::usage(format!(
            "several locks with the name {name:?} are held: choose one with {}",
            types.join(" or ")
        )));
    }
    let what = options.lock_type.map_or(LockType::Plain, LockType::from);
    held.pop().ok_or_else(|| Failure::new(status::ABSENT, format!("nobody holds the {what} {name:?}")))
}

/// Whether the holder has this fingerprint, if one is given.
fn is_chosen(holder: &HolderInfo, digits: Option<&str>) -> bool {
    let fingerprint = &holder.fingerprint;
    digits.is_none_or(|digits| {
        digits.len() >= fingerprint.short().len() && fingerprint.as_str().starts_with(&digits.to_ascii_lowercase())
    })
}

fn changed_hands(lock: &HeldLock) -> Result<u8, Failure> {
    let text =
        format!("somebody else holds the {} {:?} now, and nothing was done: list the locks again", lock.lock_type(), lock.name());
    Err(Failure::new(status::BUSY, text))
}

/// Shows a lock and asks whether to break it.
async fn confirm(lock: &HeldLock, chosen: &[&HolderInfo]) -> Result<bool, Failure> {
    let waiting = match lock.waiters() {
        0 => "nobody waits".to_owned(),
        waiters => format!("{waiters} in the queue"),
    };
    let name = quoted(lock);
    let question = match chosen {
        [only] => format!("{name} is held by {}; {waiting}. Break it? [y/N] ", describe(only)),
        many => {
            let lines: Vec<_> = many.iter().map(|holder| format!("  {}", describe(holder))).collect();
            let lines = lines.join("\n");
            format!("{name} is held by {}; {waiting}:\n{lines}\nBreak all of them? [y/N] ", many.len())
        }
    };
    prompt::confirm(&question).await
}

/// Prints the outcome.
fn report(lock: &HeldLock, outcomes: &[(&HolderInfo, BreakOutcome)], as_json: bool) -> Result<u8, Failure> {
    let (mut taken_from, mut fences, mut handed, mut lines) = (Vec::new(), Vec::new(), false, Vec::new());
    for (holder, outcome) in outcomes {
        let title = title(holder);
        let BreakOutcome::Yes { fence, handed_on } = outcome else {
            lines.push(format!("left as it is: {title} no longer holds {}", quoted(lock)));
            continue;
        };
        let stale = match holder.fence {
            _ if holder.part.is_alone() => format!("fences up to {fence} are stale"),
            Some(own) => format!("its fence {own} is stale, and new ones are larger than {fence}"),
            None => format!("new fences are larger than {fence}"),
        };
        let now = if *handed_on { "; the next in the queue has it now" } else { "" };
        lines.push(format!("broken: {} was held by {title}; {stale}{now}", quoted(lock)));
        taken_from.push(holder.fingerprint.short());
        fences.push(*fence);
        handed |= handed_on;
    }
    let Some(fence) = fences.iter().max() else {
        if outcomes.iter().any(|(_, outcome)| *outcome == BreakOutcome::ChangedHands) {
            return changed_hands(lock);
        }
        return Err(Failure::new(status::ABSENT, format!("nobody holds the {} {:?}", lock.lock_type(), lock.name())));
    };
    if as_json {
        let was = object(lock);
        output::json(&json!({ "broken": true, "fence": fence, "taken_from": taken_from, "handed_on": handed, "was": was }))?;
    } else {
        output::line(&lines.join("\n"))?;
    }
    Ok(0)
}

/// The lock's name, with its type unless it is a plain lock.
fn quoted(lock: &HeldLock) -> String {
    match lock.lock_type() {
        LockType::Plain => format!("{:?}", lock.name()),
        lock_type => format!("the {lock_type} {:?}", lock.name()),
    }
}

fn describe(holder: &HolderInfo) -> String {
    let lease = holder.lease_left.map_or_else(|| "has no lease".to_owned(), |left| format!("has {} left", time::show(left)));
    match holder.part {
        HolderAccess::All => format!("{}, {lease}", title(holder)),
        part => format!("{}, {}, {lease}", title(holder), part.as_str()),
    }
}
