#![allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]

use std::collections::BTreeSet;
use std::time::Duration;

use super::*;

fn refusal(text: &str) -> String {
    Config::parse(text).unwrap_err().to_string()
}

/// The sample with every setting in force. Its explanations have a space after the `#`, and its settings do not.
fn uncommented_sample() -> toml::Value {
    let lines = Config::sample().lines().map(|line| line.strip_prefix('#').filter(|text| !text.starts_with(' ')).unwrap_or(line));
    toml::Value::Table(lines.collect::<Vec<_>>().join("\n").parse().unwrap())
}

#[test]
fn config_sample_equals_the_defaults() {
    let [sample, default] = [Config::sample(), "version = 1"].map(|text| {
        // `fixed` records how the file was written, and not what it means.
        let Config { runtime, store, lock_store, guest_policy, guests, http, admin, fixed: _ } = Config::parse(text).unwrap();
        format!("{:#?}", (runtime, store.builder().unwrap(), lock_store, guest_policy, guests, http, admin))
    });
    assert_eq!(sample.lines().zip(default.lines()).find(|(sample, default)| sample != default), None);
}

#[test]
fn config_sample_has_valid_examples() {
    let mut sample = uncommented_sample();
    // Each of these excludes another setting of its table.
    let logins = ["url_env", "password_file", "password_command", "sentinel_password_file", "sentinel_password_command"];
    let alternatives: [(&[&str], &[&str]); 5] = [
        (&["store"], &logins),
        (&["lock_store"], &logins),
        (&["cache", "encryption"], &["key_env"]),
        (&["guest", "encryption"], &["key_env"]),
        (&["registries", "registry.example.com"], &["password_file"]),
    ];
    for (path, settings) in alternatives {
        let table = path.iter().fold(&mut sample, |table, name| &mut table[name]).as_table_mut().unwrap();
        table.retain(|name, _| !settings.contains(&name));
    }
    Config::parse(&sample.as_table().unwrap().to_string()).unwrap();
}

#[test]
fn config_quorum_is_a_word_or_a_number() {
    let built =
        |quorum: &str| format!("{:?}", Config::parse(&format!("version = 1\n[lock]\nquorum = {quorum}")).unwrap().runtime);
    for (written, meant) in [("\"off\"", "quorum: Off"), ("\"all\"", "quorum: All"), ("{ at-least = 2 }", "quorum: AtLeast(2)")] {
        assert!(built(written).contains(meant), "{}", built(written));
    }
    for wrong in ["\"none\"", "{ at-least = 0 }", "2"] {
        let text = refusal(&format!("version = 1\n[lock]\nquorum = {wrong}"));
        assert!(text.contains("line 3") && text.contains("{ at-least = 2 }") && !text.contains("did you mean"), "{text}");
    }
}

#[test]
fn config_asks_for_a_table_in_place_of_a_text() {
    for (setting, remedy) in [("cache.herd", "{ timeout = "), ("caches.logins.rate", "{ count = "), ("store", "a table")] {
        let text = refusal(&format!("version = 1\n{setting} = \"5m\""));
        assert!(text.contains(remedy), "{text}");
    }
}

#[test]
fn config_version_is_checked_first() {
    assert!(refusal("").contains("begin it with `version = 1`"));
    let text = refusal("version = 2\nfuture = true");
    assert!(text.contains("has version 2") && text.contains("reads version 1"), "{text}");
}

#[test]
fn config_errors_name_the_line_and_the_remedy() {
    let text = refusal("version = 1\n\n[store]\n  urk = \"memory:\"");
    assert!(text.contains("the configuration: line 4, column 3: unknown field `urk`") && text.contains("`url`"), "{text}");
    let text = refusal("version = 1\n[cache]\nexpire = 30");
    assert!(text.contains("line 3") && text.contains("\"30s\""), "{text}");
    let text = refusal("version = 1\n[guest]\nmemory = \"1 GB\"");
    assert!(text.contains("line 3") && text.contains("1GiB"), "{text}");
    let text = refusal("version = 1\n[guest]\nmemory = -1");
    assert!(text.contains("line 3") && text.contains("-1"), "{text}");
    let text = refusal("version = 1\n[cache]\npin = [\"colour\"]");
    assert!(text.contains("line 3") && text.contains("compressor"), "{text}");
    assert!(refusal("version = 1\n[store]\nurl = \"memory:\"\nurl_env = \"X\"").contains("keep one of them"));
    assert!(refusal("version = 1\n[store]\nholder = \"a b\"").contains("without spaces"));
    assert!(refusal("version = 1\n[guest]\nlocks = [\"[a\"]").contains("close it"));
    assert!(refusal("version = 1\n[[stage]]\nname = \"a\"\nfile = \"a.wasm\"\ninstances = 0").contains("at least 1"));
}

