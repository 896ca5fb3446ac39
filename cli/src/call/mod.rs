//! `bellwether call`: calls the exports of a plugin, in the place of its platform.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use bellwether::config::ConfiguredGuest;
use bellwether::printable::shell_word;
use bellwether::runtime::{
    AnyWorld, Capture, ComponentDigest, ComponentInfo, ComponentKind, ComponentSource, FetchedComponent, GuestRun, Output, Plugin,
};
use bellwether::{Runtime, Tenant};
use clap::Args;
use futures_util::future::join_all;
use serde_json::json;
use wasmtime::component::Val;

use self::body::BodyCall;
use self::invocation::Invocation;
use self::platform::Answer;
use crate::debugging::{self, Debugger};
use crate::failure::{Failure, status};
use crate::rights::Rights;
use crate::settings::Settings;
use crate::signals::{self, Signals};
use crate::stages::Stages;
use crate::world::{Function, World};
use crate::world_source::WorldOptions;
use crate::{output, run, time, world_source};

mod body;
mod invocation;
mod platform;
mod reader;
mod values;

/// Calls a function of a plugin, and prints the result.
///
/// Values are written in WAVE, as for `wasmtime run --invoke`: `"text"`, `7`, `[1, 2]`, `{total: 5}`, `some(1)`, `none`. A `list<u8>` can also
/// be `"text"` or `file("PATH")`. Without a call, the plugin's functions are listed. What the plugin prints goes to stderr.
///
/// The plugin has the store, the stages and the rights that `run` would give it. Each call has a new instance, unless the configuration allows
/// reuse.
///
/// The exit status is 1 if a result is `err`, and 134 if the plugin traps.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Options {
    /// The plugin: a .wasm file, a reference (`oci://REGISTRY/NAME:TAG`), or the name of a guest in the configuration.
    component: PathBuf,

    /// A function with its arguments. Several calls are made one after the other.
    #[arg(value_name = "CALL")]
    calls: Vec<String>,

    /// The arguments as the JSON body of a request to `serve`, or `@FILE`, or `@-` for stdin. CALL is then only the function's name, and
    /// the result is printed as `serve` would answer.
    #[arg(long, value_name = "JSON", conflicts_with = "parallel")]
    body: Option<String>,

    /// Lets N callers make the calls at the same time. Each result is printed when it comes, with its caller and the time since the start.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1000))]
    parallel: Option<u32>,

    /// What a function that the plugin imports from its platform returns. Can be repeated. A function without a result needs no answer.
    #[arg(long = "import", value_name = "FUNCTION=VALUE")]
    answers: Vec<Answer>,

    /// Prints JSON.
    #[arg(long)]
    json: bool,

    /// Ends a call that takes longer than this. By default the guest's `deadline` in the configuration, or else 30s. `none` removes the limit.
    #[arg(long, value_name = "TIME", value_parser = time::parse_deadline, allow_hyphen_values = true)]
    timeout: Option<time::Deadline>,

    /// Writes a profile of the guest's functions, for the Firefox Profiler.
    #[arg(long, value_name = "FILE")]
    profile: Option<PathBuf>,

    /// Refuses the component unless it has this digest, as `sha256sum` prints it.
    #[arg(long, value_name = "DIGEST")]
    sha256: Option<ComponentDigest>,

    #[command(flatten)]
    rights: Rights,

    #[command(flatten)]
    stages: Stages,
}

const EXAMPLES: &str = "\
Examples:
  bellwether call tickets.wasm                                    lists its functions
  bellwether call tickets.wasm 'sell(\"Hamlet\")'
  bellwether call tickets.wasm 'sell(\"Hamlet\")' --parallel 8      callers take turns at its lock
  bellwether call tickets.wasm sell --body @request.json          repeats a request to `serve`
  bellwether call rule.wasm 'pricing.discount({total: 900})' --import stock=3 --json";

/// Performs [`Options`].
pub(crate) async fn call(settings: &Settings, options: &Options) -> Result<u8, Failure> {
    let mut signals = Signals::listen()?;
    let runtime = tokio::select! {
        runtime = settings.runtime(&options.stages) => runtime?,
        signal = signals.next() => return Ok(signals::exit_status(signal.as_raw())),
    };
    let wanted = debugging::Options::for_guest(settings, &options.component, true, options.profile.as_deref())?;
    let debugger = Debugger::start(&runtime, wanted)?;
    let status = tokio::select! {
        status = load_and_call(settings, &runtime, options) => status,
        // Dropping the calls ends them.
        signal = signals.next() => Ok(signals::exit_status(signal.as_raw())),
    };
    run::release_locks(&runtime, &mut signals).await;
    Ok(debugger.finish(status))
}

