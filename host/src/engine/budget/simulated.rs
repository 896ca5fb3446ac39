//! A budget whose system is simulated. The process maps exactly what was drawn, beside a service of constant size.

use std::cell::RefCell;
use std::time::Duration;

use super::reading::Reading;
use super::{Amount, ProcessBudget};
use crate::util::lock;

const SERVICE: Amount = Amount([500, 3 << 29, 20]);

struct System {
    limit: Amount,
    budget: &'static ProcessBudget,
    other_threads: Box<dyn Fn()>,
}

thread_local! {
    static SYSTEM: RefCell<Option<System>> = const { RefCell::new(None) };
}

fn read() -> Option<Reading> {
    SYSTEM.with_borrow(|system| {
        let System { limit, budget, other_threads } = system.as_ref()?;
        let used = SERVICE + lock(&budget.state).ledger.used;
        other_threads();
        Some(Reading { limit: *limit, used })
    })
}

impl ProcessBudget {
    /// The budget of this thread's simulation, with `ulimit -v` given in GiB. A reading takes time, in which `other_threads` go on.
    pub(crate) fn simulated(gibibytes: u64, waiters_read: bool, other_threads: impl Fn() + 'static) -> &'static Self {
        SYSTEM.take();
        let mut budget = Self::new(read);
        if !waiters_read {
            budget.waiters_read_after = Duration::MAX;
        }
        let budget: &'static Self = Box::leak(Box::new(budget));
        let limit = Amount([65_530, gibibytes << 30, 1_024]);
        lock(&budget.state).ledger.capacity = Reading { limit, used: SERVICE }.capacity(Amount::default());
        SYSTEM.set(Some(System { limit, budget, other_threads: Box::new(other_threads) }));
        budget
    }

    /// Whether all shares have returned, and no call waits.
    pub(crate) fn is_unused(&self) -> bool {
        let state = lock(&self.state);
        state.ledger.used == Amount::default() && state.waiting() == 0
    }
}
