//! A request from its start until its guest has read or dropped the reply: what it counts for, and whether its host is allowed.

use std::net::Ipv6Addr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, Weak};

use http::Uri;
use http::uri::Scheme;
use wasmtime_wasi_http::Error;

use crate::account::{Account, MemoryShare};
use crate::guest::PolicySource as _;
use crate::lock::overload::call::record_effect;
use crate::printable;
use crate::runtime::GuestPolicy;
use crate::runtime::allowed_host::Reach;
use crate::runtime::call::context::CallContext;
use crate::runtime::tenant::LivePolicy;
use crate::util::lock;

/// What a request counts for until its reply has arrived: about the buffer of its connection.
pub(super) const REQUEST_BYTES: u32 = 512 << 10;

/// What it counts for after that, besides the reply's body. That includes headers of the [usual size](USUAL_HEADERS).
const REPLY_BYTES: u64 = 8 << 10;
pub(super) const USUAL_HEADERS: usize = 4 << 10;

/// The open requests of one instance. Each has a clone.
#[derive(Debug, Default)]
pub(super) struct OpenRequests {
    /// The name in the log.
    guest: Box<str>,
    bytes: AtomicU64,
    /// Only the first refusal of each kind is logged, so that a loop cannot fill the log.
    has_logged_host: AtomicBool,
    has_logged_limit: AtomicBool,
}

impl OpenRequests {
    pub(super) fn new(guest: Box<str>) -> Arc<Self> {
        Arc::new(Self { guest, ..Self::default() })
    }

    pub(super) fn denied(&self, target: &Uri, caution: &str) {
        let Some((host, port)) = host_and_port(target).filter(|_| !self.has_logged_host.swap(true, Relaxed)) else { return };
        // Pasted into a command, any other text could be a pattern or an option.
        let is_name = !host.starts_with('-') && host.chars().all(|it| it.is_ascii_alphanumeric() || "-_.".contains(it));
        let remedy = if is_name || host.trim_matches(['[', ']']).parse::<Ipv6Addr>().is_ok() {
            let option = printable::shell_word(&format!("{host}:{port}")).into_owned();
            format!("to permit it, give `--allow {option}`, or add that to its `allow`{caution}")
        } else {
            format!("{:?} is no name of a host", printable::short_line(host, 200))
        };
        tracing::warn!(guest = &*self.guest, "a guest's request is denied: {remedy}");
    }

    /// No other code has a text that could name the limit. Some clients drop that text, so the log has it too.
    fn refuse(&self, why: String) -> Error {
        if !self.has_logged_limit.swap(true, Relaxed) {
            tracing::warn!(guest = &*self.guest, "a guest's request is refused: {why}");
        }
        Error::InternalError(Some(why))
    }
}

/// Counts a request as open until it is dropped.
#[derive(Default)]
pub(super) struct OpenRequest {
    pub(super) requests: Arc<OpenRequests>,
    share: Mutex<Share>,
    /// Its call names this host and port if it misses its deadline meanwhile.
    upstream: Option<Arc<str>>,
    pub(super) permission: Option<Permission>,
    /// The guest's own request, if the platform's layer has sent this one.
    original: Option<Weak<Self>>,
}

/// What a request counts for, in the limit of its instance and in the quota of its tenant.
#[derive(Default)]
struct Share {
    bytes: u64,
    memory: Option<MemoryShare>,
}

/// The target of a request, and the policy that has allowed it.
pub(super) struct Permission {
    pub(super) target: Uri,
    pub(super) reach: Reach,
    policy: Arc<LivePolicy>,
    /// The number of the policy's changes before that.
    changes: u64,
}

impl Permission {
    pub(super) fn new(policy: &Arc<LivePolicy>, target: &Uri, requests: &OpenRequests) -> Result<Self, Error> {
        if target.authority().is_some_and(|authority| !is_host_and_port(authority)) {
            return Err(Error::HttpRequestUriInvalid);
        }
        let changes = policy.changes();
        let Some(reach) = reach(&policy.current(), target) else {
            requests.denied(target, "");
            return Err(Error::HttpRequestDenied);
        };
        Ok(Self { target: target.clone(), reach, policy: Arc::clone(policy), changes })
    }
}

