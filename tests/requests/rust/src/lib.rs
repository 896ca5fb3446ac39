//! A plugin that carries out the orders of `situations.py`.

use std::collections::BTreeSet;
use std::time::Duration;

use bellwether_guest::system::{RequestError, http::Request, send_within};

mod order;

use order::{Order, shown};

wit_bindgen::generate!({ inline: "package my:probe; world probe { export greet: func(name: string) -> result<string, string>; }" });

fn outcome(order: &Order) -> String {
    let request = Request::builder().method(order.method.as_str()).uri(&order.url);
    let request = order.headers.iter().fold(request, |request, (name, value)| request.header(name, value));
    let request = request.body(vec![b'x'; order.body.unwrap_or(0)]).unwrap();
    match send_within(request, Duration::from_secs_f64(order.timeout)) {
        Ok(reply) => shown(reply.status().as_u16(), if order.read == "all" { reply.body() } else { &[] }),
        Err(why @ RequestError::TimedOut { .. }) => format!("timeout: {why}"),
        Err(why) => format!("failed: {why}"),
    }
}

struct Plugin;
export!(Plugin);

impl Guest for Plugin {
    fn greet(orders: String) -> Result<String, String> {
        let orders: Vec<Order> = serde_json::from_str(&orders).unwrap();
        let outcomes = |order: &Order| (0..order.times).map(|_| outcome(order)).collect::<BTreeSet<_>>();
        Ok(serde_json::to_string(&orders.iter().map(outcomes).collect::<Vec<_>>()).unwrap())
    }
}