#[test]
fn config_options_that_need_an_envelope_are_refused_without_one() {
    for needing in [
        "herd = { timeout = \"1m\", extend_timeout = \"1s\" }",
        "refresh_ahead = 1",
        "stale_if_error = \"1s\"",
        "failures = \"1s\"",
    ] {
        let text = refusal(&format!("version = 1\n[cache]\nenvelope = \"none\"\n{needing}"));
        let field = needing.split(' ').next().unwrap();
        assert!(
            text.contains(&format!("`cache.{field}` needs the envelope")) && text.contains("leave one of the two out"),
            "{text}"
        );
    }
    Config::parse("version = 1\n[cache]\nenvelope = \"none\"\nrefresh_ahead = 0\njitter = 9").unwrap();
}

/// What `[cache]` and `[caches.pages]` with these settings result in, for a cache with this name.
fn opened(cache: &str, pages: &str, name: &str) -> Result<crate::Cache, Error> {
    let text = format!("version = 1\n[cache]\n{cache}\n[caches.pages]\n{pages}");
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async { Config::parse(&text)?.into_builder()?.build().await?.caches().cache(name).open() })
}

#[test]
fn config_of_one_cache_takes_the_place_of_that_of_all() {
    let all = "expire = \"1h\"\nherd = { timeout = \"1m\", extend_timeout = \"1s\" }\nserializer = \"json\"\nfailures = \"1s\"";
    let shown = |pages, name| format!("{:?}", opened(all, pages, name).unwrap());
    let inherited = shown("", "others");
    for text in ["serializer: \"json\"", "expire: Some(3600s)", "extend_timeout", "cache_failures: Some"] {
        assert!(inherited.contains(text), "{text} in {inherited}");
    }
    assert_eq!(shown("", "pages").replace("pages", "others"), inherited, "everything comes from `[cache]`");
    assert_eq!(shown("expire = \"5m\"", "others"), inherited);
    let own = shown("expire = \"none\"\nherd = \"none\"\nfailures = \"none\"\ncompressor = \"none\"", "pages");
    for text in ["serializer: \"json\"", "compressor: \"none\"", "expire: None", "herd: None", "cache_failures: None"] {
        assert!(own.contains(text), "{text} in {own}");
    }
    // Without the envelope, a cache does not inherit what needs it.
    let bare = opened(all, "envelope = \"none\"", "pages").unwrap();
    assert!(!bare.has_envelope() && bare.expire() == Some(Duration::from_hours(1)));
}

#[test]
fn config_of_one_cache_is_refused_if_it_cannot_be_used() {
    let herd = "herd = { timeout = \"1m\", extend_timeout = \"1s\" }";
    for (all, pages, why) in [
        ("", &*format!("envelope = \"none\"\n{herd}"), "line 6: `caches.pages.herd` needs the envelope"),
        ("envelope = \"none\"", herd, "line 5: `caches.pages.herd` needs the envelope around entries, and `cache.envelope`"),
        ("", "serializer = \"yaml\"", "the cache \"pages\" cannot be used: no serializer is registered as \"yaml\""),
        ("", "reads_compressors = [\"gzip\"]", "no compressor is registered as \"gzip\": choose one of `lz4`, `zlib`"),
        ("", "jitter = 100", "the cache \"pages\" cannot be used: a jitter of 100 %"),
    ] {
        let refused = opened(all, pages, "others").unwrap_err().to_string();
        assert!(refused.contains(why), "{why:?} in {refused}");
    }
    opened("serializer = \"yaml\"", "serializer = \"json\"", "pages").unwrap();
}

