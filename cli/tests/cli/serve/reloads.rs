//! SIGHUP, after the configuration or a component was edited.

use std::fs;
use std::sync::mpsc::{Receiver, channel};

use super::*;
use crate::support::{PROGRAM, has};

mod admin;
mod calls;
mod decisions;
mod faults;
mod imports;
mod plugins;
mod tenants;

/// A server in a folder with `app.wasm` and its configuration.
struct Reloading {
    serving: Serving,
    notes: Receiver<String>,
    metrics: u16,
    folder: tempfile::TempDir,
}

/// The guest `name` of `app.wasm`, which answers for the host with its name. By default its prefix is `NAME:`.
fn guest(name: &str, settings: &str) -> String {
    let prefix = if settings.contains("prefix") { String::new() } else { format!("prefix = \"{name}:\"\n") };
    let route = format!("[[http.route]]\nhost = {name:?}\nguest = {name:?}\n");
    format!("{route}[guests.{name}]\ncomponent = \"app.wasm\"\nlocks = [\"*\"]\ncaches = [\"*\"]\n{prefix}{settings}\n")
}

/// A component whose `/hello` begins with this word of five letters.
fn build(word: &[u8]) -> Vec<u8> {
    let mut wasm = fs::read(component("test-http-0-2")).unwrap();
    let at = wasm.windows(11).position(|bytes| bytes == b"hello from ").unwrap();
    wasm[at..at + word.len()].copy_from_slice(word);
    wasm
}

impl Reloading {
    /// Its store is in memory, unless the arguments name another.
    fn start(config: &str, args: &[&str]) -> Self {
        Self::start_on("memory:", config, args)
    }

    fn start_on(store: &str, config: &str, args: &[&str]) -> Self {
        let folder = tempfile::tempdir().unwrap();
        fs::write(folder.path().join("app.wasm"), build(b"hello")).unwrap();
        fs::write(folder.path().join("bellwether.toml"), format!("version = 1\n{config}")).unwrap();
        Self::start_in(folder, store, args).0
    }

    /// Also returns what the program has said until it listens.
    fn start_in(folder: tempfile::TempDir, store: &str, args: &[&str]) -> (Self, String) {
        let metrics = free_port();
        let mut command = bellwether(&["serve", "--listen", "127.0.0.1:0", "--config", "bellwether.toml", "--metrics"]);
        // Otherwise the allocator takes and returns memory in steps that would hide a leak.
        command.env("MIMALLOC_ALLOW_THP", "0").env("MIMALLOC_PURGE_DELAY", "0").env("BELLWETHER_STORE", store);
        let mut child = command.arg(format!("127.0.0.1:{metrics}")).args(args).current_dir(&folder).spawn().unwrap();
        let (lines, (sender, notes)) = (BufReader::new(child.stderr.take().unwrap()).lines(), channel());
        std::thread::spawn(move || lines.map_while(Result::ok).try_for_each(|line| sender.send(line)));
        let mut this = Self { serving: Serving { child, address: String::new(), notes: None }, notes, metrics, folder };
        let notes = this.notes_until("listening on");
        notes.rsplit("http://").next().unwrap().trim_end().clone_into(&mut this.serving.address);
        (this, notes)
    }

    fn notes_until(&self, text: &str) -> String {
        let mut notes = String::new();
        while !notes.contains(text) {
            notes += &(self.notes.recv_timeout(PATIENCE).expect(&notes) + "\n");
        }
        notes
    }

    fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        fs::write(self.folder.path().join(name), content).unwrap();
    }

    /// Returns what the program says about the reload.
    fn try_reload(&self, config: &str) -> String {
        self.write("bellwether.toml", format!("version = 1\n{config}"));
        signal(&self.serving.child, Signal::HUP);
        self.notes_until("reloaded")
    }

    /// The same, and checks that one instance of a guest answers before, during and after the reload. The requests keep that instance: an
    /// idle one ends after 10 s, and a reload that compiles can take longer.
    fn try_reload_keeping(&self, host: &str, config: &str) -> String {
        let (mut served, began, mut notes) = (self.served(host).parse::<u64>().unwrap(), Instant::now(), String::new());
        self.write("bellwether.toml", format!("version = 1\n{config}"));
        signal(&self.serving.child, Signal::HUP);
        while !notes.contains("reloaded") {
            assert!(began.elapsed() < PATIENCE, "{notes}");
            notes.extend(self.notes.recv_timeout(Duration::from_millis(500)).map(|line| line + "\n"));
            served += 1;
            assert_eq!(self.served(host), served.to_string(), "{notes}");
        }
        notes
    }

    fn reload(&self, config: &str) -> String {
        let notes = self.try_reload(config);
        assert!(notes.contains("reloaded the configuration") && !notes.contains("not reloaded"), "{notes}");
        notes
    }

    /// The same for a reload that applies all but this guest or stage.
    fn reload_without(&self, what: &str, config: &str) -> String {
        let notes = self.try_reload(config);
        assert!(notes.contains("reloaded the configuration") && notes.ends_with(&format!("; not reloaded: {what}\n")), "{notes}");
        notes
    }

    /// The body of a response, or else its status.
    fn get(&self, host: &str, path: &str) -> String {
        let response = get_from(&self.serving.address, host, path);
        if response.starts_with("HTTP/1.1 200") { body(&response).to_owned() } else { response[9..12].to_owned() }
    }

    /// How many requests the guest's instance has served with this one.
    fn served(&self, host: &str) -> String {
        // An instance is free only a moment after its response.
        until("no request is handled", || metric(self.metrics, "bellwether_guests_running") == 0);
        self.get(host, "/served")
    }
}

#[test]
fn reload_applies_routes_guests_and_quotas_and_keeps_what_is_unchanged() {
    let same = guest("same", "reuse = 100\nprefix = \"same:\"") + "[guest]\nmemory = \"100MiB\"\n";
    let server = Reloading::start(&(same.clone() + &guest("limited", "") + &guest("gone", "")), &[]);
    assert_eq!([server.served("same"), server.get("limited", "/count/a"), server.get("new", "/hello")], ["1", "1", "404"]);
    server.write("next.wasm", build(b"howdy"));
    let new = guest("new", "").replace("app.wasm", "next.wasm");
    let notes = server.try_reload_keeping("same", &(same.clone() + &guest("limited", "") + &new));
    assert!(notes.ends_with("; removed: the guest gone; new or changed: the guest new\n"), "{notes}");
    assert_eq!([server.get("gone", "/hello"), server.get("new", "/hello")], ["404", "howdy from new"]);

    let limited = guest("limited", "quotas.calls = 1\nconfig.word = \"a\"");
    let alias = "[[http.route]]\nhost = \"alias\"\nguest = \"same\"\n";
    let notes = server.try_reload_keeping("same", &(same + &limited + &guest("gone", "") + alias));
    assert!(notes.ends_with("new or changed: the guest gone, the guest limited\n") && !notes.contains("restart"), "{notes}");
    let next = (server.served("same").parse::<u64>().unwrap() + 1).to_string();
    assert_eq!([server.served("alias"), server.get("gone", "/count/a")], [next.as_str(), "1"]);
    assert!(server.get("limited", "/config/word").starts_with("Some(\"a\")"));
    let mut nap = TcpStream::connect(&server.serving.address).unwrap();
    until("no request is handled", || metric(server.metrics, "bellwether_guests_running") == 0);
    nap.write_all(b"GET /nap/25000 HTTP/1.1\r\nHost: limited\r\n\r\n").unwrap();
    until("its only turn is taken", || metric(server.metrics, "bellwether_guests_running") == 1);
    assert_eq!(server.get("limited", "/hello"), "429");
}

