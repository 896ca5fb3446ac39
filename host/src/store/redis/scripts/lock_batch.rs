//! Requests of several callers for plain locks, as one call of a script.

use redis::{Cmd, Value};
use tokio::sync::oneshot;

use super::request::keys;
use super::{ACQUIRE_BATCH, RELEASE_BATCH, Script};
use crate::clock::Millis;
use crate::names::LockKeys;
use crate::store::Token;
use crate::store::locks::fence_ttl;
use crate::store::redis::connection::request_error::RequestError;

/// Attempts or releases, but never both: after the first write of a release, a full server would grant the attempts too.
#[derive(Debug, Clone, Copy)]
pub(crate) struct LockBatch<'a>(pub(crate) &'a [BatchedRequest]);

/// The request of one caller.
#[derive(Debug)]
pub(crate) struct BatchedRequest {
    pub(crate) lock: LockKeys,
    pub(crate) token: Token,
    pub(crate) operation: Operation,
    /// If it is dropped, the caller sends the request alone.
    pub(crate) reply: oneshot::Sender<Result<Value, RequestError>>,
}

/// What a caller does with its lock.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Operation {
    /// An attempt that neither joins the queue nor respects it.
    Acquire { lease: Millis },
    /// A release that names no waiter.
    Release,
}

impl<'a> LockBatch<'a> {
    /// The key of the first lock.
    pub(super) fn key(self) -> &'a str {
        self.0.first().map_or("", |request| request.lock.key())
    }

    pub(super) fn script(self) -> &'static Script {
        match self.0.first().map(|request| request.operation) {
            Some(Operation::Acquire { .. }) => &ACQUIRE_BATCH,
            Some(Operation::Release) | None => &RELEASE_BATCH,
        }
    }

    pub(super) fn command(self) -> Cmd {
        let (script, count) = (self.script(), self.0.len());
        let each = script.keys + script.rivals;
        let room = self.0.iter().map(|request| each * request.lock.channel().len() + request.token.as_str().len() + 16);
        let mut command = Cmd::with_capacity(3 + 7 * count, 64 + room.sum::<usize>());
        command.arg("EVALSHA").arg(script.digest()).arg(each * count);
        for which in 0..script.keys {
            for request in self.0 {
                command.arg(keys(&request.lock).get(which));
            }
        }
        for which in 0..script.rivals {
            for request in self.0 {
                command.arg(request.lock.rival_keys().get(which));
            }
        }
        for request in self.0 {
            // A repetition must not take a lock for a caller that has given up, and has released its token since.
            command.arg(if request.reply.is_closed() { "" } else { request.token.as_str() });
            if let Operation::Acquire { lease } = request.operation {
                command.arg(lease.millis()).arg(fence_ttl(lease));
            }
        }
        command
    }
}
