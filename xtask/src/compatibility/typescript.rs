//! Runs released applications in TypeScript with the present SDK.

use std::os::unix::fs::symlink;
use std::path::Path;

use anyhow::Result;
use serde_json::{Value, json};
use xshell::cmd;

use super::applications::{RELEASES, folder};
use super::breaks::Breaks;
use crate::linked_workspace::extract;
use crate::steps::Steps;
use crate::templates::KINDS;

const SDK: &str = "guest-sdk/typescript";
/// Where the released cases find the present SDK. It is as deep as [`SDK`], because they also import files of the repository.
const CASES: &str = "present/sdk";
const TEMPLATES: &str = "cli/templates/typescript";

pub(super) fn run(steps: &Steps) -> Result<()> {
    let (shell, mut breaks) = (steps.shell(), Breaks::default());
    for release in RELEASES {
        let root = folder(steps, "typescript").join(release);
        prepare(steps, release, &root)?;
        let _there = shell.push_dir(&root);
        // The other tests of a released SDK use its private modules, or need a host.
        let mut tests = vec![root.join(CASES).join("test/memory.test.ts")];
        for kind in KINDS {
            let sources = shell.read_dir(format!("{TEMPLATES}/{kind}/src"))?;
            tests.extend(sources.into_iter().filter(|file| file.to_string_lossy().ends_with(".test.ts")));
        }
        let bundle = || cmd!(shell, "{root}/node_modules/.bin/rolldown --platform node --logLevel warn").quiet().ignore_stdout();
        bundle().args(tests).args(["--dir", "build"]).run()?;
        let built = shell.read_dir("build")?.into_iter();
        let built = built.filter(|file| file.file_name().is_some_and(|name| name.to_string_lossy().contains(".test")));
        breaks.run_tests(release, cmd!(shell, "node --test --test-reporter tap {built...}"), failed_test)?;
        bundle().args([&format!("{SDK}/values.ts"), "--file", "released.js"]).run()?;
        bundle().args(["values.ts", "--file", "present.js"]).run()?;
        breaks.compare_values(release, cmd!(shell, "node released.js"), cmd!(shell, "node present.js"))?;
    }
    breaks.verdict(steps, "typescript")
}

/// Writes a release's sources into a project that has the present SDK.
fn prepare(steps: &Steps, release: &str, root: &Path) -> Result<()> {
    let shell = steps.shell();
    // npm would keep an earlier copy of the SDK, which has the same version.
    shell.remove_path(root)?;
    extract(steps, release, &[TEMPLATES, SDK, "tests/languages"], root)?;
    // The cases import the SDK as `../src`.
    extract(steps, &format!("{release}:{SDK}"), &["test"], &root.join(CASES))?;
    symlink(root.join("node_modules/bellwether-guest/src"), root.join(CASES).join("src"))?;
    // Within the folder of the released SDK, the name of the package means that SDK.
    for place in [root, &root.join(SDK)] {
        shell.copy_file("tests/released/values.ts", place)?;
    }
    // The handler has the dependencies of all kinds. Of its tools, the tests need only the bundler.
    let handler: Value = shell.read_file(root.join(TEMPLATES).join("http/package.json"))?.parse()?;
    let mut dependencies = handler["dependencies"].clone();
    dependencies["rolldown"] = handler["devDependencies"]["rolldown"].clone();
    dependencies["bellwether-guest"] = format!("file:{}", shell.current_dir().join(SDK).display()).into();
    let _there = shell.push_dir(root);
    shell.write_file("package.json", json!({ "type": "module", "dependencies": dependencies }).to_string())?;
    Ok(cmd!(shell, "npm install --install-links --prefer-offline --no-audit --no-fund").run()?)
}

fn failed_test(line: &str) -> Option<&str> {
    Some(line.trim_start().strip_prefix("not ok ")?.split_once(" - ")?.1)
}
