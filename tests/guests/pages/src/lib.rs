//! A plugin like that of the README, whose cached value comes from a query of the platform.
#![allow(missing_docs, unreachable_pub, reason = "generated code")]
#![allow(clippy::pedantic, clippy::allow_attributes_without_reason, reason = "generated code")]

use bellwether_guest::blocking::Cache;

wit_bindgen::generate!({
    inline: "package test:pages; world pages {
        import query: func(page: string) -> u64;
        export look-up: func(page: string) -> result<u64, string>;
    }",
});

struct Pages;
export!(Pages);

impl Guest for Pages {
    fn look_up(page: String) -> Result<u64, String> {
        let pages = Cache::open("pages").map(|pages| pages.with_tags(["products"]));
        pages.and_then(|pages| pages.get_or_insert_with(&page, || query(&page))).map_err(|why| why.to_string())
    }
}
