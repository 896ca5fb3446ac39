//! Measures the figures in the documentation, each next to a raw reference in the same run.

#[cfg(feature = "components")]
mod bare_stage;
mod cache;
mod cached;
mod cost;
mod counted;
mod counts;
#[cfg(feature = "components")]
mod dictionary;
mod document;
mod herd;
#[cfg(feature = "components")]
mod http;
#[cfg(feature = "components")]
mod interpreters;
mod lock;
mod measure;
#[cfg(feature = "components")]
mod overload;
mod pinned;
#[cfg(feature = "components")]
mod plugins;
mod processes;
mod report;
mod route;
#[cfg(feature = "components")]
mod sdk;
#[cfg(feature = "components")]
mod sdk_tools;
#[cfg(feature = "components")]
mod stage;
#[cfg(feature = "components")]
mod start;
#[cfg(feature = "components")]
mod tenants;

use std::process::ExitCode;

use clap::{Parser, ValueEnum};
use tokio::runtime;

use self::report::Report;

#[cfg(feature = "program-allocator")]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Measures figures, and prints each with its raw reference.
#[derive(Debug, Parser)]
#[command(args_conflicts_with_subcommands = true)]
struct Args {
    /// What to measure. By default, everything.
    what: Vec<What>,
    /// The component `bench-stage`.
    #[cfg(feature = "components")]
    #[arg(long, value_name = "FILE")]
    stage: Option<std::path::PathBuf>,
    /// The program of `peers/extism`, for comparison with stages. Its program `tickets` has to be beside it.
    #[cfg(feature = "components")]
    #[arg(long, value_name = "FILE")]
    extism: Option<std::path::PathBuf>,
    /// The plugin of `peers/extism`.
    #[cfg(feature = "components")]
    #[arg(long, value_name = "FILE")]
    extism_plugin: Option<std::path::PathBuf>,
    /// The folder of the guests that use the SDKs for Python and TypeScript.
    #[cfg(feature = "components")]
    #[arg(long, value_name = "DIR")]
    sdk_guests: Option<std::path::PathBuf>,
    /// The component `bench-guest`. The other components that `cargo xtask bench` builds have to be beside it.
    #[cfg(feature = "components")]
    #[arg(long, value_name = "FILE")]
    guest: Option<std::path::PathBuf>,
    /// The component `bench-http`. `bench-http-0-3` and `test-http` have to be beside it.
    #[cfg(feature = "components")]
    #[arg(long, value_name = "FILE")]
    http: Option<std::path::PathBuf>,
    #[cfg(feature = "components")]
    #[command(flatten)]
    http_parts: http::Parts,
    /// The folder of the components in Python and TypeScript.
    #[cfg(feature = "components")]
    #[arg(long, value_name = "DIR")]
    languages: Option<std::path::PathBuf>,
    /// Print only the figures of this case, or of all cases with this prefix if it ends in `*`. Can be repeated.
    #[arg(long = "case", value_name = "NAME")]
    cases: Vec<String>,
    /// Print each figure as a line of JSON.
    #[arg(long)]
    json: bool,
    /// How often to repeat each measurement. The default is 7, and 30 expiries for herds.
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..))]
    rounds: Option<u16>,
    #[command(subcommand)]
    part: Option<Part>,
}

