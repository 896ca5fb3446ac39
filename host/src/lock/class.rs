//! Lock classes: hooks that an embedder registers by name, to run around ordinary locks.
//!
//! A class decides when an acquire goes ahead, and is notified when a hold begins and ends. It cannot change what a lock is:
//! tokens, fences and leases are made below it, a guard comes only from an ordinary acquire, and a lock is released with its
//! guard even if the class hangs.

use std::collections::BTreeMap;
use std::fmt;
use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

pub use futures_util::future::BoxFuture;
use tokio::time::timeout;

use super::owner::Owner;
use super::{Guard, Lock};
use crate::account::Caller;
use crate::clock::Wait;
use crate::error::{Error, Invalid, Limit, LossReason};
use crate::names::check_name;

/// The longest note, in bytes.
pub const MAX_NOTE: usize = 1024;

/// How long a class may take to handle the end of a hold.
const END_TIMEOUT: Duration = Duration::from_secs(10);

/// The hooks of a class of locks. Each method does what an ordinary lock does unless it is overridden.
///
/// ```
/// use std::sync::Arc;
///
/// use bellwether::error::{Denied, Error};
/// use bellwether::lock::{BoxFuture, Guard, LockClass, Locks, Request};
/// use bellwether::store::memory::MemoryStore;
///
/// /// Locks that nobody gets without saying what for.
/// #[derive(Debug)]
/// struct Explained;
///
/// impl LockClass for Explained {
///     fn acquire<'a>(&'a self, request: Request<'a>) -> BoxFuture<'a, Result<Option<Guard>, Error>> {
///         Box::pin(async move {
///             if request.note.is_none() {
///                 return Err(Denied::ByClass { why: "say what the lock is for".to_owned() }.into());
///             }
///             request.lock.acquire(request.wait).await
///         })
///     }
/// }
///
/// # fn main() -> Result<(), Error> {
/// let locks = Locks::new(Arc::new(MemoryStore::new())).with_class("explained", Arc::new(Explained))?;
/// let lock = locks.lock("nightly-report").class("explained", Some("the monthly closing"));
/// # Ok(())
/// # }
/// ```
pub trait LockClass: fmt::Debug + Send + Sync + 'static {
    /// Acquires `request.lock` and returns its guard. The class can do other work before and after that. Returns `None` when the
    /// wait is over; the class has to observe `request.wait` itself. The future is dropped if the caller cancels the acquire.
    ///
    /// # Errors
    /// The errors of an acquire, or [`crate::error::Denied::ByClass`] to refuse.
    fn acquire<'a>(&'a self, request: Request<'a>) -> BoxFuture<'a, Result<Option<Guard>, Error>> {
        Box::pin(request.lock.acquire(request.wait))
    }

    /// Called when a lock was acquired or adopted, before the caller gets its guard. The lock is released if this fails, or if
    /// the caller cancels it.
    ///
    /// # Errors
    /// The caller gets this error in place of the guard.
    fn acquired<'a>(&'a self, hold: &'a Hold) -> BoxFuture<'a, Result<(), Error>> {
        let _ = hold;
        Box::pin(ready(Ok(())))
    }

    /// Called once for each hold that was passed to [`LockClass::acquired`], when its guard no longer holds the lock: it was
    /// released, dropped, as by a guest that trapped, or lost the lock. This runs in the background for at most 10 s, and
    /// [`super::Locks::wait_idle`] waits for it.
    ///
    /// `why` is what the guard knew. A guard that had lost its lock without noticing reports a release. The lock may have its
    /// next holder by now; the fence tells the two holds apart.
    fn ended<'a>(&'a self, hold: &'a Hold, why: LossReason) -> BoxFuture<'a, ()> {
        let _ = (hold, why);
        Box::pin(ready(()))
    }
}

/// A request for a lock of a class.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct Request<'a> {
    /// The ordinary lock.
    pub lock: &'a Lock,
    /// How long the caller waits for it.
    pub wait: Wait,
    /// Why the caller wants it: the note with which the lock was opened.
    pub note: Option<&'a str>,
    /// The call of the guest that wants it. `None` for the platform's own code.
    pub caller: Option<&'a Caller>,
}