async fn load_and_call(settings: &Settings, runtime: &Runtime, options: &Options) -> Result<u8, Failure> {
    let configured = settings.guest(&options.component)?;
    let file = configured.as_ref().map_or(&*options.component, ConfiguredGuest::component);
    let source = run::source(file, configured.as_ref(), options.sha256)?;
    options.rights.warn_of_replaced(configured.as_ref());
    let tenant = settings
        .tenant(runtime, file, configured.as_ref(), |policy| run::policy(policy, &options.rights, options.timeout))
        .await?;
    let component = tenant.fetch(source).await?;
    let unusable = |why: &str| Failure::new(status::UNUSABLE, format!("{}: it {why}", file.display()));
    let info = ComponentInfo::read(component.clone())?;
    match info.kind() {
        ComponentKind::Guest { .. } => return Err(unusable("is a program: use `bellwether run`")),
        ComponentKind::HttpHandler { .. } => return Err(unusable("handles HTTP requests: use `bellwether serve`")),
        _ => settings.refusal(&info).map_or(Ok(()), |why| Err(unusable(&why)))?,
    }
    let world = world_source::of_component(&component, &runtime.reading_trial()).map_err(|why| unusable(&why))?;
    let mut with_body = None;
    if let Some(body) = &options.body {
        let of_platform = WorldOptions::default().or_of(configured.as_ref())?;
        with_body = Some(BodyCall::new(of_platform.as_ref().unwrap_or(&world), &options.calls, body).await?);
    } else if options.calls.is_empty() {
        return list(&world, options.json).map(|()| 0);
    }
    // A wrong name is reported before the compiler runs, which can take many seconds.
    let invocations = options.calls.iter().filter(|_| with_body.is_none());
    let invocations = invocations.map(|text| Invocation::parse(&world, text)).collect::<Result<Vec<_>, _>>()?;
    let plugin = load(runtime, &tenant, component, &world, &options.answers).await?;
    let env = options.rights.env()?;
    let with_mark = |mark: &str| {
        let stderr = || Output::Capture(Capture::stderr_lines(mark));
        plugin.with_settings(GuestRun { env: env.clone(), ..GuestRun::default() }.stdout(stderr()).stderr(stderr()))
    };
    if let Some(call) = with_body {
        return call.make(&with_mark("")).await;
    }
    // No call is made unless all arguments are right.
    let (plugin, mut calls) = (with_mark(""), Vec::new());
    for invocation in &invocations {
        let function = invocation.function;
        let types = plugin.parameter_types(function.interface_name().as_deref(), &function.wit.name).unwrap_or_default();
        calls.push((function, invocation.arguments(&types)?));
    }
    let Some(callers) = options.parallel else { return make_calls(&plugin, &calls, |result| print(result, options.json)).await };
    let began = Instant::now();
    let ends = join_all((1..=callers).map(async |caller| {
        let print = |result: Option<&Val>| print_turn(caller, began.elapsed(), result, options.json);
        make_calls(&with_mark(&format!("[caller {caller}] ")), &calls, print).await.unwrap_or_else(|failure| {
            output::note(&format!("caller {caller}: {failure}"));
            failure.status()
        })
    }));
    Ok(ends.await.into_iter().max().unwrap_or(0))
}

/// Compiles a plugin whose own world is `world`, and links it to a platform that gives these answers. Nothing is started.
///
/// # Errors
/// If the runtime refuses the component, and for an answer that fits several functions.
pub(crate) async fn load(
    runtime: &Runtime,
    tenant: &Tenant,
    component: FetchedComponent,
    world: &World,
    answers: &[Answer],
) -> Result<Plugin<AnyWorld>, Failure> {
    let imports = platform::imports(runtime, &ComponentInfo::read(component.clone())?, world, answers)?;
    Ok(tenant.load_plugin_with(&imports, ComponentSource::from(component).without_trial_start()).await?)
}

/// Makes the calls one after the other, until one traps. Returns the exit status.
async fn make_calls(
    plugin: &Plugin<AnyWorld>,
    calls: &[(Function<'_>, Vec<Val>)],
    print: impl Fn(Option<&Val>) -> Result<(), Failure>,
) -> Result<u8, Failure> {
    let mut status = 0;
    for (function, arguments) in calls {
        let result = plugin.call_values(function.interface_name().as_deref(), &function.wit.name, arguments.clone()).await;
        let result = result.map_err(body::failure)?;
        print(result.as_ref())?;
        if matches!(result, Some(Val::Result(Err(_)))) {
            status = status::ABSENT;
        }
    }
    Ok(status)
}

fn print(result: Option<&Val>, json: bool) -> Result<(), Failure> {
    if json { output::json(&values::to_json(result)) } else { output::line(&values::to_wave(result)) }
}

fn print_turn(caller: u32, after: Duration, result: Option<&Val>, json: bool) -> Result<(), Failure> {
    let milliseconds = after.as_secs_f64() * 1e3;
    if json {
        return output::json_text(
            json!({ "caller": caller, "milliseconds": milliseconds, "result": values::to_json(result) }).to_string(),
        );
    }
    output::line(&format!("caller {caller:<4} {milliseconds:>8.1} ms  {}", values::to_wave(result)))
}

fn list(world: &World, json: bool) -> Result<(), Failure> {
    let functions = world.callable();
    if json {
        let rows = functions.iter().map(|it| json!({ "name": it.name(), "signature": it.signature(), "example": it.example() }));
        return output::json(&rows.collect());
    }
    for function in &functions {
        output::line(&function.description().join("\n"))?;
    }
    output::note(&match functions.first() {
        Some(first) => format!("add a call to the command, such as {}", shell_word(&first.example())),
        None => "the plugin exports no function whose values can be written as text".to_owned(),
    });
    Ok(())
}
