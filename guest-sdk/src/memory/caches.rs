//! Caches.

use std::sync::Arc;
use std::time::Duration;

use bellwether::cache::{self, Found, Rate, contract};
use bellwether::clock::millis;

use super::locks::Guard;
use super::{Mode, Resource, convert, error};
use crate::bindings::guest::bellwether::core::cache::{
    Applied, Cbor, Change, CommitOptions, CommitOutcome, Decision, EntryOptions, Error, Failure, FillOptions, Filling,
    GetOptions, LimitAction, LimitOutcome, LookupOptions, Operation, Options, Reading, SetOptions, TakeOptions, TimeToLive,
    ValueForm,
};
use crate::testing::Host;

pub(crate) type Cache<M> = Resource<cache::Cache, M>;
pub(crate) type Revision<M> = Resource<contract::Revision, M>;
pub(crate) type Vacancy<M> = Resource<cache::Vacancy, M>;

#[derive(Debug)]
pub(crate) enum Outcome<M> {
    Hit(Cbor),
    Vacant(Vacancy<M>),
    Busy,
    Failed(String),
}

impl<M: Mode> Cache<M> {
    pub(crate) fn open(name: &str, options: &Options<'_>) -> Result<Self, Error> {
        let host = Host::current();
        let cache = convert::cache_options(host.caches.cache(name), options).open().map_err(|why| error(&why))?;
        Ok(Self::new(cache, &host.runtime))
    }

    pub(crate) fn value_form(&self) -> ValueForm {
        match contract::value_form(&self.native) {
            contract::ValueForm::Any => ValueForm::Any,
            contract::ValueForm::Json => ValueForm::Json,
            contract::ValueForm::Bytes => ValueForm::Bytes,
        }
    }

    pub(crate) fn get(&self, keys: Vec<String>, options: GetOptions<'_>) -> M::Call<Vec<Result<Reading, Error>>> {
        let GetOptions { content, joined, .. } = options;
        let reading = |answer: contract::Answer| match answer.deliver() {
            contract::Reading::Hit(value) => Reading::Hit(value.into()),
            contract::Reading::Miss => Reading::Miss,
            contract::Reading::Deferred => Reading::Deferred,
        };
        self.call(|cache| async move {
            let answers = contract::get(&cache, &keys, contract::GetOptions { content: content.as_deref(), joined }).await?;
            Ok(convert::each(answers.into_vec(), reading))
        })
    }

    pub(crate) fn lookup(&self, keys: Vec<String>, options: LookupOptions<'_>) -> M::Call<Vec<Outcome<M>>> {
        let LookupOptions { content, wait, tags, unreadable, .. } = options;
        let runtime = Arc::clone(&self.runtime);
        self.call(|cache| async move {
            let (content, wait) = (content.as_deref(), convert::wait(wait));
            let options = contract::LookupOptions { content, wait, tags: &tags };
            let outcomes =
                contract::lookup(&cache, &keys, options, contract::rejecting(&unreadable)).await?.into_iter().map(|found| {
                    match found {
                        Found::Hit(value) => Outcome::Hit(value.into()),
                        Found::Vacant(vacancy) => Outcome::Vacant(Vacancy::new(vacancy, &runtime)),
                        Found::Busy => Outcome::Busy,
                        Found::Failed(why) => Outcome::Failed(why),
                    }
                });
            Ok(outcomes.collect())
        })
    }

    pub(crate) fn set(&self, entries: Vec<(String, Cbor)>, options: SetOptions<'_>) -> M::Call<Vec<bool>> {
        let SetOptions { content, expire, tags, .. } = options;
        let entries: Vec<_> = entries.into_iter().map(|(key, value)| (key, value.into())).collect();
        self.call(|cache| async move {
            let options = contract::WriteOptions { expire: convert::time(expire), tags: &tags };
            contract::set(&cache, entries, content.as_deref(), options).await.map(contract::List::into_vec)
        })
    }

    pub(crate) fn ttl(&self, keys: Vec<String>, EntryOptions { content, .. }: EntryOptions<'_>) -> M::Call<Vec<TimeToLive>> {
        self.call(|cache| async move {
            Ok(contract::ttl(&cache, &keys, content.as_deref()).await?.into_iter().map(convert::time_to_live).collect())
        })
    }

    pub(crate) fn delete(&self, keys: Vec<String>, EntryOptions { content, .. }: EntryOptions<'_>) -> M::Call<u64> {
        self.call(|cache| async move { contract::delete(&cache, &keys, content.as_deref()).await })
    }

    pub(crate) fn delete_pattern(&self, pattern: String) -> M::Call<u64> {
        self.call(|cache| async move { cache.delete_pattern(&pattern).await })
    }

    pub(crate) fn clear(&self) -> M::Call<u64> {
        self.call(|cache| async move { cache.clear().await })
    }

