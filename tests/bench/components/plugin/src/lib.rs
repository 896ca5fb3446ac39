//! A plugin that takes a lock and reads an entry. As the template of `bellwether new`, it opens both in each call.

use bellwether_guest::blocking::{Cache, Lock, LockOptions, Result};

use crate::cart::{CARTS, Item};

mod cart;

mod bindings {
    #![allow(missing_docs, unreachable_pub, reason = "generated code")]
    #![allow(clippy::pedantic, clippy::allow_attributes_without_reason, reason = "generated code")]

    wit_bindgen::generate!({ path: "wit" });
}

struct Shop;

impl bindings::Guest for Shop {
    fn total(customer: String) -> Result<u64, String> {
        total(&customer).map_err(|why| why.to_string())
    }
}

fn total(customer: &str) -> Result<u64> {
    let guard = Lock::open(customer, LockOptions::default())?.acquire()?;
    let cart: Vec<Item> = Cache::open(CARTS)?.get(customer)?.unwrap_or_default();
    guard.release()?;
    Ok(cart::total(&cart))
}

bindings::export!(Shop with_types_in bindings);