#[test]
fn config_errors_name_what_was_meant() {
    for (text, remedy) in [
        ("[store]\nurk = \"memory:\"", "did you mean `url`?"),
        ("[cache]\npin = [\"serialiser\"]", "did you mean `serializer`?"),
        ("[guest]\nlock = [\"*\"]", "did you mean `locks`?"),
        ("[cachs]\nnear = true", "did you mean `cache`?"),
        ("[caches]\nnear = true", "write `[caches.NAME]` for one cache, or `[cache]` for all"),
        ("[[caches]]\nnear = true", "write `[caches.NAME]`"),
        ("[cache.pages]\nnear = true", "write `[caches.pages]` for a cache with this name"),
        ("[caches.pages]\nexpires = \"1h\"", "did you mean `expire`?"),
        ("[caches.pages]\npin = [\"serialiser\"]", "did you mean `serializer`?"),
        ("[caches.pages]\nherd = { timeout = \"1m\", extend = \"1s\" }", "`extend_timeout`"),
        ("[caches.pages]\nexpire = 30", "write \"30s\" for seconds"),
        ("[caches.pages]\njitter = \"much\"", "expected u8"),
        ("[[guest]]\nnetwork = true", "write `[guest]`, not `[[guest]]`"),
        ("[[cache]]\nnear = true", "write `[cache]`, not `[[cache]]`"),
        ("[stage]\nname = \"a\"", "write `[[stage]]`, not `[stage]`"),
        ("[guest.directory]\nhost = \"a\"", "write `[[guest.directory]]`, not `[guest.directory]`"),
        ("[http.route]\npath = \"/\"", "write `[[http.route]]`, not `[http.route]`"),
        ("[guest.reports]\nnetwork = true", "write `[guests.reports]`"),
        ("[quotas]\ncalls = 1", "write `[guests.NAME.quotas]`"),
        ("[guest.quota]\ncalls = 1", "or `[guest.quotas]`"),
        ("[guest.quotas]\ncore = 1", "did you mean `cores`?"),
        ("[[guests]]\nnetwork = true", "write `[guests.NAME]`"),
        ("[guests]\nnetwork = true", "write `[guests.NAME]` for one guest"),
    ] {
        let why = refusal(&format!("version = 1\n{text}"));
        assert!(why.contains(remedy) && why.contains("line "), "{remedy:?} in {why}");
    }
    let why = refusal("version = 1\n[store]\ncolour = 1");
    assert!(!why.contains("did you mean") && why.contains("`url_env`"), "{why}");
}

#[test]
fn config_does_not_repeat_settings_of_a_stage_that_have_the_wrong_type() {
    for stage in [
        "[[stage]]\nsettings = \"4711\"",
        "stage = [{ 'settings'='4711' }]",
        "[[stage]]\nsettings = { key = 471100000000000000000000 }",
        "[[stage]]\n[stage.settings]\nkey = 471100000000000000000000",
    ] {
        let why = Config::parse(&format!("version = 1\n{stage}")).unwrap_err().to_string();
        assert!(why.contains("write `settings = {") && !why.contains("4711"), "{why}");
    }
    let why = Config::parse("version = 1\n[guest.env]\napp_settings = 5").unwrap_err().to_string();
    assert!(why.contains("expected a string"), "{why}");
}

#[test]
fn config_refuses_settings_with_their_line() {
    let digest = "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";
    for (text, why) in [
        ("[store]\nurl = \"memory:\"\nurl_env = \"X\"", "line 4: `store.url_env` excludes"),
        ("[guest]\ncomponent = \"a.wasm\"", "line 3: `guest.component` is for a guest with a name"),
        ("[guests.a]\nnetwork = true", "line 2: `guests.a.component` is missing"),
        ("[guests.a]\ncomponent = \"oci://a/B\"", "`[guests.a]`: a reference is malformed"),
        ("[registries.\"https://a\"]", "write HOST or HOST:PORT"),
        ("[registries.ghcr.io]", "put the host in quotes"),
        ("[registries.\"a.example\"]\nuser = \"b\"", "line 3: `registries.a.example.user` needs one password"),
        ("[code]\ntransfer_time = \"0s\"", "`code.transfer_time` is 0"),
        ("[[stage]]\nname = \"a\"\nfile = \"a\"\nsha256 = \"12\"", "line 5: `stage.sha256` is not a SHA-256 digest"),
        ("[guests.a]\ncomponent = \"a\"\nsha256 = \"12\"", "line 4: `guests.a.sha256` is not a SHA-256 digest"),
        (&format!("[guests.a]\ncomponent = \"a\"\nsha256 = \"{digest}0\""), "not a SHA-256 digest"),
        ("[guests.a]\ncomponent = \"a\"\nallow = [\"b\"]", "`[guests.a]`: the allowed host \"b\": has no port"),
        ("[guest]\nnetwork = true\nallow = [\"b:1\"]", "line 4: `guest.allow` has no effect"),
        ("[http]\nlisten = \"8080\"", "line 3: `http.listen` is no address"),
        ("[guest]\nreuse = 0", "line 3: `guest.reuse` is 0"),
        ("[http]\nreuse = 100", "write `reuse` in `[guests.NAME]`"),
        ("[http]\nconcurrency = 0", "line 3: `http.concurrency` is 0"),
        ("[http]\ntimeout = \"0s\"", "line 3: `http.timeout` is 0"),
        ("[[http.route]]\nguest = \"shop\"", "the guest \"shop\": there is no such guest: give it a table"),
        ("[guests.shop]\ncomponent = \"a\"\n[[http.route]]\nguest = \"shp\"", "did you mean \"shop\"?"),
        (
            "[guests.a]\ncomponent = \"a\"\n[[http.route]]\nguest = \"a\"\nhost = \"b:80\"",
            "line 6: `http.route.host` is more than a host",
        ),
        (
            "[guests.a]\ncomponent = \"a\"\n[[http.route]]\nguest = \"a\"\n[[http.route]]\nguest = \"a\"\npath = \"/\"",
            "have the same host and path",
        ),
    ] {
        let refused = refusal(&format!("version = 1\n{text}"));
        assert!(refused.contains(why), "{why:?} in {refused}");
    }
}

