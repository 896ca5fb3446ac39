//! Tenants with several guests and with stages of their own, and the commands that reach their data.

use super::*;

/// A further guest of a tenant, which states no prefix.
fn member(name: &str, tenant: &str, settings: &str) -> String {
    guest(name, &format!("tenant = '{tenant}'\n{settings}")).replace(&format!("prefix = \"{name}:\"\n"), "")
}

fn own_stage(tenant: &str, file: &str) -> String {
    format!("[[stage]]\nname = 'own'\nfile = '{file}'\ntenant = '{tenant}'\nby_default = true\nformat = '1'\n")
}

#[test]
fn guests_of_one_tenant_share_data_quotas_and_usage_and_keep_their_own_rights() {
    let north = format!("metrics.tenants = 5\n{}", guest("north", "quotas.calls = 1\nconfig.word = 'own'")) + &guest("south", "");
    let server = Reloading::start(&north, &["--timeout", "1h"]);
    let without_caches = member("mail", "north", "").replace("caches = [\"*\"]", "");
    assert!(
        server
            .reload(&(north.clone() + &member("hooks", "north", "") + &without_caches))
            .ends_with("the guest hooks, the guest mail\n")
    );
    assert_eq!(["north", "hooks", "south", "mail"].map(|name| server.get(name, "/count/x")), ["1", "2", "1", "500"]);
    assert_eq!(server.get("hooks", "/config/word"), "None []");
    assert_eq!(metric(server.metrics, "bellwether_tenant_calls_total{tenant=\"north\"}"), 4);

    until("no request is handled", || metric(server.metrics, "bellwether_guests_running") == 0);
    let mut nap = TcpStream::connect(&server.serving.address).unwrap();
    nap.write_all(b"GET /nap/3600000 HTTP/1.1\r\nHost: hooks\r\n\r\n").unwrap();
    until("the tenant's only turn is taken", || metric(server.metrics, "bellwether_guests_running") == 1);
    assert_eq!([server.get("north", "/hello"), server.get("south", "/hello")], ["429", "hello from south"]);
    drop(nap);
    server.reload(&north);
    assert_eq!(server.get("north", "/count/x"), "3", "the tenant outlives its second guest");
}

#[test]
fn guests_of_one_tenant_cannot_differ_in_what_they_share() {
    let north = guest("north", "encryption.key_file = 'keys'\nquotas.calls = 5");
    let server = Reloading::start("", &[]);
    server.write("keys", "ab".repeat(32));
    server.reload(&north);
    let unnamed = |name: &str, settings: &str| guest(name, &format!("tenant = 'west'\nprefix = 'west:'\n{settings}"));
    for (guests, told) in [
        (member("b", "north", "prefix = 'b:'"), "`guests.b.prefix` differs from that of \"north\""),
        (member("b", "north", "encryption = 'none'"), "`guests.b.encryption` differs"),
        (member("b", "north", "quotas.calls = 6"), "`guests.b.quotas` differs"),
        (member("b", "nort", ""), "the tenant \"nort\" has no guest of that name"),
        (unnamed("b", "encryption.key_file = 'keys'") + &unnamed("c", ""), "`guests.c.encryption` differs"),
        (member("b", "north", "") + &member("c", "b", ""), "`guests.c.tenant` is the name of a guest of the tenant \"north\""),
        (guest("b", "prefix = 'north:'"), "can name the same `tenant`"),
        (own_stage("north", "app.wasm") + "[[stage]]\nname = 'own'\nfile = 'app.wasm'", "for a tenant and for the platform"),
        (own_stage("nort", "app.wasm"), "did you mean \"north\"?"),
    ] {
        let notes = server.try_reload(&(north.clone() + &guests));
        assert!(notes.contains("nothing has changed") && notes.contains(told), "{told}: {notes}");
    }
    server.reload(
        &(north + &member("b", "north", "quotas.calls = 5") + &unnamed("c", "token = 't'") + &unnamed("d", "token = 't'")),
    );
    assert_eq!(["north", "b"].map(|name| server.get(name, "/count/x")), ["1", "2"], "the second guest has the keys");
}

