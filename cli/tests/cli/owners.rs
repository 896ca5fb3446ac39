//! Whose entries the shell uses, and what `cache list` and `cache rewrite` say about them.

use std::fs;

use bellwether_tests::Server;
use serde_json::{Value, json};

use crate::shared::component;
use crate::support::{Ended, bellwether, redis};

/// A folder with the key files `one` and `two`, and a configuration.
struct Shell {
    redis: Server,
    folder: tempfile::TempDir,
    ids: [String; 2],
}

fn guest(name: &str, settings: &str) -> String {
    format!("[guests.{name}]\ncomponent = '{}'\ncaches = ['*']\n{settings}\n", component("test-http-0-2").display())
}

impl Shell {
    fn new(config: &str) -> Self {
        let shell = Self { redis: redis(), folder: tempfile::tempdir().unwrap(), ids: Default::default() };
        shell.configure(config);
        Self { ids: ["one", "two"].map(|file| shell.run(&format!("cache new-key {file}")).ok().trim().to_owned()), ..shell }
    }

    fn configure(&self, config: &str) {
        fs::write(self.folder.path().join("config"), format!("version = 1\n{config}")).unwrap();
    }

    fn run(&self, line: &str) -> Ended {
        self.run_under("", line)
    }

    fn run_under(&self, prefix: &str, line: &str) -> Ended {
        let mut command = bellwether(&line.split(' ').collect::<Vec<_>>());
        command.args(["--config", "config", "--store", &self.redis.url()]).env("BELLWETHER_PREFIX", prefix);
        Ended::of(command.current_dir(&self.folder).output().unwrap())
    }

    /// The prefix, the number of entries, the key id and the state of each group.
    fn groups(&self) -> Value {
        let listed: Value = serde_json::from_str(&self.run("cache list --json").ok()).unwrap();
        let groups = listed["caches"].as_array().unwrap().iter().flat_map(|cache| {
            let groups = cache["groups"].as_array().unwrap().iter();
            groups.map(|it| json!([cache["prefix"], it["entries"], it["key_id"], it["state"]]))
        });
        groups.collect()
    }
}

#[test]
fn owner_follows_from_the_guest_or_its_whole_prefix() {
    let clinic = guest("clinic", "prefix = 'clinic:'\nencryption.key_file = 'one'");
    let shell = Shell::new(&clinic);
    shell.run_under("live:", "set c 1 1 --prefix live:clinic:").ok();
    shell.run_under("live:", "set c 2 1 --guest clinic").ok();
    assert!(shell.run("set c 0 1 --prefix live:clinic:").failed(2).contains("--guest"));
    shell.run("set c 3 1 --prefix live:clinic: --guest clinic").ok();
    shell.configure(&format!("store.prefix = 'live:'\n{clinic}"));
    for write in ["set c 0 1", "increment c 0", "touch c 0 --expire 1h", "cache reencrypt c"] {
        assert!(shell.run(&format!("{write} --prefix clinic:")).failed(2).contains("--guest"));
    }
    shell.run("set c 4 1 --prefix clinic: --guest clinic").ok();
    assert!(shell.run("set c 0 1 --guest clinik").failed(2).contains("did you mean \"clinic\""));
    assert_eq!(shell.groups(), json!([["live:clinic:", 4, shell.ids[0], "current"]]));
    assert_eq!(shell.redis.command::<u32>(&["DBSIZE"]).unwrap(), 4);
    fs::remove_file(shell.folder.path().join("one")).unwrap();
    assert_eq!(shell.groups(), json!([["live:clinic:", 4, shell.ids[0], "unreadable"]]));
}

#[test]
fn owner_keeps_its_prefix_under_a_store_prefix_that_ends_alike() {
    let shell = Shell::new(&guest("shop", "prefix = 'shop:'\nencryption.key_file = 'one'"));
    shell.run_under("webshop:", "set c k 1 --guest shop").ok();
    assert_eq!(shell.run("get c k --guest shop --prefix webshop:").ok(), "1\n");
    assert!(crate::support::has(&shell.redis, "webshop:shop:cache:c:k"));
    crate::support::on(&shell.redis.url(), &["set", "c", "plain", "1", "--prefix", "live:shop:"]).ok();
    assert_eq!(shell.run("cache rewrite --prefix live:shop:").status, 65);
}

#[test]
fn owner_of_a_shared_cache_has_to_be_named_only_for_writes() {
    let keys = "shared_prefix = true\nencryption = { key_file = 'one', plain_entries = 'read' }";
    let shell = Shell::new(&(guest("a", "shared_prefix = true") + &guest("b", keys)));
    assert!(shell.run("set c k 1").failed(2).contains("\"a\" or \"b\""));
    shell.run("set c k 1 --guest a").ok();
    let refused = shell.run("cache rewrite");
    assert!(refused.status == 65 && refused.stderr.contains("--guest"), "{refused:?}");
    assert_eq!(shell.run("cache rewrite --guest b").ok(), "1 examined, 1 rewritten, 0 left\n");
    assert_eq!(shell.run("get c k").ok(), "1\n");
    shell.run("delete c k").ok();
}

#[test]
fn commands_for_one_cache_name_what_they_leave_out() {
    let shell = Shell::new("cache.encryption.key_file = 'one'");
    shell.run("set c k 1 --prefix tenant:acme:").ok();
    shell.redis.command::<()>(&["LPUSH", "cache:c:list", "x"]).unwrap();
    for command in ["stats", "keys", "reencrypt"] {
        let said = shell.run(&format!("cache {command} c")).stderr;
        assert!(said.contains("found nothing") && said.contains("tenant:acme:"), "{command}: {said}");
    }
    assert!(shell.run("cache clear c --yes").stderr.contains("tenant:acme:"));
    assert!(shell.run("cache rewrite typo").stderr.contains("found no entries"));
    assert!(shell.run("cache list").ok().contains(" acme? "));
}

#[test]
fn listings_tell_the_formats_of_a_stage_apart() {
    let file = component("example-rmp");
    let with =
        |format| format!("cache.serializer = 'mine'\n[[stage]]\nname = 'mine'\nfile = '{}'\nformat = '{format}'", file.display());
    let shell = Shell::new(&with(1));
    shell.run("set c old 1").ok();
    shell.configure(&with(2));
    shell.run("set c new 1").ok();
    let [old, new] = ["1", "2"].map(|format| bellwether::stage::Digest::of_format(format).to_string());
    for listing in ["list", "list --json", "stats c", "stats c --json", "keys c --long", "keys c --json"] {
        let shown = shell.run(&format!("cache {listing}")).stdout;
        assert!(shown.contains(&old) && shown.contains(&new) && shown.matches("unreadable").count() == 1, "{shown}");
    }
    assert_eq!(shell.run("cache rewrite").status, 65);
}

#[test]
fn check_warns_of_own_keys_until_they_account_for_those_of_the_platform() {
    let own = "encryption.key_file = 'two'";
    for tables in [guest("clinic", own), guest("clinic", "") + "[caches.patients]\n" + own] {
        let shell = Shell::new(&format!("cache.encryption.key_file = 'one'\n{tables}"));
        let (warned, retired) = (shell.run("config check"), format!("retired {}", shell.ids[0]));
        assert!(warned.status == 0 && warned.stderr.contains(&retired), "{warned:?}");
        let [one, two] = ["one", "two"].map(|file| fs::read_to_string(shell.folder.path().join(file)).unwrap());
        for remedy in [one, retired] {
            fs::write(shell.folder.path().join("two"), two.clone() + &remedy).unwrap();
            shell.run("config check").ok();
        }
    }
}
