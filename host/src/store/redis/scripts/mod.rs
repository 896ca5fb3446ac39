//! The Lua scripts. Each is one atomic operation on a lock or an entry.
//!
//! A script passes only texts to commands. Redis 7.2.0 to 7.2.4 would write a round number with an exponent, and then refuse it.

use std::sync::LazyLock;

use redis::{RedisWrite, ToRedisArgs};

use crate::clock::Millis;
use crate::names::LockKeys;

pub(super) mod entry_script;
pub(super) mod lock_batch;
pub(super) mod repetition;
pub(super) mod request;

/// A script and its digest, by which a server that has loaded it runs it.
#[derive(Debug)]
pub(super) struct Script {
    /// The text to load into a server.
    pub(super) source: &'static str,
    digested: LazyLock<redis::Script>,
    /// How many of a lock's keys it takes, in this order: the lock, its fence, its queue, its live clients, the prefix of its
    /// channels, the fences of its holders. Scripts on an entry or a tag take its key, and that of their condition.
    pub(super) keys: usize,
    /// How many [keys of rivals](LockKeys::rival_keys) follow those.
    pub(super) rivals: usize,
}

impl Script {
    /// The digest.
    pub(super) fn digest(&self) -> &str {
        self.digested.get_hash()
    }
}

macro_rules! script {
    ($name:ident, $file:literal $(after $($prelude:literal)*)? $(with $($alone:literal)*)?, $keys:literal $(+ $rivals:literal)?) => {
        #[doc = concat!("See `", $file, "`.")]
        pub(super) static $name: Script = Script {
            source: concat!(
                $($(include_str!($prelude),)*)?
                $("local function alone(KEYS, ARGV)\n", $(include_str!($alone),)* "end\n",)?
                include_str!($file)
            ),
            digested: LazyLock::new(|| redis::Script::new($name.source)),
            keys: $keys,
            rivals: 0 $(+ $rivals)?,
        };
    };
}

script!(ACQUIRE, "acquire.lua" after "acquire_fast.lua" "clock.lua" "fence.lua" "queue.lua", 5 + 2);
script!(ADOPT, "adopt.lua" after "clock.lua" "fence.lua", 2);
script!(RELEASE, "release.lua" after "release_fast.lua" "clock.lua" "fence.lua" "queue.lua", 5);
script!(ACQUIRE_BATCH, "acquire_batch.lua" with "acquire_fast.lua" "clock.lua" "fence.lua" "queue.lua" "acquire.lua", 2 + 2);
script!(RELEASE_BATCH, "release_batch.lua" with "release_fast.lua" "clock.lua" "fence.lua" "queue.lua" "release.lua", 5);
script!(EXTEND, "extend.lua" after "extend_fence_ttl.lua", 2);
script!(RENEW, "renew.lua" after "extend_fence_ttl.lua", 2);
script!(HOLDING, "holding.lua", 1);
script!(ACQUIRE_ALL, "acquire_all.lua" after "clock.lua" "fence.lua" "queue.lua", 4 + 2);
script!(SHARED_ACQUIRE, "shared_acquire.lua" after "clock.lua" "fence.lua" "queue.lua" "shared.lua", 6 + 2);
script!(SHARED_RELEASE, "shared_release.lua" after "clock.lua" "fence.lua" "queue.lua" "shared.lua", 6 + 2);
script!(SHARED_EXTEND, "shared_extend.lua" after "clock.lua" "fence.lua" "queue.lua" "shared.lua", 6);
script!(SHARED_RENEW, "shared_renew.lua" after "clock.lua" "fence.lua" "queue.lua" "shared.lua", 6);
script!(SHARED_HOLDING, "shared_holding.lua" after "clock.lua" "fence.lua" "queue.lua" "shared.lua", 1);
script!(SHARED_HOLDERS, "shared_holders.lua" after "clock.lua" "queue.lua", 1);
script!(INSPECT, "inspect.lua" after "inspect_common.lua", 3);
script!(SHARED_INSPECT, "shared_inspect.lua" after "clock.lua" "fence.lua" "queue.lua" "shared.lua" "inspect_common.lua", 6);
script!(BREAK, "break.lua" after "clock.lua" "fence.lua" "queue.lua", 5);
script!(SHARED_BREAK, "shared_break.lua" after "clock.lua" "fence.lua" "queue.lua" "shared.lua", 6);
script!(SERVER_ID, "server_id.lua", 1);
script!(FIND_WRONG_TYPE, "find_wrong_type.lua", 6);

/// It is short, and is sent as its source.
pub(super) const MARK: &str = include_str!("mark.lua");

