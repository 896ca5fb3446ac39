//! `bellwether dev`, with a build that copies finished components. `cargo xtask templates` tries the real builds.

use std::fs;
use std::process::Child;
use std::time::{Duration, Instant};

use tempfile::TempDir;

use bellwether_tests::wait::PATIENCE;

use crate::call::built;
use crate::serve::{get, terminate};
use crate::support::{Ended, bellwether, finish};

/// Copies the component that the file `source` names. It counts its runs, and writes into the project as real builds do.
const BUILD: &str = r#"set -e
mkdir -p build && echo >>build/runs && echo $$ >Cargo.lock
[ "$(cat source)" != slow ] || { echo $$ >build/pid; echo "building slowly"; exec sleep 600; }
cp "$(cat source)" build/app.wasm
mv build/app.wasm app.wasm
[ ! -e late-failure ]
"#;

struct Project(TempDir);

impl Project {
    fn of(package: &str) -> Self {
        let project = Self(tempfile::tempdir().unwrap());
        project.write("build.sh", BUILD);
        project.write("source", &built(package));
        project
    }

    fn write(&self, file: &str, text: &str) {
        fs::write(self.0.path().join(file), text).unwrap();
    }

    fn read(&self, file: &str) -> String {
        fs::read_to_string(self.0.path().join(file)).unwrap_or_default()
    }

    fn once(&self, args: &[&str]) -> Ended {
        finish(bellwether(&[&["dev", "--once"], args].concat()).current_dir(&self.0).spawn().unwrap())
    }

    /// Its output goes into the project, where it must not start a build.
    fn dev(&self, args: &[&str]) -> Dev {
        let output = fs::File::create(self.0.path().join("output")).unwrap();
        let mut command = bellwether(&[&["dev"], args].concat());
        Dev(command.current_dir(&self.0).stdout(output.try_clone().unwrap()).stderr(output).spawn().unwrap())
    }

    /// Waits until the output has this text at least `times` times.
    fn shows(&self, text: &str, times: usize) {
        let began = Instant::now();
        while self.read("output").matches(text).count() < times {
            assert!(began.elapsed() < PATIENCE, "not {times} times {text:?} in {}", self.read("output"));
            std::thread::sleep(Duration::from_millis(20));
        }
    }
}

struct Dev(Child);

impl Dev {
    fn end(&mut self) -> Option<i32> {
        terminate(&self.0);
        self.0.wait().unwrap().code()
    }
}

impl Drop for Dev {
    fn drop(&mut self) {
        if matches!(self.0.try_wait(), Ok(None)) {
            self.end();
        }
    }
}