#[test]
fn config_has_guests_with_their_own_policies() {
    let text = r#"
        version = 1
        [guest]
        caches = ["*"]
        [guests.reports]
        component = "reports.wasm"
        prefix = "reports:"
        locks = ["nightly"]
        allow = ["api.example.com:443"]
        env = { LANG = "C" }
        deadline = "1m"
        output = "1KiB"
        write_bytes = "2KiB"
        lock_names = 5
        max_lease = "1h"
        min_retry = "1s"
        reuse = 100
    "#;
    let config = Config::parse(text).unwrap();
    let guest = config.guest("reports").unwrap();
    assert_eq!((guest.name(), guest.component()), ("reports", Path::new("reports.wasm")));
    let policy = guest.policy();
    assert!(policy.grant.locks.contain("nightly") && !policy.grant.caches.contain("pages"), "only `[guest]` grants caches");
    assert_eq!((policy.prefix.as_str(), policy.hosts.len(), policy.env.len()), ("reports:", 1, 1));
    let limits = policy.get_call_limits();
    assert_eq!(limits.deadline, Some(Duration::from_mins(1)));
    assert_eq!((limits.output, limits.write_bytes, limits.lock_names), (1024, Some(2048), 5));
    assert_eq!(policy.reuse, 100);
    assert_eq!((limits.max_lease, limits.min_retry), (Duration::from_hours(1), Duration::from_secs(1)));
}

#[tokio::test]
async fn config_max_wait_is_inherited_replaced_or_lifted() {
    let text = "version = 1\ncache.max_wait = '9s'\ncaches = { a = {}, b.max_wait = '2s', c.max_wait = 'none' }";
    let runtime = Config::parse(text).unwrap().into_builder_in_memory().pooled_instances(0).build().await.unwrap();
    tokio::time::pause();
    for (name, seconds) in [("a", 9), ("b", 2), ("c", 60), ("other", 9)] {
        let (cache, began) = (runtime.caches().cache(name).open().unwrap(), tokio::time::Instant::now());
        let _vacancy = cache.lookup::<u8>("key", Duration::ZERO).await.unwrap();
        _ = tokio::time::timeout(Duration::from_mins(1), cache.get_or_insert_with("key", || async { 1 })).await;
        assert_eq!(began.elapsed().as_secs(), seconds, "{name}");
    }
}

#[tokio::test]
async fn config_max_expire_is_inherited_replaced_or_lifted() {
    let text = "version = 1\ncache.max_expire = '1h'\ncaches = { a = {}, b.max_expire = '1m', c.max_expire = 'none' }";
    let runtime = Config::parse(text).unwrap().into_builder_in_memory().pooled_instances(0).build().await.unwrap();
    let minutes = |name| runtime.caches().cache(name).open().unwrap().expire().map(|time| time.as_secs() / 60);
    assert_eq!(["a", "b", "c", "other"].map(minutes), [Some(60), Some(1), None, Some(60)]);
}

fn with_secret(folder: &Path, value: &str) -> Config {
    let text = format!("version = 1\n[guests.shop]\ncomponent = 'a.wasm'\nenv.KEY = {value}\nconfig.key = {value}");
    read(&text, "the configuration", folder).unwrap()
}

