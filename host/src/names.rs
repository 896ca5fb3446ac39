//! Names of locks, caches and tags, and their keys in the store.
//!
//! With the platform's prefix `P`:
//!
//! - The lock `n` has the key `Pn`, so that it excludes other programs that lock this key, and they exclude it.
//! - The read-write lock `n` and the semaphore `n` have keys of their own in the same cluster slot: `{Pn}:bellwether:rw` and
//!   `{Pn}:bellwether:permits`. Each of the three types is granted only while the other two are free.
//! - An entry of the cache `c` has the key `Pcache:c:` + its identity. No lock's name can begin with `cache:`, so no entry and no lock
//!   under one prefix have the same key.
//! - In version `v` of a cache, `:{}v:v` follows the identity.
//! - The tag `t` of the cache `c` has the key `Pcache:c:{}tag:t`. No identity contains braces, so no entry has such a key.
//! - The key `k` of a rate limiter in the cache `c` is `Pcache:c:{}rate:COUNT/PERIOD/CAPACITY:k`, with the period in milliseconds.
//! - An entry of a cache with [`KeyPrefixes`] has the key `P` + its identity, which begins with one of them. No lock's name can.

use std::hash::{Hash, Hasher};
use std::sync::Arc;

use crate::error::{Error, Invalid, Limit};

mod escape;
mod holder;
mod key_prefixes;
mod lock_type;
mod rate_keys;
mod tags;

pub(crate) use escape::escape_char;
pub use escape::{escape, escape_last, unescape};
pub use holder::Holder;
pub use key_prefixes::KeyPrefixes;
pub use lock_type::{LockMode, LockType};
pub(crate) use rate_keys::{is_entry, is_rate_key, rate_key};
pub use tags::{MAX_TAG, MAX_TAGS, is_tag, tag_key};
pub(crate) use tags::{check_tag, check_tags};

/// The longest lock or cache name, in bytes.
pub const MAX_NAME: usize = 512;

/// The start of all keys of caches, after the prefix.
pub const CACHES: &str = "cache:";

const TENANTS: &str = "tenant:";

/// Marks the additional keys of a lock.
pub(crate) const COMPANION: &str = ":bellwether:";

/// The start of all names of a platform's guests in the store. It can be empty.
///
/// It is put before names unchanged. So two prefixes keep their names apart only if neither is the start of the other: the lock `b:x`
/// under `a` has the same key as the lock `x` under `ab:`. The empty prefix is the start of every other. Prefixes that end in a
/// character which they contain only there, such as `tenant-1:` and `tenant-10:`, are safe.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Prefix(String);

impl Prefix {
    /// Checks a prefix: at most 512 bytes, no control characters.
    ///
    /// # Errors
    /// [`Invalid::ControlCharacter`], [`Limit::Size`].
    pub fn new(prefix: &str) -> Result<Self, Error> {
        if !prefix.is_empty() {
            check_name("prefix", prefix)?;
        }
        Ok(Self(prefix.to_owned()))
    }

    /// The prefix as text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

/// The keys of a lock, and how a holder uses it. All keys are in one slot of a Redis Cluster. Clones are cheap.
///
/// Two values are equal if they have the same keys and the same [`LockMode`], even if their prefixes and names differ.
#[derive(Debug, Clone)]
pub struct LockKeys(Arc<Keys>);

#[derive(Debug)]
struct Keys {
    mode: LockMode,
    /// The name and all keys, one after the other. One allocation matters for programs that lock each order by a name of its own.
    text: String,
    /// Where each [`Part`] of the text begins, and where the last one ends.
    bounds: [usize; 10],
}

#[derive(Clone, Copy)]
enum Part {
    Name,
    Key,
    Fence,
    Queue,
    Alive,
    Channel,
    Fences,
    FirstRival,
    SecondRival,
}

impl LockKeys {
    /// The keys of the plain lock `name` under `prefix`.
    ///
    /// # Errors
    /// [`Invalid`] for a name that is empty, has control characters, is reserved, or whose additional keys cannot be in the same slot;
    /// [`Limit::Size`] for one of over 512 bytes.
    pub fn new(prefix: &Prefix, name: &str) -> Result<Self, Error> {
        Self::with_mode(prefix, name, LockMode::Alone)
    }

