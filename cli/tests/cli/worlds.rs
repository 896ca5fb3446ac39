//! `--world` of `bellwether new` and `bellwether check`. `cargo xtask templates` builds and calls the stubs.

use std::fs;
use std::path::Path;

use tempfile::TempDir;

use crate::call::built;
use crate::support::{Ended, bellwether, finish};

const SHOP: &str = "package my:shop;\nworld shop {\n  export sell: func(show: string) -> result<u32, string>;\n}\n";

/// A folder with these files.
pub(crate) fn folder(files: &[(&str, &[u8])]) -> TempDir {
    let folder = tempfile::tempdir().unwrap();
    for (name, contents) in files {
        let file = folder.path().join(name);
        fs::create_dir_all(file.parent().unwrap()).unwrap();
        fs::write(file, contents).unwrap();
    }
    folder
}

pub(crate) fn run_in(folder: &impl AsRef<Path>, args: &[&str]) -> Ended {
    finish(bellwether(args).current_dir(folder).spawn().unwrap())
}

fn check(package: &str, world: &str) -> Ended {
    let files = folder(&[("shop.wit", world.as_bytes())]);
    run_in(&files, &["check", &built(package), "--world", "shop.wit", "--exact"])
}

#[test]
fn world_of_a_fitting_plugin_has_no_problems() {
    assert!(check("example-tickets", SHOP).ok().contains("problems  0"));
    check("test-plugin", include_str!("../../../tests/guests/plugin/wit/rule.wit")).ok();
}

#[test]
fn world_shows_what_a_plugin_lacks() {
    let checked = check("example-tickets", &SHOP.replace("u32, string>;", "u64, string>; export refund: func(ticket: u32);"));
    assert_eq!(checked.status, 1, "{checked:?}");
    for expected in [
        "It exports `sell` with another type (`ok` of the result is `u64` in the world, and `u32` in the plugin):\n  world   sell: func(show: string) -> result<u64, string>\n  plugin  sell: func(show: string) -> result<u32, string>\n",
        "It lacks the export `refund`:\n  world   refund: func(ticket: u32)\n  plugin  nothing\n",
    ] {
        assert!(checked.stdout.contains(expected), "{expected} in {}", checked.stdout);
    }
    let unstable = SHOP.replace("  export", "@unstable(feature = refunds) export refund: func(); export");
    assert!(check("example-tickets", &unstable).stdout.contains("It lacks the export `refund`"));
    assert!(check("test-plugin", SHOP).stdout.contains("It imports `price`, which the world does not offer"));
}

#[test]
fn world_is_read_as_people_save_it() {
    let world =
        "\u{feff}package my:shop@1.0.0;\r\nworld shop {\r\n  include bellwether:sync/imports@1.4.0;\r\n  export sales;\r\n}\r\n";
    let files = folder(&[
        ("my wit/shop.wit", world.as_bytes()),
        ("my wit/._shop.wit", b"\0\x05"),
        ("my wit/sales.wit", b"interface sales { use my:money/types.{cents}; sell: func() -> cents; }\nworld other {}"),
        ("my wit/deps/money/types.wit", b"package my:money; interface types { type cents = u64; }"),
    ]);
    for (language, source, stub) in [
        ("rust", "src/lib.rs", "fn sell() -> u64 {"),
        ("python", "app.py", "class Sales:\n    def sell(self) -> int:"),
        ("typescript", "src/component.ts", "sell: async (): Promise<bigint> => {"),
    ] {
        run_in(&files, &["new", "plugin", language, "--language", language, "--world", "my wit", "--world-name", "shop"]).ok();
        let read = |file: &str| fs::read_to_string(files.path().join(language).join(file)).unwrap();
        assert!(read(source).contains(stub), "{}", read(source));
        assert!(read("README.md").contains("bellwether dev 'sales.sell()'") && !read("README.md").contains("{{"));
        assert_eq!(read("wit/deps/my-shop-1.0.0/shop.wit"), world.trim_start_matches('\u{feff}'));
        assert!(read("wit/deps/bellwether-sync-1.4.0/lock.wit").contains("@1.4.0"));
        // The project's own copy is complete.
        let checked = run_in(&files.path().join(language), &["check", &built("example-tickets"), "--world", "wit"]);
        assert!(checked.stdout.contains("It lacks the export `my:shop/sales@1.0.0`"), "{checked:?}");
    }
}

