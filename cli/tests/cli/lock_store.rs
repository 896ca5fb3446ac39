//! A store for locks alone.

use crate::support::{bellwether, feed, finish, has, on, redis, run};

#[test]
fn lock_store_has_the_locks_of_guests_and_commands() {
    let (caches, locks, file) = (redis(), redis(), tempfile::NamedTempFile::new().unwrap());
    std::fs::write(&file, format!("version = 1\n[store]\nprefix = 'p:'\n[lock_store]\nurl = '{}'", locks.url())).unwrap();
    let (store, plugin) = (caches.url(), crate::shared::component("example-tickets"));
    assert_eq!(on(&store, &["call", plugin.to_str().unwrap(), "sell(\"a\")", "--lock-store", &locks.url()]).ok(), "ok(40)\n");
    let fence = "{a}:bellwether:fence";
    assert_eq!([fence, "cache:sales:a"].map(|key| (has(&locks, key), has(&caches, key))), [(true, false), (false, true)]);

    // Each command needs only its own store.
    drop(caches);
    let command = |words: &[&str]| on(&store, &[&["--config", file.path().to_str().unwrap()], words].concat());
    let folder = tempfile::tempdir().unwrap();
    let token = folder.path().join("token");
    command(&["acquire", "job", "--lease", "5m", "--token-file", token.to_str().unwrap()]).ok();
    assert!(has(&locks, "p:job") && command(&["locks"]).ok().contains("job"));
    command(&["lock", "job", "--wait", "10ms", "--", "true"]).failed(75);
    command(&["release", "job", "--token-file", token.to_str().unwrap()]).ok();
    assert!(!has(&locks, "p:job"));
    on(&locks.url(), &["set", "c", "k", "1", "--lock-store", &store]).ok();
}

#[test]
fn lock_on_an_evicting_server_needs_one_of_three_remedies() {
    let (evicting, other, file) = (redis(), redis(), tempfile::NamedTempFile::new().unwrap());
    evicting.command::<()>(&["CONFIG", "SET", "maxmemory", "100mb"]).unwrap();
    evicting.command::<()>(&["CONFIG", "SET", "maxmemory-policy", "volatile-lru"]).unwrap();
    let store = evicting.url();
    let job = |options: &[&str]| on(&store, &[&["lock", "job"], options, &["--", "true"]].concat());
    job(&["--lock-store", &other.url()]).ok();
    job(&["--allow-lock-eviction"]).ok();
    std::fs::write(&file, "version = 1\n[store]\nallow_lock_eviction = true").unwrap();
    job(&["--config", file.path().to_str().unwrap()]).ok();
    for (value, status) in [("1", 0), ("true", 0), ("0", 69), ("", 69)] {
        let mut command = bellwether(&["lock", "job", "--store", &store, "--", "true"]);
        assert_eq!(finish(command.env("BELLWETHER_ALLOW_LOCK_EVICTION", value).spawn().unwrap()).status, status, "{value:?}");
    }
    for options in [&[][..], &["--no-wait", "-E", "0"], &["--wait", "1m"], &["--shared"], &["--permits", "2"]] {
        let complaint = job(options).failed(69);
        assert!(["noeviction", "--lock-store", "--allow-lock-eviction"].iter().all(|it| complaint.contains(it)), "{complaint}");
        assert!(!has(&evicting, "job"));
    }
    assert!(on(&store, &["locks"]).stderr.contains("locks are refused"));
    on(&store, &["set", "c", "k", "1"]).ok();
}

#[test]
fn lock_store_is_checked_without_a_server() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let check = |table: &str| {
        std::fs::write(&file, format!("version = 1\n[lock_store]\n{table}")).unwrap();
        run(&["config", "check", file.path().to_str().unwrap()])
    };
    assert_eq!(check("url_env = 'UNSET_VARIABLE'").status, 0);
    assert!(check("lazy = true").failed(78).contains("`lock_store.url` is missing"));
    assert!(check("url = 'memory:'\nprefix = 'p:'").failed(78).contains("move it to `[store]`"));
    check("url = 'nonsense'").failed(78);
}

#[test]
fn config_check_for_serve_finds_a_server_that_evicts_the_locks_of_its_guests() {
    let (evicting, other, file) = (redis(), redis(), tempfile::NamedTempFile::new().unwrap());
    evicting.command::<()>(&["CONFIG", "SET", "maxmemory", "100mb"]).unwrap();
    evicting.command::<()>(&["CONFIG", "SET", "maxmemory-policy", "volatile-lru"]).unwrap();
    let (store, plugin) = (evicting.url(), crate::shared::component("example-tickets"));
    let check = |rights: &str, options: &[&str]| {
        let route = "[[http.route]]\npath = '/a'\nguest = 'a'\nplugin = true";
        let text = format!("version = 1\n[guests.a]\ncomponent = '{}'\n{rights} = ['*']\n{route}", plugin.display());
        std::fs::write(&file, text).unwrap();
        on(&store, &[&["config", "check", "--serve", file.path().to_str().unwrap()], options].concat())
    };
    let complaint = check("locks", &[]).failed(78);
    assert!(["noeviction", "lock_store", "allow_lock_eviction"].iter().all(|it| complaint.contains(it)), "{complaint}");
    let passes_with_doubt = |rights, options: &[&str]| {
        let ended = check(rights, options);
        assert_eq!(ended.status, 0, "{ended:?}");
        ended.stderr.contains("cannot tell whether the store grants locks")
    };
    assert!(!passes_with_doubt("caches", &[]));
    for options in [&["--allow-lock-eviction"][..], &["--lock-store", &other.url()], &["--skip-builds"]] {
        assert!(!passes_with_doubt("locks", options), "{options:?}");
    }
    // A pipe can be read only once.
    let piped = feed(&other.url(), &["config", "check", "--serve", "/dev/stdin"], &std::fs::read(&file).unwrap());
    assert!(piped.status.success(), "{piped:?}");
    drop(evicting);
    assert!(passes_with_doubt("locks", &[]));
}