    pub(crate) fn invalidate_tag(&self, tag: String) -> M::Call<bool> {
        self.call(|cache| async move { cache.invalidate_tag(&tag).await })
    }

    pub(crate) fn revise(
        &self,
        key: String,
        EntryOptions { content, .. }: EntryOptions<'_>,
    ) -> M::Call<(Option<Cbor>, Revision<M>)> {
        let runtime = Arc::clone(&self.runtime);
        self.call(|cache| async move {
            let (value, revision) = contract::revise(&cache, &key, content.as_deref()).await?;
            Ok((value.map(Vec::from), Revision::new(revision, &runtime)))
        })
    }

    pub(crate) fn apply(
        &self,
        key: String,
        operation: Operation,
        SetOptions { content, expire, tags, .. }: SetOptions<'_>,
    ) -> M::Call<Applied> {
        let operation = match operation {
            Operation::Touch => contract::CborOperation::Touch,
            Operation::Increment(by) => contract::CborOperation::Increment(by),
            Operation::SetIfAbsent(value) => contract::CborOperation::SetIfAbsent(value.into()),
        };
        self.call(|cache| async move {
            let options = contract::WriteOptions { expire: convert::time(expire), tags: &tags };
            Ok(match contract::apply(&cache, &key, content.as_deref(), operation, options).await? {
                contract::Applied::Done => Applied::Done,
                contract::Applied::Sum(sum) => Applied::Sum(sum),
                contract::Applied::Skipped => Applied::Skipped,
            })
        })
    }

    pub(crate) fn limit(
        &self,
        key: String,
        action: LimitAction,
        TakeOptions { rate, .. }: TakeOptions<'_>,
    ) -> M::Call<LimitOutcome> {
        let rate = rate.map(|rate| Rate::new(rate.count, Duration::from_millis(rate.period)).capacity(rate.capacity));
        let action = match action {
            LimitAction::Take(cost) => contract::LimitAction::Take(cost),
            LimitAction::Peek(cost) => contract::LimitAction::Peek(cost),
            LimitAction::Reset => contract::LimitAction::Reset,
        };
        self.call(|cache| async move {
            let cache::Decision { allowed, remaining, retry_after, full_after, .. } =
                contract::limit(&cache, &key, action, rate).await?;
            Ok(LimitOutcome {
                decision: Decision { allowed, remaining, retry_after: millis(retry_after) },
                full_after: millis(full_after),
            })
        })
    }
}

impl<M: Mode> Revision<M> {
    pub(crate) fn require_held(&self, guard: &Guard<M>) {
        self.native.require_held(&guard.native);
    }

    pub(crate) fn commit(&self, change: Change, CommitOptions { expire, tags, .. }: CommitOptions<'_>) -> M::Call<CommitOutcome> {
        let change = match change {
            Change::Keep => contract::CborChange::Keep,
            Change::Set(value) => contract::CborChange::Set(value.into()),
            Change::Delete => contract::CborChange::Delete,
            Change::Touch => contract::CborChange::Touch,
            Change::Increment(by) => contract::CborChange::Increment(by),
        };
        self.call(|revision| async move {
            let options = contract::WriteOptions { expire: convert::time(expire), tags: &tags };
            Ok(match contract::commit(&revision, change, options).await? {
                contract::Committed::Done => CommitOutcome::Done,
                contract::Committed::Sum(sum) => CommitOutcome::Sum(sum),
                contract::Committed::Conflict(value) => CommitOutcome::Conflict(value.map(Vec::from)),
            })
        })
    }
}

impl<M: Mode> Vacancy<M> {
    pub(crate) fn fill(values: Vec<(&Self, Cbor)>, options: FillOptions<'_>) -> M::Call<Vec<Result<Filling, Error>>> {
        let FillOptions { expire, tags, .. } = options;
        let runtime = values.first().map_or_else(|| Host::current().runtime, |(vacancy, _)| Arc::clone(&vacancy.runtime));
        let (vacancies, values): (Vec<_>, Vec<_>) =
            values.into_iter().map(|(vacancy, value)| (Arc::clone(&vacancy.native), value.into())).unzip();
        M::call(runtime, async move {
            let fills: Vec<_> = vacancies.iter().map(Arc::as_ref).zip(values).collect();
            let fillings = contract::fill(&fills, contract::WriteOptions { expire: convert::time(expire), tags: &tags }).await;
            Ok(convert::each(fillings.into_vec(), |filling| match filling {
                contract::Filling::Stored => Filling::Stored,
                contract::Filling::Outdated => Filling::Outdated,
                contract::Filling::WithoutStore => Filling::WithoutStore,
            }))
        })
    }

    pub(crate) fn fail(&self, why: String, pause: Option<u64>) -> M::Call<Failure> {
        self.call(|vacancy| async move {
            let contract::Failure { recorded, value } = contract::fail(&vacancy, &why, convert::time(pause)).await?;
            Ok(Failure { recorded, value: value.map(Vec::from) })
        })
    }
}
