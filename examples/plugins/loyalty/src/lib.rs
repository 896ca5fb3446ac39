//! A rule: every third order of a customer is cheaper.

use bellwether_guest::blocking::{Cache, Lock, LockOptions, Result};

mod bindings {
    #![allow(missing_docs, unreachable_pub, reason = "generated code")]
    #![allow(clippy::pedantic, clippy::allow_attributes_without_reason, reason = "generated code")]

    wit_bindgen::generate!({ path: "../../embed/rules/wit" });
}
use bindings::Order;

struct Loyalty;

impl bindings::Guest for Loyalty {
    fn discount(order: Order) -> Result<u32, String> {
        let orders = count(&order.customer).map_err(|why| why.to_string())?;
        Ok(if orders % 3 == 0 { order.total / 10 } else { 0 })
    }
}

/// Counts an order. The orders of one customer take turns.
fn count(customer: &str) -> Result<u32> {
    let orders = Cache::open("orders")?;
    let guard = Lock::open(customer, LockOptions::default())?.acquire()?;
    let count = orders.update_under(&guard, customer, |count: Option<u32>| count.unwrap_or(0) + 1)?;
    guard.release()?;
    Ok(count)
}

bindings::export!(Loyalty with_types_in bindings);
