//! `bellwether acquire`, `extend` and `release`: a lock that stays held between commands, identified by a token.

use std::env;
use std::fs::File;
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use bellwether::Error;
use bellwether::lock::{Guard, Holder, LockHandle, LockOptions};
use bellwether::own_files::{FileError, PrivateDraft, Replace};
use bellwether::store::Token;
use clap::Args;

use crate::failure::{Failure, status};
use crate::lock::target::{Mode, Target};
use crate::lock::wait::{self, WaitOptions};
use crate::owner::LockOwner;
use crate::settings::Settings;
use crate::signals::{self, Signals};
use crate::{lock, output};

/// The variable with the token, if no file is given.
const VARIABLE: &str = "BELLWETHER_TOKEN";

/// The file name that means standard input or output.
const STREAM: &str = "-";

/// The longest token, with the end of its line.
const MAX_LENGTH: u64 = 258;

/// Acquires a lock and leaves it held until a later command releases it.
///
/// Prints a token, with which the lock can be extended and released on any machine. The token is a secret: pass it on in a variable or a
/// file, not as an argument, which other users of the machine can see. The lease is not renewed, so choose one that lasts until the lock is
/// extended or released. It is the same lock as that of `bellwether lock NAME`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  export BELLWETHER_TOKEN=$(bellwether acquire deploy --lease 30m --wait 10m)
  bellwether acquire deploy --lease 30m --token-file deploy.token     prints the fence

In a later step:
  bellwether extend deploy --lease 30m --token-file deploy.token
  bellwether release deploy --token-file deploy.token")]
pub(crate) struct Acquire {
    /// The lock's name.
    name: String,

    /// How long the lock stays held, unless it is extended or released.
    #[arg(long, value_name = "TIME", default_value = "10m", value_parser = lock::lease, allow_hyphen_values = true)]
    lease: Duration,

    #[command(flatten)]
    wait: WaitOptions,

    #[command(flatten)]
    owner: LockOwner,

    /// The holder's label in `bellwether locks`: a word of at most 64 characters. The default is HOST:PID of this program.
    #[arg(long, value_name = "LABEL", value_parser = lock::label)]
    holder: Option<Holder>,

    /// Writes the token to this file, which only its owner can read, and prints the fence instead: a number that is larger than that of
    /// every earlier holder. A file that exists has to be empty or to contain a token.
    #[arg(long, value_name = "FILE")]
    token_file: Option<PathBuf>,
}

/// Extends the lease of a lock that `acquire` left held.
///
/// The token is read from `BELLWETHER_TOKEN`, or from a file. It is replaced by a new one, which is written to the file, or printed. The
/// exit status is 79 if the token no longer holds the lock.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  bellwether extend deploy --lease 30m --token-file deploy.token
  export BELLWETHER_TOKEN=$(bellwether extend deploy --lease 30m)")]
pub(crate) struct Extend {
    /// The lock's name.
    name: String,

    /// How long the lock is held from now on.
    #[arg(long, value_name = "TIME", default_value = "10m", value_parser = lock::lease, allow_hyphen_values = true)]
    lease: Duration,

    /// Reads the token from this file and writes the new one to it. With -, reads standard input and prints the new one.
    #[arg(long, value_name = "FILE")]
    token_file: Option<PathBuf>,

    #[command(flatten)]
    owner: LockOwner,
}

/// Releases a lock that `acquire` left held.
///
/// The token is read from `BELLWETHER_TOKEN`, or from a file. The exit status is 79 if the token no longer holds the lock.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  bellwether release deploy --token-file deploy.token
  BELLWETHER_TOKEN=$token bellwether release deploy")]
pub(crate) struct Release {
    /// The lock's name.
    name: String,

    /// Reads the token from this file. With -, reads standard input.
    #[arg(long, value_name = "FILE")]
    token_file: Option<PathBuf>,

    #[command(flatten)]
    owner: LockOwner,
}

/// Performs [`Acquire`].
pub(crate) async fn acquire(settings: &Settings, options: &Acquire) -> Result<u8, Failure> {
    let mut signals = Signals::listen()?;
    // If the file cannot be written, fail before the lock is acquired.
    let file = TokenFile::of(options.token_file.as_deref(), None)?;
    let mut locks = tokio::select! {
        runtime = options.wait.store(settings, &options.owner) => runtime?.locks(),
        signal = signals.next() => return Ok(signals::exit_status(signal.as_raw())),
    };
    if let Some(holder) = &options.holder {
        locks = locks.with_holder(holder.clone());
    }
    let target = Target::new(&locks, &[&options.name], Mode::Exclusive, lock_options(options.lease))?;
    let done = tokio::select! {
        held = wait::acquire(&target, &options.wait) => match held {
            Ok(Some(held)) => match held.plain() {
                Some(guard) => hand_over_or_release(guard, file, &locks.lock(&options.name).options(lock_options(options.lease))).await,
                None => Ok(0),
            },
            Ok(None) => wait::timed_out(&target, &options.wait).await,
            Err(why) => Err(why),
        },
        signal = signals.next() => Ok(signals::exit_status(signal.as_raw())),
    };
    // A lock whose token could not be handed over is released.
    signals.finish(locks.wait_idle()).await;
    done
}

