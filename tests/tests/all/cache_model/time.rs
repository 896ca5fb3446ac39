//! One entry with herd protection and a pinned expiry, while time passes on a paused clock.

use std::sync::Arc;
use std::time::Duration;

use bellwether::Caches;
use bellwether::cache::{CacheSettings, Found, Herd, Pinned, Rate, Vacancy};
use bellwether::glob::Glob;
use bellwether::store::EntryStore as _;
use bellwether::store::memory::MemoryStore;
use proptest::prelude::*;
use proptest::test_runner::TestRunner;
use tokio::time::{Instant, sleep};

use super::operations::{Outcome, STEP, Update};

/// Time passes in whole seconds, so no call is made just when something ends.
const EXPIRE: Duration = Duration::from_millis(2_500);
const HERD: Herd = Herd { herd_timeout: Duration::from_secs(4), extend_timeout: Duration::from_secs(9) };

#[derive(Debug, Clone, Copy)]
enum Step {
    Pass(u64),
    Set,
    Update(Update),
    Lookup,
    Fill,
    GiveUp,
    Fail,
    Take,
}

#[derive(Default)]
struct Model {
    /// The value, and when it becomes stale.
    value: Option<(u64, Instant)>,
    /// How long the value is kept after that.
    stale_period: Duration,
    is_computed: bool,
    computation: Option<Computation>,
    /// Until when nobody computes after a failure.
    pause: Option<Instant>,
}

struct Computation {
    vacancy: Vacancy,
    is_voided: bool,
}

fn step() -> impl Strategy<Value = Step> {
    use Update::{Delete, Increment, Set, SetIfAbsent, Touch};
    prop_oneof![
        8 => (1..4_u64).prop_map(Step::Pass),
        8 => Just(Step::Lookup),
        6 => prop::sample::select(&[Set, Set, Set, Increment, Increment, Increment, Touch, SetIfAbsent, Delete]).prop_map(Step::Update),
        5 => prop::sample::select(&[Step::Set, Step::Fill, Step::Fill, Step::GiveUp, Step::Fail]),
        1 => Just(Step::Take),
    ]
}

#[test]
fn entry_matches_the_model_while_time_passes() {
    matches_model(60);
}

fn matches_model(cases: u32) {
    let mut runner = TestRunner::new(ProptestConfig { cases, failure_persistence: None, ..ProptestConfig::default() });
    let outcome = runner.run(&prop::collection::vec(step(), 1..50), |steps| {
        tokio::runtime::Builder::new_current_thread().enable_all().start_paused(true).build().unwrap().block_on(run(steps));
        Ok(())
    });
    outcome.unwrap();
}

async fn run(steps: Vec<Step>) {
    let (store, mut model) = (Arc::new(MemoryStore::new()), Model::default());
    let settings = CacheSettings::default().expire(EXPIRE).herd(HERD).pin([Pinned::Expire, Pinned::Herd]);
    for (new, step) in (0..).zip(steps) {
        // Each step is that of another process.
        model.perform(&Caches::new(store.clone()).with_settings("pages", settings.clone()).unwrap(), step, new).await;
        // Dropped vacancies are released in the background.
        sleep(Duration::from_millis(1)).await;
    }
    drop(model);
    sleep(EXPIRE + HERD.herd_timeout).await;
    assert_eq!(store.delete_matching("", &Glob::any(), &|_| true).await, Ok(0), "a key outlives the pinned times");
}

impl Model {
    async fn perform(&mut self, caches: &Caches, step: Step, new: u64) {
        let (cache, now) = (caches.cache("pages").open().unwrap(), Instant::now());
        if self.value.take_if(|(_, due)| *due + self.stale_period <= now).is_some() || self.pause <= Some(now) {
            self.pause = None;
        }
        let old = self.value.map(|(value, _)| value);
        let fresh = |value, stale_period| Self { value: Some((value, now + EXPIRE)), stale_period, ..Self::default() };
        match step {
            Step::Pass(seconds) => sleep(Duration::from_secs(seconds)).await,
            Step::Set => *self = cache.set("k", &new, None).await.map(|()| fresh(new, HERD.herd_timeout)).unwrap(),
            Step::Update(update) => {
                // A pause after a failure puts the end of the value off.
                let is_stale = self.value.is_some_and(|(_, due)| due <= now) && self.pause.is_none();
                let has_ended = is_stale && !self.is_computed && matches!(update, Update::Increment | Update::SetIfAbsent);
                self.value.take_if(|_| has_ended);
                let old = old.filter(|_| !has_ended);
                let new = if update == Update::Increment { old.unwrap_or(0) + u64::from(STEP) } else { new };
                let expected = match update {
                    Update::Increment => Outcome::Count(new),
                    Update::Touch | Update::SetIfAbsent => Outcome::Is(old.is_some() == (update == Update::Touch)),
                    _ => Outcome::Values(vec![old]),
                };
                assert_eq!(update.perform(&cache, None, "k".into(), new, None).await, Ok(expected));
                match (update, &mut self.value) {
                    (Update::Delete, _) => *self = Self::default(),
                    (Update::Touch, None) | (Update::SetIfAbsent, Some(_)) => {}
                    (Update::Touch, Some((value, _))) => {
                        *self = Self { is_computed: self.is_computed, ..fresh(*value, self.stale_period) }
                    }
                    (_, None) => *self = fresh(new, Duration::ZERO),
                    (_, Some((value, _))) => {
                        *value = new;
                        self.computation.iter_mut().for_each(|computation| computation.is_voided = true);
                    }
                }
            }
            Step::Lookup => {
                let is_due = self.value.is_none_or(|(_, due)| due <= now) && self.computation.is_none() && self.pause.is_none();
                match cache.lookup::<u64>("k", Duration::ZERO).await.unwrap() {
                    Found::Vacant(vacancy) if is_due => self.computation = Some(Computation { vacancy, is_voided: false }),
                    Found::Hit(value) if !is_due && old == Some(value) => {}
                    Found::Busy if old.is_none() && self.computation.is_some() => {}
                    Found::Failed(_) if old.is_none() && self.pause.is_some() => {}
                    found => panic!("{found:?}, although the value is {old:?}, and it is due: {is_due}"),
                }
            }
            Step::GiveUp => self.computation = None,
            Step::Fill | Step::Fail => {
                let Some(Computation { vacancy, is_voided }) = self.computation.take() else { return };
                if matches!(step, Step::Fill) {
                    assert_eq!(vacancy.fill(&new, None).await, Ok(!is_voided));
                    if !is_voided {
                        *self = Self { is_computed: true, ..fresh(new, HERD.herd_timeout) };
                    }
                } else {
                    assert_eq!(vacancy.fail("why", Duration::from_hours(1)).await, Ok(!is_voided));
                    self.pause = (old.is_some() || !is_voided).then_some(now + EXPIRE);
                }
            }
            Step::Take => {
                _ = caches.rate_limiter("pages", Rate::new(1, Duration::from_secs(2))).unwrap().take("k", 1).await.unwrap();
            }
        }
    }
}

mod long_runs {
    #[test]
    fn entry_matches_the_model_while_time_passes() {
        super::matches_model(940);
    }
}
