//! The limits of one call of a guest.

use std::time::Duration;

use crate::util::setters;

/// What one call of a guest may use: a run of a program, a call of a plugin, or an HTTP request.
/// [`TenantQuotas`](crate::runtime::TenantQuotas) limit all calls of a tenant together.
///
/// By default a plugin's call has 30 s, and a handler has that time to begin its response. A program and a streamed response have no
/// deadline. If one of them loops, other tasks can run meanwhile, but it keeps a processor busy and its locks held. Set a deadline for
/// every untrusted guest.
///
/// ```
/// use std::time::Duration;
///
/// use bellwether::runtime::{CallLimits, GuestPolicy};
///
/// let limits = CallLimits::default().deadline(Duration::from_secs(5)).memory(64 << 20);
/// let policy = GuestPolicy::default().call_limits(limits);
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq, educe::Educe)]
#[must_use = "limits do nothing until a policy has them"]
#[non_exhaustive]
#[educe(Default)]
pub struct CallLimits {
    /// The size of all its memories together, in bytes. What it reads from caches can take as much of the host's memory again. So can
    /// its WASI resources, such as HTTP fields, open files and sockets, and so can its outgoing HTTP requests. 256 MiB by default.
    #[educe(Default = 256 << 20)]
    pub memory: u64,
    /// The elements of all its tables together. 1,000,000 by default.
    #[educe(Default = 1_000_000)]
    pub table: u64,
    /// How long it may run, including the time it waits. A guest that computes is stopped as promptly as one that waits.
    ///
    /// If this is not set, a plugin's call has 30 s, or `http_response` if it came as a request. Programs, handlers and the guests of a
    /// [`GuestLimiter`](crate::runtime::GuestLimiter) then have no deadline.
    pub deadline: Option<Duration>,
    /// Whether plugins have no deadline either, because the setter was given `None`.
    pub(crate) spares_plugins: bool,
    /// How long it may compute, with the start of its instance and with the functions of the host that it calls. It can exceed this by
    /// a few milliseconds. By default there is no limit.
    pub processor_time: Option<Duration>,
    /// The most bytes that it can pass to one function of the host. With more it traps. 128 MiB by default.
    #[educe(Default = 128 << 20)]
    pub call_bytes: u64,
    /// Its open locks, guards, caches and vacancies together. A multi-lock and its guard each count once per name. 10,000 by default.
    #[educe(Default = 10_000)]
    pub resources: u64,
    /// Its own calls of locks and caches that are in flight. 10,000 by default.
    #[educe(Default = 10_000)]
    pub calls: u64,
    /// The arguments of those calls together, in bytes. 256 MiB by default.
    #[educe(Default = 256 << 20)]
    pub bytes: u64,
    /// The bytes that it may print within a day, on its standard output and standard error together. 16 GiB by default.
    #[educe(Default = 16 << 30)]
    pub output: u64,
    /// The bytes that it may write to caches within a day: keys, and values as they are stored. By default there is no limit.
    pub write_bytes: Option<u64>,
    /// How many different lock names it may use within a day. The store keeps something of each for five minutes. 100,000 by default.
    #[educe(Default = 100_000)]
    pub lock_names: u64,
    /// The longest lease of its locks. 30 days by default. A lock without a lease gets this one, and the host renews it. So the guest
    /// has the lock until it releases it, and the lock becomes free some day if the host dies.
    #[educe(Default = crate::lock::contract::DEFAULT_MAX_LEASE)]
    pub max_lease: Duration,
    /// The shortest pause between two attempts while it waits for a lock. A shorter one counts as this. 10 ms by default.
    #[educe(Default = Duration::from_millis(10))]
    pub min_retry: Duration,
    /// How long an HTTP handler can take until its response begins, and how long it can go on after the response has ended. 30 s by
    /// default. It counts from the last part of the request that the handler has read, so an upload that makes progress is not cut
    /// off. Only the `deadline` limits the response itself. In overload, a request that would miss this time gets 503 before it runs.
    #[educe(Default = Duration::from_secs(30))]
    pub http_response: Duration,
    /// The largest body of an HTTP request, in bytes. 16 MiB by default.
    #[educe(Default = 16 << 20)]
    pub http_body: u64,
    /// How many HTTP requests one handler has at once. 1,000 by default.
    #[educe(Default = 1_000)]
    pub http_concurrency: usize,
    /// How long a further request waits for its turn. 1 s by default. Then the answer is 503.
    #[educe(Default = Duration::from_secs(1))]
    pub http_wait: Duration,
    /// How long a handler or a served plugin that has started can go on after its client has left. Its writes to the client fail as on
    /// a closed socket, and its other limits still apply. If this is not set, a GET or a HEAD is cancelled at once, and any other
    /// request has 30 s, so that no client can stop it between two changes.
    pub disconnect_grace: Option<Duration>,
}

impl CallLimits {
    setters! {
        memory: u64,
        table: u64,
        #[doc(alias = "CPU time")]
        processor_time: impl Into<Option<Duration>>,
        call_bytes: u64,
        resources: u64,
        calls: u64,
        bytes: u64,
        output: u64,
        write_bytes: impl Into<Option<u64>>,
        lock_names: u64,
        max_lease: Duration,
        min_retry: Duration,
        http_response: Duration,
        http_body: u64,
        http_concurrency: usize,
        http_wait: Duration,
        disconnect_grace: impl Into<Option<Duration>>,
    }

    /// Sets [`deadline`](field@Self::deadline). `None` asks for no deadline, also for plugins.
    #[doc(alias = "timeout")]
    pub fn deadline(self, deadline: impl Into<Option<Duration>>) -> Self {
        let deadline = deadline.into();
        Self { deadline, spares_plugins: deadline.is_none(), ..self }
    }
}