#[test]
fn reload_reads_a_secret_again_and_goes_on_without_it() {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, "first-s3cret\n").unwrap();
    let own = format!("reuse = 100\nconfig.key = {{ file = {:?} }}\nenv.LANG = \"own-s3cret\"", file.path().to_str().unwrap());
    let config = guest("shop", &own) + &guest("other", "");
    let server = Reloading::start(&config, &["-vv", "--env", "LANG=C", "--env", "TZ=UTC"]);
    assert!(server.get("shop", "/config/key").starts_with("Some(\"first-s3cret\")"));
    assert_eq!(server.get("other", "/config/key"), "None []");

    fs::write(&file, "second-s3cret\r\n").unwrap();
    let notes = server.reload(&config);
    assert!(notes.matches(" replaces ").count() == 1 && notes.contains("--env LANG replaces `guests.shop.env.LANG`"), "{notes}");
    assert!(server.get("shop", "/config/key").starts_with("Some(\"second-s3cret\")"));

    drop(file);
    let refused = server.try_reload(&config);
    assert!(refused.contains("`guests.shop.config.key`") && refused.contains("cannot be read"), "{refused}");
    assert!(server.get("shop", "/config/key").starts_with("Some(\"second-s3cret\")"));
    assert!(!(notes + &refused).contains("s3cret"));
}

#[test]
fn reload_lets_requests_keep_their_locks_and_their_build() {
    let (redis, holder) = (redis(), |name: &str| guest(name, &format!("prefix = \"{name}:\"")));
    let config = holder("same") + &holder("gone") + &holder("rebuilt");
    let server = Reloading::start(&config, &["--store", &redis.url(), "--timeout", "5m"]);
    server.write("next.wasm", build(b"howdy"));
    let names = ["same", "gone", "rebuilt"];
    let tokens = names.map(|name| run(&["acquire", &format!("{name}:a"), "--lease", "5m", "--store", &redis.url()]).ok());
    std::thread::scope(|scope| {
        let address = &server.serving.address;
        let waiting = names.map(|name| scope.spawn(move || get_from(address, name, "/hold-and-wait/held/a")));
        let all_hold = || names.iter().all(|name| has(&redis, &format!("{name}:held")));
        until("the requests hold their locks", all_hold);
        server.reload(&(holder("same") + &holder("rebuilt").replace("app.wasm", "next.wasm")));
        assert_eq!([server.get("gone", "/hello"), server.get("rebuilt", "/hello")], ["404", "howdy from rebuilt"]);
        // The guest comes back while its last request still runs, and leaves again.
        server.reload(&(holder("same") + &holder("gone")));
        server.reload(&holder("same"));
        assert!(all_hold());
        for ((name, token), waiting) in names.iter().zip(tokens).zip(waiting) {
            let mut release = bellwether(&["release", &format!("{name}:a"), "--store", &redis.url()]);
            assert!(release.env("BELLWETHER_TOKEN", token.trim()).status().unwrap().success());
            assert_eq!(body(&waiting.join().unwrap()), "waited");
        }
    });
    // A removed guest leaves its prefix to others.
    until("it is removed", || server.try_reload(&(holder("same") + &guest("heir", "prefix = \"gone:\""))).contains("guest heir"));
}

#[test]
fn reload_has_room_for_new_builds_and_guests_while_all_turns_are_taken() {
    let server = Reloading::start(&guest("a", ""), &["--concurrency", "1", "--timeout", "1h"]);
    server.write("next.wasm", build(b"howdy"));
    let mut nap = TcpStream::connect(&server.serving.address).unwrap();
    nap.write_all(b"GET /nap/3600000 HTTP/1.1\r\nHost: a\r\n\r\n").unwrap();
    until("its only turn is taken", || metric(server.metrics, "bellwether_guests_running") == 1);
    server.reload(&(guest("a", "").replace("app.wasm", "next.wasm") + &guest("b", "")));
    assert_eq!([server.get("a", "/hello"), server.get("b", "/hello")], ["howdy from a", "hello from b"]);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "other systems do not limit the address space")]
fn reload_lowers_no_memory_if_there_is_no_room_to_try_it() {
    let (config, port) = (tempfile::NamedTempFile::new().unwrap(), free_port());
    fs::write(&config, "version = 1").unwrap();
    // This is room for one instance.
    let mut command = clients::limited("-v 12000000");
    command.args(["--timeout", "1h", "--metrics", &format!("127.0.0.1:{port}"), "--config"]).arg(config.path());
    let serving = Serving::of(&mut command);
    let nap = serving.send("GET", "/nap/3600000", "");
    until("the instance is in use", || metric(port, "bellwether_guests_running") == 1);
    fs::write(&config, "version = 1\nguest.memory = \"64KiB\"").unwrap();
    signal(&serving.child, Signal::HUP);
    let reloads = || ["applied", "partial"].map(|it| metric(port, &format!("bellwether_config_reloads_total{{outcome={it:?}}}")));
    until("the reload has ended", || reloads() != [0, 0]);
    assert_eq!(reloads(), [0, 1]);
    drop(nap);
    until("the guest answers as before", || serving.get("/hello", "").starts_with("HTTP/1.1 200"));
}