    /// The keys of the lock `name` of this type, to inspect or break it. [`LockKeys::share`] has no meaning then.
    ///
    /// # Errors
    /// As for [`LockKeys::new`].
    pub fn for_type(prefix: &Prefix, name: &str, lock_type: LockType) -> Result<Self, Error> {
        Self::with_mode(prefix, name, lock_type.any_mode())
    }

    /// The keys of the lock `name` for a holder that uses it in this mode.
    ///
    /// # Errors
    /// As for [`LockKeys::new`].
    pub fn with_mode(prefix: &Prefix, name: &str, mode: LockMode) -> Result<Self, Error> {
        const WHAT: &str = "lock name";
        check_name(WHAT, name)?;
        let reserved = |reserved| Invalid::Reserved { what: WHAT, name: name.to_owned(), reserved };
        if name.starts_with(CACHES) {
            return Err(reserved(CACHES).into());
        }
        let key = [&prefix.0, name].concat();
        if key.contains(COMPANION) {
            return Err(reserved(COMPANION).into());
        }
        let companion = match hash_tag(&key) {
            // The suffix keeps the hash tag, and with it the slot. `at` tells these keys from those of a lock whose whole key is this tag.
            Some(_) => [&key, COMPANION, "at:"].concat(),
            None if key.contains('}') => return Err(Invalid::Slot { name: name.to_owned() }.into()),
            None => ["{", &key, "}", COMPANION].concat(),
        };
        let key_of = |form: LockType| form.keys().map_or([key.as_str(), "", "", ""], |kind| [&companion, kind, "", ""]);
        let (kind, colon) = mode.form().keys().map_or(("", ""), |kind| (kind, ":"));
        let companions = ["fence", "queue", "alive", "grant:", "fences"].map(|what| [companion.as_str(), kind, colon, what]);
        let rivals = LockType::ALL.into_iter().filter(|form| *form != mode.form()).map(key_of);
        let parts = [[name, "", "", ""], key_of(mode.form())].into_iter().chain(companions).chain(rivals);
        let (mut text, mut bounds) = (String::with_capacity(9 * (companion.len() + kind.len() + 6)), [0; 10]);
        for (part, end) in parts.zip(&mut bounds[1..]) {
            text.extend(part);
            *end = text.len();
        }
        Ok(Self(Arc::new(Keys { mode, text, bounds })))
    }

    fn part(&self, part: Part) -> &str {
        let Keys { text, bounds, .. } = &*self.0;
        &text[bounds[part as usize]..bounds[part as usize + 1]]
    }

    /// How a holder uses the lock.
    #[must_use]
    pub fn share(&self) -> LockMode {
        self.0.mode
    }

    /// The type of the lock.
    #[must_use]
    pub fn form(&self) -> LockType {
        self.0.mode.form()
    }

    /// The lock's name as the user gave it.
    #[must_use]
    pub fn name(&self) -> &str {
        self.part(Part::Name)
    }

    /// The key that holds the token, or all tokens of a lock that can have several holders.
    #[must_use]
    pub fn key(&self) -> &str {
        self.part(Part::Key)
    }

    /// The key that holds the last fence, and the tokens that were released last.
    #[must_use]
    pub fn fence(&self) -> &str {
        self.part(Part::Fence)
    }

    /// The key that holds the queue of waiters.
    #[must_use]
    pub fn queue(&self) -> &str {
        self.part(Part::Queue)
    }

    /// The key that holds until when the waiters' processes count as alive.
    #[must_use]
    pub fn alive(&self) -> &str {
        self.part(Part::Alive)
    }

    /// The start of the channels on which waiters learn that the lock is theirs. The id of their process follows. It is also the key
    /// with the token of a waiter that is ready for its turn.
    #[must_use]
    pub fn channel(&self) -> &str {
        self.part(Part::Channel)
    }

    /// The key that holds the fence of each holder, for a lock that can have several.
    #[must_use]
    pub fn fences(&self) -> &str {
        self.part(Part::Fences)
    }

    /// The keys of the other two types of locks with this name, in the order of [`LockType::ALL`].
    pub(crate) fn rival_keys(&self) -> [&str; 2] {
        [self.part(Part::FirstRival), self.part(Part::SecondRival)]
    }

