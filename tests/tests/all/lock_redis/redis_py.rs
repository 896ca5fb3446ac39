//! Our locks and those of redis-py exclude each other. The tests install redis-py from the package index.

use std::process::Stdio;

use bellwether_tests::python_with;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::process::{Child, ChildStdin, ChildStdout};

use super::*;

/// The tested version. Other versions are installed next to it.
const PACKAGE: &str = "redis==8.1.0";

#[tokio::test]
async fn redis_py_lock_excludes_our_clients() {
    let server = Server::start().unwrap();
    let locks = locks(&server).await;
    let lock = locks.lock("lock");
    let mut python = Python::start(&server).await;
    assert_eq!(python.ask("acquire").await, "True");
    assert!(lock.is_locked().await.unwrap());
    assert!(lock.try_acquire().await.unwrap().is_none());
    let waiter = tokio::spawn({
        let lock = lock.clone();
        async move { lock.acquire_within(10 * SECOND).await.unwrap() }
    });
    let (guard, took) = timed_slowly(async {
        somebody_waits_on_this_thread(&server).await;
        assert_eq!(python.ask("release").await, "None");
        waiter.await.unwrap()
    })
    .await;
    assert!(guard.unwrap().held().await.unwrap());
    assert!(took < SECOND, "the waiter should poll at least every 200 ms: {took:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn our_lock_cannot_be_taken_or_released_by_redis_py() {
    let server = Server::start().unwrap();
    let locks = locks(&server).await;
    let guard = lock(&locks, 60 * SECOND, true).try_acquire().await.unwrap().unwrap();
    let mut python = Python::start(&server).await;
    assert_eq!(python.ask("locked").await, "True");
    assert_eq!(python.ask("acquire").await, "False");
    assert_eq!(python.ask("steal").await, "LockNotOwnedError");
    assert!(guard.held().await.unwrap());
    assert_eq!(python.ask("send-wait").await, "waiting");
    guard.release().await.unwrap();
    assert_eq!(python.read().await, "True");
    assert!(lock(&locks, 60 * SECOND, true).is_locked().await.unwrap());
    assert_eq!(python.ask("release").await, "None");
}

#[tokio::test]
async fn redis_py_lease_ends_for_our_clients_too() {
    let server = Server::start().unwrap();
    let locks = locks(&server).await;
    let mut python = Python::start(&server).await;
    assert_eq!(python.ask("acquire-brief").await, "True");
    let (guard, took) = timed_slowly(lock(&locks, 60 * SECOND, true).acquire()).await;
    assert!(took < SECOND, "the wait should end with the lease of 300 ms, not with the next poll: {took:?}");
    let guard = guard.unwrap();
    assert_eq!(python.ask("release").await, "LockNotOwnedError");
    assert!(guard.held().await.unwrap());
}

/// Runs one command for each line of its input, on the lock `lock`. The port of the server is an argument.
const SCRIPT: &str = r#"
import sys, redis
server = redis.Redis(port=int(sys.argv[1]))
lock = server.lock("lock", timeout=60, sleep=0.05)
def stolen():
    lock.local.token = b"not-the-token-of-the-lock"
    lock.release()
commands = {
    "acquire": lambda: lock.acquire(blocking=False),
    "acquire-brief": lambda: (setattr(lock, "timeout", 0.3), lock.acquire(blocking=False))[1],
    "send-wait": lambda: (print("waiting", flush=True), lock.acquire(blocking_timeout=10))[1],
    "locked": lock.locked,
    "release": lock.release,
    "steal": stolen,
}
for line in sys.stdin:
    try:
        print(commands[line.strip()](), flush=True)
    except redis.exceptions.LockError as error:
        print(type(error).__name__, flush=True)
"#;

struct Python {
    _process: Child,
    to: ChildStdin,
    from: Lines<BufReader<ChildStdout>>,
}

impl Python {
    async fn start(server: &Server) -> Self {
        let interpreter = tokio::task::spawn_blocking(|| python_with(&[PACKAGE]).unwrap()).await.unwrap();
        let mut process = tokio::process::Command::new(interpreter)
            .args(["-c", SCRIPT, &server.port().to_string()])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .unwrap();
        let (to, from) = (process.stdin.take().unwrap(), BufReader::new(process.stdout.take().unwrap()).lines());
        Self { _process: process, to, from }
    }

    async fn ask(&mut self, command: &str) -> String {
        self.to.write_all(format!("{command}\n").as_bytes()).await.unwrap();
        self.read().await
    }

    async fn read(&mut self) -> String {
        tokio::time::timeout(PATIENCE, self.from.next_line()).await.unwrap().unwrap().unwrap()
    }
}