#[tokio::test]
async fn config_reads_the_secrets_of_a_guest_and_reports_a_missing_one_for_its_tenant() {
    let folder = std::env::temp_dir().join(format!("bellwether-secrets-{}", std::process::id()));
    std::fs::create_dir_all(&folder).unwrap();
    let utf16: Vec<_> = "\u{feff}s3cret\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
    for saved in [&b"s3cret"[..], b"s3cret\n", b"\xef\xbb\xbfs3cret\r\n\r\n", &utf16] {
        std::fs::write(folder.join("key"), saved).unwrap();
        let config = with_secret(&folder, "{ file = 'key' }");
        let policy = config.guest("shop").unwrap().policy();
        assert_eq!((policy.env[0].1.as_str(), policy.get_config("key")), ("s3cret", Some("s3cret")));
        assert!(!format!("{config:?}").contains("s3cret"));
    }
    let config = with_secret(&folder, "{ env = 'PATH' }");
    assert_eq!(config.guest("shop").unwrap().policy().get_config("key"), std::env::var("PATH").ok().as_deref());

    std::fs::write(folder.join("empty"), "\n").unwrap();
    std::fs::write(folder.join("binary"), b"s3cret\xff").unwrap();
    let runtime = crate::Runtime::builder().pooled_instances(0).build().await.unwrap();
    let running = runtime.tenant("running", GuestPolicy::default()).unwrap();
    for (value, cause) in [
        ("{ file = 'absent' }", "absent, which cannot be read"),
        ("{ file = 'empty' }", "is empty"),
        ("{ file = 'binary' }", "is not UTF-8"),
        ("{ file = '.' }", "is no regular file"),
        ("{ env = 'BELLWETHER_NOT_SET' }", "BELLWETHER_NOT_SET, which is not set"),
    ] {
        let config = with_secret(&folder, value);
        let guest = config.guest("shop").unwrap();
        let policy = || guest.policy().clone().shared_prefix(false);
        let added = [guest.tenant(&runtime), runtime.unlisted_tenant("a", policy()), running.with_policy(policy())];
        for why in added.map(Result::unwrap_err).into_iter().chain([running.set_policy(policy()).unwrap_err()]) {
            let why = why.to_string();
            assert!(why.contains("`guests.shop.env.KEY`") && why.contains(cause) && !why.contains("s3cret"), "{why}");
        }
    }
    std::fs::remove_dir_all(folder).unwrap();
}

#[test]
fn config_does_not_repeat_a_malformed_value_of_a_guest() {
    for line in [
        "[guest]\nenv = 'KEY=47114711'",
        "guest.config = 47114711",
        "guest = { env = '47114711' }",
        "[guest]\nenv = ['KEY=47114711']",
        "[guest]\nenv = { KEY = 47114711 }",
        "[guest.config]\nkey = { value = '47114711' }",
        "[guest.config]\nkey = { file = '47114711', env = 'A' }",
    ] {
        let why = refusal(&format!("version = 1\n{line}"));
        assert!(why.contains("line ") && why.contains("\"…\"") && !why.contains("4711"), "{why}");
    }
}

#[test]
fn config_quotas_are_those_of_a_tenant() {
    let text = r#"
        version = 1
        [guests.a]
        component = "a.wasm"
        [guests.a.quotas]
        write_bytes = "100MiB/1d"
        requests = "1_000/s"
        requests_at_once = 8
        processor_time = "1m30s / hour"
        cores = 2
        memory = "1GiB"
        calls = 3
        wait = "0s"
    "#;
    let quotas = crate::runtime::TenantQuotas::default()
        .write_bytes(100 << 20, Duration::from_hours(24))
        .requests(1_000, Duration::from_secs(1))
        .requests_at_once(8)
        .processor_time(Duration::from_secs(90), Duration::from_hours(1))
        .cores(2.0)
        .memory(1 << 30)
        .calls(3)
        .wait(Duration::ZERO);
    assert_eq!(Config::parse(text).unwrap().guest("a").unwrap().policy().tenant_quotas, quotas);
}

#[test]
fn config_quotas_are_refused_with_their_line_and_the_remedy() {
    for (line, why) in [
        ("write_bytes = '1GiB'", "has no period: write it as in \"100MiB/1d\""),
        ("write_bytes = '100MB/1d'", "write 100MiB"),
        ("requests = 1000", "such as \"1000/s\""),
        ("requests = '-1/s'", "write a whole number"),
        ("requests = '1/'", "the period of \"1/\": the value is empty"),
        ("requests = '1/60'", "write 60s"),
        ("requests = '1/month'", "is not a time"),
        ("requests = '1/0s'", "`guests.a.quotas.requests` has a period of 0"),
        ("processor_time = '5/h'", "write 5s"),
        ("calls = 0", "`guests.a.quotas.calls` is 0"),
        ("cores = nan", "at least 0.001"),
    ] {
        let refused = refusal(&format!("version = 1\n[guests.a]\ncomponent = 'a'\n[guests.a.quotas]\n{line}"));
        assert!(refused.contains(why) && refused.contains("line 5"), "{why:?} in {refused}");
    }
}

#[tokio::test]
async fn config_guests_keep_their_prefixes_as_tenants_and_share_only_those_that_overlap() {
    for prefixes in [
        &[("", true)] as &[_],
        &[("a:", true), ("", true)],
        &[("a:y:", true), ("b:", false), ("a:", true), ("a:x:", true), ("d:", true), ("d:", true)],
        &[("ca", true), ("cb", false)],
        &[("cache:a:", true), ("caches:", false)],
    ] {
        let tables =
            prefixes.iter().enumerate().map(|(n, (prefix, _))| format!("{n} = {{ component = 'a', prefix = '{prefix}' }}"));
        let config = Config::parse(&format!("version = 1\n[guests]\n{}", tables.collect::<Vec<_>>().join("\n"))).unwrap();
        let runtime = crate::Runtime::builder().build().await.unwrap();
        for (guest, expected) in config.guests().zip(prefixes) {
            let tenant = guest.tenant(&runtime).unwrap();
            assert_eq!(
                (tenant.id(), (tenant.prefix().as_str(), tenant.current_policy().shared_prefix)),
                (guest.name(), *expected)
            );
        }
    }
}

