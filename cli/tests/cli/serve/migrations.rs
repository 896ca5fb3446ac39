//! The guides' own commands for a new key and for a new format, on a cluster that is in use.

use std::fs;
use std::sync::{Arc, RwLock};

use bellwether::config::Config;
use bellwether::envelope::{EntryOrigin, StageId, key_id};
use bellwether::store::ReadLimit;
use bellwether::{Cache, Runtime};
use bellwether_tests::Cluster;
use serde_json::Value;

use super::*;
use crate::support::{Ended, guide_blocks, shell};

/// Each has the folder of its key file.
const TENANTS: [(&str, &str); 3] = [("shop", "."), ("lab", "."), ("clinic", "clinic")];

/// For each tenant. A rewrite takes seconds then, so it can be killed on its way.
const SESSIONS: u32 = 3_000;

struct Platform {
    cluster: Cluster,
    folder: tempfile::TempDir,
    tokio: tokio::runtime::Runtime,
    /// With the port of its metrics.
    server: Arc<RwLock<Option<(Serving, u16)>>>,
}

impl Platform {
    fn shell(&self, folder: &str, script: &str) -> Command {
        let mut shell = shell(script);
        shell.current_dir(self.folder.path().join(folder));
        shell
    }

    fn run(&self, folder: &str, script: &str) -> String {
        Ended::of(self.shell(folder, script).output().unwrap()).ok()
    }

    /// `stages` ends with the table `[cache]`. The former server answers until the new one listens.
    fn restart(&self, stages: &str) {
        let (store, guest, metrics) = (self.cluster.url(), component("test-http"), free_port());
        let guests = TENANTS.map(|(name, folder)| {
            let keys = if folder == "." { String::new() } else { format!("encryption.key_file = '{folder}/cache.keys'") };
            format!(
                "[guests.{name}]\ncomponent = '{}'\nprefix = '{name}:'\ncaches = ['*']\n{keys}\n\
                 [[http.route]]\nhost = '{name}'\nguest = '{name}'\ncache = 'pages'\n",
                guest.display()
            )
        });
        let store = format!("[store]\nurl = '{store}'\nprefix = 'live:'");
        let config = format!("version = 1\n{store}\n{stages}\nencryption.key_file = 'cache.keys'\n{}", guests.concat());
        fs::write(self.folder.path().join("bellwether.toml"), config).unwrap();
        let mut serve = bellwether(&["serve", "--config", "bellwether.toml", "--listen", "127.0.0.1:0", "--metrics"]);
        let serving = Serving::of(serve.arg(format!("127.0.0.1:{metrics}")).current_dir(&self.folder));
        *self.server.write().unwrap() = Some((serving, metrics));
    }

    /// A service that embeds the library with the same configuration, and the sessions of each tenant.
    fn embed(&self) -> (Runtime, [Cache; 3]) {
        let config = Config::load(self.folder.path().join("bellwether.toml")).unwrap();
        let guests = TENANTS.map(|(name, _)| config.guest(name).unwrap().clone());
        self.tokio.block_on(async {
            let runtime = config.into_builder().unwrap().pooled_instances(0).build().await.unwrap();
            let sessions = guests.map(|guest| guest.tenant(&runtime).unwrap().caches().cache("sessions").open().unwrap());
            (runtime, sessions)
        })
    }

    /// Takes a step of the rotation for both key files, and waits until the server has two keys in this role.
    fn rotate(&self, script: &str, role: &str, line: usize) -> [String; 2] {
        [".", "clinic"].map(|folder| {
            self.run(folder, script);
            let keys = fs::read_to_string(self.folder.path().join(folder).join("cache.keys")).unwrap();
            let id = keys.lines().nth(line).unwrap().rsplit(' ').next().unwrap();
            let series = format!("bellwether_encryption_key_info{{id=\"{id}\",role=\"{role}\",plain_entries=\"refuse\"}} 1");
            until(&series, || scrape(self.server.read().unwrap().as_ref().unwrap().1).contains(&series));
            id.to_owned()
        })
    }

    /// Kills the first command of a script as soon as it has changed a session, and then runs the whole script.
    fn rewrite_with_a_kill(&self, script: &str) {
        let (runtime, _) = self.embed();
        let keys: Vec<_> = (0..200).map(|number| format!("live:shop:cache:sessions:{number}")).collect();
        let sample = || self.tokio.block_on(runtime.store().get_many(&keys, ReadLimit::Whole)).unwrap();
        let before = sample();
        let mut rewrite = self.shell(".", &format!("exec {script}")).spawn().unwrap();
        until("the rewrite has begun", || sample() != before);
        rewrite.kill().unwrap();
        rewrite.wait().unwrap();
        assert!(self.run(".", "bellwether cache list sessions --config bellwether.toml").contains("outdated"));
        let printed = self.run(".", script);
        assert!(printed.contains(" 0 left") && !printed.contains("outdated") && !printed.contains("unreadable"), "{printed}");
    }
}

