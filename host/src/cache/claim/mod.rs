//! Claims: which caller computes the value of an entry, how the others wait for it, and how its computation ends.

pub(super) mod answer;
pub(super) mod ask;
pub(super) mod background;
pub(super) mod failure_notice;
pub(super) mod flights;
mod hand_on;
pub(super) mod in_process;
pub(super) mod lease;
pub(super) mod owner;
pub(super) mod pending;
pub(super) mod record;
pub(super) mod recursion;
mod rotation;
mod term;
pub(super) mod vacancy;
