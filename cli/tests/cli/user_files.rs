//! Paths that a user names: what the program has not written stays as it is.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::Path;

use bellwether_tests::component;

use crate::support::{finish, has, on, redis, run, start, until};

fn text(path: &Path) -> &str {
    path.to_str().unwrap()
}

fn read(path: impl AsRef<Path>) -> String {
    fs::read_to_string(path).unwrap()
}

#[test]
fn user_files_survive_compile_into_their_directory() {
    let directory = tempfile::tempdir().unwrap();
    let (config, stage) = (directory.path().join("bellwether.toml"), directory.path().join("own.wasm"));
    fs::copy(component::component("example-lz4").unwrap(), &stage).unwrap();
    fs::write(&config, "version = 1\n[code]\ndirectory = \".\"\n[[stage]]\nname = \"own\"\nfile = \"own.wasm\"\n").unwrap();
    assert!(run(&["compile", "--config", text(&config)]).ok().contains("compiled in"));
    assert!(run(&["compile", "--config", text(&config)]).ok().contains("its code was in the cache"));
    let mut names: Vec<_> = fs::read_dir(directory.path()).unwrap().map(|entry| entry.unwrap().file_name()).collect();
    names.sort();
    assert_eq!(names, ["bellwether-code", "bellwether.toml", "own.wasm"]);
}

#[test]
fn user_files_are_not_replaced_by_a_token() {
    let (redis, directory) = (redis(), tempfile::tempdir().unwrap());
    let store = &redis.url();
    let [script, link, empty] = ["deploy.sh", "link", "empty"].map(|name| directory.path().join(name));
    fs::write(&script, "#!/bin/true\n").unwrap();
    fs::write(&empty, "").unwrap();
    symlink(&empty, &link).unwrap();
    for file in [&script, &link] {
        let refused = on(store, &["acquire", "deploy", "--token-file", text(file)]).failed(2);
        assert!(refused.contains(text(file)) && refused.contains("name another file") && !has(&redis, "deploy"), "{refused}");
    }
    assert!(read(&script) == "#!/bin/true\n" && link.is_symlink());

    // The file of `mktemp`, and then the token of an earlier run.
    for _ in 0..2 {
        on(store, &["acquire", "deploy", "--token-file", text(&empty)]).ok();
        assert_eq!(empty.metadata().unwrap().permissions().mode() & 0o777, 0o600);
        on(store, &["release", "deploy", "--token-file", text(&empty)]).ok();
    }
    assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 3, "no draft is left");
}

#[test]
fn user_files_that_appear_during_a_wait_are_not_replaced() {
    let (redis, directory) = (redis(), tempfile::tempdir().unwrap());
    let file = directory.path().join("token");
    redis.command::<()>(&["SET", "deploy", "another program"]).unwrap();
    let waiter = start(&redis.url(), &["acquire", "deploy", "--token-file", text(&file)]);
    until("it has prepared its file", || fs::read_dir(directory.path()).unwrap().count() == 1);
    fs::write(&file, "my own notes").unwrap();
    redis.command::<()>(&["DEL", "deploy"]).unwrap();
    finish(waiter).failed(2);
    assert!(read(&file) == "my own notes" && !has(&redis, "deploy"));
}

#[test]
fn user_files_with_the_token_of_another_program_are_extended() {
    let (redis, file) = (redis(), tempfile::NamedTempFile::new().unwrap());
    redis.command::<()>(&["SET", "deploy", "token-of-another-program", "EX", "600"]).unwrap();
    fs::write(&file, "token-of-another-program\n").unwrap();
    on(&redis.url(), &["extend", "deploy", "--token-file", text(file.path())]).ok();
    assert_eq!(read(&file).trim(), redis.command::<String>(&["GET", "deploy"]).unwrap());
}

#[test]
fn user_files_are_not_replaced_by_man_pages() {
    let directory = tempfile::tempdir().unwrap();
    let (arguments, page) = (["man", text(directory.path())], directory.path().join("bellwether-lock.1"));
    fs::write(&page, ".TH bellwether-lock 1\nOur own rules").unwrap();
    assert!(run(&arguments).failed(2).contains("bellwether-lock.1"));
    assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 1, "nothing is written");
    assert!(read(&page).ends_with("Our own rules"));

    fs::remove_file(&page).unwrap();
    run(&arguments).ok();
    let current = read(&page);
    fs::write(&page, current.replace("Example", "An earlier release")).unwrap();
    run(&arguments).ok();
    assert_eq!(read(&page), current);
}

#[test]
fn user_files_are_not_replaced_by_a_drawing() {
    let directory = tempfile::tempdir().unwrap();
    let (stage, drawing) = (directory.path().join("own.wasm"), directory.path().join("logo.svg"));
    fs::copy(component::component("example-lz4").unwrap(), &stage).unwrap();
    fs::write(&drawing, r#"<svg xmlns="http://www.w3.org/2000/svg"/>"#).unwrap();
    let bench = |file: &Path| run(&["bench", text(&stage), "--value", "1", "--svg", text(file)]);
    for file in [&stage, &drawing] {
        let before = fs::read(file).unwrap();
        assert!(bench(file).failed(2).contains("name another file"));
        assert!(fs::read(file).unwrap() == before);
    }
    fs::remove_file(&drawing).unwrap();
    bench(&drawing).ok();
    bench(&drawing).ok();
}

#[test]
fn user_files_are_not_written_through_a_link_that_leads_nowhere() {
    let directory = tempfile::tempdir().unwrap();
    symlink("elsewhere", directory.path().join("lock.wit")).unwrap();
    assert!(run(&["wit", text(directory.path())]).failed(2).contains("lock.wit exists"));
    assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 1);
}

#[test]
fn user_files_keep_their_empty_folders_when_new_fails() {
    let directory = tempfile::tempdir().unwrap();
    fs::create_dir(directory.path().join("empty")).unwrap();
    fs::create_dir_all(directory.path().join("shop/src")).unwrap();
    run(&["new", "guest", text(&directory.path().join("missing/../empty/../shop"))]).failed(2);
    assert!(directory.path().join("empty").is_dir() && !directory.path().join("missing").exists());
}
