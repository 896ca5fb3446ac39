//! One tenant's instances of a stage. Their number is limited, they are started on demand, and the last used one is used next.
//!
//! A stage is supposed to be pure, but nothing prevents it from keeping what it was called with. So an instance never leaves its pool.

use std::collections::VecDeque;
use std::ops::Deref;
use std::sync::{Arc, Mutex, Weak};

use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::StageLimits;
use super::instance::{Blueprint, Instance};
use super::kept::Ticket;
use super::threads::{Slowness, Turns};
use crate::account::{Account, Holding};
use crate::engine::{IdleInstances, Reusable as _};
use crate::error::StageFault;
use crate::util::lock;

/// It outlasts the builds of its stage, so that a call need not look it up.
#[derive(derive_more::Debug)]
#[debug("Pool({name:?})")]
pub(super) struct Pool {
    /// The account that pays for the instances, and with which they end.
    pub(super) owner: Option<Arc<Account>>,
    pub(super) name: Option<Arc<str>>,
    pub(super) slowness: Slowness,
    pub(super) turns: Turns,
    slots: Mutex<Slots>,
    this: Weak<Self>,
}

#[derive(Default)]
struct Slots {
    /// Boxed, because an instance moves with every call.
    idle: IdleInstances<Box<Instance>>,
    /// The number of slots that are in use.
    busy: usize,
    /// Waiting calls, in the order of their arrival. While there are any, all slots are in use.
    waiting: VecDeque<WaitingCall>,
}

struct WaitingCall {
    pool: Arc<Pool>,
    answer: oneshot::Sender<Lease<Arc<Pool>>>,
}

/// The use of a slot by one call, until this is dropped, and the idle instance in it, if any.
pub(super) struct Lease<P: Deref<Target = Pool>> {
    pool: P,
    instance: Option<Box<Instance>>,
    /// Whether another lease has the slot now.
    passed_on: bool,
}

impl Pool {
    pub(super) fn new(owner: Option<&Arc<Account>>, name: Option<Arc<str>>) -> Arc<Self> {
        let (slowness, turns) = (Slowness::default(), Turns::new(owner));
        let pool = Arc::new_cyclic(|this| Self {
            owner: owner.cloned(),
            name,
            slowness,
            turns,
            slots: Mutex::default(),
            this: this.clone(),
        });
        if let Some(owner) = owner {
            owner.hold(&pool);
        }
        pool
    }

    /// Takes a slot if one is free.
    #[inline]
    pub(super) fn try_take(&self, limits: &StageLimits) -> Option<Lease<&Self>> {
        lock(&self.slots).take(self, limits.instances)
    }

    /// Takes a slot as soon as one is free. Within a tokio runtime the wait has a time limit; elsewhere only the deadlines of the calls
    /// ahead limit it.
    ///
    /// # Errors
    /// [`StageFault::Busy`].
    pub(super) async fn take(self: Arc<Self>, limits: &StageLimits) -> Result<Lease<Arc<Self>>, StageFault> {
        let max = limits.instances;
        let receiver = {
            let mut slots = lock(&self.slots);
            if let Some(lease) = slots.take(Arc::clone(&self), max) {
                return Ok(lease);
            }
            let (answer, receiver) = oneshot::channel();
            slots.waiting.push_back(WaitingCall { pool: Arc::clone(&self), answer });
            receiver
        };
        let lease = match Handle::try_current() {
            Ok(_) => timeout(limits.wait, receiver).await.ok().and_then(Result::ok),
            Err(_) => receiver.await.ok(),
        };
        lease.ok_or(StageFault::Busy { max })
    }

    /// Passes a slot to the call that has waited longest. If none waits, keeps the slot's instance.
    fn give_back(&self, mut instance: Option<Box<Instance>>) {
        loop {
            let next = {
                let mut slots = lock(&self.slots);
                let next = slots.waiting.pop_front();
                if next.is_none() {
                    slots.busy -= 1;
                    instance = instance.and_then(|instance| slots.idle.put(instance));
                }
                next
            };
            let Some(WaitingCall { pool, answer }) = next else { return };
            match answer.send(Lease { pool, instance, passed_on: false }) {
                Ok(()) => return,
                // The call is no longer waiting.
                Err(lease) => instance = lease.pass_on(),
            }
        }
    }

    pub(super) fn has_idle(&self) -> bool {
        lock(&self.slots).idle.len() > 0
    }

    /// Ends some of the idle instances.
    pub(super) fn release(&self, is_chosen: impl Fn(&Instance) -> bool) {
        let ended = lock(&self.slots).idle.take_all(|instance| is_chosen(instance));
        // Instances can take a while to end, so this is done without the lock.
        drop(ended);
    }
}

impl Holding for Pool {
    fn close(&self) {
        lock(&self.slots).idle.close();
        self.release_idle();
    }

    fn release_idle(&self) {
        self.release(|_| true);
    }
}

impl Slots {
    fn take<P: Deref<Target = Pool>>(&mut self, pool: P, max: usize) -> Option<Lease<P>> {
        (self.busy < max).then(|| {
            self.busy += 1;
            Lease { pool, instance: self.idle.take_latest(), passed_on: false }
        })
    }
}

impl<P: Deref<Target = Pool>> Lease<P> {
    /// Runs a call in the slot's instance. If there is none, or one of another build, a new one is started.
    #[inline]
    pub(super) fn run<T>(
        mut self,
        blueprint: &Blueprint,
        may_move: bool,
        call: impl FnOnce(&mut Instance) -> Result<T, StageFault>,
    ) -> Result<T, StageFault> {
        let mut instance = match self.instance.take().filter(|instance| instance.is_current(blueprint.revision)) {
            Some(instance) => instance,
            None => blueprint.start(self.pool.owner.as_ref(), may_move)?,
        };
        instance.state().watch.may_move = may_move;
        let answer = call(&mut instance);
        if instance.is_usable && !blueprint.limits.fresh {
            let bytes = instance.state().bytes();
            let ticket = instance.ticket.get_or_insert_with(|| Ticket::new(blueprint, self.pool.this.clone()));
            ticket.renew(blueprint.shared.ticker.now(), bytes);
            self.instance = Some(instance);
        }
        answer
    }

    fn pass_on(mut self) -> Option<Box<Instance>> {
        self.passed_on = true;
        self.instance.take()
    }
}

impl<P: Deref<Target = Pool>> Drop for Lease<P> {
    fn drop(&mut self) {
        if !self.passed_on {
            self.pool.give_back(self.instance.take());
        }
    }
}
