//! Commands that no proper guest should run.

use std::task::Poll;
use std::time::{Duration, Instant};

use futures_util::future::join_all;

use crate::bindings::bellwether::core::cache::Cache;
use crate::bindings::bellwether::core::lock::Wait;
use crate::bindings::bellwether::core::types::ErrorKind;
use crate::contract::Error;
use crate::locks;

pub(crate) async fn run(args: &[&str]) {
    match args {
        ["loop"] => endless(),
        ["trap"] => trap(),
        ["allocate"] => allocate(),
        ["overflow"] => println!("{}", overflow(0)),
        ["open", count] => open(count.parse().unwrap()),
        ["call", count] => call(count.parse().unwrap()).await,
        ["hoard", count] => hoard(count.parse().unwrap()).await,
        ["fill", count] => fill(count.parse().unwrap()).await,
        ["hand-in", count, bytes] => hand_in(count.parse().unwrap(), bytes.parse().unwrap()).await,
        ["print"] => loop {
            println!("and on and on and on");
        },
        other => panic!("the probe cannot {other:?}"),
    }
}

pub(crate) fn compute_for(time: Duration) {
    let began = Instant::now();
    while began.elapsed() < time {}
}

fn endless() {
    let mut turns = 0_u64;
    loop {
        turns = std::hint::black_box(turns.wrapping_add(1));
    }
}

fn allocate() {
    let mut kept: Vec<Vec<u8>> = Vec::new();
    loop {
        kept.push(std::hint::black_box(vec![1; 1 << 20]));
    }
}

#[allow(unconditional_recursion, reason = "to overflow the stack")]
fn overflow(depth: u64) -> u64 {
    std::hint::black_box(overflow(std::hint::black_box(depth + 1)) + 1)
}

/// Opens locks until one is rejected.
fn open(count: usize) {
    let mut kept = Vec::new();
    for n in 0..count {
        match locks::open(&format!("lock-{n}")) {
            Ok(lock) => kept.push(lock),
            Err(why) => return println!("{n} opened, then {why:?}"),
        }
    }
    println!("{} opened", kept.len());
}

/// Sets entries until one is rejected.
async fn fill(count: usize) {
    let cache = Cache::named("pages").unwrap();
    for n in 0..count {
        if let Err(why) = cache.set_one(format!("key-{n}"), vec![1]).await {
            return println!("{n} set, then {why:?}");
        }
    }
    println!("{count} set");
}

/// Waits for a held lock with many concurrent calls.
async fn call(count: usize) {
    let lock = locks::open("calls").unwrap();
    let guard = locks::acquire("calls").await;
    let waits = (0..count).map(|_| lock.acquire(Wait::UpTo(300)));
    let answers = join_all(waits).await;
    let refused: Vec<_> = answers.iter().filter_map(|answer| answer.as_ref().err()).collect();
    println!("{} waited, {} refused: {:?}", count - refused.len(), refused.len(), refused.first());
    guard.release().await.unwrap();
}

/// Makes many calls, and after a while as many again, without taking the results of the first ones.
async fn hoard(count: usize) {
    let cache = Cache::named("hoard").unwrap();
    let call = |n: usize| Box::pin(cache.get_one(format!("key-{n}"), None));
    // On a busy machine, the store can answer before the call returns to the guest. That result is taken, so another call replaces it.
    let (mut first, mut untaken) = (Vec::new(), Vec::new());
    while untaken.len() < count && first.len() < 10_000 {
        let mut begun = call(untaken.len());
        match futures_util::poll!(&mut begun) {
            Poll::Ready(answer) => first.push(answer),
            Poll::Pending => untaken.push(begun),
        }
    }
    compute_for(Duration::from_secs(1));
    let second = join_all((0..count).map(call)).await;
    first.extend(join_all(untaken).await);
    let refused = |answers: &[Result<_, Error>]| {
        answers.iter().filter(|answer| matches!(answer, Err(Error { kind: ErrorKind::Limit, .. }))).count()
    };
    println!("refused {} and {}", refused(&first), refused(&second));
}

/// Passes many values of the same size at once, from one buffer.
async fn hand_in(count: usize, bytes: u32) {
    let cache = Cache::named("large").unwrap();
    let value = [&[0x5a][..], &bytes.to_be_bytes(), &vec![7; bytes as usize]].concat();
    let sets = (0..count).map(|n| cache.set_one(format!("key-{n}"), value.clone()));
    let answers = join_all(sets).await;
    let refused: Vec<_> = answers.iter().filter_map(|answer| answer.as_ref().err()).collect();
    println!("{} refused: {:?}", refused.len(), refused.first());
}

/// A test looks for this frame in the backtrace.
#[inline(never)]
fn trap() {
    panic!("trapped on request");
}
