//! What others can see of a held lock, and what comes of breaking it.

use std::time::Duration;

use sha2::{Digest, Sha256};

use super::Token;
use crate::names::{Holder, LockKeys, LockMode, Prefix};

/// Which locks to inspect.
#[derive(Debug, Clone, Copy)]
pub enum LockSelection<'a> {
    /// This lock.
    One(&'a LockKeys),
    /// The locks of every type under a prefix, in no particular order: on every node, in bounded batches, while they change. A lock that
    /// stays held during the scan is found exactly once, also if a node fails over or keys move to another node. Not found are plain
    /// locks that only other programs have taken within the last five minutes.
    Under(&'a Prefix),
}

/// A held lock, as the store reports it: without the tokens.
#[derive(Debug, Clone, Eq)]
pub struct LockInfo {
    /// The keys of the lock. Their [`LockKeys::share`] has no meaning here.
    pub lock: LockKeys,
    /// Its holders: one of a plain lock, otherwise at most [`MAX_HOLDERS`], beginning with the lease that ends first.
    pub holders: Vec<HolderInfo>,
    /// How many holders it has.
    pub count: u64,
    /// The last fence that was issued, if it is known.
    pub fence: Option<u64>,
    /// How many places in its queue are taken. Waiters of one process share a place, unless the lock is fair.
    pub waiters: u64,
    /// When it was read, by the clock that its fences follow, in microseconds since 1970. `None` if they follow none.
    pub read_at: Option<u64>,
}

/// A lock that has not changed is equal, whenever it was read.
impl PartialEq for LockInfo {
    fn eq(&self, Self { lock, holders, count, fence, waiters, read_at: _ }: &Self) -> bool {
        (&self.lock, &self.holders, &self.count, &self.fence, &self.waiters) == (lock, holders, count, fence, waiters)
    }
}

/// Fences from the clock have 16 digits. A smaller number stands for one that was lost.
const FIRST_CLOCK_FENCE: u64 = 1_000_000_000_000_000;

/// Holders that are let in together get consecutive fences, which can be ahead of the clock by this many microseconds.
const MAX_AHEAD: u64 = 1000;

impl LockInfo {
    /// How long a holder had held the lock. Its fence is the time at which it got the lock, unless the clock was set back.
    pub(crate) fn held_for(&self, holder: &HolderInfo) -> Option<Duration> {
        // Other programs take no fence, so the last one is that of an earlier holder.
        holder.label.as_ref()?;
        let now = self.read_at?;
        let fence = holder.fence.filter(|fence| (FIRST_CLOCK_FENCE..=now.saturating_add(MAX_AHEAD)).contains(fence))?;
        Some(Duration::from_micros(now.saturating_sub(fence)))
    }
}

/// A holder of a lock.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HolderInfo {
    /// Its label. Other programs have none, and neither have holders from before there were labels.
    pub label: Option<Holder>,
    /// A digest that tells this holder from all others.
    pub fingerprint: Fingerprint,
    /// How it may use the lock.
    pub part: HolderAccess,
    /// Its fence; for a plain lock, which keeps only the last one, that. `None` if it is not known.
    pub fence: Option<u64>,
    /// Its remaining lease; `None` if it has none.
    pub lease_left: Option<Duration>,
}

impl HolderInfo {
    /// The holder with this token.
    #[must_use]
    pub fn new(token: &Token, mode: LockMode, fence: Option<u64>, lease_left: Option<Duration>) -> Self {
        Self { label: token.holder(), fingerprint: Fingerprint::of(token), part: mode.into(), fence, lease_left }
    }
}

/// The most holders of one lock that are reported.
pub const MAX_HOLDERS: usize = 1000;

/// How a holder may use a lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum HolderAccess {
    /// Alone: it holds a plain lock.
    All,
    /// As a reader.
    Reads,
    /// As a writer.
    Writes,
    /// With one permit of a semaphore.
    Permit,
}

impl HolderAccess {
    /// The access in one word: `all`, `reads`, `writes`, `permit`.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::All => "all",
            Self::Reads => "reads",
            Self::Writes => "writes",
            Self::Permit => "permit",
        }
    }

    /// Whether nobody else can hold the lock at the same time.
    #[must_use]
    pub const fn is_alone(self) -> bool {
        matches!(self, Self::All | Self::Writes)
    }
}

impl From<LockMode> for HolderAccess {
    fn from(mode: LockMode) -> Self {
        match mode {
            LockMode::Alone => Self::All,
            LockMode::Reader => Self::Reads,
            LockMode::Writer => Self::Writes,
            LockMode::Permit { .. } => Self::Permit,
        }
    }
}

/// A digest of a holder's token: it identifies the holder without revealing the token. Different stores use different digests.
#[derive(Debug, Clone, PartialEq, Eq, Hash, derive_more::Display)]
#[display("{}", self.short())]
pub struct Fingerprint(String);

impl Fingerprint {
    /// The SHA-256 of a token, for stores without a digest of their own.
    #[must_use]
    pub fn of(token: &Token) -> Self {
        use std::fmt::Write;
        let digest = Sha256::digest(token.as_str());
        Self(digest.iter().fold(String::new(), |mut digits, byte| {
            // Writing to a string cannot fail.
            let _ = write!(digits, "{byte:02x}");
            digits
        }))
    }

    /// A digest that a store made: at least eight hexadecimal digits.
    #[must_use]
    pub fn parse(digits: &str) -> Option<Self> {
        let fits = digits.len() >= SHORT && digits.bytes().all(|byte| byte.is_ascii_hexdigit());
        fits.then(|| Self(digits.to_owned()))
    }

    /// All digits.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The first eight digits, for display.
    #[must_use]
    pub fn short(&self) -> &str {
        self.0.get(..SHORT).unwrap_or(&self.0)
    }
}

/// How many digits are displayed.
const SHORT: usize = 8;

/// The outcome of breaking a lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BreakOutcome {
    /// The given holder no longer holds the lock.
    Yes {
        /// Larger than every fence that was issued before, and never issued itself: later holders get larger ones. All fences up to this one
        /// are stale, except those of other current holders of the same lock.
        fence: u64,
        /// Whether a waiter has the lock by now.
        handed_on: bool,
    },
    /// Nobody held the lock any longer. Nothing was done.
    Free,
    /// Only others hold the lock by now. Nothing was done.
    ChangedHands,
}
