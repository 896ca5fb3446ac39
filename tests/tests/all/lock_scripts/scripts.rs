//! The lock scripts, run with a clock that the test sets.

use redis::{Connection, PubSub, Value};

use super::history::{KEPT, Step, USERS, User};
use super::state::State;

macro_rules! lua {
    ($($file:literal)*) => { concat!($(include_str!(concat!("../../../../host/src/store/redis/scripts/", $file, ".lua"))),*) };
}

/// The scripts are composed as in `host/src/store/redis/scripts/mod.rs`.
const ACQUIRE: [&str; 2] = [lua!("acquire_fast"), lua!("clock" "fence" "queue" "acquire")];
pub(crate) const RELEASE: [&str; 2] = [lua!("release_fast"), lua!("clock" "fence" "queue" "release")];
const ACQUIRE_BATCH: &str = lua!("acquire_batch");
const RELEASE_BATCH: &str = lua!("release_batch");
const ADOPT: &str = lua!("clock" "fence" "adopt");
pub(crate) const BREAK: &str = lua!("clock" "fence" "queue" "break");
pub(crate) const SHARED_RELEASE: &str = lua!("clock" "fence" "queue" "shared" "shared_release");
pub(crate) const SHARED_BREAK: &str = lua!("clock" "fence" "queue" "shared" "shared_break");
const RENEW: &str = lua!("extend_fence_ttl" "renew");
const EXTEND: &str = lua!("extend_fence_ttl" "extend");

/// How long a fence is remembered after the lease, in milliseconds.
const RETENTION: u64 = 300_000;

/// The first two subscribe to grants, and the third is dead. None is called before its turn, which only the fast path does.
const CLIENTS: [&str; 3] = ["here", "there", "dead"];

/// 2027, in microseconds since 1970.
const BEGINNING: i64 = 1_800_000_000_000_000;

/// The time between two steps, in microseconds.
const STEP: i64 = 700;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ScriptPath {
    WithFastPath,
    /// In a batch, where the request can be in one.
    InBatch,
    General,
}

pub(crate) const PATHS: [ScriptPath; 3] = [ScriptPath::WithFastPath, ScriptPath::InBatch, ScriptPath::General];

/// One of the locks that are compared.
pub(crate) struct ScriptedLock {
    path: ScriptPath,
    tokens: [u32; USERS],
    now: i64,
}

impl ScriptedLock {
    /// A lock without any data in the store.
    pub(crate) fn new(connection: &mut Connection, path: ScriptPath) -> Self {
        let lock = Self { path, tokens: [0; USERS], now: BEGINNING };
        redis::cmd("DEL").arg(&lock.keys()).arg(&lock.rivals()).exec(connection).unwrap();
        lock
    }

