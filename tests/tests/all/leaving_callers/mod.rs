//! Whatever becomes of a caller, another process gets the lock or the key within one offer. `LEAVING_SEED` repeats a run.

use std::future::poll_fn;
use std::panic::AssertUnwindSafe;
use std::process::{Command, Stdio};
use std::sync::{Mutex, mpsc};
use std::task::Poll;
use std::time::Duration;
use std::{env, thread};

use bellwether_tests::{Proxy, Server, ServerOptions, until};
use futures_util::FutureExt as _;
use futures_util::future::{LocalBoxFuture, join_all};
use tokio::runtime::Runtime;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use self::calls::Client;
use self::table::{Call, Case, Ending, Exception, Holder, Next};

use crate::fixtures::runtime;

mod calls;
mod table;

/// One offer, and room for a busy machine. A lease, or one offer for each of six waiters, takes much longer.
const LIMIT: Duration = Duration::from_secs(12);

/// How long bytes take between the caller and the server, so that it can leave while a request is on its way.
const DELAY: Duration = Duration::from_millis(15);

/// Has the test's program play the caller of one case, and exit.
const CHILD: &str = "LEAVING_CALLER";

/// A case, and where it is played.
#[derive(Debug)]
struct Scene<'a> {
    seed: u64,
    number: usize,
    case: Case,
    url: &'a str,
}

/// What is left of a caller whose call has ended.
struct Caller {
    // Dropped before its runtime.
    _parked: Option<LocalBoxFuture<'static, ()>>,
    client: Client,
}

impl Scene<'_> {
    async fn client(&self) -> Client {
        Client::open(self.url, &format!("{}:", self.number), self.case).await
    }

    /// Makes the call on `own`, which runs afterwards only if the caller goes on. Returns when the holder has let go.
    fn call(&self, own: &Runtime) -> Caller {
        let Case { call, holder, ending, next, hold, .. } = self.case;
        let (client, has_stopped) = (own.block_on(self.client()), &Notify::new());
        own.block_on(client.prepare());
        let let_go = async |held: calls::Hold, client: &Client| {
            // A parked request that got the claim would be a parked computation.
            if matches!((call, ending), (Call::Cache(_), Ending::Parked)) {
                has_stopped.notified().await;
                sleep(5 * hold).await;
            }
            sleep(hold).await;
            // Its `wait_idle` also waits for the caller's work, which stands still if the case fails.
            _ = timeout(LIMIT, held.end(client)).await;
        };
        let run = || self.run(&client).inspect(|_| has_stopped.notify_one());
        let parked = thread::scope(|scope| match holder {
            Holder::Nobody => own.block_on(run()),
            Holder::SameRuntime => own.block_on(async {
                let held = client.hold().await;
                tokio::join!(run(), let_go(held, &client)).0
            }),
            Holder::OtherRuntime | Holder::OtherProcess => {
                let ((holds, has_begun), client) = (mpsc::channel(), &client);
                let other = async move || {
                    let client = if holder == Holder::OtherProcess { self.client().await } else { client.clone() };
                    let held = client.hold().await;
                    holds.send(()).unwrap();
                    let_go(held, &client).await;
                };
                let other = scope.spawn(move || runtime().block_on(other()));
                has_begun.recv().unwrap();
                let parked = own.block_on(run());
                // Otherwise the last request of a parked call would stay unsent until the entry is free, and get its claim.
                while next == Next::GoesOn && !other.is_finished() {
                    own.block_on(async { sleep(DELAY).await });
                }
                parked
            }
        });
        Caller { _parked: parked, client }
    }

    /// Returns the call if it is parked.
    async fn run(&self, client: &Client) -> Option<LocalBoxFuture<'static, ()>> {
        let Case { ending, polls, copies, hold, .. } = self.case;
        // The holder's release is on its way then, or the request that it has caused.
        let wait = hold + DELAY * polls * 2 / 3;
        let calls = join_all((0..copies).map(|_| AssertUnwindSafe(client.clone().call(wait)).catch_unwind()));
        let mut calls = calls.map(move |ends| assert!(ending == Ending::Panic || ends.iter().all(Result::is_ok))).boxed_local();
        let mut polls_left = matches!(ending, Ending::Dropped | Ending::Parked).then_some(polls);
        let is_stopped = poll_fn(|context| match calls.poll_unpin(context) {
            Poll::Ready(()) => Poll::Ready(false),
            Poll::Pending if polls_left == Some(1) => Poll::Ready(true),
            Poll::Pending => {
                polls_left = polls_left.map(|polls| polls - 1);
                Poll::Pending
            }
        });
        let is_parked = is_stopped.await && ending == Ending::Parked;
        is_parked.then_some(calls)
    }

    /// Plays the case. Returns whether another process gets the lock or the key in time.
    fn play(&self) -> bool {
        let rival = async {
            let rival = self.client().await;
            timeout(LIMIT, rival.take_all()).await.is_ok()
        };
        if matches!(self.case.next, Next::Exits | Next::ExitsAfterWaitIdle) {
            let mut child = Command::new(env::current_exe().unwrap());
            child.args(["--exact", "leaving_callers::caller_that_leaves_holds_up_no_other_process", "--nocapture"]);
            let ended =
                child.env(CHILD, format!("{} {} {}", self.seed, self.number, self.url)).stdout(Stdio::piped()).output().unwrap();
            assert!(String::from_utf8_lossy(&ended.stdout).contains(CHILD), "{self:?}: {ended:?}");
            return runtime().block_on(rival);
        }
        let own = runtime();
        let _caller = self.call(&own);
        match self.case.next {
            Next::GoesOn => own.block_on(rival),
            Next::RuntimeIdles => runtime().block_on(rival),
            _ => {
                drop(own);
                runtime().block_on(rival)
            }
        }
    }
}

