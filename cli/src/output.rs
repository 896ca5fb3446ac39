//! Printing: results to stdout, everything else to stderr, colours only on a terminal.
//!
//! A thread of its own writes to stderr. If nobody reads that, as when a log collector hangs, locks are still renewed and released.

use std::fmt;
use std::io::{self, IsTerminal, Write};
use std::sync::{LazyLock, OnceLock};

use bellwether::printable;
use clap::ValueEnum;
use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};
use rustix::fs::fstat;
use tracing::Level;
use tracing::field::Field;
use tracing_appender::non_blocking::WorkerGuard;
use tracing_subscriber::field::MakeExt as _;
use tracing_subscriber::fmt::format::{JsonFields, Writer, debug_fn};
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;
use tracing_subscriber::{EnvFilter, Layer as _};

use crate::failure::{Failure, status};
use crate::held_warning::{self, LogWriter};
use crate::json_log::{self, JsonLines};
use crate::log_queue::LogQueue;
use crate::settings::Settings;
use crate::traces::Traces;

/// A longer cell of a table does not widen its column.
const MAX_COLUMN: usize = 100;

/// The most characters of a message or a field in the log.
const MAX_FIELD: usize = 16_000;

/// Prints bytes to stdout unchanged, after the notes that came before them.
///
/// # Errors
/// If stdout cannot be written to. A reader that has closed the pipe (`| head`) is no error.
pub(crate) fn bytes(bytes: &[u8]) -> Result<(), Failure> {
    wait_for_notes();
    let mut stdout = io::stdout().lock();
    match stdout.write_all(bytes).and_then(|()| stdout.flush()) {
        Err(why) if why.kind() != io::ErrorKind::BrokenPipe => Err(Failure::system("cannot write to standard output", &why)),
        _ => Ok(()),
    }
}

/// Keeps the order of stderr and stdout if they are one terminal, pipe or file. A separate stderr that nobody reads delays nothing.
pub(crate) fn wait_for_notes() {
    static IS_SHARED: LazyLock<bool> = LazyLock::new(|| {
        let [stdout, stderr] = [fstat(io::stdout()), fstat(io::stderr())].map(|file| file.map(|file| (file.st_dev, file.st_ino)));
        stdout == stderr
    });
    if let Some(stderr) = STDERR.get().filter(|_| *IS_SHARED) {
        stderr.wait_until_written();
    }
}

/// Prints a line to stdout, or several. Hidden characters are escaped.
///
/// # Errors
/// As [`bytes`].
pub(crate) fn line(text: &str) -> Result<(), Failure> {
    bytes(format!("{}\n", printable::lines(text)).as_bytes())
}

/// Prints rows to stdout as a table, each on one line.
///
/// # Errors
/// As [`bytes`].
pub(crate) fn table<const COLUMNS: usize>(rows: &[[String; COLUMNS]]) -> Result<(), Failure> {
    let rows: Vec<_> = rows.iter().map(|row| row.each_ref().map(|text| printable::name(text))).collect();
    let mut widths = [0; COLUMNS];
    for row in &rows {
        for (width, cell) in widths.iter_mut().zip(row) {
            *width = Some(cell.chars().count()).filter(|own| *own <= MAX_COLUMN).unwrap_or(0).max(*width);
        }
    }
    let mut text = String::new();
    for row in &rows {
        let line: Vec<_> = row.iter().zip(widths).map(|(cell, width)| format!("{cell:width$}")).collect();
        text.push_str(line.join("  ").trim_end());
        text.push('\n');
    }
    bytes(text.as_bytes())
}

/// Prints JSON to stdout: on one line, or indented on a terminal.
///
/// # Errors
/// As [`bytes`].
pub(crate) fn json(value: &serde_json::Value) -> Result<(), Failure> {
    json_text(if io::stdout().is_terminal() { format!("{value:#}") } else { value.to_string() })
}

/// Prints JSON that is written already.
///
/// # Errors
/// As [`bytes`].
pub(crate) fn json_text(json: String) -> Result<(), Failure> {
    bytes(printable::json(json + "\n").as_bytes())
}

/// The exit status for an answer of yes or no. With `--json`, this also prints the answer as the only field of an object.
///
/// # Errors
/// As [`bytes`].
pub(crate) fn yes_or_no(as_json: bool, field: &str, is_yes: bool) -> Result<u8, Failure> {
    if as_json {
        json(&serde_json::json!({ field: is_yes }))?;
    }
    Ok(if is_yes { 0 } else { status::ABSENT })
}

/// Prints why the program fails.
pub(crate) fn error(failure: &Failure) {
    print_note(Level::ERROR, &failure.to_string());
}

/// Prints a note to stderr.
pub(crate) fn note(text: &str) {
    print_note(Level::INFO, text);
}

/// Prints a note about something that the user has to correct.
pub(crate) fn warn(text: &str) {
    print_note(Level::WARN, text);
}

/// Prints a question, so that the answer is typed on the same line.
pub(crate) fn ask(question: &str) {
    print(&printable::lines(question));
}

