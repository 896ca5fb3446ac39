//! The interface `cache`. Each function takes its share of the guest's quotas, and calls that of [`contract`].

use std::sync::Arc;

use bytes::Bytes;
use foldhash::HashSet;
use wasmtime::component::{ComponentType, Lower, Resource, ResourceTableError};

use super::bindings::bellwether::core::cache::{
    Applied, Change, CommitOptions, Decision, EntryOptions, FillOptions, Filling, GetOptions, LimitAction, LimitOutcome,
    LookupOptions, Operation, Options, SetOptions, TakeOptions, TimeToLive, ValueForm,
};
use super::bindings::bellwether::core::types::{self, Cbor, Milliseconds};
use super::call::{Call, Entry, Extension};
use super::convert::{Failure, time};
use super::interface::{Caller, Interface, call};
use super::lock::GuardEntry;
use super::view::{BellwetherCtx, BellwetherCtxView, BellwetherView};
use crate::cache::contract::{self, Answer, CborChange, CborOperation, Committed, JOINED_GETS, List, Revision, WriteOptions};
use crate::cache::transport::Transport;
use crate::cache::{Cache, Found, Vacancy};
use crate::cbor::Fidelity;
use crate::error::{Error, Invalid, Limit};
use crate::lock::contract::AnyGuard;

/// A cache in the guest's table.
pub type CacheEntry = Entry<Cache>;

/// A vacancy in the guest's table.
pub type VacancyEntry = Entry<Vacancy>;

/// A revision in the guest's table.
pub type RevisionEntry = Entry<Revision>;

/// `reading` of the WIT. The generated type has a `Vec`, which cannot keep the memory of the value reserved.
#[derive(ComponentType, Lower)]
#[component(variant)]
enum Reading {
    #[component(name = "hit")]
    Hit(Bytes),
    #[component(name = "miss")]
    Miss,
    #[component(name = "deferred")]
    Deferred,
}

/// The same for `outcome`.
#[derive(ComponentType, Lower)]
#[component(variant)]
enum Outcome {
    #[component(name = "hit")]
    Hit(Bytes),
    #[component(name = "vacant")]
    Vacant(Resource<VacancyEntry>),
    #[component(name = "busy")]
    Busy,
    #[component(name = "failed")]
    Failed(String),
}

/// The same for `commit-outcome`.
#[derive(ComponentType, Lower)]
#[component(variant)]
enum CommitOutcome {
    #[component(name = "done")]
    Done,
    #[component(name = "sum")]
    Sum(i64),
    #[component(name = "conflict")]
    Conflict(Option<Bytes>),
}

/// The same for `failure`.
#[derive(ComponentType, Lower)]
#[component(record)]
struct FailureReport {
    recorded: bool,
    value: Option<Bytes>,
}

/// What a get has read for each key. An answer is delivered last, because the guest may drop the call before it has the answer.
type Answers = List<Result<Answer, Error>>;

pub(super) fn add_to_linker<T: BellwetherView + 'static>(mut to: Interface<'_, T>) -> wasmtime::Result<()> {
    to.resource::<Extension>("extension")?;

    to.resource::<Cache>("cache")?;
    to.function("[static]cache.open", open)?;
    to.plain_function("[method]cache.value-form", value_form)?;
    to.plain_function("[method]cache.use-json", use_json)?;
    call!(to, "[method]cache.get", get(this, keys, options))?;
    call!(to, "[method]cache.lookup", lookup(this, keys, options))?;
    call!(to, "[method]cache.set", set(this, entries, options))?;
    call!(to, "[method]cache.ttl", ttl(this, keys, options))?;
    call!(to, "[method]cache.delete", delete(this, keys, options))?;
    call!(to, "[method]cache.delete-pattern", delete_pattern(this, pattern))?;
    call!(to, "[method]cache.clear", clear(this))?;
    call!(to, "[method]cache.invalidate-tag", invalidate_tag(this, tag))?;
    call!(to, "[method]cache.revise", revise(this, key, options))?;
    call!(to, "[method]cache.take", take(this, key, cost, options))?;
    call!(to, "[method]cache.apply", apply(this, key, operation, options))?;
    call!(to, "[method]cache.limit", limit(this, key, action, options))?;

    // `Linker::define_unknown_imports_as_traps` would otherwise give this `use` a type of its own.
    to.resource::<AnyGuard>("guard")?;
    to.resource::<Revision>("revision")?;
    call!(to, "[method]revision.commit", commit(this, change, options))?;
    to.plain_function("[method]revision.require-held", require_held)?;

    to.resource::<Vacancy>("vacancy")?;
    call!(to, "[static]vacancy.fill", fill(values, options))?;
    call!(to, "[method]vacancy.fail", fail(this, why, pause))
}

