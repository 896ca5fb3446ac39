//! A plugin that sends what its arguments say, for `test_rust_plugin.py`.

use std::time::Duration;

use bellwether_guest::system::{http::Request, send_within, setting};

mod platform;

struct Plugin;

impl platform::bindings::Guest for Plugin {
    fn request(method: String, url: String, size: u32, seconds: u64) -> String {
        let request = Request::builder().method(method.as_str()).uri(url).body(vec![b'x'; size as usize]).unwrap();
        match send_within(request, Duration::from_secs(seconds)) {
            Ok(response) => {
                format!("{} {} {:?}", response.status().as_u16(), response.body().len(), response.headers()["target"])
            }
            Err(why) => why.to_string(),
        }
    }

    fn setting(name: String) -> String {
        setting(&name).unwrap_or_else(|why| why.to_string())
    }
}
