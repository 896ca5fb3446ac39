//! Runs a guest with a store that fails, and reports the errors that it does not handle.

use std::io::{self, IsTerminal as _};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use bellwether::guest::Grant;
use bellwether::runtime::{
    CallLimits, Capture, ComponentSource, FetchedComponent, GuestError, GuestPolicy, GuestRun, Input, Output, Runtime,
    StoreChoice, Tenant,
};
use bellwether::store::unreliable::{Fate, Request, UnreliableStore};
use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};

use super::Options;
use super::report::Report;
use crate::entry::read_stdin;
use crate::failure::Failure;
use crate::run::without_output;
use crate::settings::Settings;

/// How long a run can take.
const DEADLINE: Duration = Duration::from_secs(10);

/// How much later a slow store answers.
const LATE: Duration = Duration::from_millis(100);

/// The most requests of a guest that are made to fail, one in each run.
const MOST: u64 = 50;

/// How a run ended.
enum End {
    Good,
    /// With an error that the guest itself reports.
    Bad(String),
    /// It trapped, or exceeded a limit.
    Failed(GuestError),
}

/// What happened in a run.
struct Run {
    end: End,
    printed: String,
    /// What the guest requested from the store.
    requests: Vec<Request>,
}

pub(super) async fn check_program(
    settings: &Settings,
    options: &Options,
    fetched: &FetchedComponent,
    report: &mut Report,
) -> Result<(), Failure> {
    let env = options.rights.env()?;
    let stdin = if io::stdin().is_terminal() { Vec::new() } else { read_stdin().await? };
    let stdin = Input::Bytes(stdin.into());
    check(settings, options, fetched, report, async |tenant: &Tenant, wasm: ComponentSource, stdout, stderr| {
        let guest = tenant.load(wasm).await?;
        let run = GuestRun { env: env.clone(), ..GuestRun::default() }.args(options.args.clone()).stdin(stdin.clone());
        let run = run.stdout(stdout).stderr(stderr);
        Ok(match guest.run(run).await {
            Ok(status) if status.success() => End::Good,
            Ok(status) => End::Bad(status.to_string()),
            Err(why) => End::Failed(why),
        })
    })
    .await
}

pub(super) async fn check_handler(
    settings: &Settings,
    options: &Options,
    fetched: &FetchedComponent,
    report: &mut Report,
) -> Result<(), Failure> {
    check(settings, options, fetched, report, async |tenant: &Tenant, wasm: ComponentSource, stdout, stderr| {
        let guest = tenant.load_http(wasm).await?;
        let run = GuestRun { env: options.rights.env()?, ..GuestRun::default() };
        let guest = guest.with_settings(run.stdout(stdout).stderr(stderr));
        let request = http::Request::get(&options.path).header("host", "localhost").body(Full::<Bytes>::default());
        let request = request.map_err(|why| Failure::usage(format!("--path {}: {why}", options.path)))?;
        let mut response = guest.handle(request).await;
        if let Some(why) = response.extensions_mut().remove::<GuestError>() {
            return Ok(End::Failed(why));
        }
        let status = response.status();
        let body = response.into_body().collect().await;
        guest.wait_idle().await;
        Ok(match body {
            Err(why) => End::Bad(format!("a response that broke off: {why}")),
            Ok(_) if status.is_server_error() => End::Bad(format!("the status {status}")),
            Ok(_) => End::Good,
        })
    })
    .await
}

/// Runs a guest once with a store that works, and then once for each request that can fail.
async fn check(
    settings: &Settings,
    options: &Options,
    fetched: &FetchedComponent,
    report: &mut Report,
    run: impl AsyncFn(&Tenant, ComponentSource, Output, Output) -> Result<End, Failure>,
) -> Result<(), Failure> {
    // A start that fails belongs in the report.
    let wasm = ComponentSource::from(fetched.clone()).without_trial_start();
    let compile_limits = settings.limits_for_trials();
    let run = async |fate: Box<dyn Fn(u64, Request) -> Fate + Send + Sync>| {
        let seen: Arc<Mutex<Vec<Request>>> = Arc::default();
        let store = UnreliableStore::new({
            let seen = Arc::clone(&seen);
            move |number, request| {
                seen.lock().unwrap_or_else(PoisonError::into_inner).push(request);
                fate(number, request)
            }
        });
        let limits = CallLimits::default().deadline(options.deadline.unwrap_or(DEADLINE));
        let policy = options.rights.extend(GuestPolicy::default().grant(Grant::all()).call_limits(limits));
        let builder = settings.with_options(Runtime::builder()).compile_limits(compile_limits.clone());
        let runtime = builder.store(StoreChoice::Opened(Arc::new(store))).build().await?;
        let tenant = runtime.unlisted_tenant(&options.file.display().to_string(), policy)?;
        let (stdout, stderr) = (Capture::default(), Capture::default());
        let end = run(&tenant, wasm.clone(), Output::Capture(stdout.clone()), Output::Capture(stderr.clone())).await?;
        let requests = seen.lock().unwrap_or_else(PoisonError::into_inner).clone();
        Ok::<_, Failure>(Run { end, printed: [stderr.text(), stdout.text()].concat(), requests })
    };

    let first = run(Box::new(|_, _| Fate::Done)).await?;
    report.tried = 1;
    let fault = match &first.end {
        End::Good => None,
        End::Bad(status) => Some(status.clone()),
        End::Failed(why) => Some(without_output(why)),
    };
    if let Some(fault) = fault {
        let result = with_output(&fault, &first.printed);
        report.problem("fails although the store works", "a store in memory, without any entries", result);
        return Ok(());
    }
    // The code is in the cache by now.
    let began = Instant::now();
    run(Box::new(|_, _| Fate::Done)).await?;
    report.run = Some(began.elapsed());

    let late = run(Box::new(|_, _| Fate::Late(LATE))).await?;
    report.tried += 1;
    judge(report, &late, "does not handle a slow store", &format!("a store that answers {LATE:?} later"));
    for (number, request) in (0..MOST).zip(&first.requests) {
        let away = run(Box::new(move |n, _| if n == number { Fate::Away } else { Fate::Done })).await?;
        report.tried += 1;
        let input =
            format!("a store that is unavailable when the guest {request} (request {} of {})", number + 1, first.requests.len());
        judge(report, &away, "does not handle that the store is unavailable", &input);
        if matches!(request, Request::Hold | Request::Release) {
            let lost = run(Box::new(move |n, _| if n == number { Fate::LockLost } else { Fate::Done })).await?;
            report.tried += 1;
            let input =
                format!("a lock that is lost before the guest {request} (request {} of {})", number + 1, first.requests.len());
            judge(report, &lost, "does not handle that it has lost a lock", &input);
        }
    }
    Ok(())
}

/// A guest may end with an error, but has to do so by itself.
fn judge(report: &mut Report, run: &Run, what: &str, input: &str) {
    if let End::Failed(why) = &run.end {
        report.problem(what, input, with_output(&without_output(why), &run.printed));
    }
}

fn with_output(end: &str, printed: &str) -> String {
    let printed = printed.trim();
    if printed.is_empty() { end.to_owned() } else { format!("{end}; it printed: {printed}") }
}
