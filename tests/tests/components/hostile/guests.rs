//! Guests that loop, flood, trap and reach for what belongs to others.

use std::time::{Duration, Instant};

use bellwether::error::Invalid;
use bellwether::runtime::{Capture, ComponentSource, Output, Wasm};
use bellwether::{CallLimits, Error, Guest, GuestError, GuestRun};
use bellwether_tests::wait::PATIENCE;
use futures_util::future::join_all;

use super::child;
use super::platform::Platform;
use crate::fixtures::command_around;

/// The time limit of each guest: the only setting that is not a default.
pub(super) const DEADLINE: Duration = Duration::from_secs(2);

/// How much later a guest may end on a machine that does much else.
const DELAY: Duration = Duration::from_secs(20);

/// How a kind has to end.
#[derive(Debug, Clone, Copy)]
enum End {
    /// With [`GuestError::Deadline`].
    Deadline,
    /// With [`GuestError::Memory`].
    Memory,
    /// With [`GuestError::Trapped`], and this in the message.
    Trap(&'static str),
    /// With [`GuestError::Start`], and this in the message.
    Start(&'static str),
    /// By itself with this exit status, after it printed this.
    Itself(u8, &'static str),
}

impl End {
    /// A kind that ends by itself may take its time on a slow machine.
    fn deadline(self) -> Duration {
        if matches!(self, Self::Deadline) { DEADLINE } else { PATIENCE }
    }
}

/// Kinds of guests: the name in the table, the command of the guest, and the end.
const KINDS: [(&str, &str, End); 19] = [
    ("loop without calls", "loop", End::Deadline),
    ("loop of calls", "loop-and-call", End::Deadline),
    ("loop of output", "loop-and-print", End::Deadline),
    ("wait without end", "wait", End::Deadline),
    ("recursion", "recurse", End::Trap("call stack exhausted")),
    ("memory growth", "grow", End::Memory),
    ("memory growth after refusals", "grow-on", End::Deadline),
    ("64 GiB in one call", "repeat-one-argument", End::Trap("`call_bytes`")),
    ("loop of updates", "flood-updates", End::Deadline),
    ("updates with huge values", "huge-updates", End::Itself(0, "stored: Ok(false)")),
    ("malformed JSON", "json", End::Itself(0, "stored: Ok(false)")),
    ("extreme counters", "extreme-counters", End::Itself(0, "unchanged")),
    ("extreme rates", "extreme-rates", End::Itself(0, "decided")),
    ("panic", "panic", End::Trap("unreachable")),
    ("trap", "trap", End::Trap("unreachable")),
    ("trap in a call", "trap-in-a-call", End::Trap("unreachable")),
    ("exit in a call", "exit-in-a-call", End::Itself(7, "")),
    ("names of others", "names", End::Itself(0, "refused")),
    ("1,000 locks, then a loop", "hold 1000 loop", End::Deadline),
];

/// Kinds that Rust cannot express, as core modules with the function `run`.
const CORE_KINDS: [(&str, &str, End); 5] = [
    (
        "table growth",
        r#"(table $t 1 funcref)
        (func (export "run") (result i32)
            (loop (br_if 0 (i32.ne (table.grow $t (ref.null func) (i32.const 1000)) (i32.const -1))))
            unreachable)"#,
        End::Trap("unreachable"),
    ),
    (
        "table of 2 million elements",
        r#"(table 2000000 funcref) (func (export "run") (result i32) i32.const 0)"#,
        End::Start("table"),
    ),
    ("memory of 4 GiB", r#"(memory 65536) (func (export "run") (result i32) i32.const 0)"#, End::Memory),
    (
        "loop before the start",
        r#"(func $start (loop br 0)) (start $start) (func (export "run") (result i32) i32.const 0)"#,
        End::Deadline,
    ),
    (
        "trap before the start",
        r#"(func $start unreachable) (start $start) (func (export "run") (result i32) i32.const 0)"#,
        End::Start("unreachable"),
    ),
];

#[test]
fn hostile_guests_end_in_their_errors_beside_a_neighbour() {
    child::run("hostile::guests::all_kinds", None);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "child process"]
async fn all_kinds() {
    let platform = Platform::start(|builder| builder).await;
    let guest = platform.tenant(DEADLINE).load(&*child::GUEST).await.unwrap();
    endure_each(&platform, &KINDS).await;
    for (kind, module, end) in CORE_KINDS {
        let (tenant, wasm) = (platform.tenant(end.deadline()), ComponentSource::from(Wasm::named(kind, component(module))));
        let trial_start = async {
            match (tenant.load(wasm.clone()).await, matches!(end, End::Trap(_))) {
                (Ok(_), true) => "loaded".to_owned(),
                (Err(Error::Invalid(Invalid::Component { why, .. })), false) if why.contains("does not start") => {
                    "`Component`".to_owned()
                }
                (other, _) => panic!("{kind}: {other:?}"),
            }
        };
        platform.endure(&format!("{kind}: the trial start"), trial_start).await;
        let guest = tenant.load(wasm.without_trial_start()).await.unwrap();
        platform.endure(kind, run(&guest, "", end)).await;
    }
    // One for each thread of tokio, and as many more.
    let count = 2 * std::thread::available_parallelism().unwrap().get();
    let loops = async {
        let ends = join_all((0..count).map(|_| run(&guest, "loop", End::Deadline))).await;
        ends.into_iter().next().unwrap()
    };
    platform.endure(&format!("{count} loops at once"), loops).await;
    if cfg!(target_os = "linux") {
        assert_guests_have_a_low_priority();
    }
    platform.end().await;
}

async fn endure_each(platform: &Platform, kinds: &[(&str, &str, End)]) {
    for &(kind, command, end) in kinds {
        let guest = platform.tenant(end.deadline()).load(&*child::GUEST).await.unwrap();
        platform.endure(kind, run(&guest, command, end)).await;
    }
}

/// Most other tests turn the priorities off.
fn assert_guests_have_a_low_priority() {
    let threads = std::fs::read_dir("/proc/self/task").unwrap();
    let stats = threads.filter_map(|thread| std::fs::read_to_string(thread.ok()?.path().join("stat")).ok());
    let niceness = stats.filter_map(|stat| stat.split_once("(bellwether-gues) ")?.1.split(' ').nth(16)?.parse::<i8>().ok());
    let niceness: Vec<_> = niceness.collect();
    assert!(niceness.iter().any(|nice| *nice >= 10), "{niceness:?}");
}

/// Runs a guest, and checks its end.
async fn run(guest: &Guest, command: &str, end: End) -> String {
    let stdout = Capture::default();
    let run = GuestRun::default().args(command.split_whitespace()).stdout(Output::Capture(stdout.clone()));
    let began = Instant::now();
    let ended = guest.run(run).await;
    assert!(began.elapsed() < end.deadline() + DELAY, "{command}: it ended after {:?}", began.elapsed());
    let is_expected = match (&ended, end) {
        (Err(GuestError::Deadline { .. }), End::Deadline) => true,
        (Err(GuestError::Memory { max, .. }), End::Memory) => *max == CallLimits::default().memory,
        (Err(GuestError::Trapped { message, .. }), End::Trap(part)) => message.contains(part),
        (Err(GuestError::Start { why, .. }), End::Start(part)) => why.contains(part),
        (Ok(status), End::Itself(code, printed)) => status.code() == code && stdout.text().contains(printed),
        _ => false,
    };
    let text = stdout.text();
    let text = text.get(..200).unwrap_or(&text).trim_end();
    assert!(is_expected, "{command}: {ended:?} instead of {end:?}; it printed: {text}");
    match ended {
        Ok(status) => format!("{status}: {text}"),
        Err(GuestError::Deadline { .. }) => "`Deadline`".to_owned(),
        Err(GuestError::Memory { .. }) => "`Memory`".to_owned(),
        Err(GuestError::Trapped { message, .. }) => format!("`Trapped`: {message}"),
        Err(GuestError::Start { why, .. }) => format!("`Start`: {}", why.lines().next().unwrap_or_default()),
        Err(other) => other.to_string(),
    }
}

/// A component around a core module.
pub(super) fn component(module: &str) -> Vec<u8> {
    wat::parse_str(command_around("", module)).unwrap()
}

mod floods {
    use bellwether::runtime::Plugin;

    use super::*;
    use crate::tenants::harness::{Script, call_plugin};

    /// Kinds that compute for seconds before they end. With their low priority, that takes minutes beside other tests.
    const KINDS: [(&str, &str, End); 9] = [
        ("20,000 open locks", "open 20000", End::Itself(0, "10000 opened, then Error::Limit(")),
        ("20,000 calls at once", "call 20000", End::Itself(0, "10000 of 20000 refused: Some(Error::Limit(\"calls in flight")),
        ("20,000 leaked revisions", "leak-revisions 20000", End::Itself(0, "9999 leaked, then Error::Limit(")),
        ("5,000 waiting updates, then a trap", "queue-and-trap 5000", End::Trap("unreachable")),
        ("commits under a dropped guard", "commit-without-guard", End::Itself(0, "stored: Ok(false)")),
        ("1,000 commits of one revision", "commit-often 1000", End::Itself(0, "999 refused, Ok(Some([1]))")),
        ("1,000 locks, then return", "hold 1000 return", End::Itself(0, "1000 held")),
        ("1,000 locks, then exit", "hold 1000 exit", End::Itself(7, "1000 held")),
        ("1,000 locks, then a trap", "hold 1000 trap", End::Trap("unreachable")),
    ];

    #[test]
    fn hostile_floods_end_in_their_errors_beside_a_neighbour() {
        child::run("hostile::guests::floods::all_kinds", None);
    }

    #[tokio::test(flavor = "multi_thread")]
    #[ignore = "child process"]
    async fn all_kinds() {
        let platform = Platform::start(|builder| builder).await;
        endure_each(&platform, &KINDS).await;
        platform.end().await;
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn flood_of_short_calls_moves_when_it_starves_another_tenant() {
        child::run("hostile::guests::floods::short_calls", None);
    }

    /// The short calls end in their first poll, so their own length never moves them.
    #[tokio::test(flavor = "multi_thread")]
    #[ignore = "child process"]
    async fn short_calls() {
        let runtime = crate::tenants::harness::runtime().await;
        let load = async |id: &str| {
            let tenant = runtime.tenant(id, crate::fixtures::granted()).unwrap();
            tenant.load_plugin::<Script>(child::component_file("test-any-kind")).await.unwrap()
        };
        let (flood, long) = (load("flood").await, load("long").await);
        let short_call = async |plugin: &Plugin<Script>| {
            let work = async {
                let began = Instant::now();
                while began.elapsed() < Duration::from_millis(1) {}
                Ok(std::thread::current().name() == Some("bellwether-guest"))
            };
            plugin.call(|_, _| Box::pin(work)).await.unwrap()
        };
        assert!(!short_call(&flood).await);
        let _long = tokio::spawn(async move { call_plugin(&long, "repeat nothing").await });
        let callers = (0..4 * std::thread::available_parallelism().unwrap().get()).map(|_| {
            let flood = flood.clone();
            tokio::spawn(async move {
                while !short_call(&flood).await {
                    tokio::task::yield_now().await;
                }
            })
        });
        tokio::time::timeout(PATIENCE, join_all(callers)).await.unwrap().into_iter().for_each(Result::unwrap);
        child::end();
    }
}
