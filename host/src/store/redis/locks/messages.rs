//! The messages that waiters get about their turn.
//!
//! | message | meaning |
//! | --- | --- |
//! | `TOKEN FENCE` | a grant that has to be confirmed |
//! | `TOKEN next` | the turn is near |
//! | `TOKEN FENCE full` | a grant with the full lease |
//! | `TOKEN FENCE full NEXT_TOKEN NEXT_CLIENT` | the same, and the receiver is to call this waiter |

use std::sync::Arc;

use redis::Value;
use tokio::runtime::Handle;

use crate::store::redis::executor::Executor;
use crate::store::redis::scripts::request::Request;
use crate::store::{Notification, Token};

/// The waiter that comes after a grant.
#[derive(Debug, PartialEq, Eq)]
pub(in crate::store::redis) struct NextWaiter<'a> {
    token: &'a str,
    client: &'a str,
}

/// `None` for an unknown message.
pub(in crate::store::redis) fn parse(payload: Option<&Value>) -> Option<(Notification, Option<NextWaiter<'_>>)> {
    let Some(Value::BulkString(payload)) = payload else { return None };
    let mut words = std::str::from_utf8(payload).ok()?.splitn(5, ' ');
    let token = Token::parse(words.next()?).ok()?;
    let event = match (words.next()?, words.next()) {
        ("next", None) => Notification::Called(token),
        (fence, None) => Notification::Granted { token, fence: fence.parse().ok()?, in_full: false },
        (fence, Some("full")) => Notification::Granted { token, fence: fence.parse().ok()?, in_full: true },
        _ => return None,
    };
    Some((event, words.next().zip(words.next()).map(|(token, client)| NextWaiter { token, client })))
}

impl NextWaiter<'_> {
    /// Tells it in the background that its turn is near. The grant came by `own_channel`.
    pub(in crate::store::redis) fn call(&self, own_channel: &str, executor: &Arc<Executor>) {
        let (Some((prefix, _)), Ok(runtime)) = (own_channel.rsplit_once(':'), Handle::try_current()) else { return };
        let (channel, message) = (format!("{prefix}:{}", self.client), format!("{} next", self.token));
        let executor = Arc::clone(executor);
        runtime.spawn(async move {
            // The new holder goes first.
            tokio::task::yield_now().await;
            if let Err(fault) = executor.call(&Request::Publish(&channel, &message, executor.topology().publish())).await {
                tracing::debug!(channel, ?fault, "the next waiter was not called: its grant will be confirmed");
            }
        });
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[test]
    fn messages_are_parsed_or_unknown() {
        let token = Token::random().unwrap();
        let message = |rest: &str| Value::BulkString(format!("{}{rest}", token.as_str()).into());
        let granted = |in_full| Notification::Granted { token: token.clone(), fence: 7, in_full };
        for (rest, expected) in [
            (" 7", Some((granted(false), None))),
            (" next", Some((Notification::Called(token.clone()), None))),
            (" 7 full", Some((granted(true), None))),
            (" 7 full other its+", Some((granted(true), Some(NextWaiter { token: "other", client: "its+" })))),
            ("", None),
            (" next full", None),
            (" 7 half", None),
        ] {
            assert_eq!(parse(Some(&message(rest))), expected, "{rest}");
        }
    }
}
