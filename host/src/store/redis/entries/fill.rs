//! Stores computed values. Starting a script takes a server longer than storing a value, so one that has all keys gets many
//! values in each.

use std::sync::atomic::Ordering;

use redis::Value;

use crate::error::Error;
use crate::store::redis::RedisStore;
use crate::store::redis::connection::request_error::RequestError;
use crate::store::redis::scripts::entry_script::EntryScript;
use crate::store::redis::scripts::request::Request;
use crate::store::{FillRequest, WriteCondition};

/// The most values and bytes in one script. The server serves nobody else meanwhile, for about 0.1 ms.
const GROUP_VALUES: usize = 32;
const GROUP_BYTES: usize = 64 * 1024;

impl RedisStore {
    pub(super) async fn fill_all(&self, fills: &[FillRequest]) -> Vec<Result<bool, Error>> {
        let publish = self.waiter().publish;
        if let [fill] = fills {
            let reply = self.executor.call(&Request::Entry(EntryScript::Fill(fill, publish))).await;
            return vec![
                self.has_written(reply, !fill.if_current.is_empty()).map_err(|fault| self.error(fault, &fill.entry.key)),
            ];
        }
        // Boxed, so that a single fill does not reserve room for this future.
        Box::pin(self.fill_several(fills, publish)).await
    }

    async fn fill_several(&self, fills: &[FillRequest], publish: &'static str) -> Vec<Result<bool, Error>> {
        let mut replies = if self.can_group(fills) { self.fill_in_groups(fills, publish).await } else { vec![None; fills.len()] };
        let open = fills.iter().zip(&replies).filter(|(_, reply)| reply.is_none());
        let requests: Vec<_> = open.map(|(fill, _)| Request::Entry(EntryScript::Fill(fill, publish))).collect();
        let answers = self.executor.call_all(requests.into_iter()).await;
        for ((fill, reply), answer) in fills.iter().zip(&mut replies).filter(|(_, reply)| reply.is_none()).zip(answers) {
            *reply = Some(self.has_written(answer, !fill.if_current.is_empty()));
        }
        let results = fills.iter().zip(replies);
        results.map(|(fill, reply)| reply.unwrap_or(Ok(false)).map_err(|fault| self.error(fault, &fill.entry.key))).collect()
    }

    fn can_group(&self, fills: &[FillRequest]) -> bool {
        self.has_all_keys()
            && fills.iter().all(|fill| matches!(fill.replaces, WriteCondition::Claimed(_)) && fill.if_current.is_empty())
    }

    /// `None` for a value that needs a script of its own, which tells why it is not stored, or that it is.
    async fn fill_in_groups(&self, fills: &[FillRequest], publish: &'static str) -> Vec<Option<Result<bool, RequestError>>> {
        let groups = groups(fills);
        let requests = groups.iter().map(|group| Request::Entry(EntryScript::FillMany(group, publish)));
        let mut results = Vec::with_capacity(fills.len());
        for (group, reply) in groups.iter().zip(self.executor.call_all(requests).await) {
            match reply {
                Ok(Value::Array(left)) => {
                    let is_left = |position| left.contains(&Value::Int(position));
                    results.extend((1..).take(group.len()).map(|position| (!is_left(position)).then_some(Ok(true))));
                }
                // A server that does not answer is not asked again. An error reply can be the fault of one key.
                Err(fault) if !matches!(fault, RequestError::Answer(_)) || fault.may_pass() => {
                    results.extend(group.iter().map(|_| Some(Err(fault.clone()))));
                }
                other => {
                    if other.is_err_and(|fault| fault.code() == "CROSSSLOT") {
                        self.has_shards.store(true, Ordering::Relaxed);
                    }
                    results.extend(group.iter().map(|_| None));
                }
            }
        }
        results
    }
}

/// Splits values into the groups of one script each.
fn groups(mut fills: &[FillRequest]) -> Vec<&[FillRequest]> {
    let mut groups = Vec::new();
    loop {
        let mut bytes = 0;
        let fitting = fills.iter().take(GROUP_VALUES).take_while(|fill| {
            bytes += fill.entry.bytes.len();
            bytes <= GROUP_BYTES
        });
        let Some(group) = fills.split_off(..fitting.count().max(1)) else { return groups };
        groups.push(group);
    }
}