/// Performs [`Extend`].
pub(crate) async fn extend(settings: &Settings, options: &Extend) -> Result<u8, Failure> {
    let token = read(options.token_file.as_deref())?;
    let file = TokenFile::of(options.token_file.as_deref(), Some(&token))?;
    let locks = settings.shared_locks(options.owner.guest()).await?.locks();
    let guard = adopt(&locks.lock(&options.name).options(lock_options(options.lease)), &token).await?;
    let renewed = guard.renew().await;
    // The old token is invalid by now, so hand over the new one even if the renewal failed.
    let handed_over = hand_over(&guard, file).await;
    locks.wait_idle().await;
    renewed?;
    handed_over
}

/// Performs [`Release`].
pub(crate) async fn release(settings: &Settings, options: &Release) -> Result<u8, Failure> {
    let token = read(options.token_file.as_deref())?;
    let locks = settings.shared_locks(options.owner.guest()).await?.locks();
    let guard = adopt(&locks.lock(&options.name).options(lock_options(Duration::from_mins(1))), &token).await?;
    let released = guard.release().await;
    locks.wait_idle().await;
    released?;
    Ok(0)
}

/// The options of a lock that no process renews.
fn lock_options(lease: Duration) -> LockOptions {
    LockOptions { renew: false, ..lock::options_with_lease(lease) }
}

async fn adopt(lock: &LockHandle, token: &str) -> Result<Guard, Failure> {
    lock.adopt(token).await.map_err(|why| match why {
        Error::NotHeld(_) => {
            let text = "is no longer held by this token: its lease has ended, or it was released, extended or broken";
            Failure::new(status::LOST, format!("the lock {:?} {text}", lock.name()))
        }
        why => why.into(),
    })
}

/// Leaves the lock held and passes its token on.
async fn hand_over(guard: &Guard, file: Option<TokenFile>) -> Result<u8, Failure> {
    let fence = guard.fence();
    let token = guard.hand_over().await?;
    pass_on(&token, fence, file)
}

/// The same for a new lock: it is released if its token cannot be passed on.
async fn hand_over_or_release(guard: &Guard, file: Option<TokenFile>, lock: &LockHandle) -> Result<u8, Failure> {
    let fence = guard.fence();
    let token = guard.hand_over().await?;
    let passed_on = pass_on(&token, fence, file);
    if passed_on.is_err() {
        // The error to report is that of the token. If the release fails too, the lock is free when its lease ends.
        if let Ok(guard) = lock.adopt(&token).await {
            let _ = guard.release().await;
        }
    }
    passed_on
}

fn pass_on(token: &str, fence: u64, file: Option<TokenFile>) -> Result<u8, Failure> {
    match file {
        Some(file) => file.write(token).and_then(|()| output::line(&fence.to_string())),
        None => print(token),
    }
    .map(|()| 0)
}

/// Prints a token. Unlike with other results, a closed pipe is a failure, as nobody could release the lock.
fn print(token: &str) -> Result<(), Failure> {
    output::wait_for_notes();
    let mut stdout = io::stdout().lock();
    let printed = writeln!(stdout, "{token}").and_then(|()| stdout.flush());
    printed.map_err(|why| Failure::system("cannot write the token to standard output", &why))
}

/// Reads the token of a command.
fn read(file: Option<&Path>) -> Result<String, Failure> {
    let Some(path) = file else {
        let token = env::var(VARIABLE).unwrap_or_default();
        if token.is_empty() {
            return Err(Failure::usage(format!("there is no token: set {VARIABLE}, or give --token-file")));
        }
        return Ok(token);
    };
    let mut token = String::new();
    let read = if path == Path::new(STREAM) {
        io::stdin().take(MAX_LENGTH).read_to_string(&mut token)
    } else {
        File::open(path).and_then(|file| file.take(MAX_LENGTH).read_to_string(&mut token))
    };
    read.map_err(|why| Failure::new(status::NO_INPUT, format!("cannot read the token from {}: {why}", path.display())))?;
    Ok(token.trim().to_owned())
}

/// A file for a token.
struct TokenFile {
    draft: PrivateDraft,
    /// The token that was read from it, which may be one of another program.
    old: Option<String>,
}

impl TokenFile {
    /// Prepares the file; `None` if the token is to be printed.
    fn of(path: Option<&Path>, old: Option<&str>) -> Result<Option<Self>, Failure> {
        let Some(path) = path.filter(|path| *path != Path::new(STREAM)) else { return Ok(None) };
        let draft = PrivateDraft::begin(path, Replace::Recognised(&|file| is_token(file, old)));
        Ok(Some(Self { draft: draft.map_err(|why| cannot_write(&why))?, old: old.map(str::to_owned) }))
    }

    fn write(self, token: &str) -> Result<(), Failure> {
        let replace = Replace::Recognised(&|file| is_token(file, self.old.as_deref()));
        self.draft.finish(format!("{token}\n").as_bytes(), replace).map_err(|why| cannot_write(&why))
    }
}

/// Whether a file contains nothing but a token of this program, or the old one.
fn is_token(file: &[u8], old: Option<&str>) -> bool {
    let Ok(text) = str::from_utf8(file).map(str::trim) else { return false };
    text.is_empty() || Some(text) == old || Token::parse(text).is_ok_and(|token| token.holder().is_some())
}

fn cannot_write(error: &FileError) -> Failure {
    match error {
        FileError::Foreign(_) => Failure::of_file(error, "name another file for the token"),
        FileError::Failed(path, why) => Failure::system(&format!("cannot write the token to {}", path.display()), why),
    }
}
