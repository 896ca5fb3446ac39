//! The store in memory and the scripts give the same answers to any sequence of calls on locks.
//!
//! Tokens are few and return at any time, so the sequences have repeated and late requests too.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bellwether::Prefix;
use bellwether::store::{
    AcquireRequest, Attempt, AttemptAll, BreakOutcome, Fingerprint, LeaseStatus, LockKeys, LockMode, Millis, QueueMode, Release,
    ReleaseOutcome, Renewal, Store, StoreBuilder, Token,
};
use bellwether_tests::Server;
use proptest::prelude::*;
use proptest::test_runner::{Config, TestRunner};

use crate::attempts::Attempts as _;

const USERS: usize = 4;

#[derive(Debug, Clone, Copy)]
enum Call {
    Attempt(QueueMode),
    AttemptAll { fair: bool },
    Release { withdraws: bool, next: Option<usize>, yields: bool, in_full: bool },
    Adopt { from: usize },
    Extend,
    Reset,
    Renew,
    Confirm,
    Break,
}

fn call() -> impl Strategy<Value = Call> {
    prop_oneof![
        8 => any::<[bool; 3]>().prop_map(|[joins, fair, brief]| Call::Attempt(QueueMode { joins, fair, brief })),
        1 => any::<bool>().prop_map(|fair| Call::AttemptAll { fair }),
        4 => (any::<[bool; 3]>(), prop::option::weighted(0.75, 0..USERS))
            .prop_map(|([withdraws, yields, in_full], next)| Call::Release { withdraws, next, yields, in_full }),
        1 => (0..USERS).prop_map(|from| Call::Adopt { from }),
        5 => prop::sample::select(&[Call::Extend, Call::Reset, Call::Renew, Call::Confirm, Call::Break][..]),
    ]
}

fn hours(count: u64) -> Millis {
    Millis::new("time", Duration::from_hours(count)).unwrap()
}

fn rounded(time: Option<Duration>) -> Option<u64> {
    time.map(|time| (time.as_secs() + 1800) / 3600)
}

/// One lock in one store.
struct Subject {
    store: Arc<dyn Store>,
    name: String,
    modes: [LockMode; 2],
    /// The fences of holders so far. Stores agree on their order, and not on the numbers.
    fences: Vec<u64>,
    /// Of the users that were seen to hold the lock.
    fingerprints: HashMap<String, Fingerprint>,
}

impl Subject {
    fn lock(&self, user: usize) -> LockKeys {
        LockKeys::with_mode(&Prefix::default(), &self.name, self.modes[user % 2]).unwrap()
    }

    fn rank(&mut self, fence: u64) -> usize {
        if !self.fences.contains(&fence) {
            self.fences.push(fence);
        }
        self.fences.iter().filter(|other| **other < fence).count()
    }

    /// The answer to a call, without what differs between any two runs.
    async fn answer(&mut self, requests: &[AcquireRequest], user: usize, call: Call) -> Option<String> {
        let (store, lock, request) = (Arc::clone(&self.store), self.lock(user), &requests[user]);
        let (token, is_plain) = (&request.token, lock.share().is_alone());
        let renewal = |may_shorten| [Renewal { lock: lock.clone(), token: token.clone(), lease: request.lease, may_shorten }];
        let lease = |status| {
            if let LeaseStatus::Left(left) = status { format!("{:?}", rounded(Some(left))) } else { format!("{status:?}") }
        };
        Some(match call {
            // Locks with several holders always respect their queue.
            Call::Attempt(mode) => {
                match store.attempt(&lock, request, QueueMode { fair: mode.fair || !is_plain, ..mode }).await.ok()? {
                    Attempt::Acquired { fence } => format!("acquired {}", self.rank(fence)),
                    Attempt::Busy { lease_left, .. } => format!("busy {:?}", rounded(lease_left)),
                }
            }
            Call::AttemptAll { .. } if !is_plain => return None,
            Call::AttemptAll { fair } => {
                let second = LockKeys::with_mode(&Prefix::default(), &format!("{} too", self.name), LockMode::Alone).unwrap();
                match store.attempt_all(&[lock, second], request, fair).await.ok()? {
                    AttemptAll::Acquired { fence } => format!("acquired {}", self.rank(fence)),
                    AttemptAll::Busy { first, lease_left } => format!("busy {first} {:?}", rounded(lease_left)),
                }
            }
            Call::Release { withdraws, next, yields, in_full } => {
                let is_waiter = |next: &usize| *next != user && self.lock(*next).form() == lock.form();
                let next = next.filter(is_waiter).map(|next| &requests[next]);
                let release = Release { token, withdraws: withdraws.then_some(request), next, yields, in_full };
                match store.release(&lock, release).await.ok()? {
                    ReleaseOutcome::Passed { fence, in_full } => format!("passed {} {in_full}", self.rank(fence)),
                    outcome => format!("{outcome:?}"),
                }
            }
            Call::Adopt { from } => {
                let adopted = store.adopt(&lock, &requests[from].token, token).await.ok()?;
                format!("{:?}", adopted.map(|it| (self.rank(it.fence), rounded(it.lease_left))))
            }
            Call::Extend => lease(store.extend(&lock, token, hours(5)).await.ok()?),
            Call::Reset => lease(store.renew(&renewal(true)).await.pop()?.ok()?),
            Call::Renew => lease(store.renew(&renewal(false)).await.pop()?.ok()?),
            Call::Confirm => {
                format!("{:?}", store.confirm(&lock, token, request.lease).await.ok()?.map(|fence| self.rank(fence)))
            }
            Call::Break => match store.break_lock(&lock, self.fingerprints.get(&user.to_string())?).await.ok()? {
                BreakOutcome::Yes { handed_on, .. } => format!("broken {handed_on}"),
                outcome => format!("{outcome:?}"),
            },
        })
    }

