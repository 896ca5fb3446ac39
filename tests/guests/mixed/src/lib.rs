//! A guest whose own world includes `bellwether:core/imports@0.2.1`, and that also uses the SDK. Both reach the same locks and caches.

use bellwether_guest::{Cache, Lock, LockOptions};
use bindings::bellwether::core::{cache, lock};

#[allow(missing_docs, unreachable_pub, clippy::all, clippy::pedantic, reason = "generated code")]
mod bindings {
    wit_bindgen::generate!({
        inline: "package test:mixed; world mixed { include bellwether:core/imports@0.2.1; }",
        path: "../../../wit/previous/0.2.1",
        world: "test:mixed/mixed",
        generate_all,
    });
}

bellwether_guest::main!(app);

async fn app() -> Result<(), Box<dyn std::error::Error>> {
    let (own, of_sdk) = (cache::Cache::open_version("mixed", "2", None)?, Cache::open("mixed")?.with_version(2)?);
    own.set("one".to_owned(), vec![1], None, None).await?;
    of_sdk.set("two", &2).await?;
    assert_eq!((of_sdk.get("one").await?, own.get("two".to_owned(), None).await?), (Some(1), Some(vec![2])));

    let options = lock::Options { kind: lock::Kind::Simple, lease: Some(30_000), renew: true, fair: false, retry: 200 };
    let _guard = Lock::open("mixed", LockOptions::default())?.acquire().await?;
    assert!(lock::Lock::open("mixed", options)?.acquire(lock::Wait::None).await?.is_none());
    Ok(())
}
