//! Random sequences of claims and writes by several clients have the same results in a store as in a simple model.

use bellwether::envelope::{Claim, Envelope, PayloadKind};
use bellwether::store::{ClaimOutcome, ClaimRelease, ClaimRenewal, ClaimRequest, FillRequest, Presence, WriteCondition};

use super::*;
use crate::entry_calls::EntryCalls as _;

/// The state of a key in the model.
#[derive(Debug, Clone, PartialEq)]
enum Stored {
    /// A value that cannot be claimed.
    Plain(u64),
    /// A value, whether it is stale, and the claim to recompute it.
    Value(u64, bool, Option<Claim>),
    /// A placeholder while a client computes the value.
    Vacant(Claim),
}

/// The result of an operation, without anything that depends on the time.
#[derive(Debug, PartialEq)]
enum Outcome {
    Is(bool),
    Bytes(Option<u64>),
    Deleted(u64),
    Absent,
    Hit(u64),
    Yours(Option<u64>),
    Busy,
}

#[derive(Debug, Clone)]
enum Op {
    Set(u64),
    /// The value, whether it is stale at once, and what it may replace.
    Fill(u64, bool, WriteCondition),
    Claim(Claim, bool),
    Prolong(Claim, bool),
    Abandon(Claim),
    Get,
    Exists,
    Delete,
}

impl Stored {
    fn claim(&self) -> Option<Claim> {
        match self {
            Self::Plain(_) => None,
            Self::Value(_, _, claim) => *claim,
            Self::Vacant(claim) => Some(*claim),
        }
    }

    fn value(&self) -> Option<u64> {
        match self {
            Self::Plain(value) | Self::Value(value, ..) => Some(*value),
            Self::Vacant(_) => None,
        }
    }
}

/// Runs an operation on the model.
fn run_on_model(kept: &mut Option<Stored>, op: &Op) -> Outcome {
    let holds = |kept: &Option<Stored>, claim| kept.as_ref().and_then(Stored::claim) == Some(claim);
    match *op {
        Op::Set(value) => {
            *kept = Some(Stored::Plain(value));
            Outcome::Is(true)
        }
        Op::Fill(value, due, replaces) => {
            let fits = match replaces {
                WriteCondition::Anything => true,
                WriteCondition::Claimed(claim) => holds(kept, claim),
                WriteCondition::ClaimedOrNothing(claim) => kept.is_none() || holds(kept, claim),
            };
            if fits {
                *kept = Some(Stored::Value(value, due, None));
            }
            Outcome::Is(fits)
        }
        Op::Claim(claim, cold) => match kept.clone() {
            None if cold => {
                *kept = Some(Stored::Vacant(claim));
                Outcome::Yours(None)
            }
            None => Outcome::Absent,
            Some(Stored::Vacant(_)) if !cold => Outcome::Absent,
            Some(Stored::Vacant(holder)) if holder == claim => Outcome::Yours(None),
            Some(Stored::Vacant(_)) => Outcome::Busy,
            Some(Stored::Value(value, due, holder)) if due || holder == Some(claim) => {
                *kept = Some(Stored::Value(value, false, Some(claim)));
                Outcome::Yours(Some(value))
            }
            Some(Stored::Plain(value) | Stored::Value(value, ..)) => Outcome::Hit(value),
        },
        Op::Prolong(claim, serves) => {
            let held = holds(kept, claim);
            if held && !serves {
                *kept = Some(Stored::Vacant(claim));
            }
            Outcome::Is(held)
        }
        Op::Abandon(claim) => {
            let held = holds(kept, claim);
            if held {
                *kept = kept.as_ref().and_then(Stored::value).map(|value| Stored::Value(value, true, None));
            }
            Outcome::Is(held)
        }
        Op::Get => Outcome::Bytes(kept.as_ref().and_then(Stored::value)),
        Op::Exists => Outcome::Is(kept.as_ref().and_then(Stored::value).is_some()),
        Op::Delete => Outcome::Deleted(u64::from(kept.take().and_then(|kept| kept.value()).is_some())),
    }
}