fn open(guest: &mut BellwetherCtxView<'_>, (name, options): (String, Options)) -> Result<Resource<CacheEntry>, Failure> {
    guest.ctx.check_grant(|grant| grant.cache(&name))?;
    let native = open_or_reuse(guest.ctx, &name, options)?;
    let share = guest.reserve(1)?;
    Ok(guest.table.push(Entry { native, share, transport: Transport::default() })?)
}

/// Most guests open the same few caches in each call. The settings and stages of an instance never change, so it keeps these.
fn open_or_reuse(ctx: &mut BellwetherCtx, name: &str, options: Options) -> Result<Arc<Cache>, Error> {
    const KEPT: usize = 8;
    let is_default = options.is_default();
    // Each handle has claims of its own.
    let is_free = |cache: &&Arc<Cache>| is_default && cache.name() == name && Arc::strong_count(cache) == 1;
    if let Some(cache) = ctx.opened_caches.iter().find(is_free) {
        cache.forget_claims();
        return Ok(Arc::clone(cache));
    }
    let cache = Arc::new(ctx.caches.open_with(name, &options.into_settings())?);
    if is_default && ctx.opened_caches.len() < KEPT {
        ctx.opened_caches.push(Arc::clone(&cache));
    }
    Ok(cache)
}

fn value_form(guest: &mut BellwetherCtxView<'_>, (this,): (Resource<CacheEntry>,)) -> wasmtime::Result<(ValueForm,)> {
    Ok((contract::value_form(guest.native(&this)?).into(),))
}

fn use_json(guest: &mut BellwetherCtxView<'_>, (this,): (Resource<CacheEntry>,)) -> wasmtime::Result<()> {
    guest.table.get_mut(&this)?.transport = Transport::CborOrJson;
    Ok(())
}

fn transport_of<N: 'static>(guest: &mut Caller<'_>, this: &Resource<Entry<N>>) -> Result<Transport, ResourceTableError> {
    guest.with(|view| view.table.get(this).map(|entry| entry.transport))
}

async fn get(
    mut guest: Caller<'_>,
    this: Resource<CacheEntry>,
    keys: Vec<String>,
    GetOptions { content, joined, .. }: GetOptions,
) -> Result<Vec<Result<Reading, types::Error>>, Failure> {
    let answers = if joined {
        Box::pin(read_joined(&mut guest, &this, keys, content)).await?
    } else {
        let call = Call::begin(&mut guest, &this, text_sizes(&keys) + size(content.as_ref()))?;
        let transport = transport_of(&mut guest, &this)?;
        let read = call.perform(|cache| async move {
            let options = contract::GetOptions { content: content.as_deref(), joined: false };
            let mut answers = contract::get(&cache, &keys, options).await?;
            for answer in &mut answers {
                if let Some(value) = answer.as_mut().ok().and_then(Answer::value_mut) {
                    transport.send(&cache, value, Fidelity::Value).await;
                }
            }
            Ok(answers)
        });
        read.await?
    };
    let deliver = |answer: Result<Answer, Error>| match answer.map(Answer::deliver) {
        Ok(contract::Reading::Hit(value)) => Ok(Reading::Hit(value)),
        Ok(contract::Reading::Miss) => Ok(Reading::Miss),
        Ok(contract::Reading::Deferred) => Ok(Reading::Deferred),
        Err(error) => Err(guest.told(error)),
    };
    Ok(answers.into_iter().map(deliver).collect())
}

