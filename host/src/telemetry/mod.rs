//! How all layers report to metrics and to the log.

pub(crate) mod fallback;
pub(crate) mod long_wait;
pub(crate) mod recorders;
#[cfg(test)]
pub(crate) mod test_log;
#[cfg(test)]
pub(crate) mod test_recorder;
