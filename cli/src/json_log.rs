//! The log as JSON: one flat object on each line, with the ids of its trace.

use std::fmt;
use std::io;
use std::sync::OnceLock;

use bellwether::printable;
use bellwether::runtime::OutputLine;
use serde_json::{Map, Value};
use tracing::span::Id;
use tracing::{Event, Level, Subscriber};
use tracing_appender::non_blocking::WorkerGuard;
use tracing_subscriber::fmt::format::{JsonFields, Writer};
use tracing_subscriber::fmt::time::{FormatTime as _, SystemTime};
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields as _, FormattedFields};
use tracing_subscriber::registry::{LookupSpan, Registry};

use crate::log_queue::LogQueue;
use crate::traces;

type Fields = Map<String, Value>;

/// Apart from the program's own lines, so that a guest cannot crowd those out.
static GUEST_LINES: OnceLock<LogQueue> = OnceLock::new();

/// Formats events. The fields of the spans around an event are among its own.
pub(crate) struct JsonLines;

impl<S: Subscriber + for<'a> LookupSpan<'a>> FormatEvent<S, JsonFields> for JsonLines {
    fn format_event(&self, context: &FmtContext<'_, S, JsonFields>, mut writer: Writer<'_>, event: &Event<'_>) -> fmt::Result {
        let mut fields = Fields::new();
        let mut add = |object: &str| fields.extend(serde_json::from_str::<Fields>(object).unwrap_or_default());
        for span in context.event_scope().into_iter().flat_map(tracing_subscriber::registry::Scope::from_root) {
            span.extensions().get::<FormattedFields<JsonFields>>().inspect(|of_span| add(of_span));
        }
        let mut own = String::new();
        context.format_fields(Writer::new(&mut own), event)?;
        add(&own);
        // These only instruct the exporter of spans.
        fields.retain(|name, _| !name.starts_with("otel."));
        fields.insert("target".to_owned(), event.metadata().target().into());
        writer.write_str(&line(*event.metadata().level(), in_trace(fields, event.parent())))
    }
}

/// The line of a note of the program.
pub(crate) fn note(level: Level, text: &str) -> String {
    line(level, in_trace(fields([("message", text.into())]), None))
}

/// Starts the thread for [`print_guest_line`]. Dropping the result writes what is left.
pub(crate) fn start_guest_lines() -> WorkerGuard {
    let (lines, written) = LogQueue::start("bellwether-guests", io::stderr());
    GUEST_LINES.get_or_init(|| lines);
    written
}

/// Logs what a guest has printed. That is only ever the text of a message, so a guest cannot forge fields.
pub(crate) fn print_guest_line(printed: &OutputLine<'_>) {
    let fields = fields([
        ("message", printed.text.into()),
        ("tenant", printed.tenant.into()),
        ("stream", if printed.is_stderr { "stderr" } else { "stdout" }.into()),
    ]);
    if let Some(lines) = GUEST_LINES.get() {
        lines.push(line(Level::INFO, in_trace(fields, None)).as_bytes());
    }
}

/// The fields for [`line`].
pub(crate) fn fields<const N: usize>(fields: [(&str, Value); N]) -> Fields {
    fields.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
}

/// A line with these fields, the time and the level.
pub(crate) fn line(level: Level, mut fields: Fields) -> String {
    let mut now = String::new();
    // A string takes any text.
    let _ = SystemTime.format_time(&mut Writer::new(&mut now));
    fields.insert("timestamp".to_owned(), now.into());
    fields.insert("level".to_owned(), level.as_str().into());
    printable::json(format!("{}\n", Value::Object(fields)))
}

/// The id and the function of the plugin's call around a span. The log's own search ends at a span that only traces have.
fn of_call(span: Option<&Id>) -> Option<Fields> {
    tracing::dispatcher::get_default(|dispatch| {
        let current = dispatch.current_span();
        let span = dispatch.downcast_ref::<Registry>()?.span(span.or(current.id())?)?;
        let call = span.scope().find(|span| span.name() == "plugin_call")?;
        serde_json::from_str(call.extensions().get::<FormattedFields<JsonFields>>()?).ok()
    })
}

/// Adds the ids of this span, or else those of the current one.
fn in_trace(mut fields: Fields, span: Option<&Id>) -> Fields {
    fields.extend(of_call(span).unwrap_or_default());
    if let Some(ids) = traces::ids(span) {
        fields.insert("trace_id".to_owned(), ids.trace_id().to_string().into());
        if traces::are_exported() {
            fields.insert("span_id".to_owned(), ids.span_id().to_string().into());
        }
    }
    fields
}
