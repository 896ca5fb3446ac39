//! Counts what is drawn from the budget, and decides who may draw more.
//!
//! A tenant may have a multiple of what is still free. That is the *dynamic threshold* of Choudhury and Hahne, by which switches
//! share their buffers. A single tenant gets most of the budget, several busy ones get equal parts, and some always stays free.

use std::collections::BTreeMap;
use std::ops::{Add, Mul, Sub};

use crate::error::{NoRoom, SystemResource};

/// What the parts of an [`Amount`] count.
const RESOURCES: [SystemResource; 3] = [SystemResource::Mappings, SystemResource::AddressSpace, SystemResource::Descriptors];

/// How many times the free part a tenant's instances may have, and its code.
const INSTANCE_THRESHOLD: u64 = 16;
const CODE_THRESHOLD: u64 = 8;

/// For how many levels of inner calls room is kept.
const INNER_LEVELS: u64 = 8;

/// The most mappings or descriptors of an ordinary component.
const SMALL_CODE: u64 = 4;

/// The descriptors that images leave at least. Code also works without images, and a call needs its directories.
const CALL_DESCRIPTORS: u64 = 64;

/// The address space that pools leave. Some 8,000 instances fit into it, so that the mappings usually run out first.
const ADDRESSES_BESIDE_POOLS: u64 = 32 << 40;

/// Mappings, bytes of address space, and file descriptors. Its arithmetic saturates.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Amount(pub(super) [u64; 3]);

impl Amount {
    /// A memory of an instance, with its two guards.
    pub(crate) const MEMORY: Self = Self([3, (4 << 30) + (64 << 20), 0]);
    /// The image of its data, which cuts that memory into three.
    pub(crate) const IMAGE: Self = Self([2, 0, 0]);
    /// Compiled code, which is executable between two parts that are not.
    pub(crate) const CODE: Self = Self([3, 0, 0]);
    pub(crate) const BYTE: Self = Self([0, 1, 0]);
    pub(crate) const DESCRIPTOR: Self = Self([0, 0, 1]);

    /// A stack with its guard page.
    pub(crate) fn stack(bytes: usize) -> Self {
        Self([2, bytes as u64, 0])
    }

    pub(super) fn of(self, resource: SystemResource) -> u64 {
        RESOURCES.into_iter().zip(self.0).find(|(counted, _)| *counted == resource).map_or(0, |(_, part)| part)
    }

    pub(super) fn combine(self, other: Self, combine: impl Fn(u64, u64) -> u64) -> Self {
        Self(std::array::from_fn(|at| combine(self.0[at], other.0[at])))
    }
}

impl Add for Amount {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        self.combine(other, u64::saturating_add)
    }
}

impl Sub for Amount {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        self.combine(other, u64::saturating_sub)
    }
}

impl Mul<u64> for Amount {
    type Output = Self;

    fn mul(self, times: u64) -> Self {
        Self(self.0.map(|part| part.saturating_mul(times)))
    }
}

/// What something is drawn for. A tenant is the number of its account.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Purpose {
    /// An instance of a stage. Running guests need these to finish, so they can have the very last part.
    Stage,
    /// An instance for a call inside `depth` others, which wait for it. One that `calls_others` leaves room for them.
    Call { tenant: u64, depth: u64, calls_others: bool },
    /// An inner call that has no room otherwise. A tenant gets one at each depth, so that its calls can finish one after another.
    Overdraft { tenant: u64, depth: u64 },
    /// An instance that is started in advance.
    Warm { tenant: u64 },
    /// Code counts for the tenant that loaded it first. `None` is the platform.
    Code { tenant: Option<u64> },
    /// The places of a pool.
    Pool,
    /// The copy of code for a pool.
    PooledCode,
}

impl Purpose {
    /// Whether running calls wait for it.
    pub(super) fn is_inner(self) -> bool {
        matches!(self, Self::Call { depth: 1.., .. })
    }

    /// The purpose under which it waits.
    pub(super) fn queue(self) -> Self {
        if let Self::Call { tenant, depth, .. } = self { Self::Call { tenant, depth, calls_others: false } } else { self }
    }

