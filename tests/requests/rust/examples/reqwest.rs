//! Carries out the orders of `situations.py` with reqwest, as the reference.

use std::collections::BTreeSet;
use std::time::Duration;

#[path = "../src/order.rs"]
mod order;

use order::{Order, shown};

async fn reply(client: &reqwest::Client, order: &Order) -> reqwest::Result<String> {
    let request = client.request(order.method.parse().unwrap(), &order.url).timeout(Duration::from_secs_f64(order.timeout));
    let mut request = order.headers.iter().fold(request, |request, (name, value)| request.header(name, value));
    // reqwest leaves the length of an empty body to its caller.
    if let Some(size) = order.body.or((order.method == "POST").then_some(0)) {
        request = request.header("content-length", size).body(vec![b'x'; size]);
    }
    let mut reply = request.send().await?;
    let status = reply.status().as_u16();
    let body = match order.read.as_str() {
        "all" => Some(reply.bytes().await?),
        "first" => reply.chunk().await?,
        _ => None,
    };
    Ok(shown(status, &body.unwrap_or_default()))
}

#[tokio::main]
async fn main() {
    #[allow(deprecated, reason = "the other provider takes minutes to compile")]
    rustls::crypto::ring::default_provider().install_default().unwrap();
    let client = reqwest::Client::builder().user_agent("reference").build().unwrap();
    let mut all = Vec::new();
    for order in serde_json::from_str::<Vec<Order>>(&std::env::args().nth(1).unwrap()).unwrap() {
        let mut outcomes = BTreeSet::new();
        for _ in 0..order.times {
            let failure = |why: reqwest::Error| format!("{}: {why:?}", if why.is_timeout() { "timeout" } else { "failed" });
            outcomes.insert(reply(&client, &order).await.unwrap_or_else(failure));
        }
        all.push(outcomes);
    }
    println!("{}", serde_json::to_string(&all).unwrap());
}
