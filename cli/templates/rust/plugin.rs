//! A plugin: it exports the functions of the world in `wit`.

use bellwether_guest::blocking::{Cache, Result};

mod bindings {
    wit_bindgen::generate!({ path: "wit" });
}

struct Plugin;

impl bindings::Guest for Plugin {
    fn greet(name: String) -> Result<String, String> {
        greeting(&name).map_err(|why| why.to_string())
    }
}

bindings::export!(Plugin with_types_in bindings);

fn greeting(name: &str) -> Result<String> {
    let greetings = Cache::open("greetings")?;
    // If the greeting is missing, one caller computes it and the others wait for it.
    greetings.get_or_insert_with(name, || format!("Hello {name}"))
}

#[cfg(test)]
mod tests {
    #[test]
    fn greeting_is_the_same_from_the_cache() {
        assert_eq!(super::greeting("Ann"), super::greeting("Ann"));
    }
}
