//! Watches for grants of locks. All watches of one channel share one subscription, and all subscriptions to one server share one
//! connection.
//!
//! Each watched channel has a task. It subscribes, subscribes again when the connection is lost or the channel moves to another
//! node, and ends when nobody watches any longer. It runs in the store's home, and moves with that.

use std::collections::HashMap;
use std::mem::DropGuard;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use redis::{PushInfo, PushKind, Value};
use tokio::runtime::{Handle, Id};
use tokio::sync::{Notify, mpsc, watch};
use tokio::time::{Instant, sleep, timeout};

use super::connection::request_error::{RequestError, integer, reply_error, utf8};
use super::connection::{OpenConnection, PushHandler, Socket};
use super::executor::Executor;
use super::locks::messages;
use super::scripts::request::Request;
use super::server::Server;
use super::topology::{RetryAction, Topology};
use crate::store::{Notification, Watch};
use crate::telemetry::fallback::Fallback;
use crate::util::lock;
use crate::util::migrating_task::{self, MigratingTask};

/// How long a subscription outlives its last watch. A waiter that takes turns with others is back before that, and need not
/// subscribe again.
const LINGER: Duration = Duration::from_secs(1);

/// The shortest and the longest pause before another attempt to subscribe; doubled each time.
const PAUSES: (Duration, Duration) = (Duration::from_millis(25), Duration::from_secs(1));

/// How many redirections in a row are followed.
const REDIRECTIONS: usize = 4;

/// The message for [`Notification::SteppedBack`]. Releases that do not know it read the entry again.
const STEP_BACK: &str = "step-back";

/// The subscriptions of a store. Cheap to clone.
#[derive(Clone, derive_more::Debug)]
#[debug("Subscriptions({:?})", self.0.topology)]
pub(super) struct Subscriptions(Arc<Inner>);

struct Inner {
    executor: Arc<Executor>,
    topology: Topology,
    timeout: Duration,
    topics: Mutex<HashMap<String, Arc<Topic>>>,
}

/// A watched channel.
struct Topic {
    channel: String,
    /// The number of watches. Changed only under the lock on all channels.
    watches: watch::Sender<usize>,
    state: watch::Sender<State>,
    listeners: Mutex<Vec<Listener>>,
    /// Whether it was subscribed before. Then a grant may have been missed since.
    was_subscribed: AtomicBool,
    /// Ends the pause before the next attempt.
    retry_now: Notify,
}

type Listener = mpsc::UnboundedSender<Notification>;

#[derive(Clone)]
enum State {
    Subscribing,
    Subscribed,
    Failed(RequestError),
}

impl Subscriptions {
    /// Without subscriptions at first. Subscribing may take as long as a request.
    pub(super) fn new(executor: Arc<Executor>) -> Self {
        let (topology, timeout) = (executor.topology().clone(), executor.timeout());
        Self(Arc::new(Inner { executor, topology, timeout, topics: Mutex::default() }))
    }

    /// Watches a channel. Returns after the server has confirmed the subscription.
    pub(super) async fn watch(&self, channel: &str) -> Result<Watch, RequestError> {
        // Notifications count from before the confirmation, so that none is missed in between.
        let (topic, notifications) = self.topic(channel);
        let watching = DropGuard::new((self.clone(), topic.clone()), |(subscriptions, topic)| {
            let _all = lock(&subscriptions.0.topics);
            topic.watches.send_modify(|watches| *watches = watches.saturating_sub(1));
        });
        let mut state = topic.state.subscribe();
        if matches!(*state.borrow_and_update(), State::Failed(_)) {
            // The last attempt failed; the next one may not.
            topic.retry_now.notify_one();
        } else {
            state.mark_changed();
        }
        let confirmed = async {
            while state.changed().await.is_ok() {
                match &*state.borrow_and_update() {
                    State::Subscribing => {}
                    State::Subscribed => return Ok(()),
                    State::Failed(fault) => return Err(fault.clone()),
                }
            }
            Err(RequestError::Unreachable("the subscription ended".into()))
        };
        timeout(self.0.timeout, confirmed).await.unwrap_or(Err(RequestError::TimedOut(self.0.timeout)))?;
        Ok(Watch::new(notifications, Box::new(watching)))
    }

    /// See [`EntryStore::announce_step_back`](crate::store::EntryStore::announce_step_back).
    pub(super) async fn announce_step_back(&self, channel: &str) -> Result<usize, RequestError> {
        let reply = self.0.executor.call(&Request::Publish(channel, STEP_BACK, self.0.topology.publish())).await?;
        let subscribers = usize::try_from(integer(&reply)?).unwrap_or(0);
        // The server counts this process once, with any number of watches.
        let own_watches = lock(&self.0.topics).get(channel).map(|topic| *topic.watches.borrow());
        Ok(own_watches.map_or(subscribers, |watches| subscribers.saturating_sub(1).saturating_add(watches)))
    }

