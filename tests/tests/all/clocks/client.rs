//! A client process with its own clock. It reads one command per line and answers each with a line.

use std::collections::HashMap;
use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{ChildStdin, ChildStdout, Command, Stdio};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bellwether::cache::{Cache, Caches, Found, Herd, Ttl, Vacancy};
use bellwether::clock::Wait;
use bellwether::lock::{Guard, LockHandle, Locks};
use bellwether::store::StoreBuilder;
use bellwether_tests::clock::preload;
use bellwether_tests::process::Process;

/// The environment variable with the address of the store, for a client process.
const STORE: &str = "BELLWETHER_TEST_CLOCKS";

/// The milliseconds after which an entry is stale. It is served for another minute.
pub(crate) const EXPIRES: u64 = 1_000;

const MINUTE: Duration = Duration::from_mins(1);

/// The lease of a lock that is renewed. It is longer than a process waits for its turn on a busy machine.
const LEASE: Duration = Duration::from_secs(2);

const UNRENEWED: Duration = Duration::from_millis(500);

/// The prefix of answers, which sets them apart from the output of the test harness.
const ANSWER: &str = "answer: ";

pub(crate) struct Client {
    input: ChildStdin,
    output: BufReader<ChildStdout>,
    _process: Process,
}

impl Client {
    /// Starts this program again with a clock that is wrong by this many seconds.
    pub(crate) fn start(store: &str, library: &Path, seconds: i64) -> Self {
        let mut command = Command::new(std::env::current_exe().unwrap());
        command.args(["--exact", "clocks::client::client_process", "--ignored", "--nocapture"]).env(STORE, store);
        preload(&mut command, library);
        command.env("FAKETIME", format!("{seconds:+}s")).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut process = Process::spawn(&mut command).unwrap();
        let (input, output) = (process.child().stdin.take().unwrap(), process.child().stdout.take().unwrap());
        Self { input, output: BufReader::new(output), _process: process }
    }

    pub(crate) fn ask(&mut self, command: &str) -> String {
        writeln!(self.input, "{command}").unwrap();
        loop {
            let mut line = String::new();
            assert!(self.output.read_line(&mut line).unwrap() > 0, "the client process ended at {command}");
            // The harness prints the name of the test in front of the first answer.
            if let Some((_, answer)) = line.split_once(ANSWER) {
                return answer.trim_end().to_owned();
            }
        }
    }
}

/// The client process, which [`Client::start`] starts.
#[test]
#[ignore = "child process"]
fn client_process() {
    let url = std::env::var(STORE).expect("only tests of clocks start this");
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    let mut commands = runtime.block_on(Commands::new(&url));
    for command in std::io::stdin().lines() {
        let answer = runtime.block_on(commands.run(&command.unwrap()));
        println!("{ANSWER}{answer}");
    }
}

struct Commands {
    cache: Cache,
    locks: Locks,
    lock: LockHandle,
    unrenewed: LockHandle,
    guard: Option<Guard>,
    vacancies: HashMap<String, Vacancy>,
}

impl Commands {
    async fn new(url: &str) -> Self {
        let store = StoreBuilder::new(url).connect_timeout(MINUTE).response_timeout(MINUTE).open().await.unwrap();
        let herd = Herd { herd_timeout: MINUTE, extend_timeout: MINUTE };
        let cache = Caches::new(store.clone()).cache("clocks").herd(herd).expire(Duration::from_millis(EXPIRES)).open().unwrap();
        let locks = Locks::new(store);
        let [lock, unrenewed] = [(LEASE, true), (UNRENEWED, false)]
            .map(|(lease, renew)| locks.lock("clocks").lease(lease).renew(renew).retry(lease / 5));
        Self { cache, locks, lock, unrenewed, guard: None, vacancies: HashMap::new() }
    }

    async fn run(&mut self, command: &str) -> String {
        let words: Vec<_> = command.split(' ').collect();
        match words[..] {
            ["clock"] => SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs().to_string(),
            ["set", key, value] => {
                self.cache.set(key, value, None).await.unwrap();
                "done".into()
            }
            ["set-long", key, value] => {
                self.cache.set(key, value, Some(MINUTE)).await.unwrap();
                "done".into()
            }
            ["get", key] => self.cache.get(key).await.unwrap().unwrap_or("none".into()),
            ["ttl", key] => match self.cache.ttl(key).await.unwrap() {
                Ttl::Remaining(left) => left.as_millis().to_string(),
                other => format!("{other:?}"),
            },
            ["lookup", key] => match self.cache.lookup(key, Duration::ZERO).await.unwrap() {
                Found::Hit(value) => value,
                Found::Vacant(vacancy) => {
                    self.vacancies.insert(key.to_owned(), vacancy);
                    "vacant".into()
                }
                Found::Busy => "busy".into(),
                Found::Failed(why) => why,
            },
            // The value outlives the test.
            ["fill", key, value] => self.vacancies.remove(key).unwrap().fill(value, Some(MINUTE)).await.unwrap().to_string(),
            ["acquire"] => self.acquire(false, Wait::None).await,
            ["acquire-unrenewed"] => self.acquire(true, Wait::None).await,
            ["wait", millis] => self.acquire(false, Wait::UpTo(Duration::from_millis(millis.parse().unwrap()))).await,
            ["held"] => match self.guard.as_ref().unwrap().held().await {
                Ok(held) => held.to_string(),
                Err(error) => error.to_string(),
            },
            ["release"] => {
                self.guard.take().unwrap().release().await.unwrap();
                "done".into()
            }
            _ => panic!("unknown command: {command}"),
        }
    }

    async fn acquire(&mut self, unrenewed: bool, wait: Wait) -> String {
        let lock = if unrenewed { &self.unrenewed } else { &self.lock };
        let guard = lock.acquire_with(wait).await.unwrap();
        let fence = guard.as_ref().map_or("busy".to_owned(), |guard| guard.fence().to_string());
        if guard.is_some() {
            self.guard = guard;
        } else {
            // A waiter that gives up leaves the queue in the background, and until then a release would hand the lock to it.
            self.locks.wait_idle().await;
        }
        fence
    }
}
