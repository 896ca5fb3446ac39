//! `bellwether run`: runs a guest with the standard streams and the exit status of this program.

use std::io::{self, IsTerminal};
use std::num::NonZeroU32;
use std::path::{Path, PathBuf};
use std::time::Instant;

use bellwether::config::ConfiguredGuest;
use bellwether::oci::Reference;
use bellwether::runtime::{Capture, ComponentDigest, ComponentSource, GuestPolicy, Input, Output};
use bellwether::{Guest, GuestError, GuestRun, Runtime};
use clap::Args;
use rustix::process::Signal;

use crate::debugging::{self, Debugger, source_lines};
use crate::failure::{Failure, status};
use crate::metrics::Metrics;
use crate::rights::Rights;
use crate::settings::Settings;
use crate::signals::{self, Signals};
use crate::stages::Stages;
use crate::{entry, output, time};

/// Runs a guest: a WebAssembly component that uses locks and caches.
///
/// The guest has this program's standard streams and exit status. Without --store, its locks and caches are kept in memory. It may use all
/// locks and caches under the prefix. With a configuration, it may use only those that are listed there. Of the machine it sees only what --dir, --env, --allow and
/// --network give it.
///
/// A guest with a table [guests.NAME] in the configuration is run by its name, as a tenant with the rights and quotas of that table.
///
/// If a guest traps, its message and backtrace are printed on stderr, and the exit status is 134. Its locks are released however it ends.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Options {
    /// The component: a .wasm file, a reference (`oci://REGISTRY/NAME:TAG`), or the name of a guest in the configuration.
    component: PathBuf,

    /// Refuses the component unless it has this digest, as `sha256sum` prints it.
    #[arg(long, value_name = "DIGEST")]
    sha256: Option<ComponentDigest>,

    #[command(flatten)]
    stages: Stages,

    /// Runs the guest N times, one after the other, and prints how long each run took. Each run gets all of standard input, unless that is a
    /// terminal.
    #[arg(long, value_name = "N", default_value = "1", value_parser = times)]
    repeat: NonZeroU32,

    #[command(flatten)]
    rights: Rights,

    /// Ends the guest if it runs longer than this. `none` removes the `deadline` of the configuration.
    #[arg(long, value_name = "TIME", value_parser = time::parse_deadline, allow_hyphen_values = true)]
    timeout: Option<time::Deadline>,

    /// Shows where a guest was when it is stopped or refused. That slows its calls of the host.
    #[arg(long, overrides_with = "explain")]
    explain: bool,

    /// Writes a profile of the guest's functions, for the Firefox Profiler.
    #[arg(long, value_name = "FILE")]
    profile: Option<PathBuf>,

    #[command(flatten)]
    metrics: Metrics,

    /// The guest's arguments.
    #[arg(trailing_var_arg = true)]
    args: Vec<String>,
}

const EXAMPLES: &str = "\
Examples:
  bellwether run app.wasm -- report.json
  bellwether run app.wasm --dir ./data::/data --env LANG -- /data/report.json
  bellwether run app.wasm --allow api.example.com:443
  bellwether run app.wasm --serializer msgpack.wasm --compressor lz4.wasm
  bellwether run oci://registry.example.com/shop/app:1.2
  bellwether run reports --config bellwether.toml     as [guests.reports] says
  bellwether run app.wasm --repeat 2     with a cold and a warm cache";

/// Runs the guest.
pub(crate) async fn run(settings: &Settings, options: &Options) -> Result<u8, Failure> {
    let mut signals = Signals::listen()?;
    options.metrics.serve()?;
    let env = options.rights.env()?;
    let prepare = async {
        let runtime = settings.runtime(&options.stages).await?;
        if options.metrics.is_served() {
            tokio::spawn(runtime.report_keys());
        }
        let wanted = debugging::Options::for_guest(settings, &options.component, options.explain, options.profile.as_deref())?;
        let debugger = Debugger::start(&runtime, wanted)?;
        let guest = load(settings, &runtime, options).await?;
        let stdin = if options.repeat.get() > 1 && !io::stdin().is_terminal() {
            Input::Bytes(entry::read_stdin().await?.into())
        } else {
            Input::Inherit
        };
        Ok::<_, Failure>((runtime, debugger, guest, stdin))
    };
    let (runtime, debugger, guest, stdin) = tokio::select! {
        prepared = prepare => prepared?,
        signal = signals.next() => return Ok(signals::exit_status(signal.as_raw())),
    };
    let (stdout, stderr) = (Capture::stdout(), Capture::stderr());
    let run = GuestRun { args: options.args.clone(), env, ..GuestRun::default() }
        .stdin(stdin)
        .stdout(Output::Capture(stdout.clone()))
        .stderr(Output::Capture(stderr.clone()));
    let status = tokio::select! {
        status = repeat(&guest, &run, options.repeat) => status,
        // Native programs are ended by SIGPIPE when their output is no longer read.
        () = stdout.reader_left() => Ok(signals::exit_status(Signal::PIPE.as_raw())),
        () = stderr.reader_left() => Ok(signals::exit_status(Signal::PIPE.as_raw())),
        // Dropping the run ends the guest.
        signal = signals.next() => Ok(signals::exit_status(signal.as_raw())),
    };
    release_locks(&runtime, &mut signals).await;
    Ok(debugger.finish(status))
}