    fn topic(&self, channel: &str) -> (Arc<Topic>, mpsc::UnboundedReceiver<Notification>) {
        let runtime = self.0.topology.home().runtime();
        let mut starts = false;
        let (topic, notifications) = {
            let mut topics = lock(&self.0.topics);
            let topic = topics.entry(channel.to_owned()).or_insert_with(|| {
                starts = true;
                Arc::new(Topic::new(channel))
            });
            topic.watches.send_modify(|watches| *watches += 1);
            (topic.clone(), topic.listen())
        };
        if starts {
            migrating_task::start(&SubscriptionTask { subscriptions: self.clone(), topic: topic.clone() }, runtime);
        }
        (topic, notifications)
    }

    /// Subscribes at the server that has the channel.
    async fn subscribe(&self, channel: &str) -> Result<Subscription, RequestError> {
        let deadline = Instant::now() + self.0.timeout;
        let mut commands = match self.0.topology {
            Topology::One(_) => ("SUBSCRIBE", "UNSUBSCRIBE"),
            Topology::Many(_) => ("SSUBSCRIBE", "SUNSUBSCRIBE"),
        };
        let mut last = None;
        for _ in 0..REDIRECTIONS {
            let server = self.0.topology.owner(channel).into_owned();
            let attempt = async {
                let live = server.connect_subscriptions(self.push_handler(), deadline).await?;
                match live.send(redis::cmd(commands.0).arg(channel), deadline).await? {
                    Value::Push { .. } => Ok(live),
                    other => Err(reply_error("a confirmation", &other)),
                }
            };
            match attempt.await {
                Ok(live) => return Ok(Subscription { server, live, end: commands.1 }),
                // Servers before 7.0 have no sharded channels. There, a cluster forwards messages to every node.
                Err(RequestError::Answer(error)) if error.details().is_some_and(|why| why.starts_with("unknown command")) => {
                    commands = ("SUBSCRIBE", "UNSUBSCRIBE");
                }
                // The connection was about to end, for example with its runtime. That says nothing about the server.
                Err(fault @ RequestError::Lost(_)) if !matches!(last, Some(RequestError::Lost(_))) => last = Some(fault),
                Err(fault) => match self.0.topology.advice(&fault, &server) {
                    RetryAction::Ask { importing: false, .. } => last = Some(fault),
                    _ => return Err(fault),
                },
            }
        }
        Err(last.unwrap_or_else(|| RequestError::Unexpected("the server cannot subscribe".into())))
    }

    /// Returns when another server has the channel.
    async fn moved(&self, channel: &str, server: &Arc<Server>, changes: &mut Option<watch::Receiver<()>>) {
        while Arc::ptr_eq(&self.0.topology.owner(channel), server) {
            Topology::changed(changes).await;
        }
    }

    fn push_handler(&self) -> PushHandler {
        let subscriptions = Arc::downgrade(&self.0);
        Arc::new(move |push, socket| on_push(&subscriptions, push, socket))
    }
}

/// A confirmed subscription: its connection, and the command that ends it.
struct Subscription {
    server: Arc<Server>,
    live: Arc<OpenConnection>,
    end: &'static str,
}

impl Subscription {
    /// Ends it at the server. If that fails, the connection is lost, which ends it too.
    async fn end(self, channel: String, timeout: Duration) {
        /// Set if the program was built with a version of the driver that returns the confirmation of `SUNSUBSCRIBE`.
        static DRIVER_CONFIRMS: AtomicBool = AtomicBool::new(false);
        let deadline = Instant::now() + timeout;
        if self.end != "SUNSUBSCRIBE" || DRIVER_CONFIRMS.load(Ordering::Relaxed) {
            let _ = self.live.send(redis::cmd(self.end).arg(channel), deadline).await;
            return;
        }
        // The driver discards that confirmation (redis-rs#2533), and would give this request the reply to the next one. So a `PING`
        // supplies the reply.
        let replies = self.live.send_expecting(redis::pipe().cmd(self.end).arg(channel).cmd("PING"), 1, deadline).await;
        match replies.as_deref() {
            Ok([Value::SimpleString(_)]) => {}
            other => {
                DRIVER_CONFIRMS
                    .fetch_or(matches!(other, Ok([Value::Push { kind: PushKind::SUnsubscribe, .. }])), Ordering::Relaxed);
                // Both commands have a reply, so later replies would be shifted.
                self.live.close();
            }
        }
    }
}

impl Topic {
    fn new(channel: &str) -> Self {
        let (watches, state) = (watch::Sender::new(0), watch::Sender::new(State::Subscribing));
        let (listeners, was_subscribed, retry_now) = (Mutex::default(), AtomicBool::new(false), Notify::new());
        Self { channel: channel.to_owned(), watches, state, listeners, was_subscribed, retry_now }
    }

    fn listen(&self) -> mpsc::UnboundedReceiver<Notification> {
        let (notifications, heard) = mpsc::unbounded_channel();
        let mut listeners = lock(&self.listeners);
        // A channel can be watched for weeks without a message.
        listeners.retain(|listener| !listener.is_closed());
        listeners.push(notifications);
        heard
    }

    /// Counts a subscription that is missing while somebody relies on it.
    fn count_loss(&self) {
        if *self.watches.borrow() > 0 {
            Fallback::Resubscribe.count();
        }
    }

