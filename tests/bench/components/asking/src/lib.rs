//! A plugin that asks its backend by an import, or by the same request through `wasi:http`.
#![cfg(target_family = "wasm")]
#![allow(missing_docs, clippy::unwrap_used, reason = "a guest of the bench fails by trapping")]

use bellwether_guest::system::http::Request;
use bellwether_guest::system::send;

wit_bindgen::generate!({ path: "asking.wit" });

struct Asking;
export!(Asking);

impl Guest for Asking {
    fn ask(times: u32, length: u32, url: Option<String>) -> u32 {
        let article = "a".repeat(length as usize);
        (0..times).map(|_| url.as_ref().map_or_else(|| stock(&article), |url| request(url, &article))).sum()
    }
}

fn request(url: &str, article: &str) -> u32 {
    let request = Request::post(url).header("content-type", "application/json").body(format!(r#"{{"article":"{article}"}}"#));
    str::from_utf8(send(request.unwrap()).unwrap().body()).unwrap().parse().unwrap()
}