impl OpenRequest {
    /// A further request does not wait, because the guest may read no reply before it has them all.
    pub(super) fn new(
        requests: &Arc<OpenRequests>,
        target: &Uri,
        policy: &Arc<LivePolicy>,
        account: &Arc<Account>,
        call: &CallContext,
    ) -> Result<Arc<Self>, Error> {
        let permission = Some(Permission::new(policy, target, requests)?);
        let upstream: Option<Arc<str>> = host_and_port(target).map(|(host, port)| format!("{host}:{port}").into());
        let share = Mutex::new(Share { bytes: 0, memory: account.is_metered().then(|| account.memory_share()) });
        let open = Self { requests: Arc::clone(requests), share, upstream, permission, original: None };
        open.grow(REQUEST_BYTES)?;
        open.upstream.iter().for_each(|upstream| call.upstreams.insert(Arc::downgrade(upstream)));
        record_effect();
        Ok(Arc::new(open))
    }

    /// A request of the platform's layer. The guest's own request counts for it.
    pub(super) fn of_layer(permission: Permission, original: &Arc<Self>) -> Arc<Self> {
        let ((requests, share), original) = (Default::default(), Some(Arc::downgrade(original)));
        Arc::new(Self { requests, share, upstream: None, permission: Some(permission), original })
    }

    /// Lets it count for more bytes.
    pub(super) fn grow(&self, bytes: u32) -> Result<(), Error> {
        if let Some(original) = &self.original {
            return original.upgrade().ok_or(Error::HttpRequestDenied)?.grow(bytes);
        }
        let (requests, bytes) = (&self.requests, u64::from(bytes));
        let most = self.permission.as_ref().map_or(u64::MAX, |permission| permission.policy.limits().host_memory());
        let mut share = lock(&self.share);
        if requests.bytes.load(Relaxed).saturating_add(bytes) > most {
            // The instance has a clone too, and a new request is not open yet.
            let count = Arc::strong_count(requests).saturating_sub(1 + usize::from(share.bytes == 0));
            return Err(
                requests.refuse(format!("the guest has {count} open requests: read or drop their replies, or raise `memory`"))
            );
        }
        share.memory.iter_mut().try_for_each(|memory| memory.grow(bytes)).map_err(|quota| requests.refuse(quota.to_string()))?;
        share.bytes += bytes;
        requests.bytes.fetch_add(bytes, Relaxed);
        Ok(())
    }

    /// The request needs its connection no more, and the host keeps only these bytes of its reply.
    pub(super) fn shrink_to_reply(&self, bytes: u64) {
        let mut share = lock(&self.share);
        let freed = share.bytes.saturating_sub(bytes.saturating_add(REPLY_BYTES));
        share.bytes -= freed;
        share.memory.iter_mut().for_each(|memory| memory.shrink(freed));
        self.requests.bytes.fetch_sub(freed, Relaxed);
    }

    /// Refuses to go on if the host was withdrawn.
    pub(super) fn check(&self) -> Result<(), Error> {
        let Some(Permission { target, reach: granted, policy, changes }) = &self.permission else { return Ok(()) };
        let is_allowed = policy.changes() == *changes || reach(&policy.current(), target) >= Some(*granted);
        if is_allowed { Ok(()) } else { Err(Error::HttpRequestDenied) }
    }

    /// Gives up the wait for a response if the host is withdrawn.
    pub(super) async fn while_allowed<T>(&self, response: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
        tokio::select! {
            biased;
            why = self.withdrawn() => Err(why),
            response = response => response,
        }
    }

    /// Returns when the host is withdrawn.
    pub(super) async fn withdrawn(&self) -> Error {
        let Some(permission) = &self.permission else { return std::future::pending().await };
        loop {
            let changed = permission.policy.changed();
            if let Err(why) = self.check() {
                return why;
            }
            changed.await;
        }
    }
}

impl Drop for OpenRequest {
    fn drop(&mut self) {
        self.requests.bytes.fetch_sub(lock(&self.share).bytes, Relaxed);
    }
}

/// What a policy allows of the host of a URI. That of a proxy does not count.
fn reach(policy: &GuestPolicy, uri: &Uri) -> Option<Reach> {
    let (host, port) = host_and_port(uri)?;
    let of_hosts = policy.hosts.iter().filter(|allowed| allowed.has_port(port)).filter_map(|allowed| allowed.reach(host));
    of_hosts.chain(policy.grant.network.then_some(Reach::Anywhere)).max()
}

pub(super) fn host_and_port(uri: &Uri) -> Option<(&str, u16)> {
    Some((uri.host()?, uri.port_u16().unwrap_or(if uri.scheme() == Some(&Scheme::HTTP) { 80 } else { 443 })))
}

/// A proxy could read another target than the one that was allowed from a user's name, or from a port that is too large.
fn is_host_and_port(authority: &http::uri::Authority) -> bool {
    let text = authority.as_str();
    !text.contains('@') && (text == authority.host() || authority.port_u16().is_some())
}
