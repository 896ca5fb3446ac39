//! Lists the files that `bellwether new` writes, so that the program has them without its sources. It also names the build.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs, io};

use syn::punctuated::Punctuated;
use syn::{Item, ItemMod, Meta, Token};

/// For each SDK: its constant, its folder, and what a project needs of that.
const SDKS: [(&str, &str, &[&str]); 3] = [
    ("RUST_SDK", "..", &["Cargo.toml", "guest-sdk/README.md"]),
    ("PYTHON_SDK", "../guest-sdk/python", &["pyproject.toml", "README.md", "src"]),
    ("TYPESCRIPT_SDK", "../guest-sdk/typescript", &["package.json", "README.md", "src"]),
];

/// The crates of the SDK for Rust. The tests of a guest run on the library.
const CRATES: [&str; 3] = ["guest-sdk", "host", "host/cbor"];

/// The modules of the library that no guest reaches: those for operators, those that open a store, and the handles of native locks.
const UNREACHED: [&str; 6] = ["inventory", "conversion", "refused_path", "address", "open", "handle"];

/// What tools leave behind.
const LEFT_OUT: [&str; 2] = ["__pycache__", "node_modules"];

fn main() -> io::Result<()> {
    let folder = |name| env::var_os(name).map(PathBuf::from).ok_or_else(|| io::Error::other(format!("{name} is not set")));
    let (package, out) = (folder("CARGO_MANIFEST_DIR")?, folder("OUT_DIR")?);
    let checkout = package.parent().and_then(Path::file_name).unwrap_or_default();
    println!("cargo::rustc-env=CHECKOUT_NAME={}", checkout.display());
    let commit = commit(&package).map_or_default(|commit| format!(" ({commit:.8})"));
    println!("cargo::rustc-env=VERSION_AND_COMMIT={}{commit}", env!("CARGO_PKG_VERSION"));
    let mut code = constant("TEMPLATES", "str", &files(&package.join("templates"), &[""])?);
    // A published program has no SDKs beside it. Its projects get the published ones.
    let has_sdks = package.join("../guest-sdk/python").exists();
    for (name, folder, parts) in SDKS {
        let mut sdk = Vec::new();
        if has_sdks {
            sdk = files(&package.join(folder), parts)?;
            sdk.extend(files(&package.join(".."), &["LICENSE-APACHE", "LICENSE-MIT"])?);
            if name == "RUST_SDK" {
                for name in CRATES {
                    sdk.extend(crate_files(&package.join(folder), name, &out)?);
                }
            }
        }
        code += &constant(name, if name == "RUST_SDK" { "str" } else { "bytes" }, &sdk);
    }
    fs::write(out.join("embedded.rs"), code)
}

