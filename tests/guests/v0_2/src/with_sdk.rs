//! A program whose own world names `bellwether:sync@0.2.0`, and that also uses the SDK with its later version.

use bellwether_guest::blocking::Cache;

#[allow(missing_docs, unreachable_pub, clippy::all, clippy::pedantic, reason = "generated code")]
mod bindings {
    wit_bindgen::generate!({
        inline: "package test:mixed; world mixed { include bellwether:sync/imports@0.2.0; }",
        path: "../../../wit/previous/0.2.0/sync",
        world: "test:mixed/mixed",
        generate_all,
    });
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let (own, of_sdk) = (bindings::bellwether::sync::cache::Cache::open("mixed", None)?, Cache::open("mixed")?);
    own.set("one", &[1], None, None)?;
    of_sdk.set("two", &2)?;
    assert_eq!((of_sdk.get("one")?, own.get("two", None)?), (Some(1), Some(vec![2])));
    println!("works");
    Ok(())
}
