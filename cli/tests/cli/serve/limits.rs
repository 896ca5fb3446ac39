//! Each row of `docs/reference/limits.md`, with an input just below its limit and one far above. Every process has a cap on memory
//! and CPU time.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Stdio;
use std::sync::Arc;

use bellwether::cache::Key;
use bellwether::lock::LockClass;
use bellwether::{Error, Runtime};
use bellwether_tests::Server;
use http::{HeaderMap, HeaderValue};

use super::*;
use crate::support::PROGRAM;

pub(super) mod builds;

const MAX_MEMORY: u64 = 768 << 20;
const MAX_CPU_SECONDS: u64 = 60;

/// Gives the program an input of this size. An error has the program's text.
type Attempt = fn(&Place, usize) -> Result<(), String>;

/// The first cell of a row, a size below the limit, one above, a part of the error, and the attempt.
type Trial = (&'static str, usize, usize, &'static str, Attempt);

const OF_COMMANDS: &[Trial] = &[
    ("the name of a lock, a cache or a tenant", 512, 100_000, "512", |at, n| at.run(&["acquire", &letters(n), "--lease", "1m"])),
    ("the label of a holder", 64, 100_000, "64", |at, n| at.run(&["lock", "a", "--holder", &letters(n), "--", "true"])),
    ("the names of a multi-lock", 100, 10_000, "100", |at, n| {
        at.run(&[&["lock", "m"][..], &numbered("--and=", n - 1).words(), &["--", "true"]].concat())
    }),
    ("a key", 16 << 10, 100_000, "16384", |at, n| at.run(&["set", "c", &letters(n), "1"])),
    ("a value", 16_777_000, 200 << 20, "16777216", |at, n| at.feed(&["set", "c", "k", "--raw"], &vec![7; n])),
    ("the levels of a value", 127, 1_000_000, "recursion", |at, n| {
        at.feed(&["set", "c", "k"], ("[".repeat(n) + &"]".repeat(n)).as_bytes())
    }),
    ("a tag", 128, 100_000, "128", |at, n| at.run(&["set", "c", "k", "1", "--tag", &letters(n)])),
    ("the tags of an entry", 16, 10_000, "16", |at, n| {
        at.run(&[&["set", "c", "k", "1"][..], &numbered("--tag=", n).words()].concat())
    }),
    ("a pattern", 1024, 100_000, "1024", |at, n| at.run(&["cache", "keys", "c", "--pattern", &"*a".repeat(n / 2)])),
    ("a configuration, a password, certificates or a file of WIT", 67_000_000, 6 << 30, "64 MiB", |at, n| {
        at.write_padded("large.toml", &[b"version = 1\n#", &*vec![b'x'; n.min(67_000_000) - 13]].concat(), n);
        at.run(&["config", "check", "large.toml"])
    }),
    ("a file in the arguments of `call`", 3_000_000, 6 << 30, "16", |at, n| {
        at.write_padded("data", b"", n);
        at.run(&["call", component("test-json").to_str().unwrap(), r#"echo.checked(file("data"))"#])
    }),
];

const OF_BUILDS: &[Trial] = &[
    ("a component", 64 << 20, 6 << 30, "`max_size`", |at, n| {
        at.write_padded("build.wasm", &builds::start_of_size(n), n);
        at.run(&["call", "build.wasm"])
    }),
    ("its sections", 99_000, 10_000_000, "100000 sections", |at, n| at.call(&builds::with_sections(n))),
    ("its imports, and its exports", 10_000, 300_000, "10000 exports", |at, n| at.inspect(&builds::with_exports(n))),
    ("its types, imports and exports in binary form", 4_000_000, 60_000_000, "4194304 bytes", |at, n| {
        at.inspect(&builds::with_type_bytes(n))
    }),
    ("its levels of components", 99, 100_000, "100 levels", |at, n| at.call(&builds::with_nested_components(n))),
    ("its types of instances within one type", 90, 100_000, "100 types", |at, n| at.call(&builds::with_nested_types(n))),
    ("[reading](#how-a-build-is-read) it, or a world", 5, 990, "cannot be read within", |at, n| {
        at.call(&builds::with_copied_types(n))
    }),
    ("its core instances", 9, 40, "100000 core instances", |at, n| at.call(&builds::with_doubling_instances(n))),
    ("its compiled code and data", 2, 20, "compiled code and data", |at, n| at.call(&builds::with_sparse_memories(n))),
    ("the functions of a world", 5_000, 40_000, "5000 functions", |at, n| at.describe(&builds::with_functions(n))),
    ("the levels of a type, with its aliases", 100, 50_000, "100 levels", |at, n| at.world(&builds::chained_aliases(n))),
    ("the parts of all types, if each use counts", 16, 90, "1000000 parts", |at, n| {
        at.world(&builds::doubling("record r# { a: @, b: @ }", n))
    }),
    ("the schemas of an OpenAPI document", 13, 16, "50000 schemas", |at, n| {
        at.world(&builds::doubling("type r# = tuple<@, @>;", n))
    }),
    ("the types of a plugin that is called by name", 16, 18, "16 MiB", |at, n| at.call(&builds::with_doubling_type(n))),
];

const OF_REQUESTS: &[Trial] = &[
    ("the target of a request", 65_534, 200_000, "414", |_, n| {
        served(&[], |it| status(it, &format!("/hello?{}", letters(n - 7)), "", 0))
    }),
    ("the headers of a request", 131_000, 200_000, "431", |_, n| with_headers(&[n / 2, n / 2])),
    ("the header fields of a request", 997, 4_000, "431", |_, n| with_headers(&vec![1; n])),
    ("the body of a request", 16 << 20, 100 << 30, "413", |_, n| served(&[], |it| status(it, "/upload", "", n))),
    ("the [arguments](sidecar.md#sizes) of a plugin", 200_000, 8_000_000, "413", |at, n| {
        at.with_lists("length", &format!("[{}0]", "0,".repeat(n)), 0)
    }),
    ("the result of a plugin", 190_000, 1_600_000, "500", |at, n| {
        let ends = ["rows", "grants"].map(|list| at.with_lists(list, "", n));
        assert_eq!(ends[0], ends[1]);
        ends[0].clone()
    }),
    ("the lines of a log that nobody reads", 100, 4_000, "left out", |_, n| unread_log(n)),
];

/// The rows that other tests try, because their inputs need a guest, a registry or a call in Rust.
const ELSEWHERE: &[(&str, &str)] = &[
    ("the note of a lock", "library_refuses_what_exceeds_its_limits"),
    ("the content of an entry", "library_refuses_what_exceeds_its_limits"),
    ("a batch", "library_refuses_what_exceeds_its_limits"),
    ("compiling it", "compilation_that_takes_too_much_memory_is_ended"),
    ("the manifest in a registry", "manifest_has_a_limit_on_its_size"),
    ("the slowest upload", "serve_ends_an_upload_that_trickles"),
    ("the memory and the tables of a guest", "any_guest_has_limits_on_its_resources"),
    ("its open locks and caches, and its pending calls", "hostile_floods_end_in_their_errors_beside_a_neighbour"),
    ("its arguments for the host", "guest_calls_and_their_arguments_are_limited"),
    ("the headers of its requests and of their replies", "request_has_the_same_outcome_in_all_four_ways"),
    ("a body that is [sent again](http.md#http-versions)", "request_that_is_not_begun_is_sent_again_with_its_body"),
    ("the memory and the output of a stage", "hostile_stages_end_in_their_errors_beside_a_neighbour"),
    ("the settings of a stage", "settings_over_a_limit_are_refused"),
    (
        "the request for an [import](platform.md#imports), and its reply",
        "imports_stay_within_the_memory_and_the_connections_of_their_call",
    ),
    ("the id of a tenant, and the name of a plugin or a stage", "admin_has_limits_on_names_tokens_plugins_and_bodies"),
    ("the tokens of a tenant", "admin_has_limits_on_names_tokens_plugins_and_bodies"),
    ("the plugins of a tenant", "admin_has_limits_on_names_tokens_plugins_and_bodies"),
    ("the uploads of a tenant at once", "admin_takes_the_uploads_of_others_while_those_of_one_tenant_are_slow"),
    ("a body", "admin_has_limits_on_names_tokens_plugins_and_bodies"),
    ("standard input", "standard_input_has_a_limit"),
];

#[test]
fn limits_in_the_manual_are_those_that_are_tried() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
    let page = fs::read_to_string(root.join("docs/reference/limits.md")).unwrap();
    let rows = page.split("\n## ").next().unwrap().lines().filter_map(|line| line.strip_prefix("| ")?.split(" |").next()).skip(2);
    let tried =
        [OF_COMMANDS, OF_BUILDS, OF_REQUESTS].into_iter().flatten().map(|trial| trial.0).chain(ELSEWHERE.iter().map(|it| it.0));
    assert_eq!(rows.filter(|row| !row.starts_with("**")).collect::<BTreeSet<_>>(), tried.collect());
    for (_, test) in ELSEWHERE {
        let mut search = Command::new("grep");
        search.args(["-rqE", &format!(r#"(fn |^ *\("){test}\b"#), "host/src", "cli/tests", "tests/tests"]).current_dir(root);
        assert!(search.status().unwrap().success(), "there is no test {test}");
    }
}

#[test]
fn limits_of_locks_caches_and_files_hold() {
    try_all(OF_COMMANDS);
}

#[test]
fn limits_of_builds_and_worlds_hold() {
    try_all(OF_BUILDS);
}

#[test]
fn limits_of_requests_and_logs_hold() {
    try_all(OF_REQUESTS);
}

#[test]
fn limit_of_the_compilers_memory_counts_what_it_uses() {
    let place = Place::new();
    for (limit, is_enough) in [("256MiB", true), ("1MiB", false)] {
        place.write("limit.toml", format!("version = 1\n[code]\ncache = false\ncompile_memory = '{limit}'").as_bytes());
        place.write("build.wasm", &builds::with_sections(0));
        let end = place.run(&["call", "build.wasm", "answer()", "--config", "limit.toml"]);
        assert!(end.as_ref().map_or_else(|why| !is_enough && why.contains("`compile_memory`"), |()| is_enough), "{end:?}");
    }
}

#[test]
fn limit_of_reading_ends_a_world_that_would_overflow_the_stack() {
    let chain = (1..50_000).map(|at| format!("interface i{at} {{ use i{}.{{t{0}}}; type t{at} = u8; }}", at - 1));
    let (place, chain) = (Place::new(), chain.collect::<String>());
    place
        .write("w.wit", format!("package a:b; interface i0 {{ type t0 = u8; }} {chain} world w {{ import i49999; }}").as_bytes());
    let why = place.run(&["openapi", "--world", "w.wit"]).unwrap_err();
    assert!(why.contains("nested too deeply"), "{why}");
}

#[tokio::test]
async fn library_refuses_what_exceeds_its_limits() {
    #[derive(Debug)]
    struct Plain;
    impl LockClass for Plain {}
    let runtime = Runtime::builder().pooled_instances(0).build().await.unwrap();
    let (locks, cache) =
        (runtime.locks().with_class("plain", Arc::new(Plain)).unwrap(), runtime.caches().cache("c").open().unwrap());
    for (factor, is_refused) in [(1, false), (20, true)] {
        let content = ciborium::Value::Bytes(vec![0; 1_048_000 * factor]);
        let ends = [
            locks.lock("a").class("plain", Some(&letters(1024 * factor))).check(),
            async { cache.set(Key::with_content("key", &content)?, &1, None).await }.await,
            cache.set_many((0..10_000 * factor).map(|at| (at.to_string(), 1)), None).await,
            cache.set_many((0..60 * factor).map(|at| (at.to_string(), letters(1 << 20))), None).await,
        ];
        assert!(ends.iter().all(|end| matches!((end, is_refused), (Ok(()), false) | (Err(Error::Limit(_)), true))), "{ends:?}");
    }
}

mod long_runs {
    use super::*;

    #[test]
    fn standard_input_has_a_limit() {
        let set = |at: &Place, n| at.feed(&["set", "c", "k"], ("1".to_owned() + &" ".repeat(n - 1)).as_bytes());
        try_all(&[("standard input", 512 << 20, 1 << 30, "512 MiB", set)]);
    }
}

fn try_all(trials: &[Trial]) {
    let (place, mut wrong) = (Place::new(), Vec::new());
    for (row, below, above, text, attempt) in trials {
        let began = Instant::now();
        match (attempt(&place, *below), attempt(&place, *above)) {
            (Ok(()), Err(why)) if why.contains(text) && !why.contains("panicked") => println!("{row}: {:.1?}", began.elapsed()),
            ends => wrong.push(format!("{row}: {:.600}", format!("{ends:?}"))),
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

fn letters(count: usize) -> String {
    "a".repeat(count)
}

struct Options(Vec<String>);

impl Options {
    fn words(&self) -> Vec<&str> {
        self.0.iter().map(String::as_str).collect()
    }
}

fn numbered(option: &str, count: usize) -> Options {
    Options((0..count).map(|at| format!("{option}{at}")).collect())
}

/// The most memory that a running process has had, in bytes. Only Linux tells it.
pub(super) fn peak(child: &Child) -> u64 {
    let status = fs::read_to_string(format!("/proc/{}/status", child.id())).unwrap_or_default();
    status.lines().find_map(|line| line.strip_prefix("VmHWM:")?.split_whitespace().next()?.parse::<u64>().ok()).unwrap_or(0) << 10
}

/// A folder and a store for commands.
struct Place {
    folder: tempfile::TempDir,
    redis: Server,
}

impl Place {
    fn new() -> Self {
        Self { folder: tempfile::tempdir().unwrap(), redis: redis() }
    }

    fn write(&self, name: &str, content: &[u8]) {
        self.write_padded(name, content, content.len());
    }

    /// The zeros after the content take no room on the disk.
    fn write_padded(&self, name: &str, content: &[u8], size: usize) {
        let mut file = fs::File::create(self.folder.path().join(name)).unwrap();
        file.write_all(content).and_then(|()| file.set_len(size as u64)).unwrap();
    }

    fn run(&self, args: &[&str]) -> Result<(), String> {
        self.feed(args, b"")
    }

    fn feed(&self, args: &[&str], input: &[u8]) -> Result<(), String> {
        self.write("input", input);
        let [input, errors] = ["input", "errors"].map(|name| self.folder.path().join(name));
        let mut command = crate::support::shell(&format!("ulimit -t {MAX_CPU_SECONDS}; exec \"$0\" \"$@\""));
        command.arg(PROGRAM).args(args).env("BELLWETHER_STORE", self.redis.url()).current_dir(&self.folder).stdout(Stdio::null());
        let mut child = command.stdin(fs::File::open(input).unwrap()).stderr(fs::File::create(&errors).unwrap()).spawn().unwrap();
        while child.try_wait().unwrap().is_none() {
            if peak(&child) > MAX_MEMORY {
                child.kill().unwrap();
            }
            std::thread::sleep(Duration::from_millis(5));
        }
        match child.wait().unwrap().code() {
            Some(0) => Ok(()),
            Some(_) => Err(fs::read_to_string(errors).unwrap()),
            None => Err("it has reached a cap, or aborted".to_owned()),
        }
    }

    fn call(&self, build: &[u8]) -> Result<(), String> {
        self.write("build.wasm", build);
        self.run(&["call", "build.wasm", "answer()"])
    }

    fn inspect(&self, build: &[u8]) -> Result<(), String> {
        self.write("build.wasm", build);
        self.run(&["inspect", "build.wasm"])
    }

    fn describe(&self, build: &[u8]) -> Result<(), String> {
        self.write("build.wasm", build);
        self.run(&["openapi", "build.wasm"])
    }

    /// The types have to include `r`.
    fn world(&self, types: &str) -> Result<(), String> {
        self.write("world.wit", format!("package a:b; world w {{ {types} export f: func(it: r); }}").as_bytes());
        self.run(&["openapi", "--world", "world.wit"])
    }

    /// Calls a function of [`builds::LISTS`], whose values have a limit of 16 MiB.
    fn with_lists(&self, function: &str, items: &str, count: usize) -> Result<(), String> {
        self.write("lists.wasm", &wat::parse_str(builds::LISTS).unwrap());
        self.write("lists.toml", b"version = 1\n[guest]\ncall_bytes = '16MiB'");
        let mut command = bellwether(&["serve", "lists.wasm", "--config", "lists.toml", "--listen", "127.0.0.1:0"]);
        let serving = Serving::of(command.current_dir(&self.folder));
        let arguments = if items.is_empty() { format!(r#"{{"count": {count}}}"#) } else { format!(r#"{{"items": {items}}}"#) };
        let (mut stream, before) = (TcpStream::connect(&serving.address).unwrap(), peak(&serving.child));
        let head = "Host: localhost\r\nContent-Type: application/json\r\nConnection: close";
        write!(stream, "POST /{function} HTTP/1.1\r\n{head}\r\nContent-Length: {}\r\n\r\n{arguments}", arguments.len()).unwrap();
        let end = status_of(stream);
        // The JSON, the guest, and the allocator's spare room.
        assert!(peak(&serving.child) - before < 80 << 20, "{function} took {} MiB", (peak(&serving.child) - before) >> 20);
        end
    }
}

fn served(args: &[&str], ask: impl FnOnce(&Serving) -> Result<(), String>) -> Result<(), String> {
    let serving = Serving::start(args);
    let end = ask(&serving);
    assert!(peak(&serving.child) < MAX_MEMORY && serving.get("/hello", "").starts_with("HTTP/1.1 200"));
    end
}

/// Sends a body only if it is within the limit.
fn status(serving: &Serving, path: &str, lines: &str, length: usize) -> Result<(), String> {
    let mut stream = serving.send("POST", path, &format!("{lines}Content-Length: {length}\r\n"));
    stream.write_all(&vec![0; if length > 16 << 20 { 0 } else { length }]).unwrap();
    status_of(stream)
}

fn status_of(stream: TcpStream) -> Result<(), String> {
    let line = BufReader::new(stream).lines().next().unwrap().unwrap();
    // The handler does not know each path.
    if ["200", "404"].contains(&&line[9..12]) { Ok(()) } else { Err(line) }
}

/// Sends values of these lengths over both versions of HTTP, which have to agree.
fn with_headers(lengths: &[usize]) -> Result<(), String> {
    served(&[], |serving| {
        let old =
            status(serving, "/hello", &lengths.iter().fold(String::new(), |lines, n| lines + "x: " + &letters(*n) + "\r\n"), 0);
        let headers: HeaderMap =
            lengths.iter().map(|n| ("x".parse().unwrap(), HeaderValue::try_from(letters(*n)).unwrap())).collect();
        let new = tokio::runtime::Runtime::new().unwrap().block_on(async {
            let (response, mut body) = http2::post(&http2::connect(serving).await, "/hello", headers).await;
            let _ = body.send_data(bytes::Bytes::new(), true);
            response.await.unwrap().status()
        });
        assert_eq!(new, if old.is_ok() { 200 } else { 431 }, "{old:?} for {} fields of {} bytes", lengths.len(), lengths[0]);
        old
    })
}

/// Sends requests with long paths while nobody reads the access log.
fn unread_log(requests: usize) -> Result<(), String> {
    let mut serving = Serving::start(&["--access-log", "--reuse", "10000"]);
    let (mut stream, before) = (TcpStream::connect(&serving.address).unwrap(), peak(&serving.child));
    let request = format!("GET /{} HTTP/1.1\r\n\r\n", letters(30_000));
    for _ in 0..requests {
        stream.write_all(request.as_bytes()).unwrap();
        next_response(&mut stream);
    }
    assert!(peak(&serving.child) - before < 64 << 20);
    let log = BufReader::new(serving.child.stdout.take().unwrap());
    let lines = std::thread::spawn(|| log.lines().count());
    drop(stream);
    serving.notes();
    if lines.join().unwrap() == requests { Ok(()) } else { Err("lines were left out".to_owned()) }
}