/// A bar on stderr, if that is a terminal. It disappears when it is dropped.
pub(crate) fn progress_bar(doing: &'static str, steps: usize) -> ProgressBar {
    let style = ProgressStyle::with_template("{msg:20} {bar:40} {pos}/{len}").unwrap_or_else(|_| ProgressStyle::default_bar());
    let bar = ProgressBar::new(steps as u64).with_style(style).with_message(doing).with_finish(ProgressFinish::AndClear);
    bar.tick();
    bar
}

/// Whether stderr is a terminal.
pub(crate) fn is_terminal() -> bool {
    io::stderr().is_terminal()
}

/// The thread that writes to stderr.
static STDERR: OnceLock<LogQueue> = OnceLock::new();

static FORMAT: OnceLock<LogFormat> = OnceLock::new();

/// The values of `--log-format`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, ValueEnum)]
pub(crate) enum LogFormat {
    /// Lines for people.
    #[default]
    Text,
    /// An object on each line, with the id of its trace.
    Json,
}

/// Dropping this sends the last spans, and then writes the last lines. It waits for each only for a moment.
pub(crate) struct Logging {
    _traces: Option<Traces>,
    _guest_lines: Option<WorkerGuard>,
    _written: WorkerGuard,
}

/// What a command needs of the log.
#[derive(Clone, Copy)]
pub(crate) struct LogNeeds {
    /// The filter without `-v`.
    pub(crate) filter: &'static str,
    pub(crate) owns_screen: bool,
    pub(crate) is_server: bool,
    pub(crate) runs_guests: bool,
}

/// Logs events to stderr: warnings, and more with each `-v`. `BELLWETHER_LOG` sets the filter itself.
pub(crate) fn init_logging(settings: &Settings, needs: LogNeeds) -> Logging {
    let verbose = settings.verbose;
    FORMAT.get_or_init(|| settings.log_format);
    let (stderr, written) = LogQueue::start("bellwether-stderr", io::stderr());
    let stderr = STDERR.get_or_init(|| stderr);
    let default = match verbose {
        0 => needs.filter,
        1 => "warn,bellwether=info",
        2 => "info,bellwether=debug",
        _ => "debug,bellwether=trace",
    };
    let chosen = std::env::var("BELLWETHER_LOG").ok().filter(|chosen| !chosen.is_empty());
    // The lines would be written across the screen of `top`.
    let chosen = if needs.owns_screen && is_terminal() { Some("off".to_owned()) } else { chosen };
    let filter = || chosen.as_ref().and_then(|chosen| EnvFilter::try_new(chosen).ok()).unwrap_or_else(|| EnvFilter::new(default));
    let holds_warning = verbose == 0 && chosen.is_none() && !is_terminal() && !needs.is_server;
    let log = || {
        let log = tracing_subscriber::fmt::layer().with_writer(LogWriter { stderr: stderr.clone(), holds_warning });
        if is_json() {
            log.with_ansi(false).fmt_fields(JsonFields::new()).event_format(JsonLines).boxed()
        } else {
            log.with_ansi(colours()).fmt_fields(debug_fn(write_field).delimited(" ")).with_target(verbose > 1).boxed()
        }
    };
    let only_log = || tracing_subscriber::registry().with(log()).with(filter());
    // OpenTelemetry reports wrong variables as events.
    let start_traces = || tracing::subscriber::with_default(only_log(), || Traces::start(is_json()));
    let traces = needs.runs_guests.then(start_traces).flatten();
    match &traces {
        None => only_log().init(),
        Some(traces) => traces.install(log(), filter()),
    }
    let guest_lines = (is_json() && needs.is_server).then(json_log::start_guest_lines);
    Logging { _traces: traces, _guest_lines: guest_lines, _written: written }
}

/// An event is one line, whatever the texts in it are.
fn write_field(line: &mut Writer<'_>, field: &Field, value: &dyn fmt::Debug) -> fmt::Result {
    let value = printable::short_line(&format!("{value:?}"), MAX_FIELD);
    match field.name() {
        "message" => line.write_str(&value),
        // The records of the crate `log` bring their origin as fields.
        name if name.starts_with("log.") => Ok(()),
        name => write!(line, "{}={value}", name.trim_start_matches("r#")),
    }
}

/// Prints the warning that the log has held back, if there is one.
pub(crate) fn print_held_warning() {
    print(&held_warning::text());
}

/// Whether the log has a JSON object on each line.
pub(crate) fn is_json() -> bool {
    FORMAT.get() == Some(&LogFormat::Json)
}

fn print_note(level: Level, text: &str) {
    if is_json() {
        return print(&json_log::note(level, text));
    }
    let style = if level == Level::ERROR { "\x1b[1;31m" } else { "\x1b[1m" };
    let (style, plain) = if colours() { (style, "\x1b[0m") } else { ("", "") };
    print(&format!("{style}bellwether:{plain} {}\n", printable::lines(text)));
}

/// Writes to stderr. If that is closed, there is no other place to report it.
fn print(text: &str) {
    let _ = match STDERR.get() {
        Some(stderr) => stderr.clone().write_all(text.as_bytes()),
        None => io::stderr().lock().write_all(text.as_bytes()),
    };
}

fn colours() -> bool {
    is_terminal() && std::env::var_os("NO_COLOR").is_none_or(|set| set.is_empty())
}