/// Waits until the locks of guests that have ended are released, but not for long.
pub(crate) async fn release_locks(runtime: &Runtime, signals: &mut Signals) {
    if signals.finish(runtime.wait_idle()).await.is_none() {
        output::note(
            "locks of the guest may not be released, as the store has not answered: they are free when their leases end; those without a lease stay held",
        );
    }
}

async fn load(settings: &Settings, runtime: &Runtime, options: &Options) -> Result<Guest, Failure> {
    let configured = settings.guest(&options.component)?;
    let component = configured.as_ref().map_or(&*options.component, ConfiguredGuest::component);
    let source = source(component, configured.as_ref(), options.sha256)?;
    options.rights.warn_of_replaced(configured.as_ref());
    let tenant =
        settings.tenant(runtime, component, configured.as_ref(), |given| policy(given, &options.rights, options.timeout)).await?;
    // The run starts it at once, and has an exit status for each way in which a start can fail.
    Ok(tenant.load(source.without_trial_start()).await?)
}

/// A guest's component with its pin.
///
/// # Errors
/// If there is no such file, which has another exit status than an invalid component, and for a pin beside that of the configuration.
pub(crate) fn source(
    component: &Path,
    configured: Option<&ConfiguredGuest>,
    pin: Option<ComponentDigest>,
) -> Result<ComponentSource, Failure> {
    if !Reference::is_meant_by(component)
        && let Err(why) = std::fs::File::open(component)
    {
        return Err(Failure::new(status::NOT_FOUND, format!("cannot read the component {}: {why}", component.display())));
    }
    match (configured.and_then(ConfiguredGuest::sha256), pin) {
        (Some(configured), Some(given)) if configured != given => {
            Err(Failure::usage(format!("the configuration pins this guest to {configured}: leave --sha256 out, or change that")))
        }
        (configured, given) => Ok(ComponentSource::from(component).pin(configured.or(given))),
    }
}

/// Runs the guest until it fails, at most `times` times.
async fn repeat(guest: &Guest, run: &GuestRun, times: NonZeroU32) -> Result<u8, Failure> {
    for turn in 1..=times.get() {
        let began = Instant::now();
        let status = guest.run(run.clone()).await?;
        if times.get() > 1 {
            output::note(&format!("run {turn} of {times} took {:.1} ms", began.elapsed().as_secs_f64() * 1000.0));
        }
        if !status.success() {
            return Ok(status.code());
        }
    }
    Ok(0)
}

/// The policy of the configuration, extended by the options.
pub(crate) fn policy(policy: GuestPolicy, rights: &Rights, timeout: Option<time::Deadline>) -> GuestPolicy {
    let limits = policy.get_call_limits();
    rights.extend(policy).call_limits(timeout.map_or(limits, |timeout| limits.deadline(timeout.0)))
}

/// Reads a number of runs.
fn times(given: &str) -> Result<NonZeroU32, String> {
    given.parse().map_err(|_| format!("give a whole number from 1 to {}", u32::MAX))
}

/// The text of an error without the end of the guest's standard error, for a user who sees all of that.
pub(crate) fn without_output(error: &GuestError) -> String {
    let mut text = error.to_string();
    text.truncate(text.find("; it printed: ").unwrap_or(text.len()));
    text
}

impl From<GuestError> for Failure {
    fn from(error: GuestError) -> Self {
        let status = match &error {
            GuestError::Trapped { .. } | GuestError::Memory { .. } | GuestError::Exception { .. } => status::TRAPPED,
            GuestError::Deadline { .. } | GuestError::ProcessorTime { .. } => status::DEADLINE,
            GuestError::Directory { .. } => status::NO_INPUT,
            GuestError::Quota { .. } | GuestError::NoRoom { .. } | GuestError::Overloaded { .. } => status::LIMIT,
            GuestError::Closed { .. } => status::UNAVAILABLE,
            _ => status::UNUSABLE,
        };
        if let GuestError::Deadline { guest, deadline, .. } = &error {
            let why = format!("the guest {guest:?} did not end within {deadline:?} (`deadline`, or --timeout)");
            return Self::new(status, why);
        }
        let (why, backtrace) = (without_output(&error), source_lines::add_to(error.backtrace().trim_end(), false));
        Self::new(status, if backtrace.is_empty() { why } else { format!("{why}\n{backtrace}") })
    }
}
