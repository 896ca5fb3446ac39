//! A plugin: it exports the functions of the world in `wit`.
//!
//! Requests and settings are in `bellwether_guest::system`. `eprintln!` logs.

use bellwether_guest::blocking::{Cache, Lock, LockOptions, Result};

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
bellwether_guest::check_exports!(Plugin, bindings);

fn greeting(name: &str) -> Result<String> {
    // If the greeting is missing, one caller computes it and the others wait for it.
    let greeting: String = Cache::open("greetings")?.get_or_insert_with(name, || format!("Hello {name}"))?;

    // One caller at a time, on all machines. Work that must not overlap belongs here; a counter alone needs no lock.
    let guard = Lock::open("reception", LockOptions::default())?.acquire()?;
    // A get and a set could lose a visit, even under a lock. For other changes than a sum, use `update_under`.
    let count = Cache::open("visits")?.increment(name, 1)?;
    guard.release()?;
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
