//! The lock that a command asks for, in any of its modes, and the guard that holds it.

use std::time::Instant;

use bellwether::error::{Error, LossReason, Unavailable, UnavailableReason};
use bellwether::lock::{
    Guard, HeldLock, Kind, LockHandle, LockOptions, LockType, Locks, LossReport, MultiGuard, MultiLock, Wait, WaitReason,
};
use tokio::time::{Duration, sleep};

/// How a command wants to hold the lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mode {
    /// Alone.
    Exclusive,
    /// Together with others that share it.
    Shared,
    /// With one of this many permits.
    Permit(u32),
}

/// The lock or locks that a command asks for.
///
/// An exclusive holder takes the plain lock, as every other program does. Shared holders are readers of the read-write lock `NAME:shared`.
/// The two exclude each other like this: an exclusive holder checks for readers, and then has to acquire the plain lock within
/// [`CHECK_VALIDITY`], or checks again. A shared holder registers as a reader, and has to find the plain lock free after that time. So one
/// of them always sees the other, and in the usual case an exclusive holder needs no request between its acquire and the command. The
/// holder of a permit checks in the same way, because the plain lock does not count as free beside it.
pub(crate) struct Target {
    locks: Locks,
    names: Vec<String>,
    options: LockOptions,
    handle: Handle,
}

/// How long before the acquire of the plain lock the check for readers may have been.
const CHECK_VALIDITY: Duration = Duration::from_millis(250);

/// The pause between attempts to reach a store that is not up yet.
const STORE_POLL: Duration = Duration::from_millis(50);

enum Handle {
    Exclusive(LockHandle),
    Several(LockHandle<MultiLock>),
    Shared { exclusive: LockHandle, readers: Box<LockHandle> },
    Permit(LockHandle),
}

impl Target {
    /// Checks the names and the options. Sends nothing to the store.
    ///
    /// # Errors
    /// As [`LockHandle::check`].
    pub(crate) fn new(locks: &Locks, names: &[&str], mode: Mode, options: LockOptions) -> Result<Self, Error> {
        let name = names.first().copied().unwrap_or_default();
        let checked = |lock: LockHandle| {
            let lock = lock.options(options);
            lock.check().map(|()| lock)
        };
        let handle = match mode {
            Mode::Exclusive if names.len() == 1 => Handle::Exclusive(checked(locks.lock(name))?),
            Mode::Exclusive => {
                let several = locks.multi_lock(names).options(options);
                several.check()?;
                Handle::Several(several)
            }
            Mode::Shared => Handle::Shared {
                exclusive: checked(locks.lock(name))?,
                readers: Box::new(checked(locks.read_lock(&shared_name(name)))?),
            },
            Mode::Permit(permits) => Handle::Permit(checked(locks.permit(name, permits))?),
        };
        Ok(Self { locks: locks.clone(), names: names.iter().map(|&name| name.to_owned()).collect(), options, handle })
    }

    /// Acquires it. `None` if others still hold it when `wait` is over.
    ///
    /// # Errors
    /// As [`LockHandle::acquire`].
    pub(crate) async fn acquire(&self, wait: Wait) -> Result<Option<Hold>, Error> {
        let left = RemainingWait { wait, since: Instant::now() };
        self.reach_store(left).await?;
        loop {
            let checked = Instant::now();
            let is_shared = self.is_shared().await;
            let hold = match &self.handle {
                Handle::Permit(semaphore) => {
                    semaphore.acquire_with(left.now()).await?.map(|guard| Hold::new(guard, LockType::Semaphore))
                }
                Handle::Shared { exclusive, readers } => {
                    return Ok(acquire_shared(exclusive, readers, left)
                        .await?
                        .map(|guard| Hold::new(guard, LockType::ReadWrite)));
                }
                Handle::Exclusive(lock) => lock.acquire_with(left.now()).await?.map(|guard| Hold::new(guard, LockType::Plain)),
                Handle::Several(locks) => locks
                    .acquire_with(left.now())
                    .await?
                    .map(|guard| Hold { guards: Guards::Several(guard), form: LockType::Plain }),
            };
            let Some(hold) = hold else { return Ok(None) };
            if !is_shared && checked.elapsed() < CHECK_VALIDITY {
                return Ok(Some(hold));
            }
            tokio::select! {
                readers_left = self.wait_for_readers(left) => return Ok(readers_left?.then_some(hold)),
                // Readers took longer than the lease, and the store was unavailable.
                _ = hold.lost() => {}
            }
        }
    }