#[test]
fn stage_of_a_tenant_serves_only_that_tenant_and_its_commands() {
    let (redis, south) = (redis(), guest("south", ""));
    let server = Reloading::start_on(&redis.url(), &south, &[]);
    let config = south.clone() + &guest("north", "") + &member("hooks", "north", "") + &own_stage("north", "own.wasm");
    server.write("own.wasm", "no component");
    // Without the stage, they would write another format.
    server.reload_without("the guest hooks, the guest north, the stage own of north", &config);
    assert_eq!(["north", "south"].map(|name| server.get(name, "/count/x")), ["503", "1"]);

    server.write("own.wasm", fs::read(component("example-msgpack")).unwrap());
    assert!(server.reload(&config).ends_with("new or changed: the stage own of north, the guest hooks, the guest north\n"));
    assert_eq!(["north", "hooks", "south"].map(|name| server.get(name, "/count/x")), ["1", "2", "2"]);
    let run = |args: &[&str]| server.run_on(&redis.url(), args).ok();
    assert_eq!(run(&["get", "visits", "x", "--guest", "hooks"]), "2\n");
    run(&["set", "visits", "x", "7", "--guest", "north"]);
    assert_eq!(server.get("north", "/count/x"), "8");
    let listed = run(&["cache", "list"]);
    assert!(listed.lines().skip(1).all(|row| row.contains("north:") == row.contains("own")), "{listed}");
    assert!(run(&["compile"]).contains("stage \"own\" of \"north\""));
    assert!(server.reload(&config).ends_with("reloaded the configuration\n"));

    server.write("own.wasm", "no component");
    server.reload_without("the stage own of north", &config);
    assert_eq!(server.get("north", "/count/x"), "9");
    assert!(server.run_on(&redis.url(), &["config", "check"]).failed(78).contains("the stage own of north"));
    assert!(server.reload(&(south + &guest("north", ""))).contains("the stage own of north"));
    assert_eq!(server.get("north", "/count/y"), "1");
}

#[test]
fn change_of_a_tenants_default_serializer_loses_no_entry_also_if_it_fails() {
    let (redis, north) = (redis(), guest("north", ""));
    let server = Reloading::start_on(&redis.url(), &north, &[]);
    server.write("own.wasm", fs::read(component("example-msgpack")).unwrap());
    server.write("next.wasm", "no component");
    let (own, next) = (own_stage("north", "own.wasm"), own_stage("north", "next.wasm").replace("'own'", "'next'"));
    let (former, count) = (own.replace("true", "false"), || server.get("north", "/count/x"));
    let written_by = |name: &str| {
        server.write("bellwether.toml", format!("version = 1\n{north}{own}"));
        server.run_on(&redis.url(), &["cache", "list"]).stdout.contains(&format!(" {name}@"))
    };
    assert_eq!(count(), "1");
    server.reload(&format!("{north}{own}"));
    assert!(count() == "2" && written_by("own"));

    server.reload_without("the stage next of north", &format!("{north}{next}"));
    assert!(count() == "3" && written_by("own"));
    server.reload_without("the stage next of north, the stage own of north", &format!("{north}{former}{next}"));
    assert!(count() == "4" && written_by("own"));
    server.write("next.wasm", fs::read(component("example-rmp")).unwrap());
    assert!(server.try_reload(&format!("{north}{next}{own}")).contains("give only one `by_default`"));
    assert!(count() == "5" && written_by("own"));

    server.reload(&format!("{north}{former}{next}"));
    assert!(count() == "6" && !written_by("own"));
    server.reload(&format!("{north}{next}"));
    assert_eq!(count(), "7");
}

#[test]
fn shell_reaches_the_locks_of_a_tenant_and_deletes_its_data() {
    let (redis, config) = (redis(), guest("north", "") + &member("hooks", "north", "") + &guest("south", ""));
    let server = Reloading::start_on(&redis.url(), &format!("store.prefix = 'shop:'\n{config}"), &[]);
    let run = |args: &[&str]| server.run_on(&redis.url(), args);
    run(&["acquire", "job", "--lease", "1h", "--token-file", "job.token", "--guest", "hooks"]).ok();
    assert!(has(&redis, "shop:north:job") && run(&["locks", "--guest", "north"]).ok().contains("job"));
    let lock = |guest| run(&["lock", "job", "--no-wait", "--guest", guest, "--config", "bellwether.toml", "true"]).status;
    assert_eq!([lock("north"), lock("south")], [75, 0]);
    run(&["extend", "job", "--lease", "2h", "--token-file", "job.token", "--guest", "north"]).ok();
    assert!(run(&["locks", "break", "job", "--yes", "--guest", "nort"]).failed(2).contains("did you mean"));

    assert_eq!(["north", "south"].map(|name| server.get(name, "/count/x")), ["1", "1"]);
    run(&["cache", "clear", "--all", "--yes"]).failed(2);
    assert_eq!(run(&["cache", "clear", "--all", "--yes", "--guest", "north"]).ok(), "1\n");
    assert!(!has(&redis, "shop:north:job"));
    assert_eq!(["north", "south"].map(|name| server.get(name, "/count/x")), ["1", "2"]);
    server.write("bellwether.toml", format!("version = 1\n{}", guest("all", "prefix = ''")));
    assert!(run(&["cache", "clear", "--all", "--yes", "--guest", "all"]).failed(78).contains("may belong to others"));
}