#[test]
fn reload_of_a_wrong_file_changes_nothing() {
    let first = guest("a", "reuse = 100\nprefix = \"a:\"");
    let server = Reloading::start(&first, &[]);
    // All of this is valid, and is prepared before the fault is found.
    let valid = guest("a", "reuse = 100\nprefix = \"a:\"\nconfig.word = \"new\"") + &guest("b", "prefix = \"b:\"");
    let faults = [
        ("[guests".to_owned(), "line"),
        (guest("z", "prefix = \"a:z:\""), "`guests.a.prefix` overlaps"),
        (guest("z", "prefix = ''"), "`guests.z.prefix` is missing"),
        (guest("z", "prefix = ''").replace("[\"*\"]", "[]"), "give that guest a prefix of its own"),
    ];
    let faults = faults.map(|(fault, told)| (valid.clone() + &fault, told));
    let others = [(first.replace("a:", "other:"), "`guests.a.prefix` needs a restart")];
    for (failed, (config, told)) in (1..).zip(faults.into_iter().chain(others)) {
        let notes = server.try_reload_keeping("a", &config);
        assert!(notes.contains("nothing has changed") && notes.contains(told), "{told}: {notes}");
        assert_eq!(server.get("b", "/hello"), "404", "{told}");
        assert_eq!(metric(server.metrics, "bellwether_config_reloads_total{outcome=\"failed\"}"), failed);
    }
    assert!(scrape(server.metrics).contains("\nbellwether_config_last_reload_successful 0\n"));
    // The tenants of the failed attempts are gone, so their names can have other prefixes.
    server.reload(&(first + &guest("b", "prefix = \"z:\"")));
    assert_eq!(metric(server.metrics, "bellwether_config_last_reload_successful"), 1);
}

#[test]
fn reload_names_the_settings_that_need_a_restart() {
    let server = Reloading::start(&guest("a", ""), &[]);
    let fixed =
        "store.url = \"redis://ann:secret@127.0.0.1:1\"\ncaches.pages.expire = \"1m\"\n[http]\nlisten = \"127.0.0.1:1\"\n";
    let edited = format!("{fixed}concurrency = 5000\n{}", guest("b", ""));
    for _ in 0..2 {
        let notes = server.reload(&edited);
        assert!(notes.contains("need a restart: caches.pages.expire, http.listen, store.url\n"), "{notes}");
        assert!(!notes.contains("secret") && metric(server.metrics, "bellwether_config_restart_needed") == 3);
    }
    assert_eq!(server.get("b", "/count/a"), "1");
    assert!(!server.reload(&guest("b", "")).contains("restart"));
}

#[test]
fn reload_is_refused_if_it_gives_an_unnamed_guest_its_first_quota() {
    let limited = "[guest]\nquotas.calls = 1\n";
    let server = Reloading::start("[guest]\n", &["app.wasm"]);
    let notes = server.try_reload(limited);
    assert!(notes.contains("nothing has changed") && notes.contains("`guest.quotas` needs a restart"), "{notes}");
    assert_eq!(server.get("a", "/hello"), "hello from a");

    let server = Reloading::start(limited, &["app.wasm"]);
    let notes = server.reload(&limited.replace('1', "2"));
    assert!(notes.contains("new or changed"), "{notes}");
}

