//! The command line as a whole.

use clap::builder::Resettable;
use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};

use crate::output::LogNeeds;
use crate::settings::{Settings, VARIABLES};
use crate::{
    bench, cache, call, check, compile, config, describe, dev, entry, held_locks, inspect, install, lock, new, push, run, serve,
    take, tokens, top, wit,
};

/// Distributed locks and caches for the shell, and a runner for WebAssembly guests that use them.
///
/// Guests are components that import the interfaces `lock` and `cache`. The shell commands use the same names and stages: `get` prints
/// what a guest stored, and `lock` waits for a lock that a guest holds.
#[derive(Debug, Parser)]
#[command(name = "bellwether", version = env!("VERSION_AND_COMMIT"))]
#[command(arg_required_else_help = true, propagate_version = true, after_help = EXAMPLES, after_long_help = LONG)]
pub(crate) struct Cli {
    #[command(flatten)]
    pub(crate) settings: Settings,
    #[command(subcommand)]
    pub(crate) command: Command,
}

impl Cli {
    /// Parses the arguments of this process, and ends it if they are invalid. Empty environment variables count as unset.
    pub(crate) fn of_process() -> Self {
        let mut command = Self::command();
        for (argument, variable) in VARIABLES {
            if std::env::var_os(variable).is_some_and(|value| value.is_empty()) {
                command = command.mut_arg(argument, |argument| argument.env(Resettable::Reset));
            }
        }
        let cli = Self::from_arg_matches(&command.clone().get_matches());
        cli.unwrap_or_else(|why| why.format(&mut command).exit())
    }
}

/// The commands.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    Run(run::Options),
    Serve(Box<serve::Options>),
    Call(call::Options),
    Get(entry::Get),
    Set(entry::Set),
    Delete(entry::Delete),
    Ttl(entry::Ttl),
    Increment(entry::Increment),
    Touch(entry::Touch),
    Take(take::Options),
    Cache(cache::Options),
    Lock(lock::Options),
    Locks(held_locks::Options),
    Top(top::Options),
    Acquire(tokens::Acquire),
    Extend(tokens::Extend),
    Release(tokens::Release),
    Inspect(inspect::Options),
    Openapi(describe::Options),
    Check(check::Options),
    Bench(bench::Options),
    New(new::Options),
    Dev(dev::Options),
    Compile(compile::Options),
    Push(push::Options),
    Config(config::Options),
    Completions(install::Completions),
    Man(install::ManPages),
    Wit(wit::Options),
}

impl Command {
    /// Whether it runs guests for their own sake. Only such commands have traces.
    pub(crate) fn runs_guests(&self) -> bool {
        matches!(self, Self::Run(_) | Self::Call(_) | Self::Serve(_))
    }

    pub(crate) fn log_needs(&self) -> LogNeeds {
        LogNeeds {
            filter: match self {
                Self::Lock(_) | Self::Acquire(_) | Self::Extend(_) | Self::Release(_) => ONE_LOCK,
                Self::Locks(_) => "warn,bellwether::lock::inspect=off",
                Self::Serve(_) => "warn,bellwether::runtime::key_report=info",
                _ => "warn",
            },
            owns_screen: matches!(self, Self::Top(_)),
            is_server: matches!(self, Self::Serve(_)),
            runs_guests: self.runs_guests(),
        }
    }
}

/// The log filter of commands for one lock. They report the state of their lock themselves, so the library's warnings about it are off.
const ONE_LOCK: &str = "warn,bellwether::lock::lease=off,bellwether::lock::background=off,bellwether::lock::wait_queue=off,\
    bellwether::lock::long_wait=off,bellwether::store::redis::server=off";

/// The examples, followed by the rest of a help text.
macro_rules! examples_and {
    ($rest:literal) => {
        concat!(
            "\
Examples:
  bellwether call tickets.wasm 'sell(\"Hamlet\")'
  bellwether run app.wasm -- report.json
  bellwether serve app.wasm --listen 127.0.0.1:8080
  export BELLWETHER_STORE=redis://127.0.0.1:6379
  bellwether set prices apple '{\"eur\": 1.20}' --expire 10m
  bellwether get prices apple
  bellwether cache stats prices
  bellwether lock nightly --wait 10s -- ./backup.sh
  bellwether locks

",
            $rest
        )
    };
}

const EXAMPLES: &str =
    examples_and!("See `bellwether COMMAND --help` for each command, and `bellwether --help` for stores and exit statuses.");

const LONG: &str = examples_and!(
    "\
Stores:
  memory:                                      within this process; the default of `run`
  redis://[USER:PASSWORD@]HOST[:PORT][/DB]     a Redis server
  unix:///PATH[?db=DB]                         a Redis server on a Unix socket
  redis+sentinel://HOST[:PORT],HOST…/SERVICE   the primary of this service, found by Sentinels
  redis+cluster://HOST[:PORT],HOST…            a Redis Cluster; any of its nodes will do
  rediss://, rediss+sentinel://, rediss+cluster://
                                               the same over TLS
  valkey://, valkeys://, valkey+cluster:// …   the same as redis://, rediss://, redis+cluster:// …

Exit statuses:
  0    success; `run` and `lock` end with the status of the guest or command,
       which is 128 + N if signal N ended it
  1    no such entry; nobody holds the lock to break; the answer was no;
       the plugin returned `err`; `set --if-absent` found an entry
  2    invalid command line, name or value
  65   stored bytes cannot be decoded, or a rewrite has left entries
  66   a file cannot be read
  69   the store or a registry cannot be reached, did not answer, or refused;
       too few replicas confirmed a lock;
       for `lock` also if the command succeeded and only the release failed
  70   a stage failed
  71   the operating system refused a request
  73   a value or key exceeds its limit, a quota is spent, or the store is full
  75   the lock was still held by another when the wait was over, or changed
       hands before it could be broken; `take` was refused
  77   the configuration forbids it
  78   invalid configuration
  79   the lock was lost while the command ran
  124  the guest reached its deadline, or its own limit of processor time
  126  the component or command cannot be run
  127  the component or command was not found
  134  the guest trapped"
);
