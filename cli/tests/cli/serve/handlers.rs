//! What operators learn of handlers, and handlers that were written for other hosts.

use super::*;
use crate::debugging::config;

#[test]
fn serve_reports_why_a_handler_of_wasi_0_2_failed() {
    let (config, port) = (config("[guest]\ndeadline = \"3s\""), free_port());
    let serving = Serving::start(&["--config", config.path().to_str().unwrap(), "--metrics", &format!("127.0.0.1:{port}")]);
    for (path, status) in [("/hello", 200), ("/hungry", 500), ("/nap/20000", 504)] {
        assert!(serving.get(path, "").starts_with(&format!("HTTP/1.1 {status}")), "{path}");
        assert!(scrape(port).contains(&format!("test_http_0_2.wasm\",status=\"{status}\"}} 1\n")), "{path}");
    }
    let notes = serving.notes();
    assert!(notes.contains("bytes of memory") && notes.contains("(`deadline`)"), "{notes}");
}

#[test]
fn serve_has_wasi_config_and_whole_lines_of_wasi_logging() {
    let config = config("[guest]\nconfig = { word = \"file\", other = \"1\" }");
    let serving = Serving::start(&["--config", config.path().to_str().unwrap(), "--config-value", "word=flag"]);
    assert_eq!(body(&serving.get("/config/word", "")), r#"Some("flag") [("other", "1"), ("word", "flag")]"#);
    assert!(body(&serving.get("/config/none", "")).starts_with("None"));
    std::thread::scope(|scope| {
        for _ in 0..8 {
            scope.spawn(|| (0..125).for_each(|_| assert_eq!(body(&serving.get("/log", "")), "logged")));
        }
    });
    assert_eq!(serving.notes().lines().filter(|line| *line == "WARN stock: it is low").count(), 1000);
}

#[test]
fn serve_can_link_unknown_imports_to_traps() {
    let mut wasm = std::fs::read(component("test-http-0-2")).unwrap();
    let places: Vec<_> = wasm.windows(12).enumerate().filter(|(_, name)| name == b"wasi:logging").map(|(at, _)| at).collect();
    for at in places {
        wasm[at..at + 4].copy_from_slice(b"acme");
    }
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, wasm).unwrap();
    let args = ["serve", file.path().to_str().unwrap(), "--listen", "127.0.0.1:0", "--trap-unknown-imports"];
    assert!(run(&args[..4]).failed(126).contains("--trap-unknown-imports"));
    for command in ["compile", "inspect", "check"] {
        assert_eq!(run(&[command, args[1]]).status, 126);
        run(&[command, args[1], args[4]]).ok();
    }
    let serving = Serving::of(&mut bellwether(&args));
    assert_eq!(body(&serving.get("/count/home", "")), "1");
    assert!(serving.get("/log", "").starts_with("HTTP/1.1 500"));
    assert!(serving.notes().contains("it called `log` of `acme:logging/logging@0.1.0-draft`"));
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs the env of GNU")]
fn compiler_is_heard_in_a_program_that_ignores_its_children() {
    let folder = tempfile::tempdir().unwrap();
    for (body, refusal) in [("", None), ("i32.const 1", Some("type mismatch"))] {
        let text = format!(
            r#"(component (core module $m (func (export "f") {body})) (core instance $i (instantiate $m))
                (func (export "f") (canon lift (core func $i "f"))))"#
        );
        std::fs::write(folder.path().join("f.wasm"), wat::parse_str(text).unwrap()).unwrap();
        let mut command = Command::new("env");
        command.args(["--ignore-signal=CHLD", crate::support::PROGRAM, "call", "f.wasm", "f()"]);
        let end = command.current_dir(&folder).env("XDG_CACHE_HOME", folder.path()).output().unwrap();
        assert!(refusal.map_or(end.status.success(), |why| String::from_utf8_lossy(&end.stderr).contains(why)), "{end:?}");
    }
}

#[test]
fn compiler_is_limited_by_its_processor_time() {
    let folder = tempfile::tempdir().unwrap();
    let compile = |time: &str, wasm: &std::path::Path| {
        let file = folder.path().join("bellwether.toml");
        std::fs::write(&file, format!("version = 1\n[code]\ndirectory = \"code\"\ncompile_time = {time:?}")).unwrap();
        bellwether(&["compile", wasm.to_str().unwrap(), "--config", file.to_str().unwrap()]).spawn().unwrap()
    };
    let refused = finish(compile("10ms", &component("test-http"))).failed(126);
    assert!(refused.contains("raise `compile_time` under [code]"), "{refused}");

    // The compiler stands still for longer than its limit.
    let program = compile("15s", &component("test-http-0-2"));
    let signal = |name: &str| Command::new("pkill").args([name, "-P", &program.id().to_string()]).status().unwrap().success();
    until("the compiler runs", || signal("-STOP"));
    std::thread::sleep(Duration::from_secs(16));
    assert!(signal("-CONT"));
    assert_eq!(finish(program).status, 0);
}