/// A part of a measurement that runs in a separate process of this program.
#[derive(Debug, clap::Subcommand)]
#[command(hide = true)]
enum Part {
    /// Acquires and releases a lock on command.
    #[command(hide = true)]
    Worker(lock::worker::Options),
    /// Writes as fast as possible.
    #[command(hide = true)]
    Writers(lock::writers::Options),
    /// Reads an entry, and computes it when necessary.
    #[command(hide = true)]
    Reader(herd::reader::Options),
    /// Delays the traffic to a server.
    #[command(hide = true)]
    Relay { url: String },
    /// Lists or rewrites all entries.
    #[command(hide = true)]
    Inventory(cache::inventory::Options),
    /// Increments a counter.
    #[command(hide = true)]
    Incrementer { url: String },
    /// Increments a counter in turn with INCR.
    #[command(hide = true)]
    DistantCounter { url: String },
    /// Answers HTTP requests without a guest.
    #[cfg(feature = "components")]
    #[command(hide = true)]
    NativeHttp(http::native::Options),
    /// Answers HTTP requests with the least host.
    #[cfg(feature = "components")]
    #[command(hide = true)]
    BareHost(http::bare_host::Options),
    /// Measures the memory of tenants or guests.
    #[cfg(feature = "components")]
    #[command(hide = true)]
    Memory(tenants::memory::Options),
    /// Loads the components of one language.
    #[cfg(feature = "components")]
    #[command(hide = true)]
    Interpreters(interpreters::Options),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum What {
    /// The cost of stages that are components.
    #[cfg(feature = "components")]
    Stage,
    /// The cost of caches compared with a plain GET.
    Cache,
    /// How often an expired value is computed when many readers need it, and how long they wait.
    Herd,
    /// The cost of calls from a guest.
    #[cfg(feature = "components")]
    Guest,
    /// What tenants cost the host, and each other.
    #[cfg(feature = "components")]
    Tenants,
    /// What a tenant gets done with more calls than it can serve.
    #[cfg(feature = "components")]
    Overload,
    /// The cost of HTTP handlers that are guests.
    #[cfg(feature = "components")]
    Http,
    /// The cost of loading components that contain an interpreter.
    #[cfg(feature = "components")]
    Load,
    /// The cost of the SDKs for Python and TypeScript.
    #[cfg(feature = "components")]
    Sdk,
    /// The README's plugin compared with the same for Extism.
    #[cfg(feature = "components")]
    Extism,
    /// The cost of locks compared with SET NX and BLPOP, and with other libraries.
    Lock,
}

fn main() -> anyhow::Result<ExitCode> {
    #[cfg(feature = "components")]
    if let Some(done) = bellwether::runtime::compiler_process() {
        return Ok(done);
    }
    run(Args::parse()).map(|()| ExitCode::SUCCESS)
}

fn run(args: Args) -> anyhow::Result<()> {
    match args.part {
        Some(Part::Worker(options)) => single_threaded()?.block_on(lock::worker::run(options)),
        Some(Part::Writers(options)) => single_threaded()?.block_on(lock::writers::run(options)),
        Some(Part::Relay { url }) => route::relay(&url),
        Some(Part::Incrementer { url }) => runtime::Runtime::new()?.block_on(cache::update::increment_on_command(&url)),
        Some(Part::DistantCounter { url }) => runtime::Runtime::new()?.block_on(cache::distant::count_on_command(&url)),
        Some(Part::Inventory(options)) => runtime::Runtime::new()?.block_on(cache::inventory::run_part(options)),
        Some(Part::Reader(options)) => single_threaded()?.block_on(herd::reader::run(options)),
        #[cfg(feature = "components")]
        Some(Part::NativeHttp(options)) => runtime::Runtime::new()?.block_on(http::native::run(options)),
        #[cfg(feature = "components")]
        Some(Part::BareHost(options)) => runtime::Runtime::new()?.block_on(http::bare_host::run(options)),
        #[cfg(feature = "components")]
        Some(Part::Memory(options)) => tenants::memory::run_part(&options),
        #[cfg(feature = "components")]
        Some(Part::Interpreters(options)) => runtime::Runtime::new()?.block_on(interpreters::run_part(options)),
        None => runtime::Runtime::new()?.block_on(measure(args)),
    }
}

/// Returns a single-threaded runtime.
fn single_threaded() -> std::io::Result<runtime::Runtime> {
    runtime::Builder::new_current_thread().enable_all().build()
}

async fn measure(args: Args) -> anyhow::Result<()> {
    let wanted = |what| args.what.is_empty() || args.what.contains(&what);
    let mut report = Report::new(args.cases.clone(), args.json);
    let server = bellwether_tests::Server::start()?;
    let rounds = args.rounds.map_or(7, usize::from);
    #[cfg(feature = "components")]
    if wanted(What::Stage) {
        let stage = component(args.stage.as_deref())?;
        let (extism, report) = (args.extism.as_deref(), &mut report);
        // On a thread without a runtime, calls of any size run on that thread.
        std::thread::scope(|scope| scope.spawn(|| stage::run(stage, extism, rounds, report)).join())
            .map_err(|_| anyhow::anyhow!("the measurement of stages panicked"))??;
    }
    if wanted(What::Cache) {
        cache::run(&server.url(), rounds, &mut report).await?;
        #[cfg(feature = "components")]
        cache::distant::through_serializer(component(args.stage.as_deref())?, rounds, &mut report).await?;
        #[cfg(feature = "components")]
        cache::components::stage(&server.url(), component(args.stage.as_deref())?, rounds, &mut report).await?;
    }
    #[cfg(feature = "components")]
    if wanted(What::Guest) {
        let guest = component(args.guest.as_deref())?;
        cache::components::guest(&server.url(), guest, rounds, &mut report).await?;
        start::run(&guest.with_file_name("test_hostile.wasm"), rounds, &mut report).await?;
        plugins::empty_call::run(rounds, &mut report).await?;
        plugins::readme::run(&server.url(), &guest.with_file_name("example_tickets.wasm"), rounds, &mut report).await?;
        plugins::lock_read::run(&server.url(), &guest.with_file_name("bench_plugin.wasm"), rounds, &mut report).await?;
    }
    #[cfg(feature = "components")]
    if wanted(What::Tenants) {
        let guest = component(args.guest.as_deref())?;
        let components = tenants::Components {
            hostile: guest.with_file_name("test_hostile.wasm"),
            plugin: guest.with_file_name("example_loyalty.wasm"),
            serializer: guest.with_file_name("example_msgpack.wasm"),
        };
        tenants::run(&server.url(), &components, rounds, &mut report).await?;
    }
    #[cfg(feature = "components")]
    if wanted(What::Overload) {
        overload::run(&component(args.guest.as_deref())?.with_file_name("test_any_kind.wasm"), &mut report).await?;
    }
    #[cfg(feature = "components")]
    if wanted(What::Http) {
        http::run(&server.url(), component(args.http.as_deref())?, &args.http_parts, rounds, &mut report).await?;
    }
    #[cfg(feature = "components")]
    if wanted(What::Load) {
        let folder = anyhow::Context::context(args.languages.as_deref(), "the components are missing: give --languages")?;
        interpreters::run(folder, rounds, &mut report).await?;
    }
    #[cfg(feature = "components")]
    if wanted(What::Sdk) {
        let (Some(bellwether), Some(guests)) = (&args.http_parts.bellwether, &args.sdk_guests) else {
            anyhow::bail!("the program or the guests are missing: give --bellwether and --sdk-guests");
        };
        let serializer = &plugins::readme::serializer(component(args.guest.as_deref())?);
        sdk::Bench { url: &server.url(), bellwether, guests, serializer, rounds }.run(&mut report).await?;
    }
    #[cfg(feature = "components")]
    if wanted(What::Extism) {
        let (Some(program), Some(theirs)) = (&args.extism, &args.extism_plugin) else {
            anyhow::bail!("Extism is missing: give --extism and --extism-plugin");
        };
        let ours = component(args.guest.as_deref())?.with_file_name("example_tickets.wasm");
        plugins::extism::run(&ours, &program.with_file_name("tickets"), theirs, rounds, &mut report).await?;
    }
    if wanted(What::Herd) {
        herd::run(&server, args.rounds.map_or(30, usize::from), &mut report).await?;
    }
    if wanted(What::Lock) {
        let (server, report) = (&server, &mut report);
        std::thread::scope(|scope| scope.spawn(|| single_threaded()?.block_on(lock::run_alone(server, rounds, report))).join())
            .map_err(|_| anyhow::anyhow!("the measurement of locks panicked"))??;
        lock::run(server, rounds, report).await?;
    }
    report.finish()
}

#[cfg(feature = "components")]
fn component(given: Option<&std::path::Path>) -> anyhow::Result<&std::path::Path> {
    anyhow::Context::context(given, "the components are missing: give --stage and --guest")
}