    /// Notifies all watchers, and drops those that have gone.
    fn notify(&self, event: &Notification) {
        lock(&self.listeners).retain(|listener| listener.send(event.clone()).is_ok());
    }

    /// Returns when nobody has watched for a while.
    async fn unwatched(&self) {
        let mut watches = self.watches.subscribe();
        loop {
            // The sender is `self`, so neither can fail.
            let _ = watches.wait_for(|watches| *watches == 0).await;
            if timeout(LINGER, watches.wait_for(|watches| *watches > 0)).await.is_err() {
                return;
            }
        }
    }
}

/// The task of a channel.
#[derive(Clone)]
struct SubscriptionTask {
    subscriptions: Subscriptions,
    topic: Arc<Topic>,
}

impl MigratingTask for SubscriptionTask {
    fn run(self) -> impl Future<Output = ()> + Send + 'static {
        keep_subscribed(self.subscriptions, self.topic)
    }

    fn spawn(&self, work: impl Future<Output = ()> + Send + 'static, runtime: &Handle) {
        self.subscriptions.0.topology.home().spawn_on(work, runtime);
    }

    fn another(&self, ended: &[Id]) -> Option<Handle> {
        // Locked throughout, so that no new watcher finds a channel that has lost its task.
        let mut topics = lock(&self.subscriptions.0.topics);
        let another = self.subscriptions.0.topology.home().present().filter(|home| !ended.contains(&home.id()));
        if another.is_none() {
            topics.remove(&self.topic.channel);
            self.topic.state.send_replace(State::Failed(RequestError::Unreachable("the runtime that listened has ended".into())));
            // A watch may be used in another runtime than the one where it began. This ends it.
            lock(&self.topic.listeners).clear();
        }
        another
    }
}

/// Keeps a channel subscribed while it is watched.
async fn keep_subscribed(subscriptions: Subscriptions, topic: Arc<Topic>) {
    let mut pause = PAUSES.0;
    loop {
        {
            let mut topics = lock(&subscriptions.0.topics);
            if *topic.watches.borrow() == 0 {
                topics.remove(&topic.channel);
                return;
            }
        }
        topic.state.send_replace(State::Subscribing);
        let mut changes = subscriptions.0.topology.changes();
        match subscriptions.subscribe(&topic.channel).await {
            Ok(subscription) => {
                pause = PAUSES.0;
                topic.state.send_replace(State::Subscribed);
                if topic.was_subscribed.swap(true, Ordering::AcqRel) {
                    // A grant in the meantime was missed.
                    topic.notify(&Notification::Doubt);
                }
                tokio::select! {
                    () = subscription.live.closed() => topic.count_loss(),
                    // The server does not always end the subscription: after a failover, the old primary goes on to serve clients
                    // that are subscribed.
                    () = subscriptions.moved(&topic.channel, &subscription.server, &mut changes) => {
                        topic.count_loss();
                        tokio::spawn(subscription.end(topic.channel.clone(), subscriptions.0.timeout));
                    }
                    () = topic.unwatched() => {
                        // Set before the server is asked to unsubscribe, so that its confirmation does not count as a lost
                        // subscription. A watcher that comes in between finds the channel here, and the next round subscribes
                        // again.
                        topic.state.send_replace(State::Subscribing);
                        subscription.end(topic.channel.clone(), subscriptions.0.timeout).await;
                    }
                }
            }
            Err(fault) => {
                tracing::debug!(channel = topic.channel, ?fault, "not subscribed");
                topic.count_loss();
                topic.state.send_replace(State::Failed(fault));
                tokio::select! {
                    () = sleep(pause) => {}
                    () = topic.retry_now.notified() => {}
                }
                pause = PAUSES.1.min(pause * 2);
            }
        }
    }
}

/// Handles a push message of a subscribed connection.
fn on_push(subscriptions: &Weak<Inner>, push: &PushInfo, socket: &Socket) {
    let Some(subscriptions) = subscriptions.upgrade() else { return };
    let Some(channel) = push.data.first().and_then(utf8) else { return };
    let topic = lock(&subscriptions.topics).get(channel).cloned();
    let Some(topic) = topic else { return };
    let is_step_back = matches!(push.data.get(1), Some(Value::BulkString(message)) if message == STEP_BACK.as_bytes());
    match push.kind {
        PushKind::Message | PushKind::SMessage if is_step_back => topic.notify(&Notification::SteppedBack),
        PushKind::Message | PushKind::SMessage => {
            // A message that cannot be parsed may have been a grant.
            let (event, next) = messages::parse(push.data.get(1)).unwrap_or((Notification::Doubt, None));
            if let Some(next) = next {
                next.call(channel, &subscriptions.executor);
            }
            topic.notify(&event);
        }
        // This was not requested, so the channel's slot has moved. The driver may have taken the message for the reply to another
        // request, so the connection cannot be used any longer.
        PushKind::Unsubscribe | PushKind::SUnsubscribe if matches!(*topic.state.borrow(), State::Subscribed) => socket.close(),
        _ => {}
    }
}