fn play_caller_and_exit(order: &str) -> ! {
    let [seed, number, url] = order.split(' ').collect::<Vec<_>>()[..] else { panic!("{order}") };
    let (seed, number, own) = (seed.parse().unwrap(), number.parse().unwrap(), runtime());
    let scene = Scene { seed, number, case: Case::all(seed)[number], url };
    let caller = scene.call(&own);
    if scene.case.next == Next::ExitsAfterWaitIdle {
        own.block_on(caller.client.wait_idle());
    }
    println!("{CHILD}");
    std::process::exit(0)
}

/// Plays one in `share` of the cases, `at_once` at a time.
fn play_table(share: usize, at_once: usize) {
    let seed = env::var("LEAVING_SEED").map_or_else(|_| fastrand::u64(..), |seed| seed.parse().unwrap());
    let server = Server::start().unwrap();
    let replica = Server::start_with(ServerOptions::following(server.port())).unwrap();
    until("a replica", || Ok(replica.command::<String>(&["INFO"])?.contains("master_link_status:up").then_some(()))).unwrap();
    let proxy = Proxy::start(server.port()).unwrap();
    proxy.delay(DELAY);
    let url = &proxy.url();
    let cases = Case::all(seed).into_iter().enumerate().filter(|(_, case)| case.exception().is_none());
    let mut scenes: Vec<_> = cases.map(|(number, case)| Scene { seed, number, case, url }).collect();
    fastrand::Rng::with_seed(seed).shuffle(&mut scenes);
    scenes.truncate(scenes.len() / share);
    let (count, open, failed) = (scenes.len(), Mutex::new(scenes), Mutex::new(Vec::new()));
    let next = || open.lock().unwrap().pop();
    thread::scope(|scope| {
        for _ in 0..at_once {
            scope.spawn(|| {
                while let Some(scene) = next() {
                    if !scene.play() {
                        failed.lock().unwrap().push(format!("{:?}", scene.case));
                    }
                }
            });
        }
    });
    let failed = failed.into_inner().unwrap();
    assert!(failed.is_empty(), "LEAVING_SEED={seed}: {} of {count} cases fail:\n{}", failed.len(), failed.join("\n"));
}

#[test]
fn caller_that_leaves_holds_up_no_other_process() {
    if let Ok(order) = env::var(CHILD) {
        play_caller_and_exit(&order);
    }
    play_table(25, 16);
}

#[test]
fn manual_lists_exactly_the_exceptions_of_the_table() {
    let manual = include_str!("../../../../docs/reference/embedding.md");
    let section = manual.split("\n## ").find(|section| section.starts_with("When a caller leaves")).unwrap();
    let listed: Vec<_> = section.lines().filter_map(|line| line.strip_prefix("- **")?.split("**").next()).collect();
    assert_eq!(listed, Exception::ALL.map(Exception::in_manual));
    let cases = Case::all(0);
    assert!(Exception::ALL.iter().all(|listed| cases.iter().any(|case| case.exception() == Some(*listed))));
}

mod floods {
    #[test]
    fn caller_that_leaves_holds_up_no_other_process_in_the_whole_table() {
        super::play_table(1, 96);
    }
}
