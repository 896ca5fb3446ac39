//! The tokens that callers of this process wait with or hold, and what the store has told them about their turn.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock, Mutex};

use foldhash::HashMap;
use tokio::sync::Notify;

use crate::store::{Notification, Token};
use crate::util::lock;

/// The tokens in use. They belong to the whole process, because every listener of a store receives the grants to all users of
/// that store.
static TOKENS: LazyLock<Mutex<HashMap<Token, Uses>>> = LazyLock::new(Mutex::default);

#[derive(Default)]
struct Uses {
    count: usize,
    turn: Arc<Turn>,
}

/// What the store has said about the turn of a token, beside its grant.
#[derive(Debug, Default)]
pub(in crate::lock) struct Turn {
    called: Notify,
    /// The fence of the grant that has the full lease, or 0.
    full_grant: AtomicU64,
}

/// Marks a token as in use until it is dropped. A token in use may have a place in the store's queue, and a caller of this
/// process would still take its grant. A place can outlast its waiter: after a failover, the new primary may not know that the
/// place was served or given up. The lock would then be granted to nobody, and stay held until the grant ends. So the process
/// that receives a grant for a token that is not in use releases the lock.
#[derive(Debug)]
pub(in crate::lock) struct TokenInUse {
    token: Token,
    turn: Arc<Turn>,
}

impl TokenInUse {
    /// Marks a token, before it can be granted anything.
    pub(in crate::lock) fn begin(token: &Token) -> Self {
        let mut tokens = lock(&TOKENS);
        let uses = tokens.entry(token.clone()).or_default();
        uses.count += 1;
        Self { token: token.clone(), turn: Arc::clone(&uses.turn) }
    }

    /// Returns when the store has said that the turn of the token is near.
    pub(in crate::lock) async fn called(&self) {
        self.turn.called.notified().await;
    }

    /// Whether the grant with this fence has the full lease.
    pub(in crate::lock) fn is_granted_in_full(&self, fence: u64) -> bool {
        self.turn.full_grant.load(Ordering::Acquire) == fence
    }
}

impl Drop for TokenInUse {
    fn drop(&mut self) {
        let mut tokens = lock(&TOKENS);
        if let Some(uses) = tokens.get_mut(&self.token) {
            uses.count -= 1;
            if uses.count == 0 {
                tokens.remove(&self.token);
            }
        }
    }
}

impl Turn {
    /// The turn of a token, if that is in use.
    pub(super) fn of(token: &Token) -> Option<Arc<Self>> {
        lock(&TOKENS).get(token).map(|uses| Arc::clone(&uses.turn))
    }

    /// Tells the token what a notification says about its turn, if the token is in use.
    pub(super) fn record(notification: &Notification) {
        match notification {
            Notification::Called(token) if let Some(turn) = Self::of(token) => turn.called.notify_one(),
            Notification::Granted { token, fence, in_full: true } if let Some(turn) = Self::of(token) => {
                turn.full_grant.store(*fence, Ordering::Release);
            }
            _ => {}
        }
    }
}