    /// Waits until the store answers; it need not be up yet. An acquire that never got an answer would have to be undone at the end of the
    /// wait, which takes as long again.
    async fn reach_store(&self, left: RemainingWait) -> Result<(), Error> {
        let (Wait::UpTo(_), Some(name)) = (left.wait, self.names.first()) else { return Ok(()) };
        loop {
            match self.locks.inspect_type(name, LockType::Plain).await {
                Err(Error::Unavailable(
                    away @ Unavailable {
                        why: UnavailableReason::Unreachable(_) | UnavailableReason::TimedOut(_) | UnavailableReason::Passing(_),
                        ..
                    },
                )) => {
                    let Wait::UpTo(rest) = left.now() else { return Ok(()) };
                    if rest.is_zero() {
                        return Err(away.into());
                    }
                    sleep(rest.min(STORE_POLL)).await;
                }
                // Any other error matters only if the acquire fails with it too.
                Ok(_) | Err(_) => return Ok(()),
            }
        }
    }

    /// Whether the lock is wanted exclusively or with a permit, and may have shared holders.
    async fn is_shared(&self) -> bool {
        if matches!(self.handle, Handle::Shared { .. }) {
            return false;
        }
        for name in &self.names {
            // After an error the lock counts as shared, so it is checked again.
            if !matches!(self.locks.inspect_type(&shared_name(name), LockType::ReadWrite).await, Ok(None)) {
                return true;
            }
        }
        false
    }

    /// Waits until the shared holders have released the lock. This program holds the name by now, so there are no new ones. False if
    /// the wait is over before.
    async fn wait_for_readers(&self, left: RemainingWait) -> Result<bool, Error> {
        for name in &self.names {
            let name = shared_name(name);
            match self.locks.inspect_type(&name, LockType::ReadWrite).await {
                // There can be no shared holders if the longer name exceeds the limit, or if users have rights on the plain lock only.
                Ok(None)
                | Err(
                    Error::Invalid(_)
                    | Error::Limit(_)
                    | Error::Unavailable(Unavailable { why: UnavailableReason::Forbidden(_), .. }),
                ) => {
                    continue;
                }
                Err(why) if left.wait == Wait::None => return Err(why),
                Ok(Some(_)) if left.wait == Wait::None => return Ok(false),
                Ok(Some(_)) | Err(_) => {}
            }
            let readers = self.locks.write_lock(&name).options(LockOptions { kind: Kind::Simple, ..self.options });
            // A writer gets the lock when all readers have released it.
            let Some(writer) = readers.acquire_with(left.now()).await? else { return Ok(false) };
            // A release that fails continues in the background.
            let _ = writer.release().await;
        }
        Ok(true)
    }

    /// The locks that block this one. Can include one that this program holds itself.
    ///
    /// # Errors
    /// [`Error::Unavailable`] if the store cannot be reached.
    pub(crate) async fn blockers(&self) -> Result<Vec<HeldLock>, Error> {
        let mut held = Vec::new();
        for name in &self.names {
            let own = self.locks.inspect_type(name, self.lock_type()).await?;
            // While there are shared holders, the name is held by a program that waits for them, maybe by this one. Where a name cannot be
            // shared, the lookup fails.
            let shared = match self.handle {
                Handle::Shared { .. } => None,
                _ => self.locks.inspect_type(&shared_name(name), LockType::ReadWrite).await.ok().flatten(),
            };
            held.extend(shared.or(own));
            for other in LockType::ALL.into_iter().filter(|other| *other != self.lock_type()) {
                held.extend(self.locks.inspect_type(name, other).await.ok().flatten());
            }
        }
        Ok(held)
    }

    /// The type of lock that it waits for under its own name.
    pub(crate) fn lock_type(&self) -> LockType {
        if matches!(self.handle, Handle::Permit(_)) { LockType::Semaphore } else { LockType::Plain }
    }

    /// What its acquire waits for at the moment.
    pub(crate) fn waiting_for(&self) -> Option<WaitReason> {
        match &self.handle {
            Handle::Exclusive(lock) | Handle::Permit(lock) => lock.waiting_for(),
            Handle::Several(locks) => locks.waiting_for(),
            Handle::Shared { exclusive, readers } => exclusive.waiting_for().or_else(|| readers.waiting_for()),
        }
    }

    pub(crate) fn lease(&self) -> Option<Duration> {
        self.options.lease
    }

    /// Its name in messages.
    pub(crate) fn title(&self) -> String {
        let names: Vec<_> = self.names.iter().map(|name| format!("{name:?}")).collect();
        let what = if names.len() > 1 { "locks" } else { "lock" };
        format!("the {what} {}", names.join(", "))
    }
}

/// The name of the read-write lock that shared holders of the lock `name` have.
fn shared_name(name: &str) -> String {
    format!("{name}:shared")
}