    /// Runs a step and returns the reply, without the prefix of this lock's keys.
    pub(crate) fn perform(&mut self, connection: &mut Connection, step: &Step) -> String {
        self.now += STEP;
        let (seconds, micros) = (self.now / 1_000_000, self.now % 1_000_000);
        let clock = [seconds.to_string(), micros.to_string()];
        redis::pipe().del(self.clock()).rpush(self.clock(), &clock).exec(connection).unwrap();
        let [lock, fence, ..] = self.keys();
        match *step {
            Step::Attempt { user, anew, lease, joins, fair } => {
                self.tokens[user] += u32::from(anew);
                let remembered = lease.map_or(0, |lease| lease * 1_000 + RETENTION).to_string();
                let (token, lease) = (self.token(user), millis(lease));
                let mut arguments = vec![&*token, &lease, &remembered];
                let place = self.place(user);
                let waits = joins || fair;
                if waits {
                    arguments.extend([&*place, if joins { "join" } else { "" }, if fair { "fair" } else { "" }, publish(user)]);
                }
                let keys = [&self.keys()[..if waits { 5 } else { 2 }], &self.rivals()].concat();
                let batched = (!waits && !lease.is_empty())
                    .then(|| self.run_in_batch(connection, ACQUIRE, ACQUIRE_BATCH, &keys, &arguments));
                let alone = || self.shown(self.command(&self.source(ACQUIRE, "acquire"), &keys, &arguments).query(connection));
                batched.flatten().unwrap_or_else(alone)
            }
            Step::HolderReleases => {
                let Some(user) = self.holder(connection) else { return plain(connection, &["DEL", &lock]) };
                let token = self.token(user);
                let batched = (publish(user) == "PUBLISH")
                    .then(|| self.run_in_batch(connection, RELEASE, RELEASE_BATCH, &self.keys(), &[&token]));
                let alone = || self.run(connection, &self.source(RELEASE, "release"), 5, &[&token, publish(user)]);
                batched.flatten().unwrap_or_else(alone)
            }
            Step::HolderHandsOff { next } => {
                let user = self.holder(connection).unwrap_or_default();
                self.perform(
                    connection,
                    &Step::Release { user, withdraws: false, next: Some(next), yields: false, in_full: true },
                )
            }
            Step::Release { user, withdraws, next, yields, in_full } => {
                let (token, place) = (self.token(user), self.place(user));
                let next = next.map(|next| self.place(next));
                let mut arguments = vec![&*token, publish(user)];
                if withdraws || next.is_some() {
                    let withdraws = if withdraws { &*place } else { "" };
                    arguments.extend([withdraws, next.as_deref().unwrap_or(""), if yields { "yield" } else { "" }, ""]);
                    arguments.extend((in_full && next.is_some()).then_some("full"));
                }
                self.run(connection, &self.source(RELEASE, "release"), 5, &arguments)
            }
            Step::Renew { user, lease } => self.run(connection, RENEW, 2, &[&self.token(user), &millis(lease)]),
            Step::Extend { user } => self.run(connection, EXTEND, 2, &[&self.token(user), "40000"]),
            Step::Adopt { from, to } => self.run(connection, ADOPT, 2, &[&self.token(from), &self.token(to)]),
            Step::Break { user } => {
                let mut digest = redis::cmd("EVAL");
                digest.arg("return redis.sha1hex(ARGV[1])").arg(0).arg(self.token(user));
                let digest: String = digest.query(connection).unwrap();
                self.run(connection, BREAK, 5, &[&digest, publish(user)])
            }
            Step::LeaseEnds => plain(connection, &["DEL", &lock]),
            Step::OtherProgram => plain(connection, &["SET", &lock, "another program's", "NX", "PX", "80000"]),
            Step::Rival(Some(which)) => plain(connection, &["ZADD", &self.rivals()[which], "1", "holder"]),
            Step::Rival(None) => plain(connection, &["DEL", &self.rivals()[0], &self.rivals()[1]]),
            Step::Fence(None) => plain(connection, &["DEL", &fence]),
            Step::Fence(Some(kept)) => plain(connection, &["SET", &fence, kept, "PX", "300000"]),
            Step::ClockMoves(seconds) => {
                self.now += seconds * 1_000_000;
                String::new()
            }
        }
    }

    fn holder(&self, connection: &mut Connection) -> Option<User> {
        let holder: Option<String> = redis::cmd("GET").arg(self.name("lock")).query(connection).unwrap();
        (0..USERS).find(|user| holder.as_ref() == Some(&self.token(*user)))
    }

    pub(crate) fn state(&self, connection: &mut Connection) -> State {
        State::of(connection, &self.keys())
    }

    /// The keys of the lock, its fence, its queue and its living clients, and the prefix of its channels.
    fn keys(&self) -> [String; 5] {
        ["lock", "fence", "queue", "alive", "channel:"].map(|key| self.name(key))
    }

    fn rivals(&self) -> [String; 2] {
        ["rw", "permits"].map(|key| self.name(key))
    }

    fn clock(&self) -> String {
        self.name("clock")
    }

    fn name(&self, key: &str) -> String {
        format!("{:?}:{key}", self.path)
    }

    /// Tokens differ in their first 16 characters. Those of other programs are shorter.
    fn token(&self, user: User) -> String {
        let token = format!("user-{user}-{:08}", self.tokens[user]);
        if user == 0 { token } else { token + "-and-more" }
    }

    fn place(&self, user: User) -> String {
        let lease = super::history::LEASES[user % 3].map_or("-".to_owned(), |lease| (lease * 1_000).to_string());
        let (kept, client) = (KEPT[user % 2] * 1_000, CLIENTS[user % 3]);
        format!("{} {lease} {kept} {client} -", self.token(user))
    }

    /// Returns the script to run. Each use of the fast path increments a counter.
    fn source(&self, [with_fast_path, general]: [&str; 2], what: &str) -> String {
        if self.path == ScriptPath::General {
            // This simulates Redis 6.0, which does not know the option GT.
            return format!("local taken, announced, unreachable\n{general}").replace("'GT'", "'unknown'");
        }
        let usual = if what == "acquire" { "return fence" } else { "return 1" };
        let with_fast_path = match what {
            "release" => with_fast_path.replace("return fence", "redis.call('INCR', 'fast-hand-off') return fence"),
            _ => with_fast_path.to_owned(),
        };
        let mut parts = with_fast_path.split(usual).enumerate();
        let (_, first) = parts.next().unwrap();
        let counted = parts.map(|(number, rest)| format!("redis.call('INCR', 'fast-{what}-{number}')\n{usual}{rest}"));
        std::iter::once(first.to_owned()).chain(counted).collect::<String>() + general
    }