/// Reads the keys of many tasks. Each key counts as a call, and fails alone if the quota has no room for it.
async fn read_joined(
    guest: &mut Caller<'_>,
    this: &Resource<CacheEntry>,
    keys: Vec<String>,
    content: Option<Cbor>,
) -> Result<Answers, Failure> {
    if keys.len() > JOINED_GETS {
        return Err(Limit::Count { what: "keys of a joined get", max: JOINED_GETS as u64 }.into());
    }
    let (cache, executor, shares) = guest.with(|view| {
        let cache = view.shared(this)?;
        view.ctx.check_handle(&*cache)?;
        let shares: Vec<_> = keys.iter().map(|key| view.ctx.quota.call(key.len() + size(content.as_ref()))).collect();
        Ok::<_, Failure>((cache, view.ctx.executor.clone(), shares))
    })?;
    let keys: Vec<_> = keys.into_iter().zip(&shares).filter_map(|(key, share)| share.is_ok().then_some(key)).collect();
    // Without keys, the call has no share of any quota.
    let answers = if keys.is_empty() {
        List::new()
    } else {
        let reading =
            async move { contract::get(&cache, &keys, contract::GetOptions { content: content.as_deref(), joined: true }).await };
        executor.perform(None, Box::pin(reading)).await?
    };
    if answers.iter().flatten().any(Answer::is_deferred) {
        // A deferred get has not ended, so it keeps its share while the guest starts its other calls.
        tokio::task::yield_now().await;
    }
    let mut answers = answers.into_iter();
    Ok(shares
        .into_iter()
        .filter_map(|share| share.map_or_else(|refusal| Some(Err(refusal.into())), |_| answers.next()))
        .collect())
}

async fn lookup(
    mut guest: Caller<'_>,
    this: Resource<CacheEntry>,
    keys: Vec<String>,
    LookupOptions { content, wait, tags, unreadable, .. }: LookupOptions,
) -> Result<Vec<Outcome>, Failure> {
    let bytes = text_sizes(&keys) + size(content.as_ref()) + text_sizes(&tags) + ITEM_OVERHEAD * unreadable.len();
    let call = Call::begin(&mut guest, &this, bytes)?;
    let transport = transport_of(&mut guest, &this)?;
    // Each key can get a vacancy.
    let reserved: Vec<_> = guest.with(|view| keys.iter().map(|_| view.reserve(1)).collect::<Result<_, _>>())?;
    let _observed = guest.observe_entry_wait(&call.native, &keys);
    let found = call.perform_waiting(&mut guest, move |cache| async move {
        let options = contract::LookupOptions { content: content.as_deref(), wait: wait.into(), tags: &tags };
        let mut all = contract::lookup(&cache, &keys, options, transport.rejecting(&unreadable)).await?;
        for found in &mut all {
            if let Found::Hit(value) = found {
                transport.send(&cache, value, Fidelity::Value).await;
            }
        }
        Ok(all)
    });
    let found = found.await?;
    guest.with(|view| {
        let outcome = |(found, share)| match found {
            Found::Hit(value) => Ok(Outcome::Hit(value)),
            Found::Vacant(vacancy) => {
                Ok(Outcome::Vacant(view.table.push(Entry { native: Arc::new(vacancy), share, transport })?))
            }
            Found::Busy => Ok(Outcome::Busy),
            Found::Failed(why) => Ok(Outcome::Failed(why)),
        };
        found.into_iter().zip(reserved).map(outcome).collect()
    })
}

async fn set(
    mut guest: Caller<'_>,
    this: Resource<CacheEntry>,
    entries: Vec<(String, Cbor)>,
    SetOptions { content, expire, tags, .. }: SetOptions,
) -> Result<Vec<bool>, Failure> {
    let bytes = sizes(entries.iter().map(|(key, value)| key.len() + value.len())) + size(content.as_ref()) + text_sizes(&tags);
    let call = Call::begin(&mut guest, &this, bytes)?;
    let transport = transport_of(&mut guest, &this)?;
    let mut entries: List<_> = entries.into_iter().map(|(key, value)| (key, Bytes::from(value))).collect();
    call.perform_write(|cache| async move {
        for (_, value) in &mut entries {
            transport.receive(&cache, value).await;
        }
        contract::set(&cache, entries, content.as_deref(), WriteOptions { expire: time(expire), tags: &tags }).await
    })
    .await
    .map(List::into_vec)
}

async fn ttl(
    mut guest: Caller<'_>,
    this: Resource<CacheEntry>,
    keys: Vec<String>,
    EntryOptions { content, .. }: EntryOptions,
) -> Result<Vec<TimeToLive>, Failure> {
    let requests = (REQUEST_BYTES + size(content.as_ref())).saturating_mul(keys.len().saturating_sub(1));
    let call = Call::begin(&mut guest, &this, requests.saturating_add(text_sizes(&keys) + size(content.as_ref())))?;
    let times = call.perform(|cache| async move { contract::ttl(&cache, &keys, content.as_deref()).await }).await?;
    Ok(times.into_iter().map(Into::into).collect())
}