/// Acquires a lock for a shared holder.
async fn acquire_shared(exclusive: &LockHandle, readers: &LockHandle, left: RemainingWait) -> Result<Option<Guard>, Error> {
    let mut tries = 0;
    loop {
        // The usual case: there is no exclusive holder.
        let is_locked = exclusive.is_locked().await;
        if matches!(is_locked, Ok(false))
            && let Some(guard) = readers.acquire_with(left.now()).await?
        {
            sleep(CHECK_VALIDITY).await;
            match exclusive.is_locked().await {
                Ok(false) => return Ok(Some(guard)),
                // A release that fails continues in the background.
                Ok(true) | Err(_) => drop(guard.release().await),
            }
        }
        if left.wait == Wait::None {
            is_locked?;
            tries += 1;
            // Others that come to share the lock hold it exclusively for a moment.
            if tries == 3 {
                return Ok(None);
            }
            sleep(CHECK_VALIDITY / 2).await;
            continue;
        }
        let Some(turn) = exclusive.acquire_with(left.now()).await? else { return Ok(None) };
        let Some(guard) = readers.acquire_with(left.now()).await? else { return Ok(None) };
        sleep(CHECK_VALIDITY).await;
        // If the plain lock was lost meanwhile, there may be an exclusive holder.
        match turn.release().await {
            Err(Error::NotHeld(_)) => drop(guard),
            Ok(()) | Err(_) => return Ok(Some(guard)),
        }
    }
}

/// A wait, and when it began.
#[derive(Debug, Clone, Copy)]
struct RemainingWait {
    wait: Wait,
    since: Instant,
}

impl RemainingWait {
    fn now(self) -> Wait {
        match self.wait {
            Wait::UpTo(time) => Wait::UpTo(time.saturating_sub(self.since.elapsed())),
            Wait::None | Wait::Forever => self.wait,
        }
    }
}

/// A lock that is held, in any mode.
pub(crate) struct Hold {
    guards: Guards,
    form: LockType,
}

enum Guards {
    One(Guard),
    Several(MultiGuard),
}

/// Makes the same call on either type of guard.
macro_rules! with_guard {
    ($hold:ident, |$guard:ident| $call:expr) => {
        match &$hold.guards {
            Guards::One($guard) => $call,
            Guards::Several($guard) => $call,
        }
    };
}

impl Hold {
    fn new(guard: Guard, form: LockType) -> Self {
        Self { guards: Guards::One(guard), form }
    }

    /// The guard, if this is one plain lock.
    pub(crate) fn plain(&self) -> Option<&Guard> {
        match &self.guards {
            Guards::One(guard) if self.form == LockType::Plain => Some(guard),
            Guards::One(_) | Guards::Several(_) => None,
        }
    }

    /// A number larger than that of every earlier holder.
    pub(crate) fn fence(&self) -> u64 {
        with_guard!(self, |guard| guard.fence())
    }

    /// Its names in the store.
    pub(crate) fn names(&self) -> Vec<&str> {
        match &self.guards {
            Guards::One(guard) => vec![guard.name()],
            Guards::Several(guards) => guards.names().collect(),
        }
    }

    /// Waits until the lock is known to be lost.
    pub(crate) async fn lost(&self) -> LossReason {
        with_guard!(self, |guard| guard.lost().await)
    }

    /// How long the lease lasts without another renewal.
    pub(crate) fn valid_for(&self) -> Duration {
        with_guard!(self, |guard| guard.valid_for()).unwrap_or(Duration::MAX)
    }

    /// How the lock was lost, and why its renewals failed; `None` while it is held.
    pub(crate) fn loss(&self) -> Option<LossReport> {
        with_guard!(self, |guard| guard.loss())
    }

    /// Since when and why renewals fail, if they do.
    pub(crate) fn renewal_failure(&self) -> Option<String> {
        with_guard!(self, |guard| guard.renewal_failure())
    }

    /// Renews the lease now, so that [`Hold::loss`] knows whether the lock is still held. Without an answer, the lease decides.
    pub(crate) async fn renew(&self) {
        let _ = with_guard!(self, |guard| guard.renew().await);
    }

    /// Releases the lock.
    ///
    /// # Errors
    /// As [`Guard::release`].
    pub(crate) async fn release(&self) -> Result<(), Error> {
        with_guard!(self, |guard| guard.release().await)
    }

    /// Whether the store still has any of it as held.
    ///
    /// # Errors
    /// [`Error::Unavailable`] if the store cannot be reached.
    pub(crate) async fn is_held(&self, locks: &Locks) -> Result<bool, Error> {
        for name in self.names() {
            let Some(held) = locks.inspect_type(name, self.form).await? else { continue };
            // Another program that holds the key by now has no label and leaves the last fence unchanged.
            if held
                .holders()
                .iter()
                .any(|holder| holder.label.is_some() && holder.fence.is_none_or(|fence| fence == self.fence()))
            {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
