//! The round trips of calls, natively and from a guest.

use std::time::Duration;

use bellwether::{Cache, GuestRun, Runtime, call};
use bellwether_tests::Server;
use bellwether_tests::proxy::Proxy;

use crate::compiled::{code_cache, compiled};
use crate::fixtures::{granted, unlisted};

#[allow(missing_docs, unreachable_pub, clippy::pedantic, reason = "generated code")]
mod wit {
    bellwether::wasmtime::component::bindgen!({
        inline: "package my:shop; world shop { export sell: func(show: string) -> result<u32, string>; }",
        exports: { default: async },
    });
}
bellwether::plugin_world!(wit::Shop, wit::ShopPre);

struct Counted {
    runtime: Runtime,
    proxy: Proxy,
    _server: Server,
}

impl Counted {
    async fn start() -> Self {
        let server = Server::start().unwrap();
        let proxy = Proxy::start(server.port()).unwrap();
        let builder = Runtime::builder().code_cache(code_cache()).store(format!("redis://127.0.0.1:{}", proxy.port()));
        proxy.delay(Duration::from_millis(10));
        Self { runtime: builder.build().await.unwrap(), proxy, _server: server }
    }

    fn cache(&self, name: &str) -> Cache {
        self.runtime.caches().cache(name).open().unwrap()
    }

    /// The fewest of several calls, because new scripts, checks of the server and a busy machine can only add to the count.
    async fn round_trips(&self, prepare: impl AsyncFn(), call: impl AsyncFn()) -> usize {
        let mut fewest = usize::MAX;
        for _ in 0..6 {
            prepare().await;
            let before = self.proxy.round_trips();
            call().await;
            self.runtime.wait_idle().await;
            fewest = fewest.min(self.proxy.round_trips() - before);
        }
        fewest
    }

    /// Those of a miss, of a hit, and of a miss after an invalidation.
    async fn of_tagged_page(&self, lookup: impl AsyncFn()) -> [usize; 3] {
        let pages = self.cache("pages");
        let miss = self.round_trips(async || _ = pages.delete("home").await.unwrap(), &lookup).await;
        let hit = self.round_trips(async || {}, &lookup).await;
        let invalidated = self.round_trips(async || assert!(pages.invalidate_tag("news").await.unwrap()), &lookup).await;
        assert_eq!(pages.get("home").await, Ok(Some(1)));
        [miss, hit, invalidated]
    }
}

#[tokio::test]
async fn round_trips_of_the_readme_s_plugin_are_five() {
    let counted = Counted::start().await;
    let plugin = unlisted(&counted.runtime, granted()).load_plugin::<wit::Shop>(compiled("example-tickets")).await.unwrap();
    let guest = async || _ = call!(plugin, call_sell("Hamlet")).await.unwrap().unwrap();
    let native = async || {
        counted.cache("prices").get_or_insert_with("Hamlet", || async { 40 }).await.unwrap();
        let guard = counted.runtime.locks().lock("Hamlet").acquire().await.unwrap();
        counted.cache("sales").update_under(&guard, "Hamlet", |sold: Option<u32>| sold.unwrap_or(0) + 1).await.unwrap();
        guard.release().await.unwrap();
    };
    assert_eq!([counted.round_trips(async || {}, guest).await, counted.round_trips(async || {}, native).await], [5, 5]);
    assert_eq!(counted.cache("sales").get("Hamlet").await, Ok(Some(12)));
}

#[tokio::test]
async fn round_trips_of_a_native_call_carry_its_tags() {
    let counted = Counted::start().await;
    let pages = counted.cache("pages").with_tags(["news", "user:1"]).unwrap();
    let lookup = async || assert_eq!(pages.get_or_insert_with("home", || async { 1 }).await, Ok(1));
    assert_eq!(counted.of_tagged_page(lookup).await, [3, 1, 3]);
    let get_many = async || assert_eq!(pages.get_many(["home", "other"]).await, Ok(vec![Some(1), None]));
    assert_eq!(counted.round_trips(async || {}, get_many).await, 1);
}

#[tokio::test]
async fn round_trips_of_a_guest_s_call_carry_its_tags() {
    let counted = Counted::start().await;
    let guest = unlisted(&counted.runtime, granted()).load(compiled("test-blocking")).await.unwrap();
    let lookup = async || assert!(guest.run(GuestRun::default().args(["tagged-page"])).await.unwrap().success());
    assert_eq!(counted.of_tagged_page(lookup).await, [3, 1, 3]);
}