    /// The purpose under which it is counted.
    fn holder(self) -> Self {
        match self {
            Self::Call { tenant, .. } | Self::Warm { tenant } => Self::Call { tenant, depth: 0, calls_others: false },
            other => other,
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Ledger {
    pub(super) capacity: Amount,
    pub(super) used: Amount,
    /// What code and pools have.
    lasting: Amount,
    held: BTreeMap<Purpose, Amount>,
}

impl Ledger {
    pub(super) fn held(&self, purpose: Purpose) -> Amount {
        self.held.get(&purpose.holder()).copied().unwrap_or_default()
    }

    /// Decides whether this may be drawn, and returns the purpose to book it under.
    pub(super) fn check(&self, purpose: Purpose, need: Amount) -> Result<Purpose, NoRoom> {
        self.check_share(purpose, need).or_else(|why| match purpose {
            Purpose::Call { tenant, depth: depth @ 1.., .. } => {
                self.check_share(Purpose::Overdraft { tenant, depth }, need).or(Err(why))
            }
            _ => Err(why),
        })
    }

    fn check_share(&self, purpose: Purpose, need: Amount) -> Result<Purpose, NoRoom> {
        let held = self.held(purpose);
        for (at, resource) in RESOURCES.into_iter().enumerate().filter(|(at, _)| need.0[*at] > 0) {
            let (capacity, need, is_first) = (self.capacity.0[at], need.0[at], held.0[at] == 0);
            let (full, held) = (NoRoom { resource, is_share: false }, held.0[at].saturating_add(need));
            let free = capacity.checked_sub(self.used.0[at].saturating_add(need)).ok_or(full)?;
            // The less urgent a purpose is, the larger is the part of the budget that it has to leave.
            let free_beyond = |part: u64| free.checked_sub(capacity / part).ok_or(full);
            let most = match purpose {
                Purpose::Stage => u64::MAX,
                Purpose::Overdraft { depth, .. }
                    if free < left_for_inner_calls(capacity, need, depth) && self.has_overdraft_from(depth) =>
                {
                    return Err(full);
                }
                Purpose::Overdraft { .. } => free_beyond(128).map(|_| need)?,
                // The only call of a process would wait in vain.
                Purpose::Call { calls_others: true, .. }
                    if free < left_for_inner_calls(capacity, need, 0) && self.has_calls(at) =>
                {
                    return Err(full);
                }
                Purpose::Call { .. } if is_first => free_beyond(64).map(|_| u64::MAX)?,
                Purpose::Call { .. } if held <= capacity / 512 => free_beyond(32).map(|_| u64::MAX)?,
                Purpose::Call { depth, .. } => free_beyond(16)?.saturating_mul(INSTANCE_THRESHOLD * (depth + 1)),
                Purpose::Warm { .. } => free_beyond(4)?,
                Purpose::Code { .. } => {
                    free_beyond(32)?;
                    // Code and pools do not end by themselves, so they have to leave room for calls.
                    let for_calls =
                        (capacity / 8).max(if resource == SystemResource::Descriptors { CALL_DESCRIPTORS } else { 0 });
                    let for_first_loads = if is_first && need <= SMALL_CODE { 0 } else { capacity / 32 };
                    let left =
                        capacity.saturating_sub(for_calls + for_first_loads).checked_sub(self.lasting.0[at].saturating_add(need));
                    left.ok_or(full)?.saturating_mul(CODE_THRESHOLD)
                }
                Purpose::Pool if resource == SystemResource::AddressSpace && free < ADDRESSES_BESIDE_POOLS => return Err(full),
                Purpose::PooledCode if resource == SystemResource::Descriptors && free < CALL_DESCRIPTORS => return Err(full),
                Purpose::Pool => free_beyond(4).map(|_| capacity / 4)?,
                Purpose::PooledCode => free_beyond(8).map(|_| capacity / 16)?,
            };
            if held > most {
                return Err(NoRoom { resource, is_share: true });
            }
        }
        Ok(purpose)
    }

    /// Without one, no call is about to free room, so a call that is larger than those around it takes what there is.
    fn has_overdraft_from(&self, level: u64) -> bool {
        self.held.keys().any(|purpose| matches!(purpose, Purpose::Overdraft { depth, .. } if *depth >= level))
    }

    fn has_calls(&self, resource: usize) -> bool {
        self.held.iter().any(|(purpose, held)| matches!(purpose, Purpose::Call { .. }) && held.0[resource] > 0)
    }

    /// Whether it would fit if there were no instances.
    pub(super) fn could_fit(&self, purpose: Purpose, need: Amount) -> bool {
        let code = matches!(purpose, Purpose::Code { .. }).then(|| (purpose, self.held(purpose)));
        Self { used: self.lasting, held: code.into_iter().collect(), ..*self }.check(purpose, need).is_ok()
    }

    /// Whether idle instances have to end for something that was refused. A tenant's burst does not end those of a tenant with less.
    pub(super) fn gives_way(&self, idle: Purpose, wanted: Purpose, why: NoRoom) -> bool {
        let [of_idle, of_wanted] = [idle, wanted].map(|purpose| self.held(purpose).of(why.resource));
        of_idle > 0 && (of_idle >= of_wanted || !matches!(wanted, Purpose::Call { .. }))
    }

    /// Adds or subtracts an amount.
    pub(super) fn book(&mut self, purpose: Purpose, change: impl Fn(Amount) -> Amount) {
        self.used = change(self.used);
        if matches!(purpose, Purpose::Code { .. } | Purpose::Pool | Purpose::PooledCode) {
            self.lasting = change(self.lasting);
        }
        match change(self.held(purpose)) {
            Amount([0, 0, 0]) => self.held.remove(&purpose.holder()),
            held => self.held.insert(purpose.holder(), held),
        };
    }
}

/// What a call at this depth leaves free: a part for stages, and room for an instance like its own at each deeper level. The
/// innermost call can then always run. A small budget has fewer levels.
fn left_for_inner_calls(capacity: u64, need: u64, depth: u64) -> u64 {
    let levels = (capacity / need / 16).clamp(1, INNER_LEVELS);
    (capacity / 128).saturating_add(levels.saturating_sub(depth) * need.max(capacity / 128 / INNER_LEVELS))
}

#[cfg(test)]
mod tests {
    use super::*;

    const INSTANCE: Amount = Amount([10, 0, 0]);

    fn ledger() -> Ledger {
        Ledger { capacity: Amount([64_000, 0, 0]), ..Ledger::default() }
    }

    /// Draws as long as that is allowed, and returns how often.
    fn fill(ledger: &mut Ledger, purpose: Purpose) -> usize {
        std::iter::from_fn(|| ledger.check(purpose, INSTANCE).ok().map(|purpose| ledger.book(purpose, |had| had + INSTANCE)))
            .count()
    }

    fn call(tenant: u64) -> Purpose {
        Purpose::Call { tenant, depth: 0, calls_others: false }
    }

    #[test]
    fn budget_gives_a_tenant_most_and_keeps_room_for_its_inner_calls_and_for_others() {
        let mut ledger = ledger();
        assert_eq!(fill(&mut ledger, call(0)), 5_647);
        assert_eq!(ledger.check(call(0), INSTANCE), Err(NoRoom { resource: SystemResource::Mappings, is_share: true }));
        assert!(fill(&mut ledger, Purpose::Call { tenant: 0, depth: 1, calls_others: false }) > 150);
        assert!(fill(&mut ledger, call(1)) > 150);
    }

    #[test]
    fn budget_has_room_for_a_first_call_after_many_greedy_tenants_and_for_stages_after_all() {
        let mut ledger = ledger();
        assert!((0..100).all(|tenant| fill(&mut ledger, call(tenant)) > 0));
        assert!((100..200).any(|tenant| fill(&mut ledger, call(tenant)) == 0));
        assert_eq!(fill(&mut ledger, Purpose::Stage), 100);
        assert_eq!(ledger.used, ledger.capacity);
    }

    #[test]
    fn budget_has_room_for_an_inner_call_however_the_calls_around_it_have_filled_it() {
        for (capacities, levels) in [(21..320, 1), (1_280..1_300, 8), (64_000..64_001, 8)] {
            for (capacity, tenants) in capacities.flat_map(|capacity| [(capacity, 1), (capacity, 300)]) {
                let mut ledger = Ledger { capacity: Amount([capacity, 0, 0]), ..Ledger::default() };
                for depth in 0..=levels {
                    let calls = (0..tenants).map(|tenant| fill(&mut ledger, Purpose::Call { tenant, depth, calls_others: true }));
                    assert!(calls.sum::<usize>() > 0, "{capacity} for {tenants} at depth {depth}");
                }
            }
        }
    }

    #[test]
    fn budget_has_room_for_an_inner_call_that_is_larger_than_its_caller() {
        let mut ledger = Ledger { capacity: INSTANCE * 256, ..Ledger::default() };
        (0..16).for_each(|tenant| _ = fill(&mut ledger, Purpose::Call { tenant, depth: 0, calls_others: true }));
        assert!(ledger.check(Purpose::Call { tenant: 0, depth: 1, calls_others: true }, INSTANCE * 4).is_ok());
    }

    #[test]
    fn budget_has_room_for_calls_beside_all_code() {
        let mut ledger = ledger();
        let loads = [0, 1, 2, 3].map(|tenant| fill(&mut ledger, Purpose::Code { tenant: Some(tenant) }));
        assert!(loads[0] > 4_000 && loads[1] > 400, "{loads:?}");
        assert!(fill(&mut ledger, call(0)) > 300);
    }

    #[test]
    fn budget_has_room_for_calls_beside_all_pools_and_code() {
        let mut ledger = ledger();
        assert_eq!([Purpose::Pool, Purpose::PooledCode].map(|purpose| fill(&mut ledger, purpose)), [1_600, 400]);
        (0..10).for_each(|tenant| _ = fill(&mut ledger, Purpose::Code { tenant: Some(tenant) }));
        assert!(ledger.check(Purpose::Code { tenant: Some(10) }, Amount::CODE).is_ok());
        assert!(fill(&mut ledger, call(0)) > 200);
    }

    #[test]
    fn budget_forgets_a_tenant_that_holds_nothing() {
        let mut ledger = ledger();
        ledger.book(Purpose::Warm { tenant: 7 }, |had| had + INSTANCE);
        assert_eq!(ledger.held(call(7)), INSTANCE);
        ledger.book(Purpose::Warm { tenant: 7 }, |had| had - INSTANCE);
        assert!(ledger.held.is_empty() && ledger.used == Amount::default());
    }
}