#[test]
fn dev_calls_a_plugin_again_after_each_edit() {
    let project = Project::of("example-tickets");
    project.write(".gitignore", "notes.txt\n/build/\n");
    let mut dev = project.dev(&[r#"sell("Hamlet")"#]);
    project.shows("ok(40)", 1);
    for no_source in ["notes.txt", ".source.swp", "source~"] {
        project.write(no_source, "");
    }
    project.write("source", "absent.wasm");
    project.shows("the build failed: `sh build.sh` ended with status 1", 1);
    project.write("source", &built("example-tickets"));
    project.shows("ok(40)", 2);
    assert_eq!(dev.end(), Some(143));
    let output = project.read("output");
    assert!(output.contains("absent.wasm") && output.matches("source has changed").count() == 2, "{output}");
    assert_eq!(project.read("build/runs").lines().count(), 3, "{output}");
}

#[test]
fn dev_serves_the_last_good_build() {
    let project = Project::of("test-http-0-2");
    let mut dev = project.dev(&["--listen", "127.0.0.1:0"]);
    project.shows("listening on", 1);
    let output = project.read("output");
    let address = output.lines().find_map(|line| line.split_once("listening on http://")).unwrap().1;
    // The second build has the status 404 for an unknown path.
    let first = || get(address, "/unknown").starts_with("HTTP/1.1 200 OK");
    assert!(first());

    project.write("source", "absent.wasm");
    project.shows("the last good build keeps running", 1);
    project.write("source", "build.sh");
    project.shows("the last good build keeps running", 2);
    project.write("late-failure", "");
    project.shows("the last good build keeps running", 3);
    project.write("source", &built("test-http"));
    project.shows("the last good build keeps running", 4);
    project.write("unrelated", "");
    project.shows("the last good build keeps running", 5);
    assert!(first());

    fs::remove_file(project.0.path().join("late-failure")).unwrap();
    project.shows("new or changed: the guest app.wasm", 1);
    assert!(!first() && get(address, "/hello").starts_with("HTTP/1.1 200 OK"));
    assert_eq!(dev.end(), Some(143));
    assert!(std::net::TcpStream::connect(address).is_err());
}

#[test]
fn dev_watches_what_git_would_commit() {
    let repository = Project::of("example-tickets");
    for folder in [".git", "app/types", "app/dist"] {
        fs::create_dir_all(repository.0.path().join(folder)).unwrap();
    }
    repository.write(".gitignore", "dist/\n");
    repository.write("app/.gitignore", "");
    repository.write("app/build.sh", "echo $$ >dist/out; [ ! -e types/loop ] || echo $$ >stamp; exit 3");
    let output = fs::File::create(repository.0.path().join("output")).unwrap();
    let _dev = Dev(bellwether(&["dev"]).current_dir(repository.0.path().join("app")).stderr(output).spawn().unwrap());
    repository.shows("waiting for an edit", 1);
    repository.write("app/types/loop", "");
    repository.shows("if the build or the component writes stamp, put that file into .gitignore", 1);
    let output = repository.read("output");
    assert!(output.contains("types/loop has changed") && !output.contains("dist/out"), "{output}");
}

#[test]
fn dev_watches_path_dependencies() {
    let team = Project(crate::worlds::folder(&[
        ("Cargo.toml", b"[workspace.dependencies]\ninherited.path = 'inherited'\nunused.path = 'unused'"),
        ("app/build.sh", b"echo $$ | tee ../pip/build/out ../direct/target/out >../unused/code; exit 3"),
        ("app/Cargo.toml", b"[dependencies]\ndirect.path = '../direct'"),
        ("app/requirements.txt", b"-e ../pip[all] # not ../unused"),
        ("direct/Cargo.toml", b"[target.'cfg(unix)'.dependencies]\ninherited.workspace = true"),
        ("direct/target/out", b""),
        ("inherited/code", b""),
        ("npm/code", b""),
        ("pip/build/out", b""),
        ("unused/code", b""),
    ]));
    let output = fs::File::create(team.0.path().join("output")).unwrap();
    let _dev = Dev(bellwether(&["dev"]).current_dir(team.0.path().join("app")).stderr(output).spawn().unwrap());
    team.shows("waiting for an edit", 1);
    team.write("app/package.json", r#"{"dependencies": {"added": "file:../npm"}}"#);
    team.shows("package.json has changed", 1);
    for file in ["direct/code", "inherited/code", "npm/code", "pip/code", "Cargo.toml"] {
        team.write(file, "edited");
        team.shows(&format!("../{file} has changed"), 1);
    }
    assert_eq!(team.read("output").matches("has changed").count(), 6, "{}", team.read("output"));
}

#[test]
fn dev_ends_a_build_with_itself() {
    let project = Project::of("example-tickets");
    project.write("source", "slow");
    let mut dev = project.dev(&[]);
    project.shows("building slowly", 1);
    assert_eq!(dev.end(), Some(143));
    let build = rustix::process::Pid::from_raw(project.read("build/pid").trim().parse().unwrap()).unwrap();
    assert!(rustix::process::test_kill_process(build).is_err());
}

#[test]
fn dev_uses_a_component_by_its_kind() {
    let checked = Project::of("test-wrong").once(&[]);
    assert!(checked.status == 1 && checked.stdout.contains("It changes a value"), "{checked:?}");
    let ran = Project::of("test-probe").once(&["--", "say", "--once"]);
    assert!(ran.status == 0 && ran.stdout.contains("--once"), "{ran:?}");
    let listed = Project::of("example-tickets").once(&[]);
    assert!(listed.stdout == "sell: func(show: string) -> result<u32, string>\n", "{listed:?}");
}

#[test]
fn dev_says_what_a_folder_lacks() {
    let project = Project(tempfile::tempdir().unwrap());
    assert!(project.once(&[]).failed(66).contains("create one with `bellwether new`"));
    project.write("build.sh", "true");
    project.write("another.wasm", "");
    assert!(project.once(&[]).failed(127).contains("written no .wasm file"));
}
