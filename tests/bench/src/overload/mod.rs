//! What a tenant gets done with more calls than it can serve, and what its neighbour notices.
//!
//! Calls compute for 50 ms, and have a deadline of 3 s. They arrive evenly, whether or not earlier ones have ended. Each load meets a
//! new tenant, of which the scheduler knows nothing. The *capacity* is the rate of one caller for each core. Another tenant makes two
//! such calls in each second, all the time.

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, ensure};
use bellwether::runtime::{CallLimits, GuestPolicy, TenantQuotas};
use bellwether::{GuestError, Runtime};
use futures_util::future::try_join_all;
use tokio::time::{Instant, sleep_until};

use self::subject::{Kind, Subject};
use crate::measure::Figure;
use crate::report::Report;

mod subject;

const COST: Duration = Duration::from_millis(50);
const DEADLINE: Duration = Duration::from_secs(3);

/// How long each multiple of the capacity lasts. Calls that end later do not count.
const SECONDS: u32 = 8;

const NEIGHBOUR_RATE: f64 = 2.0;

/// When a user was served, or the error of its last try.
type End = Result<Instant, Unserved>;

/// Why a call has no answer.
#[derive(Debug, PartialEq)]
enum Unserved {
    Late,
    Refused(GuestError),
}

impl Unserved {
    fn into_error(self) -> anyhow::Error {
        match self {
            Self::Late => anyhow::anyhow!("a call missed its deadline"),
            Self::Refused(why) => why.into(),
        }
    }
}

impl From<GuestError> for Unserved {
    fn from(why: GuestError) -> Self {
        if matches!(why, GuestError::Deadline { .. }) { Self::Late } else { Self::Refused(why) }
    }
}

/// `file` is `test-any-kind`.
pub(crate) async fn run(file: &Path, report: &mut Report) -> Result<()> {
    let runtime = Runtime::builder().store("memory:").build().await?;
    let steps = subject::steps_for(&runtime, file, COST).await?;
    let unlimited = GuestPolicy::default().call_limits(CallLimits::default().deadline(DEADLINE).http_concurrency(1_000_000));
    let limited = unlimited.clone().tenant_quotas(TenantQuotas::default().cores(0.5).memory(1 << 30).calls(100));
    for (name, kind) in [("plugin", Kind::Plugin), ("handler", Kind::Handler)] {
        let neighbour = Subject::load(&runtime, kind, &unlimited, file, steps).await?;
        for (quotas, policy) in [("cores", &limited), ("unlimited", &unlimited)] {
            let load = async || Subject::load(&runtime, kind, policy, file, steps).await;
            measure(&format!("overload-{name}-{quotas}"), load, &neighbour, report).await?;
        }
    }
    Ok(())
}

async fn measure(name: &str, load: impl AsyncFn() -> Result<Subject>, neighbour: &Subject, report: &mut Report) -> Result<()> {
    let case = |end: &str| format!("{name}-{end}");
    if !["2x", "5x", "10x", "recovery", "neighbour"].iter().any(|end| report.wants(&case(end))) {
        return Ok(());
    }
    let (capacity, mut quiet) = tokio::try_join!(capacity(load().await?, 3), users(neighbour, NEIGHBOUR_RATE, 3, 1))?;
    let needs_all = report.wants(&case("neighbour"));
    for times in [2, 5, 10] {
        let case = case(&format!("{times}x"));
        if needs_all || report.wants(&case) {
            let (subject, began) = (load().await?, Instant::now());
            let rate = capacity * f64::from(times);
            let (ends, beside) =
                tokio::try_join!(users(&subject, rate, SECONDS, 1), users(neighbour, NEIGHBOUR_RATE, SECONDS, 1))?;
            quiet.extend(beside);
            let served = count(&ends, |end| end.as_ref().is_ok_and(|at| (*at - began).as_secs() < SECONDS.into()));
            let late = count(&ends, |end| matches!(end, Err(Unserved::Late)));
            let detail = format!("{} refused, {late} missed their deadline", count(&ends, End::is_err) - late);
            let figure = Figure::new(case, "calls/s", (served / f64::from(SECONDS), capacity), ends.len());
            report.print(&figure.against("the capacity").goal("≥ 0.8 ×").of(detail))?;
        }
    }
    if needs_all || report.wants(&case("recovery")) {
        let (ends, beside) = tokio::try_join!(recovery(load().await?, capacity), users(neighbour, NEIGHBOUR_RATE, 18, 1))?;
        quiet.extend(beside);
        report.print(&served(case("recovery"), &ends).goal("≥ 0.95 ×").of("users from 5 to 15 s after the burst"))?;
    }
    report.print(&served(case("neighbour"), &quiet).goal("≥ 1 ×"))
}

async fn capacity(subject: Subject, seconds: u64) -> Result<f64> {
    let began = Instant::now();
    let callers = (0..std::thread::available_parallelism()?.get().min(subject.most_callers)).map(async |_| {
        let mut calls = 0.0;
        while began.elapsed().as_secs() < seconds {
            subject.call().await?.map_err(Unserved::into_error)?;
            calls += 1.0;
        }
        anyhow::Ok(calls / began.elapsed().as_secs_f64())
    });
    Ok(try_join_all(callers).await?.into_iter().sum())
}

/// Users need 60 % of the capacity, and try three times. For three seconds, ten times as many come.
async fn recovery(subject: Subject, capacity: f64) -> Result<Vec<End>> {
    let usual = 0.6 * capacity;
    let (_, mut ends) = tokio::try_join!(users(&subject, 9.0 * usual, 3, 3), users(&subject, usual, 18, 3))?;
    Ok(ends.split_off(ends.len() * 8 / 18))
}

async fn users(subject: &Subject, rate: f64, seconds: u32, tries: u32) -> Result<Vec<End>> {
    ensure!(rate > 0.0, "no call ended while the capacity was measured: use a quieter machine");
    let (began, mut users) = (Instant::now(), Vec::new());
    for at in (0..u32::MAX).map(|number| f64::from(number) / rate).take_while(|at| *at < seconds.into()) {
        sleep_until(began + Duration::from_secs_f64(at)).await;
        let subject = subject.clone();
        users.push(tokio::spawn(async move {
            for _ in 1..tries {
                if let Ok(at) = subject.call().await? {
                    return Ok(Ok(at));
                }
            }
            subject.call().await
        }));
    }
    try_join_all(users).await?.into_iter().collect()
}

fn served(case: String, ends: &[End]) -> Figure {
    Figure::new(case, "served", (count(ends, End::is_ok), count(ends, |_| true)), ends.len()).against("all users")
}

fn count(ends: &[End], which: impl Fn(&End) -> bool) -> f64 {
    ends.iter().filter(|end| which(end)).fold(0.0, |sum, _| sum + 1.0)
}