/// A file whose guests `a`, `b` and so on have these settings.
fn with_guests(head: &str, tables: &[&str]) -> String {
    let tables =
        ('a'..).zip(tables).map(|(name, table)| format!("[guests.{name}]\ncomponent = 'a'\n{}\n", table.replace("; ", "\n")));
    format!("version = 1\n{head}\n{}", tables.collect::<Vec<_>>().concat())
}

#[test]
fn config_guests_share_data_only_if_both_ask_for_it() {
    let (shared, north) = ("caches = ['*']; shared_prefix = true", "caches = ['*']; prefix = 'north:'");
    for (tables, told) in [
        (&["caches = ['*']", "caches = ['*']"] as &[_], "line 3: `guests.a.prefix` is missing"),
        (&[north, "locks = ['*']"], "`guests.b.prefix` is missing"),
        (&[north, north], "line 6: `guests.a.prefix` overlaps \"north:\""),
        (&[north, "locks = ['x']; prefix = 'north'", "prefix = 'north-'"], "`guests.b.prefix` overlaps \"north:\""),
        (&[shared, shared, north], "the guest \"c\""),
    ] {
        let why = refusal(&with_guests("", tables));
        assert!(why.contains(told) && why.contains("give each a `prefix`") && why.contains("`shared_prefix = true`"), "{why}");
    }
    for tables in [&["caches = ['*']"] as &[_], &["caches = ['*']", "locks = []"], &[north, ""], &[shared, shared]] {
        let config = Config::parse(&with_guests("", tables)).unwrap();
        assert_eq!(config.guests().last().unwrap().policy().prefix, "", "no key moves");
    }
    let alone = Config::parse(&with_guests("", &["prefix = 'a:'; shared_prefix = true"])).unwrap();
    assert!(alone.guest("a").unwrap().policy().shared_prefix, "a reload can add a guest that shares it");
    assert!(refusal("version = 1\nguest.shared_prefix = true").contains("is for a guest with a name"));
}

#[test]
fn config_guest_cannot_reach_the_http_cache_of_another() {
    let route = "http.route = [{ guest = 'a', cache = 'pages' }]";
    for table in ["caches = ['*']", "locks = ['*']; prefix = 'cache:pages:'"] {
        assert!(refusal(&with_guests(route, &["", table])).contains("the HTTP cache of the guest \"a\""));
        Config::parse(&with_guests(route, &[table, ""])).unwrap();
        Config::parse(&with_guests(route, &["", &format!("{table}; shared_prefix = true")])).unwrap();
    }
}

#[test]
fn config_token_opens_only_one_guest() {
    let why = refusal(&with_guests("", &["token = \"old\\ns3cret\"", "token = 'other'", "token = ' s3cret'"]));
    assert!(why.contains("`guests.c.token` also opens the guest \"a\"") && !why.contains("s3cret"), "{why}");
    let missing = "token.file = 'missing'";
    Config::parse(&with_guests("", &["token = \"twice\\ntwice\"", "token = 'other'", missing, missing])).unwrap();
}

#[test]
fn config_guest_inherits_limits_and_quotas_and_nothing_else() {
    let limits = "deadline = '2s'; processor_time = '1s'; disconnect_grace = '3s'; memory = 1; table = 2; call_bytes = 3; resources = 4; \
                  calls = 5; bytes = 6; output = 7; write_bytes = 8; lock_names = 9; max_lease = '4s'; min_retry = '5s'; \
                  quotas = { write_bytes = '1/s', requests = '2/s', requests_at_once = 3, processor_time = '4s/h', cores = 5, \
                  memory = '6MiB', calls = 7, wait = '8s' }";
    let rights = "locks = ['*']; lock_classes = ['*']; caches = ['*']; allow = ['a:1']; env.A = 'a'; config.a = 'a'; reuse = 9; \
                  directory = [{ host = '.', guest = '/' }]";
    let own = "deadline = 'none'; memory = 11; quotas = { cores = 'none', calls = 12 }";
    let config = Config::parse(&with_guests(&format!("[guest]\n{limits}\n{rights}").replace("; ", "\n"), &["", own])).unwrap();
    let stated = Config::parse(&with_guests("", &[limits])).unwrap();
    let (stated, changed) = (stated.guest("a").unwrap().policy(), config.guest("b").unwrap().policy());
    assert_eq!(config.guest("a").unwrap().policy(), stated);
    assert_eq!(changed.get_call_limits(), stated.get_call_limits().deadline(None).memory(11));
    assert_eq!(
        changed.tenant_quotas,
        crate::runtime::TenantQuotas { cores: None, calls: Some(12), ..stated.tenant_quotas.clone() }
    );
}