// For a slot that is half moved, where a script can have only one key.
script!(STEP, "step.lua" after "clock.lua" "fence.lua" "queue.lua" "shared.lua" "extend_fence_ttl.lua", 1);
script!(EXTEND_KEY, "extend.lua" after "extend_fence_ttl.lua", 1);
script!(RENEW_KEY, "renew.lua" after "extend_fence_ttl.lua", 1);
script!(SHARED_EXTEND_KEY, "shared_extend.lua" after "clock.lua" "fence.lua" "queue.lua" "shared.lua", 1);
script!(SHARED_RENEW_KEY, "shared_renew.lua" after "clock.lua" "fence.lua" "queue.lua" "shared.lua", 1);

script!(ENTRY_CLAIM, "entry_claim.lua" after "clock.lua" "entry.lua", 1);
script!(ENTRY_FILL, "entry_fill.lua" after "entry_fill_fast.lua" "clock.lua" "entry.lua", 1);
script!(ENTRY_FILL_TAGGED, "entry_fill_tagged.lua" after "tag.lua" with "entry_fill_fast.lua" "clock.lua" "entry.lua" "entry_fill.lua", 1);
script!(ENTRY_FILL_MANY, "entry_fill_many.lua" after "clock.lua" "entry.lua", 1);
script!(ENTRY_RENEW, "entry_renew.lua" after "clock.lua" "entry.lua", 1);
script!(ENTRY_ABANDON, "entry_abandon.lua" after "clock.lua" "entry.lua", 1);
script!(ENTRY_DELETE, "entry_delete.lua" after "entry.lua", 1);
script!(ENTRY_DISCARD, "entry_discard.lua" after "entry.lua", 1);
script!(ENTRY_TTL, "entry_ttl.lua" after "entry.lua", 1);
script!(ENTRY_INCREMENT, "entry_increment.lua", 1);
script!(ENTRY_SWAP, "entry_swap.lua" after "entry_swap_fast.lua" "clock.lua" "entry.lua", 1);
script!(ENTRY_SWAP_IF_HELD, "entry_swap.lua" after "if_held.lua" "entry_swap_fast.lua" "clock.lua" "entry.lua", 2);
script!(ENTRY_DISCARD_IF_INVALIDATED, "entry_discard.lua" after "tag.lua" "if_invalidated.lua" "entry.lua", 2);
script!(ENTRY_ADD, "entry_add.lua" after "counter.lua", 1);
script!(ENTRY_ADD_CLAIMABLE, "entry_add_claimable.lua" after "entry.lua" "counter.lua", 1);
script!(ENTRY_TOUCH, "entry_touch.lua" after "clock.lua" "entry.lua", 1);
script!(RATE_TAKE, "rate_take.lua", 1);
script!(TAG_BEGIN, "tag_begin.lua" after "clock.lua" "tag.lua", 1);
script!(TAG_INVALIDATE, "tag_invalidate.lua" after "clock.lua" "tag.lua", 1);

/// An operation on a lock that has one script for exclusive locks and another for shared ones.
#[derive(Debug, Clone, Copy)]
pub(super) struct LockScript(&'static Script, &'static Script);

impl LockScript {
    pub(super) const ACQUIRE: Self = Self(&ACQUIRE, &SHARED_ACQUIRE);
    pub(super) const RELEASE: Self = Self(&RELEASE, &SHARED_RELEASE);
    pub(super) const EXTEND: Self = Self(&EXTEND, &SHARED_EXTEND);
    /// The same on the lock's key only, without its companions.
    pub(super) const EXTEND_KEY: Self = Self(&EXTEND_KEY, &SHARED_EXTEND_KEY);
    pub(super) const RENEW: Self = Self(&RENEW, &SHARED_RENEW);
    /// The same on the lock's key only.
    pub(super) const RENEW_KEY: Self = Self(&RENEW_KEY, &SHARED_RENEW_KEY);
    pub(super) const HOLDING: Self = Self(&HOLDING, &SHARED_HOLDING);
    const INSPECT: Self = Self(&INSPECT, &SHARED_INSPECT);
    const BREAK: Self = Self(&BREAK, &SHARED_BREAK);

    /// The script for this lock.
    pub(super) fn script(self, lock: &LockKeys) -> &'static Script {
        if lock.share().is_alone() { self.0 } else { self.1 }
    }
}

/// An argument that is empty if it is `None`. A plain `Option` is left out then.
struct OrEmpty<T>(Option<T>);

impl<T: ToRedisArgs> ToRedisArgs for OrEmpty<T> {
    fn write_redis_args<W: ?Sized + RedisWrite>(&self, out: &mut W) {
        match &self.0 {
            Some(argument) => argument.write_redis_args(out),
            None => out.write_arg(b""),
        }
    }
}

/// A time in milliseconds, or an empty argument for no time.
fn time_or_empty(time: Option<Millis>) -> OrEmpty<u64> {
    OrEmpty(time.map(Millis::millis))
}