/// The commit of a packed crate or of a checkout.
fn commit(package: &Path) -> Option<String> {
    if let Ok(packed) = fs::read_to_string(package.join(".cargo_vcs_info.json")) {
        return Some(packed.split_once("\"sha1\"")?.1.split('"').nth(1)?.to_owned());
    }
    // A copy of the sources can be inside the repository of another project.
    let root = package.parent().filter(|root| root.join(".git").exists())?;
    let git = |args: &[&str]| {
        let ended = Command::new("git").arg("rev-parse").args(args).current_dir(root).output().ok()?;
        ended.status.success().then(|| String::from_utf8_lossy(&ended.stdout).trim().to_owned())
    };
    let files = git(&["--git-path", "HEAD", "--git-path", "logs/HEAD"])?;
    for file in files.lines().map(|file| root.join(file)).filter(|file| file.exists()) {
        println!("cargo::rerun-if-changed={}", file.display());
    }
    git(&["HEAD"])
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

/// The manifest of a crate, and the sources that it compiles without features and tests.
fn crate_files(root: &Path, name: &str, out: &Path) -> io::Result<Vec<File>> {
    let mut found = files(root, &[&format!("{name}/Cargo.toml")])?;
    // Each file comes with the folder of its modules.
    let mut open = vec![(format!("{name}/src/lib.rs"), format!("{name}/src"))];
    while let Some((file, folder)) = open.pop() {
        println!("cargo::rerun-if-changed={}", root.join(&file).display());
        let mut text = fs::read_to_string(root.join(&file)).map_err(|why| io::Error::other(format!("{file}: {why}")))?;
        if name == "host" {
            text = without_unreached(&text);
        }
        let items = syn::parse_file(&text).map_err(|why| io::Error::other(format!("{file}: {why}")))?.items;
        for module in modules(&items, &folder) {
            let end = if root.join(&module).with_extension("rs").exists() { ".rs" } else { "/mod.rs" };
            open.push((format!("{module}{end}"), module));
        }
        // Tests are at the end of their file, after an empty line.
        if let Some(Item::Mod(last)) = items.last()
            && !is_compiled(last)
            && let Some(end) = text.rfind(&format!("\nmod {} {{", last.ident)).and_then(|at| text[..at].rfind("\n\n"))
        {
            text.truncate(end + 1);
        }
        // A project reaches the library only through the SDK, so it needs neither the library's manual nor the examples in it.
        if name != "guest-sdk" {
            let is_doc = |line: &str| ["///", "//!"].iter().any(|start| line.trim_start().starts_with(start));
            text = text.split_inclusive('\n').filter(|line| !is_doc(line)).collect();
        }
        // The generated bindings are no modules.
        let beside = file.rsplit_once('/').map_or("", |(beside, _)| beside);
        for included in text.lines().filter_map(|line| line.trim().strip_prefix("include!(\"")?.strip_suffix("\");")) {
            found.extend(files(root, &[&format!("{beside}/{included}")])?);
        }
        let copy = out.join(file.replace('/', "-"));
        fs::write(&copy, text)?;
        found.push((file, copy));
    }
    Ok(found)
}

/// The source without the statements that declare or export the modules of [`UNREACHED`].
fn without_unreached(text: &str) -> String {
    let is_unreached = |line: &str| {
        let declared = line.trim_start_matches("pub(super) ").trim_start_matches("pub ").strip_prefix("mod ");
        let path = declared.or_else(|| Some(line.strip_prefix("pub use ")?.trim_start_matches("crate::")));
        path.and_then(|path| path.split([';', ':']).next()).is_some_and(|module| UNREACHED.contains(&module))
    };
    let (mut lines, mut kept) = (text.split_inclusive('\n'), Vec::<&str>::new());
    while let Some(line) = lines.next() {
        if !is_unreached(line) {
            kept.push(line);
            continue;
        }
        while kept.pop_if(|above| above.starts_with("#[") || above.starts_with("///")).is_some() {}
        let _end = std::iter::once(line).chain(&mut lines).find(|line| line.trim_end().ends_with(';'));
    }
    kept.concat()
}

/// The paths of the compiled modules that have files of their own, without `.rs`.
fn modules(items: &[Item], folder: &str) -> Vec<String> {
    let paths = items.iter().flat_map(|item| match item {
        Item::Mod(module) if is_compiled(module) => {
            let path = format!("{folder}/{}", module.ident);
            if let Some((_, items)) = &module.content { modules(items, &path) } else { vec![path] }
        }
        _ => Vec::new(),
    });
    paths.collect()
}

fn is_compiled(module: &ItemMod) -> bool {
    !module.attrs.iter().any(|attribute| attribute.path().is_ident("cfg") && needs_feature_or_test(&attribute.meta))
}

fn needs_feature_or_test(condition: &Meta) -> bool {
    let Meta::List(list) = condition else { return ["feature", "test"].iter().any(|name| condition.path().is_ident(name)) };
    list.parse_args_with(Punctuated::<Meta, Token![,]>::parse_terminated).is_ok_and(|parts| {
        if list.path.is_ident("any") {
            parts.iter().all(needs_feature_or_test)
        } else {
            !list.path.is_ident("not") && parts.iter().any(needs_feature_or_test)
        }
    })
}

/// `form` is `str` or `bytes`.
fn constant(name: &str, form: &str, files: &[File]) -> String {
    let items = files.iter().fold(String::new(), |mut items, (name, file)| {
        let _ = writeln!(items, "    ({name:?}, include_{form}!({:?})),", file.to_string_lossy());
        items
    });
    let content = if form == "str" { "str" } else { "[u8]" };
    format!("const {name}: &[(&str, &{content})] = &[\n{items}];\n")
}