#[test]
#[cfg(feature = "encryption")]
fn config_refuses_keys_that_a_guest_would_ignore() {
    let keys = "guest.encryption.key_file = 'keys'";
    let route = format!("{keys}\nhttp.route = [{{ guest = 'a', cache = 'pages' }}]");
    for (head, table) in [(keys, "caches = ['*']"), (&route, "")] {
        let why = refusal(&with_guests(head, &[table]));
        assert!(why.contains("`guests.a.encryption` is missing") && why.contains("`encryption = \"none\"`"), "{why}");
    }
    for (head, table, has_keys) in [
        (keys, "locks = ['*']", false),
        (keys, "caches = ['*']; encryption = 'none'", false),
        (keys, "caches = ['*']; encryption.key_file = 'own'", true),
        (&format!("{keys}\ncache.encryption.key_file = 'all'"), "caches = ['*']", false),
    ] {
        let config = Config::parse(&with_guests(head, &[table])).unwrap();
        assert_eq!(config.guest("a").unwrap().policy().keyring.is_some(), has_keys);
    }
}

#[test]
fn config_names_a_store_only_if_somebody_has_chosen_it() {
    let sample = Config::parse(Config::sample()).unwrap();
    assert!(!sample.has_store() && !sample.has_lock_store() && sample.with_store("memory:").has_store());
    assert!(
        ["url = 'memory:'", "url_env = 'A'"]
            .iter()
            .all(|it| Config::parse(&format!("version = 1\nstore.{it}")).unwrap().has_store())
    );
}

/// The names that the parser expects in place of a wrong one.
fn expected(text: &str) -> BTreeSet<String> {
    let why = toml::from_str::<file::File>(text).map(drop).unwrap_err();
    let (_, names) = why.message().split_once(", expected ").unwrap_or_else(|| panic!("{text}: {why}"));
    names.split('`').skip(1).step_by(2).map(str::to_owned).collect()
}

#[test]
fn config_schema_has_the_settings_of_the_parser() {
    let schema: serde_json::Value = serde_json::from_str(&Config::schema()).unwrap();
    let names = |pointer: &str| -> BTreeSet<String> {
        let of = schema.pointer(pointer).unwrap_or_else(|| panic!("{pointer} in {schema:#}"));
        match of {
            serde_json::Value::Array(names) => names.iter().map(|name| name.as_str().unwrap().to_owned()).collect(),
            of => of.as_object().unwrap().keys().cloned().collect(),
        }
    };
    for (text, pointer) in [
        ("wrong = 1", "/properties"),
        ("[store]\nwrong = 1", "/properties/store/properties"),
        ("[lock]\nwrong = 1", "/properties/lock/properties"),
        ("[cache]\nwrong = 1", "/properties/cache/properties"),
        ("[cache]\nherd = { wrong = 1 }", "/properties/cache/properties/herd/anyOf/0/properties"),
        ("[caches.a]\nwrong = 1", "/properties/caches/additionalProperties/properties"),
        ("[cache]\nenvelope = \"wrong\"", "/properties/cache/properties/envelope/enum"),
        ("[cache]\npin = [\"wrong\"]", "/properties/cache/properties/pin/items/enum"),
        ("[[stage]]\nwrong = 1", "/properties/stage/items/properties"),
        ("[[guest.directory]]\nwrong = 1", "/properties/guest/properties/directory/items/properties"),
        ("[http]\nwrong = 1", "/properties/http/properties"),
        ("[[http.route]]\nwrong = 1", "/properties/http/properties/route/items/properties"),
        ("[guest.quotas]\nwrong = 1", "/properties/guest/properties/quotas/properties"),
        ("[metrics]\nwrong = 1", "/properties/metrics/properties"),
        ("[admin]\nwrong = 1", "/properties/admin/properties"),
        ("[code]\nwrong = 1", "/properties/code/properties"),
        ("[guests.a]\nwrong = 1", "/properties/guests/additionalProperties/properties"),
    ] {
        assert_eq!(names(pointer), expected(&format!("version = 1\n{text}")), "{pointer}");
    }
    let unnamed = names("/properties/guest/properties");
    let of_name = names("/properties/guests/additionalProperties/properties");
    assert_eq!(
        of_name.difference(&unnamed).collect::<Vec<_>>(),
        ["component", "imports", "prefix", "sha256", "shared_prefix", "tenant", "token", "world", "world_name"]
    );
    let described = schema.pointer("/properties/guest/properties/memory").unwrap();
    assert_eq!(
        described["description"],
        "The memory of a guest. What it reads from caches can take as much memory of the host again."
    );
    assert_eq!(described["type"], serde_json::json!(["string", "integer"]));
}