/// A lock of a class that is or was held.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Hold {
    /// The lock's name, without the prefix.
    pub lock: String,
    /// The fence of its guard.
    pub fence: u64,
    /// The note with which the lock was opened.
    pub note: Option<String>,
    /// The call of the guest that acquired or adopted it. `None` for the platform's own code.
    pub caller: Option<Caller>,
}

/// The registered classes, by name. Clones are cheap.
#[derive(Debug, Clone, Default)]
pub(super) struct Classes(Arc<BTreeMap<String, Arc<dyn LockClass>>>);

impl Classes {
    /// The same classes and one more.
    pub(super) fn with(&self, name: &str, class: Arc<dyn LockClass>) -> Result<Self, Error> {
        check_name(CLASS_NAME, name)?;
        let mut classes = BTreeMap::clone(&self.0);
        match classes.insert(name.to_owned(), class) {
            None => Ok(Self(Arc::new(classes))),
            Some(_) => Err(Invalid::ClassTaken { name: name.to_owned() }.into()),
        }
    }

    /// Makes a lock a member of this class.
    pub(super) fn member(&self, name: &str, note: Option<&str>) -> Result<ClassMember, Error> {
        check_name(CLASS_NAME, name)?;
        if let Some(size) = note.map(str::len).filter(|size| *size > MAX_NOTE) {
            return Err(Limit::Size { what: "note", size: size as u64, max: MAX_NOTE as u64 }.into());
        }
        match self.0.get_key_value(name) {
            Some((name, class)) => {
                Ok(ClassMember { name: name.as_str().into(), class: Arc::clone(class), note: note.map(Arc::from), caller: None })
            }
            None => Err(Invalid::UnknownClass { name: name.to_owned(), known: self.known() }.into()),
        }
    }

    fn known(&self) -> String {
        let names: Vec<_> = self.0.keys().map(|name| format!("`{name}`")).collect();
        if names.is_empty() { "there are none".to_owned() } else { format!("the registered ones are {}", names.join(", ")) }
    }
}

/// What error messages call the name of a class.
const CLASS_NAME: &str = "lock class name";

/// The class of a lock, with the note for it.
#[derive(Debug, Clone)]
pub(super) struct ClassMember {
    pub(super) name: Arc<str>,
    class: Arc<dyn LockClass>,
    note: Option<Arc<str>>,
    pub(super) caller: Option<Caller>,
}

impl ClassMember {
    /// Acquires the lock through its class.
    pub(super) async fn acquire(&self, lock: &Lock, wait: Wait) -> Result<Option<Guard>, Error> {
        let ordinary = Lock { member: None, ..lock.clone() };
        let request = Request { lock: &ordinary, wait, note: self.note.as_deref(), caller: self.caller.as_ref() };
        let Some(guard) = self.class.acquire(request).await? else { return Ok(None) };
        if !guard.held.is_of(lock) {
            let (class, given, lock) = (self.name.to_string(), guard.name().to_owned(), lock.name().to_owned());
            return Err(Invalid::ForeignGuard { class, given, lock }.into());
        }
        self.begin(guard).await.map(Some)
    }

    /// Begins a hold. From here on, the class is notified when it ends.
    pub(super) async fn begin(&self, mut guard: Guard) -> Result<Guard, Error> {
        guard.class = Some(Arc::clone(&self.name));
        let note = self.note.as_deref().map(str::to_owned);
        let hold = Arc::new(Hold { lock: guard.name().to_owned(), fence: guard.fence(), note, caller: self.caller.clone() });
        let owner = guard.held.owner.clone();
        guard.held.notify_class_at_end(EndNotice { owner, class: Arc::clone(&self.class), hold: Arc::clone(&hold) });
        self.class.acquired(&hold).await?;
        Ok(guard)
    }
}

/// A class to notify of the end of a hold.
#[derive(Debug)]
pub(super) struct EndNotice {
    owner: Owner,
    class: Arc<dyn LockClass>,
    hold: Arc<Hold>,
}

impl EndNotice {
    pub(super) async fn send(self, why: LossReason) {
        if timeout(END_TIMEOUT, self.class.ended(&self.hold, why)).await.is_err() {
            let Hold { lock, fence, .. } = &*self.hold;
            let tenant = self.owner.label();
            tracing::warn!(tenant, lock, fence, class = ?self.class, "the class took too long to handle the end of a hold");
        }
    }
}
