//! Reads entries. [`get`] and [`lookup`] have the calls, [`rules`] decides what each entry needs, and [`driver`] does that.

mod claim_ahead;
mod delivery;
pub(super) mod driver;
mod fetch;
pub(super) mod get;
pub(super) mod history;
mod long_wait;
pub(super) mod lookup;
pub(super) mod rules;
pub(super) mod sharing;
mod unreadable;
