#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::time::Duration;

use bellwether::oci::{Registries, Registry};
use bellwether::runtime::ComponentDigest;
use bellwether::{Error, Runtime};
use bellwether_tests::wait::PATIENCE;
use bellwether_tests::{OciRegistry, component};
use futures_util::future::join_all;
use tokio::sync::Barrier;

use crate::MORE_CALLS;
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

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Debian's docker-registry")]
async fn author_is_pulled_updated_and_given_more_calls_under_load_without_a_failed_call() {
    const CUSTOMERS: usize = 4;
    let registry = OciRegistry::start().unwrap();
    let registries = Registries::default().with(Registry::new(registry.host()).unwrap());
    let [first, second] = ["example-loyalty", "example-clearance"].map(|name| std::fs::read(component(name).unwrap()).unwrap());
    let broken =
        wat::parse_str(STUCK.replace("(core module $m", "(core module $m (func $trap unreachable) (start $trap)")).unwrap();
    for (name, build) in [("ada/rule:1", &first), ("ada/rule:broken", &broken), ("ada/rule:2", &second)] {
        registries.push(name, build.clone(), &registry.reference(name).parse().unwrap()).await.unwrap();
    }
    let runtime = Runtime::builder().registries(registries).build().await.unwrap();
    let engine = Engine::new(&runtime).unwrap();
    add(&engine, "bob", &component("example-clearance").unwrap()).await.unwrap();

    let (is_done, answers) = (AtomicBool::new(false), AtomicU64::new(0));
    let load = join_all((0..CUSTOMERS).map(async |number| {
        let order = Order { customer: number.to_string(), ..order("pears") };
        while !is_done.load(SeqCst) {
            let discounts = engine.discounts(&order).await;
            assert!(discounts.values().all(Result::is_ok), "{discounts:?}");
            answers.fetch_add(u64::from(discounts.contains_key("ada")), SeqCst);
            tokio::task::yield_now().await;
        }
    }));
    let more_answers = async || {
        let wanted = answers.load(SeqCst) + 20;
        while answers.load(SeqCst) < wanted {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    let changes = async {
        // A busy machine could miss the deadline and the wait. All instances at once have to fit the memory.
        let quotas = policy().tenant_quotas.wait(PATIENCE).memory(256 << 20);
        let patient = policy().call_limits(policy().get_call_limits().deadline(None)).tenant_quotas(quotas);
        engine.add("ada", patient, registry.reference("ada/rule:1"), component("example-msgpack").unwrap()).await.unwrap();
        more_answers().await;

        let why = engine.update("ada", registry.reference("ada/rule:broken")).await.unwrap_err().to_string();
        assert!(why.contains("\"ada\"") && why.contains("does not start"), "{why}");
        let rule = engine.rule("ada").unwrap();
        assert_eq!(rule.digest(), ComponentDigest::of(&first));
        more_answers().await;

        assert_eq!(engine.update("ada", registry.reference("ada/rule:2")).await.unwrap(), ComponentDigest::of(&second));
        assert_eq!(engine.discounts(&order("pears")).await["ada"], Ok(200));

        // These calls end only when all of them have begun, which the first quota does not allow.
        let together = Arc::new(Barrier::new(MORE_CALLS - CUSTOMERS));
        engine.allow_calls("ada", MORE_CALLS).unwrap();
        let calls = (CUSTOMERS..MORE_CALLS).map(|_| {
            let together = Arc::clone(&together);
            rule.call(|_, _| Box::pin(async move { Ok(together.wait().await.is_leader()) }))
        });
        assert!(join_all(calls).await.iter().all(Result::is_ok));
        more_answers().await;
        is_done.store(true, SeqCst);
    };
    tokio::time::timeout(PATIENCE, async { tokio::join!(load, changes) }).await.unwrap();
}
