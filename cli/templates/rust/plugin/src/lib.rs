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
    // If the greeting is missing, one caller computes it and the others wait for it.
    let greeting: String = Cache::open("greetings")?.get_or_insert_with(name, || format!("Hello {name}"))?;

    // A get and a set could lose the visit of another caller. For other changes than a sum, use `update`.
    let count = Cache::open("visits")?.increment(name, 1)?;
    Ok(format!("{greeting}, this is visit {count}"))
}

#[cfg(test)]
mod tests {
    #[test]
    fn visits_are_counted() {
        assert_eq!(super::greeting("Ann").unwrap(), "Hello Ann, this is visit 1");
        assert_eq!(super::greeting("Ann").unwrap(), "Hello Ann, this is visit 2");
    }
}
