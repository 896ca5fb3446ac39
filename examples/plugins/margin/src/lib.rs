//! A customer's plugin for `examples/platform`. It adds a margin to the platform's price.
#![allow(missing_docs, unreachable_pub, reason = "generated code")]
#![allow(clippy::pedantic, clippy::allow_attributes_without_reason, reason = "generated code")]

use bellwether_guest::blocking::{Cache, Result};

wit_bindgen::generate!({ path: "../../platform/shop.wit" });

fn cached_price(article: &str) -> Result<Option<u32>> {
    // The backend invalidates this tag when it changes the price.
    Cache::open("prices")?.with_tags([article]).get_or_insert_with(article, || list_price(article))
}

struct Margin;
export!(Margin);

impl Guest for Margin {
    fn quote(article: String) -> Result<u32, String> {
        let price = cached_price(&article).map_err(|why| why.to_string())?;
        Ok(price.ok_or("there is no such article")?.saturating_add(50))
    }
}
