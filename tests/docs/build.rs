//! Writes the Rust blocks of the pages as modules. The file of each is named after its page and line, which errors then show.

use std::collections::BTreeMap;
use std::error::Error;
use std::fmt::Write as _;
use std::path::PathBuf;
use std::{env, fs};

#[path = "src/markdown.rs"]
mod markdown;

const RESULT: &str = "std::result::Result<(), Box<dyn std::error::Error>>";

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed=../../README.md");
    println!("cargo::rerun-if-changed=../../docs");
    let out = PathBuf::from(env::var("OUT_DIR")?);

    let mut modules = BTreeMap::<String, String>::new();
    // A block that shows a file is compiled in that file's package. A test compares the two.
    for block in markdown::blocks("rust")?.iter().filter(|block| block.file().is_none()) {
        let name = block.location.to_lowercase().replace(|letter: char| !letter.is_ascii_alphanumeric(), "_");
        let (module, source) = match block.marker("module") {
            Some(module) => (module, block.code.clone()),
            None => (name.as_str(), fragment(&block.code)),
        };
        fs::write(out.join(format!("{name}.rs")), source)?;
        writeln!(modules.entry(module.to_owned()).or_default(), "include!(\"{name}.rs\");")?;
    }

    let mut all = String::new();
    for (module, includes) in modules {
        if module == "readme_service" {
            fs::write(out.join("readme_service.rs"), &includes)?;
        }
        writeln!(all, "pub(crate) mod {module} {{\n{includes}}}")?;
    }
    Ok(fs::write(out.join("blocks.rs"), all)?)
}

/// Statements, as the body of a function that nobody calls.
fn fragment(code: &str) -> String {
    let signature = format!("async fn example(runtime: Runtime, locks: Locks, caches: Caches) -> {RESULT}");
    format!("use crate::context::*; {signature} {{\n{code}Ok(()) }}\n")
}
