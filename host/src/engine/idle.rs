//! Instances that wait for a call, and the rule for which of them are out of date. Guests and stages both keep theirs here.

use std::collections::VecDeque;

/// Stands for everything that an instance is started from and cannot get later: its build, and for a guest also the stages and the
/// policy of its tenant. Each change of these gives another revision.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Revision(pub(crate) u64);

/// An instance that can wait.
pub(crate) trait Reusable {
    /// What it was started from.
    fn revision(&self) -> Revision;

    /// Whether a call may get it. Otherwise it has to end.
    #[inline]
    fn is_current(&self, present: Revision) -> bool {
        self.revision() == present
    }
}

/// Instances that wait, the earliest first. The owner locks this, and decides where those that it removes end.
#[derive(educe::Educe)]
#[educe(Default(bound(false)))]
pub(crate) struct IdleInstances<I> {
    instances: VecDeque<I>,
    is_closed: bool,
}

impl<I> IdleInstances<I> {
    /// Adds an instance. Gives it back if the tenant is gone.
    #[inline]
    pub(crate) fn put(&mut self, instance: I) -> Option<I> {
        if self.is_closed {
            return Some(instance);
        }
        self.instances.push_back(instance);
        None
    }

    /// The last one to come, so that those which only a peak needed get old.
    #[inline]
    pub(crate) fn take_latest(&mut self) -> Option<I> {
        self.instances.pop_back()
    }

    /// The last of the `recent` latest ones that is preferred, or else the last of all.
    pub(crate) fn take_preferred(&mut self, recent: usize, is_preferred: impl FnMut(&I) -> bool) -> Option<I> {
        let newer = self.instances.iter().rev().take(recent).position(is_preferred).unwrap_or(0);
        self.instances.remove(self.instances.len().checked_sub(newer + 1)?)
    }

    pub(crate) fn earliest(&self) -> Option<&I> {
        self.instances.front()
    }

    pub(crate) fn take_earliest(&mut self) -> Option<I> {
        self.instances.pop_front()
    }

    /// Removes all that are chosen.
    pub(crate) fn take_all(&mut self, is_chosen: impl FnMut(&I) -> bool) -> VecDeque<I> {
        let (chosen, others) = std::mem::take(&mut self.instances).into_iter().partition(is_chosen);
        self.instances = others;
        chosen
    }

    /// Refuses all further instances.
    pub(crate) fn close(&mut self) {
        self.is_closed = true;
    }

    pub(crate) fn len(&self) -> usize {
        self.instances.len()
    }
}
