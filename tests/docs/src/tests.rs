//! What compiling the blocks does not check.

use std::error::Error;
use std::fs;
use std::path::Path;

use bellwether::config::{Config, VERSION};
use bellwether::runtime::{CodeCache, GuestPolicy, Runtime};
use bellwether_tests::component;
use toml::Table;

use crate::markdown::{blocks, pages, parse, root};

#[tokio::test]
async fn docs_optional_export_comes_and_goes_with_the_build() {
    let build = |more: &str| {
        let text = format!(
            r#"(component
                (core module $m (func (export "same") (param i32) (result i32) local.get 0) (func (export "7") (result i32) i32.const 7))
                (core instance $i (instantiate $m))
                (func (export "discount") (param "total" u32) (result u32) (canon lift (core func $i "same")))
                {more})"#
        );
        wat::parse_str(text).unwrap()
    };
    let (old, new) = (build(""), build(r#"(func (export "most") (result u32) (canon lift (core func $i "7")))"#));
    let runtime = Runtime::builder().code_cache(CodeCache::Off).build().await.unwrap();
    let tenant = runtime.tenant("shop", GuestPolicy::default()).unwrap();
    let plugin = tenant.load_plugin::<crate::blocks::optional_exports::Rules>(old.clone()).await.unwrap();
    for (build, expected) in [(new, Some(7)), (old, None)] {
        plugin.replace_async(build).await.unwrap();
        let most = plugin.call(|rules, store| {
            Box::pin(async move {
                let Some(limited) = &rules.limited else { return Ok(None) };
                limited.call_most(store).await.map(Some)
            })
        });
        assert_eq!(most.await, Ok(expected));
    }
}

#[test]
fn docs_blocks_equal_the_files_that_they_show() {
    for page in pages().unwrap() {
        for block in parse(&page, &fs::read_to_string(root().join(&page)).unwrap()).unwrap() {
            let Some(file) = block.file() else { continue };
            let source = fs::read_to_string(root().join(&file)).unwrap();
            let code = source.lines().skip_while(|line| line.is_empty() || line.starts_with("//!") || line.starts_with("#!["));
            assert!(code.eq(block.code.lines()), "{} differs from {file}", block.location);
        }
    }
}

#[test]
fn docs_components_are_the_code_of_packages_that_build() {
    for block in blocks("rust").unwrap() {
        let Some(package) = block.marker("component") else { continue };
        component(manifest(&root().join(package))["package"]["name"].as_str().unwrap()).unwrap();
    }
}

#[test]
fn docs_toml_blocks_are_valid() {
    let blocks = blocks("toml").unwrap();
    assert!(!blocks.is_empty());
    for block in blocks {
        check_toml(&block.code).unwrap_or_else(|why| panic!("{}: {why}", block.location));
    }
}

#[test]
fn docs_toml_with_a_mistake_is_refused() {
    for code in ["[cache", "[cache]\nexpires = '1h'", "[dependencies]\nbellwether = { features = ['wasm'] }"] {
        assert!(check_toml(code).is_err(), "{code}");
    }
}

#[test]
fn docs_block_cannot_escape_the_tests() {
    for text in ["```rust,ignore\n```", "```rust ignore\n```", "```rs\n```", "```Rust\n```", "```\n```", "```rust\n"] {
        assert!(parse("page.md", text).is_err(), "{text}");
    }
    let found = parse("page.md", "- item\n  ```rust\n  one\n  ```\n~~~toml\ntwo\n~~~\n").unwrap();
    let found: Vec<_> = found.iter().map(|block| (block.location.as_str(), block.code.trim())).collect();
    assert_eq!(found, [("page.md:2", "one"), ("page.md:5", "two")]);
}

/// A block with `[dependencies]` is a part of a `Cargo.toml`. Every other one is a configuration, whose version may be left out.
fn check_toml(code: &str) -> Result<(), Box<dyn Error>> {
    let table: Table = code.parse()?;
    if let Some(dependencies) = table.get("dependencies") {
        let host = manifest(&root().join("host"));
        let features = dependencies.get("bellwether").and_then(|dependency| dependency.get("features")?.as_array());
        for feature in features.into_iter().flatten() {
            let known = feature.as_str().and_then(|name| host["features"].get(name));
            known.ok_or_else(|| format!("bellwether has no feature {feature}"))?;
        }
    } else if table.contains_key("version") {
        Config::parse(code)?;
    } else {
        Config::parse(&format!("version = {VERSION}\n{code}"))?;
    }
    Ok(())
}

fn manifest(package: &Path) -> Table {
    fs::read_to_string(package.join("Cargo.toml")).unwrap().parse().unwrap()
}