async fn delete(
    mut guest: Caller<'_>,
    this: Resource<CacheEntry>,
    keys: Vec<String>,
    EntryOptions { content, .. }: EntryOptions,
) -> Result<u64, Failure> {
    let call = Call::begin(&mut guest, &this, text_sizes(&keys) + size(content.as_ref()))?;
    call.perform_write(|cache| async move { contract::delete(&cache, &keys, content.as_deref()).await }).await
}

async fn delete_pattern(mut guest: Caller<'_>, this: Resource<CacheEntry>, pattern: String) -> Result<u64, Failure> {
    let call = Call::begin(&mut guest, &this, pattern.len())?;
    call.perform_write(|cache| async move { cache.delete_pattern(&pattern).await }).await
}

async fn clear(mut guest: Caller<'_>, this: Resource<CacheEntry>) -> Result<u64, Failure> {
    let call = Call::begin(&mut guest, &this, 0)?;
    call.perform_write(|cache| async move { cache.clear().await }).await
}

async fn invalidate_tag(mut guest: Caller<'_>, this: Resource<CacheEntry>, tag: String) -> Result<bool, Failure> {
    let call = Call::begin(&mut guest, &this, tag.len())?;
    call.perform_write(|cache| async move { cache.invalidate_tag(&tag).await }).await
}

async fn revise(
    mut guest: Caller<'_>,
    this: Resource<CacheEntry>,
    key: String,
    EntryOptions { content, .. }: EntryOptions,
) -> Result<(Option<Bytes>, Resource<RevisionEntry>), Failure> {
    let call = Call::begin(&mut guest, &this, key.len() + size(content.as_ref()))?;
    let share = guest.with(|view| view.reserve(1))?;
    let _observed = guest.observe_entry_wait(&call.native, std::slice::from_ref(&key));
    let transport = transport_of(&mut guest, &this)?;
    let read = call.perform_waiting(&mut guest, move |cache| async move {
        let (mut value, revision) = contract::revise(&cache, &key, content.as_deref()).await?;
        if let Some(value) = &mut value {
            transport.send(&cache, value, Fidelity::Bytes).await;
        }
        Ok((value, revision))
    });
    let (value, revision) = read.await?;
    Ok((value, guest.with(|view| view.table.push(Entry { native: Arc::new(revision), share, transport }))?))
}

async fn commit(
    mut guest: Caller<'_>,
    this: Resource<RevisionEntry>,
    change: Change,
    CommitOptions { expire, tags, .. }: CommitOptions,
) -> Result<CommitOutcome, Failure> {
    let bytes = text_sizes(&tags) + if let Change::Set(value) = &change { value.len() } else { 0 };
    let revision = guest.with(|view| view.shared(&this))?;
    let call = guest.with(|view| Call::on(&view, Arc::clone(&revision), bytes)).inspect_err(|_| revision.end())?;
    let (transport, mut change) = (transport_of(&mut guest, &this)?, CborChange::from(change));
    let committed = call.perform_write(|revision| async move {
        if let CborChange::Set(value) = &mut change {
            transport.receive(revision.cache(), value).await;
        }
        let mut committed = contract::commit(&revision, change, WriteOptions { expire: time(expire), tags: &tags }).await?;
        if let Committed::Conflict(Some(value)) = &mut committed {
            transport.send(revision.cache(), value, Fidelity::Bytes).await;
        }
        Ok(committed)
    });
    Ok(match committed.await? {
        Committed::Done => CommitOutcome::Done,
        Committed::Sum(sum) => CommitOutcome::Sum(sum),
        Committed::Conflict(value) => CommitOutcome::Conflict(value),
    })
}

fn require_held(
    guest: &mut BellwetherCtxView<'_>,
    (this, guard): (Resource<RevisionEntry>, Resource<GuardEntry>),
) -> wasmtime::Result<()> {
    guest.native(&this)?.require_held(&guest.shared(&guard)?);
    Ok(())
}