#[test]
fn world_can_be_a_binary_package() {
    let mut resolve = wit_bindgen_core::wit_parser::Resolve::default();
    resolve.push_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/wit/sync")).unwrap();
    resolve.push_source("money.wit", "package my:money; interface types { type cents = u32; }").unwrap();
    let uses = "import bellwether:sync/lock@1.4.0; use my:money/types.{cents}; export";
    let package = resolve.push_source("shop.wit", &SHOP.replace("export", uses).replace("u32", "cents")).unwrap();
    let binary = wit_component::encode(&resolve, package, false).unwrap();
    let (files, plugin) =
        (folder(&[("shop.wasm", &binary), ("cut.wasm", &binary[..binary.len() / 2])]), built("example-tickets"));
    assert!(run_in(&files, &["check", &plugin, "--world", "shop.wasm"]).ok().contains("problems  0"));
    run_in(&files, &["new", "plugin", "new", "--language", "python", "--world", "shop.wasm"]).ok();
    run_in(&files, &["check", &plugin, "--world", "new/wit"]).ok();
    let text = b"package my:mall; world mall { include my:shop/shop; }";
    let with_deps =
        folder(&[("mall.wit", text), ("deps/shop.wasm", &binary), ("deps/again.wasm", &binary), ("deps/x.wasm", b"\0asm")]);
    assert!(run_in(&with_deps, &["check", &plugin, "--world", "."]).ok().contains("problems  0"));
    let damaged = folder(&[("mall.wit", text), ("deps/shop.wasm", &binary[..binary.len() / 2])]);
    let refused = run_in(&damaged, &["check", &plugin, "--world", "."]);
    assert!(refused.status != 0 && refused.stderr.contains("shop.wasm was skipped"), "{refused:?}");
    for (world, problem) in [("cut.wasm", "is no binary package"), (&plugin, "is a built component")] {
        let refused = run_in(&files, &["check", &plugin, "--world", world]);
        assert!(refused.status != 0 && refused.stderr.contains(problem), "{refused:?}");
    }
}

#[test]
fn world_of_any_name_gets_locks_and_caches() {
    let world = "package local:plugin; world %stream { use bellwether:sync/types@1.4.0.{error}; export sell: func() -> result<_, error>; }";
    let files = folder(&[("shop.wit", world.as_bytes())]);
    run_in(&files, &["new", "plugin", "app", "--language", "python", "--world", "shop.wit"]).ok();
    let own = fs::read_to_string(files.path().join("app/wit/plugin.wit")).unwrap();
    assert!(own.contains("include local:plugin/%stream;\n    include bellwether:sync/imports@1.4.0;"), "{own}");
}

#[test]
fn world_of_any_contract_1_is_read_as_the_current_one() {
    for version in ["1.0.0", "1.2.0"] {
        let world = SHOP.replace("  export", &format!("  import bellwether:sync/lock@{version};\n  export"));
        let copy = format!("package bellwether:sync@{version}; interface lock {{ resource lock; }}");
        let mut resolve = wit_bindgen_core::wit_parser::Resolve::default();
        resolve.push_source("sync.wit", &copy).unwrap();
        let package = resolve.push_source("shop.wit", &world).unwrap();
        let files = folder(&[
            ("alone/shop.wit", world.as_bytes()),
            ("with-copy/shop.wit", world.as_bytes()),
            ("with-copy/deps/sync/lock.wit", copy.as_bytes()),
            ("shop.wasm", &wit_component::encode(&resolve, package, false).unwrap()),
        ]);
        for (number, path) in ["alone", "with-copy", "shop.wasm"].into_iter().enumerate() {
            assert!(run_in(&files, &["check", &built("example-tickets"), "--world", path]).ok().contains("problems  0"));
            let project = format!("app{number}");
            run_in(&files, &["new", "plugin", &project, "--language", "python", "--world", path]).ok();
            // The tools of the language read the project as it is, and its SDK finds only the current contract.
            let mut resolve = wit_bindgen_core::wit_parser::Resolve::default();
            resolve.push_dir(files.path().join(project).join("wit")).unwrap();
            let contracts = resolve.package_names.keys().filter(|name| name.namespace == "bellwether");
            assert_eq!(contracts.map(ToString::to_string).collect::<Vec<_>>(), ["bellwether:sync@1.4.0"], "{path}");
        }
    }
}

#[test]
fn world_of_a_contract_before_1_is_refused_with_the_remedy() {
    let world = SHOP.replace("  export", "  import bellwether:sync/lock@0.2.1;\n  export");
    let copy = b"package bellwether:sync@0.2.1; interface lock { resource lock; }";
    let files = folder(&[
        ("alone/shop.wit", world.as_bytes()),
        ("with-copy/shop.wit", world.as_bytes()),
        ("with-copy/deps/sync.wit", copy),
    ]);
    for path in ["alone", "with-copy"] {
        let refusal = run_in(&files, &["new", "plugin", "app", "--world", path]).failed(2);
        assert!(refusal.contains("uses bellwether:sync@0.2.1") && refusal.contains("name version 1.4.0"), "{refusal}");
    }
}

