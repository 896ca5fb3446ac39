//! What a fragment on a page can use without defining it: common imports, and stand-ins for the reader's own code.
#![allow(clippy::unused_async, clippy::unnecessary_wraps, reason = "only the signatures matter")]

use std::io;
pub(crate) use std::sync::Arc;
pub(crate) use std::time::Duration;

pub(crate) use axum::Router;
pub(crate) use axum::routing::get;
pub(crate) use bellwether::cache::Herd;
pub(crate) use bellwether::guest::Grant;
pub(crate) use bellwether::{Caches, GuestPolicy, Locks, Runtime};

pub(crate) use crate::blocks::readme_service::Shop;

pub(crate) type Price = u32;
pub(crate) type CloudError = io::Error;

#[derive(Debug)]
pub(crate) struct Recorded;

impl bellwether::lock::LockClass for Recorded {}

pub(crate) async fn fetch_price(_article: &str) -> io::Result<Price> {
    Ok(120)
}

pub(crate) async fn fetch_prices(articles: Vec<&str>) -> io::Result<Vec<Price>> {
    Ok(vec![120; articles.len()])
}

pub(crate) async fn fetch_token() -> Result<String, CloudError> {
    Ok(String::new())
}

pub(crate) async fn write_report() {}

pub(crate) async fn health() {}

pub(crate) async fn book() {}