async fn apply(
    mut guest: Caller<'_>,
    this: Resource<CacheEntry>,
    key: String,
    operation: Operation,
    SetOptions { content, expire, tags, .. }: SetOptions,
) -> Result<Applied, Failure> {
    let value = if let Operation::SetIfAbsent(value) = &operation { value.len() } else { 0 };
    let call = Call::begin(&mut guest, &this, key.len() + value + size(content.as_ref()) + text_sizes(&tags))?;
    let (transport, mut operation) = (transport_of(&mut guest, &this)?, CborOperation::from(operation));
    let applied = call.perform_write(|cache| async move {
        if let CborOperation::SetIfAbsent(value) = &mut operation {
            transport.receive(&cache, value).await;
        }
        contract::apply(&cache, &key, content.as_deref(), operation, WriteOptions { expire: time(expire), tags: &tags }).await
    });
    Ok(applied.await?.into())
}

async fn limit(
    mut guest: Caller<'_>,
    this: Resource<CacheEntry>,
    key: String,
    action: LimitAction,
    TakeOptions { rate, .. }: TakeOptions,
) -> Result<LimitOutcome, Failure> {
    let call = Call::begin(&mut guest, &this, key.len())?;
    Ok(call
        .perform(|cache| async move { contract::limit(&cache, &key, action.into(), rate.map(Into::into)).await })
        .await?
        .into())
}

async fn take(
    guest: Caller<'_>,
    this: Resource<CacheEntry>,
    key: String,
    cost: u32,
    options: TakeOptions,
) -> Result<Decision, Failure> {
    Ok(limit(guest, this, key, LimitAction::Take(cost), options).await?.decision)
}

async fn fill(
    mut guest: Caller<'_>,
    values: Vec<(Resource<VacancyEntry>, Cbor)>,
    FillOptions { expire, tags, .. }: FillOptions,
) -> Result<Vec<Result<Filling, types::Error>>, Failure> {
    let vacancies = guest.with(|view| values.iter().map(|(vacancy, _)| view.shared(vacancy)).collect::<Result<Vec<_>, _>>());
    let vacancies = Arc::new(vacancies?);
    // So the quota of resources limits how many requests one call makes.
    if vacancies.len() > 1 && vacancies.iter().map(Arc::as_ptr).collect::<HashSet<_>>().len() < vacancies.len() {
        return Err(Invalid::VacancyTwice.into());
    }
    let bytes = sizes(values.iter().map(|(_, value)| value.len())) + text_sizes(&tags);
    let call = guest.with(|view| Call::on(&view, Arc::clone(&vacancies), bytes));
    // If the call is refused, the vacancies never see their values, and have to be told.
    let call = call.inspect_err(|refusal| vacancies.iter().for_each(|vacancy| vacancy.not_shared(refusal)))?;
    // The vacancies can be those of several caches.
    let mut as_json = Vec::new();
    for (position, (vacancy, _)) in values.iter().enumerate() {
        as_json.extend((transport_of(&mut guest, vacancy)? == Transport::CborOrJson).then_some(position));
    }
    let fillings = call.perform(|vacancies| async move {
        let mut fills: Vec<_> =
            vacancies.iter().zip(values).map(|(vacancy, (_, value))| (&**vacancy, Bytes::from(value))).collect();
        for position in as_json {
            if let Some((vacancy, value)) = fills.get_mut(position) {
                Transport::CborOrJson.receive(vacancy.cache(), value).await;
            }
        }
        Ok(contract::fill(&fills, WriteOptions { expire: time(expire), tags: &tags }).await)
    });
    Ok(fillings.await?.into_iter().map(|filling| filling.map(Into::into).map_err(|error| guest.told(error))).collect())
}

async fn fail(
    mut guest: Caller<'_>,
    this: Resource<VacancyEntry>,
    why: String,
    pause: Option<Milliseconds>,
) -> Result<FailureReport, Failure> {
    let call = Call::begin(&mut guest, &this, why.len())?;
    let failure = call.perform(|vacancy| async move { contract::fail(&vacancy, &why, time(pause)).await }).await?;
    Ok(FailureReport { recorded: failure.recorded, value: failure.value })
}

/// What each further item of a list counts for in addition to its bytes.
pub(super) const ITEM_OVERHEAD: usize = 48;

/// What each further key of `ttl` counts for besides that. It is a request of its own, and has a copy of the content.
const REQUEST_BYTES: usize = 2_048;

fn size(content: Option<&Cbor>) -> usize {
    content.map_or(0, Vec::len)
}

fn sizes(items: impl Iterator<Item = usize>) -> usize {
    items.reduce(|sum, size| sum + ITEM_OVERHEAD + size).unwrap_or(0)
}

fn text_sizes(texts: &[String]) -> usize {
    sizes(texts.iter().map(String::len))
}