    fn run(&self, connection: &mut Connection, source: &str, keys: usize, arguments: &[&str]) -> String {
        self.shown(self.command(source, &self.keys()[..keys], arguments).query(connection))
    }

    /// Runs a request behind one that is skipped. `None` if it has to be sent alone.
    fn run_in_batch(
        &self,
        connection: &mut Connection,
        alone: [&str; 2],
        batch: &str,
        keys: &[String],
        arguments: &[&str],
    ) -> Option<String> {
        if self.path != ScriptPath::InBatch {
            return None;
        }
        let counted = batch.replace("reply = fence", "redis.call('INCR', 'fast-acquire-batch') reply = fence");
        let counted = counted.replace("replies[at] = 1", "redis.call('INCR', 'fast-release-batch') replies[at] = 1");
        let source = format!("local function alone(KEYS, ARGV)\n{}end\n{counted}", alone.concat());
        let keys: Vec<_> = keys.iter().flat_map(|key| [format!("skipped:{key}"), key.clone()]).collect();
        let arguments = [&[""], &arguments[1..], arguments].concat();
        let replies: Vec<Value> = self.command(&source, &keys, &arguments).query(connection).ok()?;
        assert_eq!(replies[0], Value::Nil);
        let is_final = !matches!(replies[1], Value::Nil | Value::ServerError(_));
        is_final.then(|| self.shown(Ok(replies[1].clone())))
    }

    fn command(&self, source: &str, keys: &[String], arguments: &[&str]) -> redis::Cmd {
        let clock = format!("redis.call('LRANGE', '{}', 0, 1)", self.clock());
        let mut command = redis::cmd("EVAL");
        command.arg(source.replace("redis.call('TIME')", &clock)).arg(keys.len()).arg(keys).arg(arguments);
        command
    }

    fn shown(&self, answer: redis::RedisResult<Value>) -> String {
        let answer = match answer {
            Ok(answer) => format!("{:?}", rounded(answer)),
            Err(error) => error.to_string(),
        };
        // Errors contain the key and the hash of the script.
        answer.split("script: ").next().unwrap_or_default().replace(&self.name(""), "")
    }
}

/// Rounds times to ten seconds, because the locks are not used at exactly the same time.
fn rounded(answer: Value) -> Value {
    match answer {
        Value::Int(millis @ 10_000..1_000_000_000) => Value::Int((millis + 5_000) / 10_000 * 10_000),
        Value::Array(parts) => Value::Array(parts.into_iter().map(rounded).collect()),
        other => other,
    }
}

/// Returns how often each fast path was taken. The second of a release is for a waiter that is ready.
pub(crate) fn fast_path_uses(connection: &mut Connection) -> [u64; 6] {
    ["fast-acquire-1", "fast-release-1", "fast-release-3", "fast-hand-off", "fast-acquire-batch", "fast-release-batch"].map(
        |counter| {
            let count: Option<u64> = redis::cmd("GET").arg(counter).query(connection).unwrap();
            count.unwrap_or_default()
        },
    )
}

/// Subscribes to the grants of all locks.
pub(crate) fn listen(connection: &mut Connection) -> PubSub<'_> {
    let mut subscriptions = connection.as_pubsub();
    for path in PATHS {
        for client in &CLIENTS[..2] {
            subscriptions.subscribe(format!("{path:?}:channel:{client}")).unwrap();
        }
    }
    subscriptions.subscribe("end").unwrap();
    subscriptions
}

/// Returns the notifications of each lock since the last call.
pub(crate) fn notifications(connection: &mut Connection, subscriptions: &mut PubSub<'_>) -> [Vec<String>; 3] {
    redis::cmd("PUBLISH").arg("end").arg("").exec(connection).unwrap();
    let mut notifications = PATHS.map(|_| Vec::new());
    loop {
        let word = subscriptions.get_message().unwrap();
        let Some((path, channel)) = word.get_channel_name().split_once(':') else { return notifications };
        let word = format!("{channel} {}", word.get_payload::<String>().unwrap());
        notifications[PATHS.iter().position(|known| format!("{known:?}") == path).unwrap()].push(word);
    }
}

/// The command with which a client publishes. Most use the one that this test listens to, one uses another one, and one an
/// unknown one.
fn publish(user: User) -> &'static str {
    ["PUBLISH", "PUBLISH", "PUBLISH", "PUBLISH", "SPUBLISH", "NOPUBLISH"][user]
}

fn millis(lease: Option<u64>) -> String {
    lease.map_or(String::new(), |lease| (lease * 1_000).to_string())
}

fn plain(connection: &mut Connection, words: &[&str]) -> String {
    let mut command = redis::Cmd::new();
    command.arg(words);
    let answer: Value = command.query(connection).unwrap();
    format!("{answer:?}")
}