    /// The key by which a scan of all keys recognizes the lock. For a plain lock, whose own key can look like anything, it is the key of
    /// the fence; for others it is their own key.
    #[must_use]
    pub fn discovery_key(&self) -> &str {
        if self.form() == LockType::Plain { self.fence() } else { self.key() }
    }

    /// The keys of the lock under `prefix` that has this [discovery key](Self::discovery_key). `None` for a lock under another prefix, and
    /// for any other key.
    #[must_use]
    pub fn from_discovery_key(prefix: &Prefix, key: &str) -> Option<Self> {
        LockType::ALL.into_iter().find_map(|lock_type| {
            let marked = key.strip_suffix(lock_type.keys().unwrap_or("fence"))?;
            // The suffix depends on whether the lock's name contains a hash tag.
            let locked = match marked.strip_suffix(":bellwether:at:") {
                Some(locked) => locked,
                None => marked.strip_suffix("}:bellwether:")?.strip_prefix('{')?,
            };
            let keys = Self::for_type(prefix, locked.strip_prefix(prefix.as_str())?, lock_type).ok()?;
            // A crafted key can lead to a name whose keys are different.
            (keys.discovery_key() == key).then_some(keys)
        })
    }

    /// The keys of the plain lock under `prefix` with this key. `None` if no lock can have it.
    #[must_use]
    pub fn of_key(prefix: &Prefix, key: &str) -> Option<Self> {
        Self::new(prefix, key.strip_prefix(prefix.as_str())?).ok()
    }
}

impl PartialEq for LockKeys {
    fn eq(&self, other: &Self) -> bool {
        (self.key(), self.0.mode) == (other.key(), other.0.mode)
    }
}

impl Eq for LockKeys {}

impl Hash for LockKeys {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (self.key(), self.0.mode).hash(state);
    }
}

/// The start of the keys of all entries of the cache `name` under `prefix`, and of no other cache. The identity follows.
///
/// # Errors
/// [`Invalid`] for a name that is empty or has control characters; [`Limit::Size`] for one of over [`MAX_NAME`] bytes.
pub fn entry_prefix(prefix: &Prefix, name: &str) -> Result<String, Error> {
    check_name("cache name", name)?;
    Ok(format!("{}{CACHES}{}:", prefix.0, escape(name)))
}

/// The prefix of a tenant whose policy has none.
#[cfg(feature = "component")]
pub(crate) fn prefix_of_tenant(id: &str) -> String {
    format!("{TENANTS}{}:", escape(id))
}

/// The id of the tenant that gets this prefix by default.
pub(crate) fn tenant_of_prefix(prefix: &str) -> Option<std::borrow::Cow<'_, str>> {
    unescape(prefix.strip_prefix(TENANTS)?.strip_suffix(':').filter(|id| !id.contains(':'))?)
}

/// The part of a key that alone determines its slot: the text between the first `{` and the next `}`, unless it is empty (Redis Cluster
/// specification, hash tags).
#[must_use]
pub fn hash_tag(key: &str) -> Option<&str> {
    let (_, rest) = key.split_once('{')?;
    let (tag, _) = rest.split_once('}')?;
    (!tag.is_empty()).then_some(tag)
}

/// Checks a name of any kind. `what` names the kind in errors.
pub(crate) fn check_name(what: &'static str, name: &str) -> Result<(), Error> {
    check_length(what, name, MAX_NAME)?;
    if let Some((at, _)) = name.char_indices().find(|(_, c)| c.is_control()) {
        return Err(Invalid::ControlCharacter { what, name: name.to_owned(), at }.into());
    }
    Ok(())
}

