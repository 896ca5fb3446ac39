//! The former ways to load an HTTP handler, and to give it rights and limits.

use std::time::Duration;

use super::loads::own_tenant;
use super::rights::under_policy;
use crate::error::Error;
use crate::runtime::{CallLimits, GuestPolicy, HttpGuest, HttpLimits, Runtime, Wasm};

impl Runtime {
    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "use `load_http` of a `tenant` or an `unlisted_tenant`")]
    pub fn load_http(&self, wasm: impl Into<Wasm>) -> Result<HttpGuest, Error> {
        let wasm = wasm.into();
        HttpGuest::load_on_this_thread(own_tenant(&self.inner, &wasm)?, &wasm)
    }
}

impl HttpGuest {
    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "use `replace_async`")]
    pub fn replace(&self, wasm: impl Into<Wasm>) -> Result<(), Error> {
        self.replace_on_this_thread(&wasm.into())
    }

    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "load it with a tenant that has this policy, or with `Tenant::with_policy`")]
    pub fn with_policy(&self, policy: GuestPolicy) -> Result<Self, Error> {
        // A policy that says nothing about HTTP leaves the handler what `with_limits` gave it.
        let limits = HttpLimits::of(&policy.get_call_limits());
        let handler = self.in_tenant(under_policy(self.tenant(), self.name(), policy)?);
        Ok(if limits == HttpLimits::default() { handler } else { handler.with_limits(limits) })
    }

    #[must_use]
    #[allow(clippy::needless_pass_by_value, reason = "the signature is released")]
    #[doc(hidden)]
    #[deprecated(since = "0.1.0", note = "set the `http_…` limits in the `CallLimits` of the tenant's policy")]
    pub fn with_limits(&self, limits: HttpLimits) -> Self {
        let HttpLimits { response: http_response, request_body: http_body, concurrency: http_concurrency, wait: http_wait } =
            limits;
        self.with_http_limits(&CallLimits { http_response, http_body, http_concurrency, http_wait, ..CallLimits::default() })
    }
}

impl Default for HttpLimits {
    fn default() -> Self {
        Self::of(&CallLimits::default())
    }
}

impl HttpLimits {
    fn of(limits: &CallLimits) -> Self {
        let CallLimits { http_response, http_body, http_concurrency, http_wait, .. } = *limits;
        Self { response: http_response, request_body: http_body, concurrency: http_concurrency, wait: http_wait }
    }

    #[must_use]
    pub fn response(self, response: Duration) -> Self {
        Self { response, ..self }
    }

    #[must_use]
    pub fn request_body(self, request_body: u64) -> Self {
        Self { request_body, ..self }
    }

    #[must_use]
    pub fn concurrency(self, concurrency: usize) -> Self {
        Self { concurrency, ..self }
    }

    #[must_use]
    pub fn wait(self, wait: Duration) -> Self {
        Self { wait, ..self }
    }
}
