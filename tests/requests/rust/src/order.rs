//! An order of `situations.py`.

use std::collections::BTreeMap;

#[derive(serde::Deserialize)]
pub struct Order {
    pub url: String,
    pub method: String,
    pub body: Option<usize>,
    pub headers: BTreeMap<String, String>,
    pub timeout: f64,
    pub read: String,
    pub times: usize,
}

pub fn shown(status: u16, body: &[u8]) -> String {
    if body.len() > 100 {
        format!("{status} {} bytes", body.len())
    } else {
        format!("{status} {}", String::from_utf8_lossy(body))
    }
}