#[test]
fn world_gets_wrappers_in_rust_that_a_test_can_answer() {
    let platform = |world: &str| {
        let files = folder(&[("shop.wit", format!("package my:shop; world shop {{ {world} }}").as_bytes())]);
        run_in(&files, &["new", "plugin", "app", "--world", "shop.wit"]).ok();
        fs::read_to_string(files.path().join("app/src/platform.rs")).unwrap()
    };
    let source = platform(
        "record order { article: string }
        import stock: func(article: option<string>, order: order, sizes: list<string>) -> result<order, string>;
        import ledger: interface { resource account; find: func() -> account; log: func(level: u8); }
        export sell: func();",
    );
    for line in [
        "fn stock(article: Option<&str>, order: &bindings::Order, sizes: &[String]) -> Result<bindings::Order, String> = bindings::stock;",
        "fn ledger_log(level: u8) = bindings::ledger::log;",
        "check_exports!(Plugin, bindings);",
    ] {
        assert!(source.contains(line) && !source.contains("find"), "{line} in {source}");
    }
    let source = platform("export send: async func();");
    assert!(!source.contains("check_exports") && !source.contains("platform_functions"), "{source}");
}

#[test]
fn world_has_the_same_collisions_in_new_and_in_a_build_of_rust() {
    let names = |source: &'static str| source[source.find("abort accept").unwrap()..].split(['"', '}']).next().unwrap();
    let words = |source| names(source).split_whitespace().filter(|word| *word != "\\").collect::<Vec<_>>();
    assert_eq!(words(include_str!("../../src/new/stubs/limits.rs")), words(include_str!("../../../guest-sdk/src/plugin.rs")));
}

#[test]
fn world_that_cannot_be_used_creates_no_project() {
    let utf16: Vec<u8> = SHOP.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let python = &["--language", "python"];
    let mistakes: [(&[u8], &[&str], &str); 14] = [
        (b"package my:shop; world shop { export open: func(); }", &[], "`open` collides with a function of the C library"),
        (b"package my:shop; world shop { export log: func(); }", python, "`log` collides"),
        (b"package my:shop; world shop { resource cart; export f: func(c: cart); }", python, "`cart` of the world itself"),
        (b"package my:shop; world shop { export a: interface { resource cart; f: func(); } }", python, "empty resource `cart`"),
        (b"package my:shop; world shop { export types: interface { resource r { f: func(); } } }", python, "second types.py"),
        (b"package my:shop;\nworld shop { export sell: fun(); }", &[], "shop.wit:2:"),
        (&utf16, &[], "no text in UTF-8"),
        (b"package my:shop;", &[], "has no world"),
        (b"package my:shop; world a {} world b {}", &[], "give --world-name one of a, b"),
        (SHOP.as_bytes(), &["--world-name", "shopp"], "give --world-name one of shop"),
        (b"package my:shop; world shop { import my:money/types; }", &[], "Other packages belong in `deps`"),
        (b"package my:shop; world shop {}", &[], "exports no function"),
        (b"package my:shop; world shop { export all: async func() -> stream<u8>; }", &[], "`all` uses `stream<u8>`"),
        (SHOP.as_bytes(), &["--language", "c"], "no stubs for C"),
    ];
    for (world, more, why) in mistakes {
        let files = folder(&[("shop.wit", world)]);
        let message = run_in(&files, &[&["new", "plugin", "app", "--world", "shop.wit"], more].concat()).failed(2);
        assert!(message.contains(why) && !files.path().join("app").exists(), "{why} in {message}");
    }
    let files = folder(&[("shop.wit", SHOP.as_bytes())]);
    assert!(run_in(&files, &["new", "http", "app", "--world", "shop.wit"]).failed(2).contains("write `new plugin`"));
    assert!(run_in(&files, &["new", "plugin", "app", "--world", "absent.wit"]).failed(66).contains("cannot read absent.wit"));
}

#[test]
fn check_says_that_it_ignores_an_invalid_configuration() {
    let files = folder(&[("shop.wit", SHOP.as_bytes()), ("wrong.toml", b"[code]\nmaps = true")]);
    let checked = run_in(&files, &["check", &built("example-tickets"), "--world", "shop.wit", "--config", "wrong.toml"]);
    assert!(checked.status == 0 && checked.stderr.contains("the configuration is ignored"), "{checked:?}");
}
