//! The watches of locks and entries in memory.

use std::collections::HashMap;
use std::mem::DropGuard;
use std::sync::{Arc, Mutex};

use tokio::sync::mpsc;

use crate::store::{Notification, Watch};
use crate::util::lock;

/// The channels of all watches, by the name of what they watch.
#[derive(Debug, Default)]
pub(super) struct Watches(Arc<Mutex<HashMap<String, Vec<mpsc::UnboundedSender<Notification>>>>>);

impl Watches {
    /// Starts a watch, which is removed when it is dropped.
    pub(super) fn watch(&self, channel: &str) -> Watch {
        let (sender, notifications) = mpsc::unbounded_channel();
        lock(&self.0).entry(channel.to_owned()).or_default().push(sender.clone());
        let subscription = DropGuard::new((Arc::clone(&self.0), channel.to_owned()), move |(all, channel)| {
            let mut all = lock(&all);
            if let Some(listeners) = all.get_mut(&channel) {
                listeners.retain(|listener| !listener.same_channel(&sender));
                if listeners.is_empty() {
                    all.remove(&channel);
                }
            }
        });
        Watch::new(notifications, Box::new(subscription))
    }

    /// Notifies all watches. False if there are none.
    pub(super) fn notify(&self, channel: &str, notification: &Notification) -> bool {
        self.send(channel, notification) > 0
    }

    /// Notifies all watches, and returns their number.
    pub(super) fn send(&self, channel: &str, notification: &Notification) -> usize {
        lock(&self.0).get(channel).into_iter().flatten().filter(|listener| listener.send(notification.clone()).is_ok()).count()
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn notification_reaches_exactly_the_watches_of_its_channel() {
        let watches = Watches::default();
        let (mut a, mut b, mut other) = (watches.watch("a"), watches.watch("a"), watches.watch("b"));
        assert!(a.next().now_or_never().is_none());
        assert!(watches.notify("a", &Notification::Doubt));
        assert_eq!(a.next().now_or_never(), Some(Notification::Doubt));
        assert_eq!(b.next().now_or_never(), Some(Notification::Doubt));
        assert!(a.next().now_or_never().is_none(), "a notification arrives once");
        assert!(other.next().now_or_never().is_none());
        assert!(!watches.notify("c", &Notification::Doubt));
    }

    #[test]
    fn watches_are_forgotten_when_dropped() {
        let watches = Watches::default();
        let (a, b) = (watches.watch("a"), watches.watch("a"));
        drop(a);
        assert_eq!(lock(&watches.0).len(), 1);
        drop(b);
        assert_eq!(lock(&watches.0).len(), 0);
    }
}
