#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::path::{Path, PathBuf};
use std::time::Duration;

use bellwether::{Error, Runtime};
use bellwether_tests::component;

use crate::engine::{Engine, Order, policy};

/// A rule that never answers.
const STUCK: &str = r#"(component
    (type $order' (record (field "customer" string) (field "article" string) (field "total" u32)))
    (import "order" (type $order (eq $order')))
    (core module $m
        (memory (export "memory") 1)
        (func (export "realloc") (param i32 i32 i32 i32) (result i32) i32.const 1024)
        (func (export "discount") (param i32 i32 i32 i32 i32) (result i32) (loop br 0) unreachable))
    (core instance $i (instantiate $m))
    (alias core export $i "memory" (core memory $memory))
    (alias core export $i "realloc" (core func $realloc))
    (func (export "discount") (param "order" $order) (result (result u32 (error string)))
        (canon lift (core func $i "discount") (memory $memory) (realloc $realloc))))"#;

fn stuck() -> PathBuf {
    let file = bellwether_tests::process::directory().unwrap().join("stuck.wasm");
    std::fs::write(&file, wat::parse_str(STUCK).unwrap()).unwrap();
    file
}

async fn start() -> (Runtime, Engine) {
    let runtime = Runtime::builder().build().await.unwrap();
    let engine = Engine::new(&runtime).unwrap();
    (runtime, engine)
}

/// Adds an author without a deadline, which a busy machine could miss.
async fn add(engine: &Engine, author: &str, rule: &Path) -> Result<(), Error> {
    let policy = policy().call_limits(policy().get_call_limits().deadline(None));
    engine.add(author, policy, rule, &component("example-msgpack").unwrap()).await
}

fn order(article: &str) -> Order {
    Order { customer: "ann".to_owned(), article: article.to_owned(), total: 1_000 }
}

#[tokio::test(flavor = "multi_thread")]
async fn rules_of_several_authors_answer_and_one_that_is_stuck_harms_nobody() {
    let (_, engine) = start().await;
    add(&engine, "ada", &component("example-loyalty").unwrap()).await.unwrap();
    add(&engine, "bob", &component("example-clearance").unwrap()).await.unwrap();
    engine.add("stuck", policy(), &stuck(), &component("example-msgpack").unwrap()).await.unwrap();
    for (article, loyalty, clearance) in [("pears", 0, 200), ("figs", 0, 0), ("pears", 100, 200)] {
        let discounts = engine.discounts(&order(article)).await;
        assert_eq!(discounts["ada"], Ok(loyalty));
        assert_eq!(discounts["bob"], Ok(clearance));
        assert!(matches!(&discounts["stuck"], Err(why) if why.contains("did not end within 1s")), "{discounts:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn author_has_its_own_serializer_usage_and_data() {
    let (runtime, engine) = start().await;
    let loyalty = component("example-loyalty").unwrap();
    for author in ["ada", "bob"] {
        add(&engine, author, &loyalty).await.unwrap();
        engine.discounts(&order("figs")).await;
    }
    let orders = async |author: &str| {
        let cache = runtime.find_tenant(author).unwrap().caches().cache("orders").serializer("own").open().unwrap();
        cache.get::<u32>("ann").await.unwrap()
    };
    assert_eq!((orders("ada").await, orders("bob").await), (Some(2), Some(1)));

    let usage = engine.remove("ada").await.unwrap();
    assert!(usage.calls == 2 && usage.written_bytes > 0 && usage.peak_memory > 0, "{usage:?}");
    add(&engine, "ada", &loyalty).await.unwrap();
    assert_eq!((orders("ada").await, orders("bob").await), (None, Some(1)));
}

#[tokio::test(flavor = "multi_thread")]
async fn author_that_leaves_during_an_order_ends_only_its_own_call() {
    let (runtime, engine) = start().await;
    add(&engine, "bob", &component("example-clearance").unwrap()).await.unwrap();
    add(&engine, "stuck", &stuck()).await.unwrap();
    let leave = async {
        while runtime.find_tenant("stuck").unwrap().usage().calls == 0 {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        engine.remove("stuck").await.unwrap();
    };
    let order = order("pears");
    let (discounts, ()) = tokio::join!(engine.discounts(&order), leave);
    assert_eq!(discounts["bob"], Ok(200));
    assert!(matches!(&discounts["stuck"], Err(why) if why.contains("was removed")), "{discounts:?}");
    assert_eq!(engine.discounts(&order).await.len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn author_whose_rule_cannot_be_loaded_can_try_again() {
    let (_, engine) = start().await;
    add(&engine, "bob", Path::new("missing.wasm")).await.unwrap_err();
    add(&engine, "bob", &component("example-clearance").unwrap()).await.unwrap();
    assert_eq!(engine.discounts(&order("pears")).await["bob"], Ok(200));
}
