//! The `bellwether` program: locks and caches for the shell, and a runner for guests.

use std::process::ExitCode;

use tracing::Instrument as _;

use crate::args::{Cli, Command};
use crate::failure::Failure;

mod api;
mod args;
mod bench;
mod cache;
mod call;
mod check;
mod compile;
mod config;
mod debugging;
mod describe;
mod dev;
mod encryption;
mod entry;
mod failure;
#[cfg(test)]
mod fuzz_corpus;
mod held_locks;
mod held_warning;
mod http_cache;
mod http_client;
mod inspect;
mod install;
mod json_log;
mod listen;
mod lock;
mod log_queue;
mod metrics;
mod new;
mod openapi;
mod output;
mod owner;
mod prompt;
mod push;
mod registries;
mod rights;
mod run;
mod serve;
mod session;
mod settings;
mod signals;
mod stage_settings;
mod stage_times;
mod stages;
mod system;
mod take;
mod time;
mod tokens;
mod top;
mod traces;
mod tune;
mod value;
mod wit;
mod world;
mod world_source;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    if let Some(done) = lock::signal_relay::run_witness()
        .or_else(lock::guardian::run_guardian)
        .or_else(|| bellwether::runtime::compiler_process_with(world_source::try_out))
    {
        return done;
    }
    let cli = Cli::of_process();
    // Not for all commands, because the command of `lock` and the build of `dev` would inherit the limit.
    if cli.command.runs_guests() {
        system::raise_descriptor_limit();
    }
    bellwether::runtime::set_guest_priority(cli.settings.guest_priority.into());
    let needs = cli.command.log_needs();
    let _logging = output::init_logging(&cli.settings, needs);
    let status = match tokio::runtime::Builder::new_multi_thread().enable_all().build() {
        Ok(tokio) => {
            let span = if needs.runs_guests && !needs.is_server { traces::command_span() } else { tracing::Span::none() };
            let done = tokio.block_on(dispatch(cli).instrument(span.clone()));
            traces::record_exit(&span, done.as_ref().map_or_else(Failure::status, |status| *status));
            // A pending read of standard input would keep the program from ending.
            tokio.shutdown_background();
            done
        }
        Err(why) => Err(Failure::system("cannot start threads", &why)),
    };
    if !matches!(status, Ok(0)) {
        output::print_held_warning();
    }
    ExitCode::from(status.unwrap_or_else(|failure| {
        output::error(&failure);
        failure.status()
    }))
}

/// Performs a command and returns the program's exit status.
async fn dispatch(cli: Cli) -> Result<u8, Failure> {
    let settings = &cli.settings;
    match &cli.command {
        Command::Run(command) => run::run(settings, command).await,
        Command::Serve(command) => Box::pin(serve::serve(settings, command)).await,
        Command::Call(command) => call::call(settings, command).await,
        Command::Dev(_) => dev::dev().await,
        Command::Get(command) => entry::get(settings, command).await,
        Command::Set(command) => entry::set(settings, command).await,
        Command::Delete(command) => entry::delete(settings, command).await,
        Command::Ttl(command) => entry::ttl(settings, command).await,
        Command::Increment(command) => entry::increment(settings, command).await,
        Command::Touch(command) => entry::touch(settings, command).await,
        Command::Take(command) => take::take(settings, command).await,
        Command::Cache(command) => cache::cache(settings, command).await,
        Command::Lock(command) => lock::lock(settings, command).await,
        Command::Locks(command) => held_locks::locks(settings, command).await,
        Command::Top(command) => top::top(settings, command).await,
        Command::Acquire(command) => tokens::acquire(settings, command).await,
        Command::Extend(command) => tokens::extend(settings, command).await,
        Command::Release(command) => tokens::release(settings, command).await,
        Command::New(command) => new::new(command),
        Command::Bench(command) => bench::bench(settings, command).await,
        Command::Check(command) => check::check(settings, command).await,
        Command::Inspect(command) => inspect::inspect(settings, command).await,
        Command::Openapi(command) => describe::openapi(settings, command).await,
        Command::Push(command) => push::push(settings, command).await,
        Command::Compile(command) => compile::compile(settings, command).await,
        Command::Config(command) => config::config(settings, command).await,
        Command::Completions(command) => install::completions(command),
        Command::Man(command) => install::man_pages(command),
        Command::Wit(command) => wit::write(command),
    }
}