/// Compares a table of the sample with its schema, and so the tables in it.
fn assert_same_settings(path: &str, sample: &toml::Value, schema: &serde_json::Value) {
    if let Some(items) = sample.as_array() {
        for item in items {
            assert_same_settings(path, item, &schema["items"]);
        }
    }
    let schema = schema.pointer("/anyOf/0").unwrap_or(schema);
    let (Some(table), Some(settings)) = (sample.as_table(), schema["properties"].as_object()) else { return };
    assert_eq!(table.keys().collect::<BTreeSet<_>>(), settings.keys().collect::<BTreeSet<_>>(), "{path}");
    assert_eq!(schema["additionalProperties"].as_bool(), Some(false), "{path}");
    for (name, setting) in settings {
        assert!(setting["description"].is_string(), "{path}.{name} has no description");
        assert_same_settings(&format!("{path}.{name}"), &table[name.as_str()], setting);
    }
}

#[test]
fn config_sample_and_schema_have_the_same_settings() {
    let sample = uncommented_sample();
    let schema = schema::schema();
    assert_same_settings("", &sample, &schema);

    let http_caches = &schema["properties"]["http"]["properties"]["caches"]["additionalProperties"];
    assert_same_settings("http.caches", &sample["http"]["caches"]["pages"], http_caches);

    let registry = &schema["properties"]["registries"]["additionalProperties"];
    assert_same_settings("registries", &sample["registries"]["registry.example.com"], registry);

    // The guest with a name shows only what `[guest]` cannot have.
    let mut named = sample["guests"]["reports"].as_table().unwrap().clone();
    named.extend(sample["guest"].as_table().unwrap().clone());
    assert_same_settings("guests", &toml::Value::Table(named), &schema["properties"]["guests"]["additionalProperties"]);
    for (name, setting) in schema["properties"]["caches"]["additionalProperties"]["properties"].as_object().unwrap() {
        let tables = [&sample["cache"], &sample["caches"]["users"], &sample["caches"]["logins"]];
        let is_shown = tables.iter().any(|table| table.get(name.as_str()).is_some());
        assert!(is_shown && setting["description"].is_string(), "{name}");
    }
}

#[test]
fn config_schema_requires_settings_and_offers_no_null() {
    let schema = schema::schema();
    assert!(!schema.to_string().contains("null"), "{schema:#}");
    assert_eq!(schema["properties"]["version"]["const"], VERSION);
    assert_eq!(schema["required"], serde_json::json!(["version"]));
    assert_eq!(schema["properties"]["stage"]["items"]["required"], serde_json::json!(["name", "file"]));
    assert_eq!(schema["properties"]["guests"]["additionalProperties"]["required"], serde_json::json!(["component"]));
}

#[test]
fn config_names_a_missing_environment_variable() {
    let config = || Config::parse("version = 1\n[store]\nurl_env = \"BELLWETHER_TEST_IS_NOT_SET\"").unwrap();
    assert_eq!(config().with_store("redis://elsewhere").store().unwrap().url(), "redis://elsewhere");
    let text = config().into_builder().unwrap_err().to_string();
    assert!(text.contains("BELLWETHER_TEST_IS_NOT_SET") && text.contains("set it"), "{text}");
}

#[test]
fn config_names_a_missing_file() {
    let text = Config::load("no/such/bellwether.toml").unwrap_err().to_string();
    assert!(text.contains("no/such/bellwether.toml") && text.contains("cannot be read"), "{text}");
}

#[tokio::test]
async fn config_sets_versions_and_keeps_unreadable_entries() {
    let text =
        "version = 1\n[store]\nurl = 'memory:'\n[cache]\nversion = '1'\nreplace_unreadable = false\n[caches.b]\nversion = '2'";
    let runtime = Config::parse(text).unwrap().into_builder().unwrap().build().await.unwrap();
    for (name, key) in [("a", "cache:a:k:{}v:1"), ("b", "cache:b:k:{}v:2")] {
        let cache = runtime.caches().cache(name).open().unwrap();
        assert_eq!(cache.entry_key("k").await.unwrap(), key);
        cache.set("k", "text", None).await.unwrap();
        cache.get_or_insert_with("k", || async { 1 }).await.unwrap_err();
    }
}
