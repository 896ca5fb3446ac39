//! Counts the memory that the host uses for the values of a dynamic call.

use std::io;
use std::sync::Arc;

use tokio::time::Instant;
use wasmtime::component::Val;

use super::DynamicCallError;
use super::reader::VALUE_BYTES;
use crate::account::{Account, MemoryShare};
use crate::error::SpentQuota;
use crate::lock::overload::call::TimedCall as _;
use crate::runtime::GuestError;
use crate::runtime::call::context::CallContext;
use crate::runtime::loaded::Loaded;

/// The tenant's count is shared among threads, so it is changed only in steps of at least this size.
const STEP: u64 = 4096;

/// The bytes between two looks at the clock.
const LOOK: u64 = 256 << 10;

/// The memory that the arguments of one call can take, and its result.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct ValueLimit {
    /// The limit, in bytes.
    pub max: u64,
    /// Its setting: `call_bytes`, or `quotas.memory` if that is lower.
    pub setting: &'static str,
    pub(super) form: Form,
}

/// What a limit applies to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Form {
    Arguments,
    ResultAsJson,
    /// The dynamic values of wasmtime.
    ResultAsValues,
    /// The request for an import or its reply, as JSON and as such values.
    #[cfg_attr(not(feature = "http"), allow(dead_code, reason = "only a served plugin has imports in JSON"))]
    Import,
}

impl ValueLimit {
    pub(super) fn of_call(loaded: &Loaded, form: Form) -> Self {
        Self { max: loaded.tenant.call_limits().call_bytes, setting: "call_bytes", form }
    }
}

impl std::fmt::Display for ValueLimit {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "more than {} bytes of memory (`{}`)", self.max, self.setting)?;
        match self.form {
            Form::Arguments => {
                write!(f, ", in which each value takes at least {VALUE_BYTES} bytes, except those of a `list<u8>`")
            }
            Form::ResultAsJson => f.write_str(" as JSON"),
            Form::ResultAsValues | Form::Import => {
                write!(f, ", in which each item of a list takes at least {} bytes", size_of::<Val>())
            }
        }
    }
}

/// From this size, JSON takes milliseconds.
const LARGE: u64 = 1 << 20;

/// Memory that counts for a tenant until this is dropped.
pub(crate) struct Allowance {
    account: Arc<Account>,
    guest: Arc<str>,
    limit: ValueLimit,
    used: u64,
    counted: u64,
    /// At this size, the clock is read again. 0 once the call is late.
    next_look: u64,
    share: Option<MemoryShare>,
    refusal: Option<Box<SpentQuota>>,
}

impl Allowance {
    pub(super) fn new(account: Arc<Account>, guest: Arc<str>, limit: ValueLimit) -> Self {
        Self { account, guest, limit, used: 0, counted: 0, next_look: LOOK, share: None, refusal: None }
    }

    /// Adds bytes, and returns whether they are within the limit. Only [`Allowance::check`] tells of a spent quota, so call that before
    /// the next await. A value that can never fit is thus not taken for one that is worth a retry.
    pub(super) fn take(&mut self, bytes: usize) -> bool {
        self.used = self.used.saturating_add(bytes as u64);
        if self.used > self.limit.max || self.is_late() {
            return false;
        }
        if self.used - self.counted >= STEP && self.refusal.is_none() && self.account.is_metered() {
            self.refusal = self.share.get_or_insert_with(|| self.account.memory_share()).grow(self.used - self.counted).err();
            self.counted = self.used;
        }
        true
    }

    /// JSON is read and written in one poll, in which no timer can end the call.
    fn is_late(&mut self) -> bool {
        if self.used >= self.next_look {
            let deadline = CallContext::current().and_then(|call| call.deadline());
            self.next_look = if deadline.is_some_and(|deadline| deadline <= Instant::now()) { 0 } else { self.used + LOOK };
        }
        self.next_look == 0
    }

    /// Ends a poll that has read or written much JSON. Only a run that pauses is seen to compute, and then its guest's next calls keep
    /// away from the threads that serve everybody.
    pub(super) async fn pause_if_large(&self) {
        if self.used >= LARGE {
            tokio::task::yield_now().await;
        }
    }

    /// Whether [`Allowance::take`] has said no.
    pub(super) fn is_exceeded(&self) -> bool {
        self.used > self.limit.max || self.next_look == 0
    }

    pub(super) fn give_back(&mut self, bytes: usize) {
        self.used = self.used.saturating_sub(bytes as u64);
        let surplus = self.counted.saturating_sub(self.used);
        self.counted -= surplus;
        self.share.iter_mut().for_each(|share| share.shrink(surplus));
    }

    /// Why bytes were refused, if any were. A call that is late waits here for the timer that ends it.
    pub(super) async fn check(&mut self) -> Result<(), DynamicCallError> {
        if self.next_look == 0 {
            return std::future::pending().await;
        }
        let is_before_call = self.limit.form == Form::Arguments;
        match self.refusal.take() {
            _ if self.used > self.limit.max && is_before_call => Err(DynamicCallError::ArgumentsTooLarge(self.limit)),
            _ if self.used > self.limit.max => Err(DynamicCallError::ResultTooLarge(self.limit)),
            Some(quota) => Err(GuestError::quota(&self.guest, quota).with_call_begun(!is_before_call).into()),
            None => Ok(()),
        }
    }
}

/// JSON whose memory counts for a tenant.
#[derive(derive_more::AsRef)]
pub(crate) struct CountedJson {
    #[as_ref([u8])]
    pub(super) text: Vec<u8>,
    pub(super) allowance: Allowance,
}

impl CountedJson {
    /// An empty text for the arguments of a call.
    pub(crate) fn for_arguments(loaded: &Loaded) -> Self {
        Self::empty(loaded, Form::Arguments)
    }

    pub(super) fn empty(loaded: &Loaded, form: Form) -> Self {
        let of_call = ValueLimit::of_call(loaded, form);
        let quota = loaded.account().quotas().memory.filter(|max| *max < of_call.max);
        let limit = quota.map_or(of_call, |max| ValueLimit { max, setting: "quotas.memory", form });
        Self { text: Vec::new(), allowance: Allowance::new(Arc::clone(loaded.account()), Arc::clone(&loaded.name), limit) }
    }

    /// Makes room for a long part and a short rest. A buffer that grows in steps would need twice the memory.
    pub(super) fn expect(&mut self, bytes: usize) {
        let Allowance { used, limit, refusal, .. } = &self.allowance;
        if refusal.is_none() && (LOOK..limit.max.saturating_sub(*used)).contains(&(bytes as u64)) {
            self.text.reserve(bytes + 4096);
        }
    }

    #[cfg_attr(not(feature = "http"), allow(dead_code, reason = "only requests arrive in parts"))]
    pub(crate) async fn append(&mut self, part: &[u8]) -> Result<(), DynamicCallError> {
        self.allowance.take(part.len());
        self.allowance.check().await.map(|()| self.text.extend_from_slice(part))
    }
}

impl io::Write for CountedJson {
    fn write(&mut self, part: &[u8]) -> io::Result<usize> {
        if !self.allowance.take(part.len()) {
            return Err(io::ErrorKind::OutOfMemory.into());
        }
        if self.allowance.refusal.is_none() {
            self.text.extend_from_slice(part);
        } else {
            // The quota is spent. The rest is only measured, to learn whether it could ever fit.
            self.text = Vec::new();
        }
        Ok(part.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
