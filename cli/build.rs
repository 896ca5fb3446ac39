//! Lists the files that `bellwether new` writes, so that the program has them without its sources.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::{env, fs, io};

/// For each SDK: its constant, its folder, and what a project needs of that. The tests of a Rust guest run on the library.
const SDKS: [(&str, &str, &[&str]); 3] = [
    (
        "RUST_SDK",
        "..",
        &[
            "guest-sdk/Cargo.toml",
            "guest-sdk/README.md",
            "guest-sdk/src",
            "host/Cargo.toml",
            "host/cbor/Cargo.toml",
            "host/cbor/src",
            "host/src",
            "host/wasi/Cargo.toml",
            "host/wasi/src",
        ],
    ),
    ("PYTHON_SDK", "../guest-sdk/python", &["pyproject.toml", "README.md", "src"]),
    ("TYPESCRIPT_SDK", "../guest-sdk/typescript", &["package.json", "README.md", "src"]),
];

/// What tools leave behind, tests, and the parts of the library that the SDK does not compile.
const LEFT_OUT: [&str; 11] = [
    "__pycache__",
    "node_modules",
    "host/src/cbor/tests",
    "host/src/component_info",
    "host/src/config",
    "host/src/engine",
    "host/src/guest",
    "host/src/http_cache",
    "host/src/runtime",
    "host/src/stage/component",
    "host/src/store/redis",
];

fn main() -> io::Result<()> {
    let folder = |name| env::var_os(name).map(PathBuf::from).ok_or_else(|| io::Error::other(format!("{name} is not set")));
    let (package, out) = (folder("CARGO_MANIFEST_DIR")?, folder("OUT_DIR")?);
    let mut code = constant("TEMPLATES", &files(&package.join("templates"), &[""])?);
    // A published program has no SDKs beside it. Its projects get the published ones.
    let has_sdks = package.join("../guest-sdk/python").exists();
    for (name, folder, parts) in SDKS {
        let mut sdk = Vec::new();
        if has_sdks {
            sdk = files(&package.join(folder), parts)?;
            sdk.extend(files(&package.join(".."), &["LICENSE-APACHE", "LICENSE-MIT"])?);
            if name == "RUST_SDK" {
                sdk.extend(rust_workspace(&package.join("../Cargo.toml"), &out)?);
            }
        }
        code += &constant(name, &sdk);
    }
    fs::write(out.join("embedded.rs"), code)
}

/// A path with `/` within a folder, and the file.
type File = (String, PathBuf);

fn files(folder: &Path, parts: &[&str]) -> io::Result<Vec<File>> {
    let (mut found, mut open) = (Vec::new(), Vec::new());
    for part in parts {
        println!("cargo::rerun-if-changed={}", folder.join(part).display());
        open.push(((*part).to_owned(), folder.join(part)));
    }
    while let Some((name, path)) = open.pop() {
        if !path.is_dir() {
            found.push((name.trim_start_matches('/').to_owned(), path));
            continue;
        }
        for entry in fs::read_dir(&path)? {
            let entry = entry?;
            let own = entry.file_name().to_string_lossy().into_owned();
            let name = format!("{name}/{own}");
            if !own.starts_with('.') && !own.ends_with(".egg-info") && !LEFT_OUT.iter().any(|part| name.ends_with(part)) {
                open.push((name, entry.path()));
            }
        }
    }
    found.sort();
    Ok(found)
}

/// The files that make a workspace of the copied crates: they inherit their versions, and are not for the project's rustfmt.
fn rust_workspace(manifest: &Path, out: &Path) -> io::Result<Vec<File>> {
    println!("cargo::rerun-if-changed={}", manifest.display());
    let manifest = fs::read_to_string(manifest)?;
    let inherited = manifest.find("[workspace.package]").zip(manifest.find("[workspace.lints"));
    let inherited = inherited.and_then(|(from, to)| manifest.get(from..to));
    let inherited = inherited.ok_or_else(|| io::Error::other("the workspace has no package before its lints"))?;
    let manifest = format!("[workspace]\nresolver = \"3\"\nmembers = [\"guest-sdk\"]\n\n{inherited}[workspace.lints]\n");
    [("Cargo.toml", manifest.as_str()), ("rustfmt.toml", "disable_all_formatting = true\n")]
        .into_iter()
        .map(|(name, text)| {
            let file = out.join(format!("{name}.in"));
            fs::write(&file, text).map(|()| (name.to_owned(), file))
        })
        .collect()
}

fn constant(name: &str, files: &[File]) -> String {
    let items = files.iter().fold(String::new(), |mut items, (name, file)| {
        let _ = writeln!(items, "    ({name:?}, include_str!({:?})),", file.to_string_lossy());
        items
    });
    format!("const {name}: &[File] = &[\n{items}];\n")
}