/// Runs an operation on the store.
async fn run_on_store(store: &Shared, key: &str, op: &Op) -> Outcome {
    match *op {
        Op::Set(value) => {
            store.set(&[entry(key, sealed(value, None))], None).await.unwrap();
            Outcome::Is(true)
        }
        Op::Fill(value, due, replaces) => {
            // The value expired long ago, or does not expire during the test.
            let bytes = sealed(value, Some(if due { 1 } else { 1 << 42 }));
            let filling =
                FillRequest { entry: entry(key, bytes), replaces, due: None, kept: Some(ms(LONG)), if_current: Vec::new() };
            Outcome::Is(store.fill(&[filling]).await.remove(0).unwrap())
        }
        Op::Claim(claim, cold) => {
            let seen = store.get(key).await.unwrap().filter(|_| cold);
            let bid = ClaimRequest { claim, lease: ms(LONG), cold, early: 0, seen, largest: None, presence: Presence::Any };
            match store.claim_one(key, &bid).await.unwrap() {
                ClaimOutcome::Absent => Outcome::Absent,
                ClaimOutcome::Hit(bytes) => Outcome::Hit(opened(&bytes).unwrap()),
                ClaimOutcome::Yours { stale } => Outcome::Yours(stale.map(|stale| opened(&stale.bytes).unwrap())),
                ClaimOutcome::Busy { .. } => Outcome::Busy,
                other @ (ClaimOutcome::TooLarge(_) | ClaimOutcome::Exists) => panic!("the request has not asked for {other:?}"),
            }
        }
        Op::Prolong(claim, serves) => {
            Outcome::Is(store.renew_claim(ClaimRenewal { key, claim, lease: ms(LONG), serves }).await.unwrap())
        }
        Op::Abandon(claim) => Outcome::Is(store.release_claim(ClaimRelease::of(key, claim)).await.unwrap()),
        Op::Get => Outcome::Bytes(store.get(key).await.unwrap().and_then(|bytes| opened(&bytes))),
        Op::Exists => Outcome::Is(store.exists(key).await.unwrap()),
        Op::Delete => Outcome::Deleted(store.delete(&[key.to_owned()]).await.unwrap()),
    }
}

fn sealed(value: u64, expires: Option<u64>) -> Bytes {
    Envelope { expires, ..Envelope::default() }.seal(&value.to_le_bytes()).unwrap()
}

fn opened(bytes: &Bytes) -> Option<u64> {
    let (envelope, payload) = Envelope::open("entry", bytes.clone()).unwrap();
    (envelope.holds == PayloadKind::Value).then(|| u64::from_le_bytes(payload[..].try_into().unwrap()))
}

/// Pseudorandom numbers that are the same in every run (Steele, Lea, Flood: Fast splittable pseudorandom number generators,
/// OOPSLA 2014).
struct Numbers(u64);

impl Numbers {
    fn below(&mut self, most: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ (mixed >> 31)) % most
    }
}

pub(crate) async fn store_matches_the_model_for_any_sequence(store: Shared, name: &str) {
    for seed in 0..25 {
        let mut numbers = Numbers(seed);
        // Three clients sometimes replace their claims with new ones.
        let mut claims: Vec<_> = (0..3).map(|_| Claim::random().unwrap()).collect();
        let mut model: HashMap<String, Stored> = HashMap::new();
        let mut history = Vec::new();
        for step in 0..80 {
            let key = format!("{name}-{seed}-{}", numbers.below(2));
            let client = usize::try_from(numbers.below(3)).unwrap();
            if numbers.below(8) == 0 {
                claims[client] = Claim::random().unwrap();
            }
            let (claim, coin) = (claims[client], numbers.below(2) == 0);
            let op = match numbers.below(16) {
                0 => Op::Set(step),
                1 | 2 => Op::Fill(step, coin, WriteCondition::Anything),
                3 | 4 => Op::Fill(step, coin, WriteCondition::Claimed(claim)),
                5 => Op::Fill(step, coin, WriteCondition::ClaimedOrNothing(claim)),
                6..=9 => Op::Claim(claim, coin),
                10 => Op::Prolong(claim, coin),
                11 => Op::Abandon(claim),
                12 | 13 => Op::Get,
                14 => Op::Exists,
                _ => Op::Delete,
            };
            let mut kept = model.remove(&key);
            let expected = run_on_model(&mut kept, &op);
            model.extend(kept.map(|kept| (key.clone(), kept)));
            history.push((key.clone(), op.clone()));
            let given = run_on_store(&store, &key, &op).await;
            assert_eq!(given, expected, "seed {seed}: {history:#?}");
        }
    }
}