#[test]
fn reload_replaces_and_adds_stages_together_with_the_guests() {
    let (redis, [msgpack, lz4]) = (redis(), ["example-msgpack", "example-lz4"].map(component));
    let stage = |name: &str, file: &std::path::Path, more: &str| format!("[[stage]]\nname = {name:?}\nfile = {file:?}\n{more}\n");
    let config = |stages: &str| format!("cache.serializer = \"pack\"\n{}{stages}", guest("a", "reuse = 100"));
    let (one, two) = (stage("pack", &msgpack, "format = \"1\""), stage("pack", &msgpack, "format = \"2\""));
    let server = Reloading::start(&config(&one), &["--store", &redis.url()]);
    assert_eq!(server.get("a", "/count/x"), "1");
    assert!(server.reload(&config(&one)).ends_with("reloaded the configuration\n"));
    let of_another_kind = server.try_reload(&config(&stage("pack", &lz4, "")));
    assert!(of_another_kind.contains("exports no serializer"), "{of_another_kind}");
    server.reload_without("the stages", &config(&(two.clone() + &stage("missing", "missing.wasm".as_ref(), ""))));
    assert_eq!(server.get("a", "/count/x"), "2");

    assert_eq!(server.get("a", "/compress/squeeze"), "unknown");
    let notes = server.reload(&config(&(two.clone() + &stage("squeeze", &lz4, ""))));
    assert!(notes.ends_with("new or changed: the stage pack, the stage squeeze\n"), "{notes}");
    assert_eq!([server.get("a", "/count/x"), server.get("a", "/count/y")], ["500", "1"], "the entry has the former format");
    server.reload(&config(&(two.clone() + &stage("squeeze", &lz4, "") + &guest("b", ""))).replace("reuse = 100", ""));
    assert_eq!(["a", "b"].map(|name| server.get(name, "/compress/squeeze")), ["opened"; 2]);
    assert!(server.reload(&config(&two)).contains("need a restart: stage.squeeze\n"));
}

/// The smallest handler, which is quick to load.
const SILENT: &str = r#"(component
    (import "wasi:http/types@0.2.0" (instance $types
        (export "incoming-request" (type (sub resource)))
        (export "response-outparam" (type (sub resource)))))
    (alias export $types "incoming-request" (type $request))
    (alias export $types "response-outparam" (type $response))
    (core module $m (memory 1) (func (export "handle") (param i32 i32)))
    (core instance $i (instantiate $m))
    (func $handle (param "request" (own $request)) (param "response-out" (own $response)) (canon lift (core func $i "handle")))
    (instance $exports (export "handle" (func $handle)))
    (export "wasi:http/incoming-handler@0.2.0" (instance $exports)))"#;

/// Starts a server at a terminal of its own, sends it SIGHUP, and then closes the terminal.
const TERMINAL: &str = r#"
import os, pty, signal, sys
pid, terminal = pty.fork()
if pid == 0:
    signal.signal(signal.SIGHUP, signal.SIG_DFL)
    signal.alarm(180)
    os.execv(sys.argv[1], sys.argv[1:])
def wait_for(text, seen=b""):
    while text not in seen: seen += os.read(terminal, 4096)
wait_for(b"listening on")
os.kill(pid, signal.SIGHUP)
wait_for(b"reloaded the configuration")
os.close(terminal)
sys.exit(os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]))
"#;

#[test]
fn sighup_of_a_closed_terminal_ends_the_server() {
    let mut python = Command::new("python3");
    python.args(["-c", TERMINAL, PROGRAM, "serve", "--listen", "127.0.0.1:0"]).arg(component("test-http-0-2"));
    assert!(python.env_remove("BELLWETHER_CONFIG").status().unwrap().success());
}

mod long_runs {
    use super::*;

    #[test]
    #[cfg_attr(not(target_os = "linux"), ignore = "it reads /proc")]
    fn reload_a_thousand_times_leaks_nothing() {
        let server = Reloading::start(&guest("a", ""), &[]);
        server.write("silent.wasm", wat::parse_str(SILENT).unwrap());
        let silent = |name: &str, settings: &str| guest(name, settings).replace("app.wasm", "silent.wasm");
        // Each reload changes a guest, adds one and removes one, and some add one that does not start.
        let reload = |round: u32| {
            let changed = silent("a", &format!("quotas.calls = {}", round + 1))
                .replace("guest = \"a\"", "guest = \"a\"\ncache = \"pages\"");
            let config = changed + &silent(&format!("g{round}"), "");
            if round % 10 == 9 {
                server.reload_without("the guest z", &(config + &silent("z", "memory = \"1KiB\"")));
            } else {
                server.reload(&config);
            }
        };
        let usage = || {
            let of_process = |name: &str| format!("/proc/{}/{name}", server.serving.child.id());
            let status = fs::read_to_string(of_process("status")).unwrap();
            let kib = status.lines().find_map(|line| line.strip_prefix("RssAnon:")?.trim().strip_suffix(" kB")?.parse().ok());
            let count = |name| fs::read_dir(of_process(name)).unwrap().count();
            [kib.unwrap(), count("fd"), count("task"), fs::read_to_string(of_process("maps")).unwrap().lines().count()]
        };
        (0..200).for_each(reload);
        let before = usage();
        (200..1000).for_each(reload);
        let after = usage();
        let allowed = [1024, 4, 8, 64];
        assert!((0..4).all(|at| after[at] <= before[at] + allowed[at]), "KiB, files, threads, mappings: {before:?}, {after:?}");
    }
}

