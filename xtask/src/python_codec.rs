//! The compiled codec of the SDK for Python. Its file is committed, so that neither authors nor `cargo install` need a further target.

use std::path::PathBuf;

use anyhow::{Result, ensure};
use xshell::cmd;

use crate::steps::Steps;
use crate::toolchain::{self, WASM};

const COMMITTED: &str = "guest-sdk/python/src/bellwether_guest/_codec.wasm32";

/// Without cargo, no setting or path of this machine reaches the file.
const RUSTC: [&str; 6] = [
    "guest-sdk/python/codec/src/lib.rs",
    "--crate-name=codec",
    "--edition=2024",
    "-Copt-level=3",
    "-Cpanic=abort",
    "-Ccodegen-units=1",
];

/// Builds the committed file.
pub(crate) fn run(steps: &Steps) -> Result<()> {
    Ok(steps.shell().copy_file(build(steps)?, COMMITTED)?)
}

/// Fails unless the committed file is what its source gives.
pub(crate) fn check(steps: &Steps) -> Result<()> {
    let (shell, built) = (steps.shell(), build(steps)?);
    let is_same = shell.read_binary_file(built)? == shell.read_binary_file(COMMITTED)?;
    ensure!(is_same, "{COMMITTED} differs from its source or its compiler: run `cargo xtask python-codec`, and commit the file");
    Ok(())
}

/// Builds the module for the Python of this machine, and returns its folder.
pub(crate) fn for_this_machine(steps: &Steps) -> Result<PathBuf> {
    let folder = steps.shell().create_dir(steps.target().join("python-codec/machine"))?;
    let late_symbols = cfg!(target_os = "macos").then_some("-Clink-arg=-Wl,-undefined,dynamic_lookup");
    let file = folder.join("_bellwether_codec.abi3.so");
    cmd!(steps.shell(), "rustc {RUSTC...} --crate-type=cdylib -Cdebug-assertions {late_symbols...} -o {file}").run()?;
    Ok(folder)
}

/// A shared library that componentize-py can link. rustc cannot link one for this target by itself.
fn build(steps: &Steps) -> Result<PathBuf> {
    toolchain::ensure_wasm(steps)?;
    let (shell, folder) = (steps.shell(), steps.shell().create_dir(steps.target().join("python-codec"))?);
    let (archive, file) = (folder.join("codec.a"), folder.join("codec.wasm"));
    cmd!(shell, "rustc {RUSTC...} --crate-type=staticlib --target={WASM} -Clto -Crelocation-model=pic -o {archive}").run()?;
    let linker = PathBuf::from(cmd!(shell, "rustc --print target-libdir").read()?).with_file_name("bin/rust-lld");
    let options = ["--shared", "--experimental-pic", "--unresolved-symbols=import-dynamic", "--no-export-dynamic", "--strip-all"];
    cmd!(shell, "{linker} -flavor wasm {options...} --export=PyInit__bellwether_codec {archive} -o {file}").run()?;
    Ok(file)
}
