//! The entry that the plugin reads. The bench includes this file for its native reference.

use serde::{Deserialize, Serialize};

/// The name of the cache.
pub(crate) const CARTS: &str = "carts";

/// A line of a cart.
#[derive(Serialize, Deserialize)]
pub(crate) struct Item {
    pub(crate) id: u64,
    pub(crate) name: String,
    pub(crate) price: u64,
    pub(crate) tags: Vec<String>,
    pub(crate) stock: bool,
}

/// The price of the items that are in stock.
pub(crate) fn total(cart: &[Item]) -> u64 {
    cart.iter().filter(|item| item.stock).map(|item| item.price).sum()
}