/// Refuses a text that is empty, or has more than `max` bytes.
fn check_length(what: &'static str, text: &str, max: usize) -> Result<(), Error> {
    if text.is_empty() {
        return Err(Invalid::Empty { what }.into());
    }
    if text.len() > max {
        return Err(Limit::Size { what, size: text.len() as u64, max: max as u64 }.into());
    }
    Ok(())
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use super::*;

    fn keys(name: &str) -> Result<LockKeys, Error> {
        LockKeys::new(&Prefix::default(), name)
    }

    #[test]
    fn lock_keys_share_a_slot_and_never_collide() -> Result<(), Error> {
        let slot = |key: &str| hash_tag(key).unwrap_or(key).to_owned();
        let mut seen = std::collections::HashSet::new();
        for name in ["a", "{a}", "x{a}y", "a{b", "{", "{{a}", "{a}b}", "{a}{b}"] {
            let plain = keys(name)?;
            for mode in [LockMode::Alone, LockMode::Writer, LockMode::Permit { of: std::num::NonZeroU32::MIN }] {
                let keys = LockKeys::with_mode(&Prefix::default(), name, mode)?;
                for key in [keys.key(), keys.fence(), keys.queue(), keys.alive(), keys.channel(), keys.fences()] {
                    assert_eq!(slot(key), slot(plain.key()), "{name}");
                    assert!(seen.insert(key.to_owned()), "{key} stands for two things");
                }
                let others = LockType::ALL.into_iter().filter(|other| *other != mode.form());
                for (other, key) in others.zip(keys.rival_keys()) {
                    assert_eq!(key, LockKeys::for_type(&Prefix::default(), name, other)?.key());
                }
            }
        }
        Ok(())
    }

    #[test]
    fn cache_prefixes_never_begin_with_each_other() -> Result<(), Error> {
        let prefix = Prefix::new("p:")?;
        let names = ["a", "a:", "a:b", "a%3Ab", "a%", "aa", "*", "a*", "{a}", "[a]"];
        for one in names {
            let one_prefix = entry_prefix(&prefix, one)?;
            assert_eq!(hash_tag(&one_prefix), None, "{one}");
            for other in names.into_iter().filter(|other| *other != one) {
                assert!(!one_prefix.starts_with(&entry_prefix(&prefix, other)?), "{one} lies within {other}");
            }
        }
        assert!(matches!(entry_prefix(&prefix, "a\nb"), Err(Error::Invalid(Invalid::ControlCharacter { .. }))));
        assert!(matches!(entry_prefix(&prefix, ""), Err(Error::Invalid(Invalid::Empty { .. }))));
        Ok(())
    }

    #[test]
    fn invalid_names_are_refused() {
        for name in ["", "a\0b", "a\nb", "a}b", "{}a", "cache:pages", "{a}:bellwether:fence"] {
            assert!(matches!(keys(name), Err(Error::Invalid(_))), "{name:?}");
        }
        assert!(matches!(keys(&"n".repeat(MAX_NAME + 1)), Err(Error::Limit(_))));
    }

    #[test]
    fn discovery_key_leads_back_to_its_lock() {
        for prefix in ["", "p:", "{t}:", "{"] {
            let prefix = Prefix::new(prefix).unwrap();
            for name in ["a", "{a}", "x{a}y", "a{b", "a:fence", ":at", "a b", "é"] {
                for lock_type in LockType::ALL {
                    let keys = LockKeys::for_type(&prefix, name, lock_type).unwrap();
                    assert_eq!(
                        LockKeys::from_discovery_key(&prefix, keys.discovery_key()),
                        Some(keys),
                        "{prefix:?} {name} {lock_type}"
                    );
                }
                let keys = LockKeys::new(&prefix, name).unwrap();
                assert_eq!(LockKeys::of_key(&prefix, keys.key()), Some(keys));
            }
        }
    }

    #[test]
    fn other_keys_are_not_taken_for_discovery_keys() {
        let prefix = Prefix::new("p:").unwrap();
        for key in [
            "",
            "p:a",
            "{q:a}:bellwether:fence",
            "{p:}:bellwether:fence",
            "p:a:bellwether:fence",
            "p:a:bellwether:at:fence",
            "{p:{a}}:bellwether:fence",
            "{p:cache:c:k}:bellwether:fence",
            "{p:a\n}:bellwether:fence",
            "{p:a}:bellwether:queue",
            "{p:a}:bellwether:rw:fence",
            "{p:a}:bellwether:rw:fences",
            "{q:a}:bellwether:rw",
            "p:a:bellwether:at:permits",
            "{p:a}:bellwether:permits:rw",
        ] {
            assert_eq!(LockKeys::from_discovery_key(&prefix, key), None, "{key:?}");
        }
    }
}