#[test]
fn guides_change_the_key_and_the_format_of_a_cluster_in_use() {
    let [append, promote, reencrypt, retire] = guide_blocks("encryption.md", "Rotate a key", "sh");
    let [reads_both, writes_new, only_new] = guide_blocks("stages.md", "Change a stage", "toml");
    let [dry_run, rewrite] = guide_blocks("stages.md", "Change a stage", "sh");
    let [only_old] = guide_blocks("writing-stages.md", "Build a stage again", "toml");
    let (cluster, folder) = (Cluster::start_without_replicas().unwrap(), tempfile::tempdir().unwrap());
    let platform = Platform { cluster, folder, tokio: tokio::runtime::Runtime::new().unwrap(), server: Arc::default() };
    for (file, package) in [("mine.wasm", "example-rmp"), ("mine-2.wasm", "example-readable")] {
        fs::copy(component(package), platform.folder.path().join(file)).unwrap();
    }
    platform.run(".", "mkdir clinic; bellwether cache new-key cache.keys; bellwether cache new-key clinic/cache.keys");
    platform.restart(&only_old);
    let sessions_of = |tenant: &'static str| (0..SESSIONS).map(move |number| (number.to_string(), format!("{tenant} {number}")));
    let (_runtime, caches) = platform.embed();
    for (cache, (tenant, _)) in caches.iter().zip(TENANTS) {
        platform.tokio.block_on(cache.set_many(sessions_of(tenant), Some(Duration::from_hours(1)))).unwrap();
    }

    let (server, (is_running, ended)) = (Arc::clone(&platform.server), std::sync::mpsc::channel::<()>());
    let visitor = std::thread::spawn(move || {
        let mut visits = 0;
        while ended.recv_timeout(Duration::from_millis(10)) == Err(std::sync::mpsc::RecvTimeoutError::Timeout) {
            visits += 1;
            let server = server.read().unwrap();
            for (tenant, _) in TENANTS {
                let get = |path| get_from(&server.as_ref().unwrap().0.address, tenant, path);
                assert_eq!([body(&get("/increment/home")), body(&get("/cacheable"))], [&visits.to_string(), "computed 1"]);
            }
        }
        visits
    });

    platform.rotate(&append, "decrypts", 1);
    let new_ids = platform.rotate(&promote, "encrypts", 0);
    platform.rewrite_with_a_kill(&reencrypt);
    platform.rotate(&retire, "retired", 1);

    platform.restart(&reads_both);
    platform.restart(&format!("{}{writes_new}", reads_both.split_once("[cache]").unwrap().0));
    assert!(platform.run(".", &dry_run).contains(" to rewrite, 0 left"));
    platform.rewrite_with_a_kill(&rewrite);
    fs::remove_file(platform.folder.path().join("mine.wasm")).unwrap();
    platform.restart(&only_new);

    let (runtime, caches) = platform.embed();
    for (cache, (tenant, _)) in caches.iter().zip(TENANTS) {
        let values = platform.tokio.block_on(cache.get_many::<String, _>(sessions_of(tenant).map(|(key, _)| key))).unwrap();
        assert!(values.into_iter().eq(sessions_of(tenant).map(|(_, value)| Some(value))));
        assert!(matches!(platform.tokio.block_on(cache.ttl("7")), Ok(bellwether::cache::Ttl::Remaining(_))));
    }
    drop(is_running);
    let visits: u32 = visitor.join().unwrap();
    for (tenant, _) in TENANTS {
        let stored = platform.run(".", &format!("bellwether get visits home --guest {tenant} --config bellwether.toml"));
        assert_eq!(stored.trim(), visits.to_string());
    }
    // The servers' own lists of keys, because `cache list` is under test too.
    let keys = platform.cluster.nodes().iter().flat_map(|node| node.command::<Vec<String>>(&["KEYS", "*"]).unwrap());
    let keys: Vec<_> = keys.collect();
    for (key, stored) in keys.iter().zip(platform.tokio.block_on(runtime.store().get_many(&keys, ReadLimit::Whole)).unwrap()) {
        let (stored, is_page) = (stored.into_bytes().unwrap(), key.starts_with("live:cache:pages:"));
        assert_eq!(key_id(&stored).unwrap().to_string(), new_ids[usize::from(key.contains("clinic"))], "{key}");
        assert_eq!(EntryOrigin::at(&stored).unwrap().serializer, if is_page { StageId::CBOR } else { StageId::named("mine-2") });
    }
    let listed: Value =
        serde_json::from_str(&platform.run(".", "bellwether cache list --json --config bellwether.toml")).unwrap();
    assert_eq!(
        listed["caches"].as_array().unwrap().iter().map(|it| it["entries"].as_u64().unwrap()).sum::<u64>(),
        keys.len() as u64
    );
    let notes = platform.server.write().unwrap().take().unwrap().0.notes();
    assert!(new_ids.iter().all(|id| notes.contains(&format!("{id} encrypts"))), "{notes}");
}
