//! What the spans of the library and of the program have in common: OpenTelemetry's conventions for failures and for HTTP.
//!
//! A span that can fail declares the fields `error.type` and `otel.status_code`. It never gets the text of an error, which can
//! quote keys and values.

use futures_util::FutureExt as _;
use tracing::{Instrument as _, Span};

use crate::error::{Error, StageFault};

#[cfg(feature = "http")]
pub mod http;

/// A span that [`fail`] can mark. The arguments are its level and its name, and then its fields.
macro_rules! step_span {
    ($level:ident, $(parent: $parent:expr,)? $name:literal, $($fields:tt)+) => {
        tracing::span!(
            $(parent: $parent,)?
            tracing::Level::$level,
            $name,
            otel.status_code = tracing::field::Empty,
            "error.type" = tracing::field::Empty,
            $($fields)+
        )
    };
}
pub(crate) use step_span;

/// Marks a span as failed.
#[cold]
pub fn fail(span: &Span, error_type: &str) {
    // Even a disabled span would search for its fields by name.
    if !span.is_disabled() {
        span.record("error.type", error_type).record("otel.status_code", "error");
    }
}

/// Marks a span as failed if this is an error.
#[inline]
pub(crate) fn record<T>(span: &Span, outcome: &Result<T, impl ErrorType>) {
    if let Err(why) = outcome {
        fail(span, why.error_type());
    }
}

/// Runs a step in its span, and records its outcome.
pub(crate) fn in_span<'a, T>(
    span: Span,
    step: impl Future<Output = Result<T, Error>> + 'a,
) -> impl Future<Output = Result<T, Error>> + 'a {
    let running = RunningStep::of(&span);
    step.instrument(span).inspect(move |outcome| running.end(outcome))
}

/// Marks the span of a step that is dropped before its end. After a deadline, that shows which step has hung.
pub(crate) struct RunningStep(Option<Span>);

impl RunningStep {
    #[inline]
    pub(crate) fn of(span: &Span) -> Self {
        Self((!span.is_disabled()).then(|| span.clone()))
    }

    pub(crate) fn end<T>(mut self, outcome: &Result<T, impl ErrorType>) {
        if let Some(span) = self.0.take() {
            record(&span, outcome);
        }
    }

    /// For a caller that records the outcome itself.
    #[cfg(feature = "http")]
    pub(crate) fn end_unrecorded(mut self) {
        self.0 = None;
    }
}

impl Drop for RunningStep {
    #[inline]
    fn drop(&mut self) {
        if let Some(span) = &self.0 {
            fail(span, "cancelled");
        }
    }
}

/// An error with a class, by which tools group failures.
pub(crate) trait ErrorType {
    fn error_type(&self) -> &'static str;
}

impl ErrorType for Error {
    fn error_type(&self) -> &'static str {
        match self {
            Self::Invalid(_) => "invalid",
            Self::Denied(_) => "denied",
            Self::Limit(_) => "limit",
            Self::Unavailable(_) => "unavailable",
            Self::NotHeld(_) => "not_held",
            Self::Stage(_) => "stage",
            Self::Corrupt(_) => "corrupt",
        }
    }
}

impl ErrorType for StageFault {
    fn error_type(&self) -> &'static str {
        match self {
            Self::Refused(_) | Self::Declined => "refused",
            Self::Trapped(_) => "trapped",
            Self::Deadline(_) => "deadline",
            Self::Memory { .. } => "memory",
            Self::Output { .. } | Self::NotCbor(_) | Self::Inexact => "output",
            Self::Busy { .. } | Self::Start(_) | Self::NoRoom(_) => "start",
            Self::Quota(_) => "quota",
            Self::Closed(_) | Self::Removed => "closed",
        }
    }
}