    /// The holders with their fences and leases, and the number of waiters.
    async fn state(&mut self, user: usize) -> Option<String> {
        let mut seen = self.store.lock_info(&self.lock(user)).await.unwrap()?;
        seen.holders.sort_by_key(|holder| holder.fence);
        self.fingerprints
            .extend(seen.holders.iter().map(|it| (it.label.as_ref().unwrap().as_str().to_owned(), it.fingerprint.clone())));
        let holders: Vec<_> =
            seen.holders.iter().map(|it| (&it.label, self.rank(it.fence.unwrap()), rounded(it.lease_left))).collect();
        Some(format!("{holders:?} {}", seen.waiters))
    }
}

#[test]
fn lock_calls_have_the_same_answers_in_memory_and_on_a_server() {
    let (server, runtime) = (Server::start().unwrap(), crate::fixtures::runtime());
    let stores = ["memory:".to_owned(), server.url()].map(|url| runtime.block_on(StoreBuilder::new(url).open()).unwrap());
    let request = |user: usize| AcquireRequest {
        token: Token::of(&bellwether::lock::Holder::new(&user.to_string()).unwrap()).unwrap(),
        lease: (user > 0).then(|| hours(user as u64)),
        kept: hours(2),
    };
    let requests: Vec<_> = (0..USERS).map(request).collect();
    let permit = LockMode::Permit { of: 2.try_into().unwrap() };
    let modes = vec![
        [LockMode::Alone; 2],
        [LockMode::Alone; 2],
        [LockMode::Reader, LockMode::Writer],
        [permit; 2],
        [LockMode::Alone, LockMode::Reader],
        [permit, LockMode::Alone],
        [LockMode::Writer, permit],
    ];
    let cases = (prop::sample::select(modes), prop::collection::vec((0..USERS, call()), 1..25));
    let outcome =
        TestRunner::new(Config { cases: 450, failure_persistence: None, ..Config::default() }).run(&cases, |(modes, calls)| {
            let name = Token::random().unwrap().as_str().to_owned();
            let [in_memory, on_server] = stores.clone().map(|store| {
                runtime.block_on(async {
                    let mut subject = Subject {
                        store: Arc::clone(&store),
                        name: name.clone(),
                        modes,
                        fences: Vec::new(),
                        fingerprints: HashMap::new(),
                    };
                    let _watches = [store.watch(&subject.lock(0)).await.unwrap(), store.watch(&subject.lock(1)).await.unwrap()];
                    let mut answers = Vec::new();
                    for (user, call) in &calls {
                        let answer = subject.answer(&requests, *user, *call).await;
                        let states = [subject.state(0).await, subject.state(1).await];
                        assert!(
                            modes[0].form() == modes[1].form() || states.contains(&None),
                            "two types hold the name: {states:?}"
                        );
                        answers.push((answer, states));
                    }
                    answers
                })
            });
            prop_assert_eq!(in_memory, on_server);
            Ok(())
        });
    outcome.unwrap();
}