mod floods {
    use super::*;

    #[test]
    fn reload_under_load_loses_no_request() {
        let server = Reloading::start(&guest("a", "reuse = 10"), &["--watch"]);
        server.write("next.wasm", build(b"howdy"));
        let (address, is_over) = (&server.serving.address, &AtomicBool::new(false));
        std::thread::scope(|scope| {
            let clients = ["/hello", "/hello", "/nap/20", "/keep-released/x"].map(|path| {
                scope.spawn(move || {
                    let mut stream = TcpStream::connect(address).unwrap();
                    while !is_over.load(Relaxed) {
                        stream.write_all(format!("GET {path} HTTP/1.1\r\nHost: a\r\n\r\n").as_bytes()).unwrap();
                        let head = next_response(&mut stream);
                        assert!(head.starts_with("HTTP/1.1 200"), "{path}: {head}");
                    }
                })
            });
            let reloads = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
                for round in 0..12 {
                    // The host goes from guest to guest, and each gets other builds and quotas.
                    let (name, (file, word)) =
                        (["a", "b"][round / 3 % 2], [("next.wasm", "howdy"), ("app.wasm", "hello")][round % 2]);
                    let config = guest(name, &format!("reuse = 10\nquotas.calls = {}", 100 + round));
                    server.reload(&config.replace("app.wasm", file).replace("host = \"b\"", "host = \"a\""));
                    assert_eq!(server.get("a", "/hello"), format!("{word} from a"));
                }
            }));
            is_over.store(true, Relaxed);
            reloads.unwrap();
            for client in clients {
                client.join().unwrap();
            }
        });
        server.write("app.wasm", build(b"howdy"));
        server.notes_until("app.wasm again");
        assert_eq!(server.get("a", "/hello"), "howdy from a", "`--watch` follows the guests of the last reload");
    }
}

#[test]
fn reload_gives_no_cache_a_new_writer_before_its_encryption_applies() {
    let granted = |name: &str, cache: &str| {
        guest(name, &format!("prefix = '{name}:'")).replace("caches = [\"*\"]", &format!("caches = ['{cache}']"))
    };
    let (shop, lab) = (granted("shop", "visits"), granted("lab", "other"));
    let server = Reloading::start(&(shop.clone() + &lab), &[]);
    server.write("keys", "ab".repeat(32));
    server.write("next.wasm", build(b"howdy"));
    let [of_one, of_all] = ["caches.visits", "cache"].map(|table| format!("[{table}]\nencryption.key_file = 'keys'\n"));
    let edits = [
        shop.clone() + &granted("new", "visits"),
        shop.replace("app.wasm", "next.wasm"),
        granted("lab", "visits"),
        shop.clone() + "[[http.route]]\nguest = 'shop'",
        lab.replace("guest = ", "cache = 'visits'\nguest = "),
    ];
    for (keys, edit) in edits.iter().flat_map(|edit| [(&of_one, edit), (&of_all, edit)]) {
        let notes = server.try_reload(&format!("{keys}{edit}"));
        assert!(notes.contains("not reloaded") && notes.contains("encryption.key_file` needs a restart"), "{edit}: {notes}");
    }
    server.reload(&format!("{of_all}{shop}{}encryption.key_file = 'keys'", granted("own", "visits")));
    server.reload(&format!("{of_one}{shop}{}", granted("new", "other")));
}
