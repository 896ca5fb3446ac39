//! Stored data of the releases that only a component reads: buckets of `wasi:keyvalue`, and entries of a stage with settings.

use bellwether::runtime::{Capture, Output, StageOptions, StageSettings};
use bellwether::{GuestRun, Runtime, RuntimeBuilder};
use bellwether_tests::Server;
use bellwether_tests::stored::{self, Keys};

use crate::compiled::{code_cache, compiled};
use crate::fixtures::{granted, unlisted};

fn builder(server: &Server) -> RuntimeBuilder {
    Runtime::builder().code_cache(code_cache()).store(server.url())
}

/// The keys of a sample in each release that has it.
fn frozen(sample: &str) -> Vec<Keys> {
    let fixtures = stored::fixtures("components").unwrap();
    let frozen: Vec<_> = fixtures.into_iter().filter_map(|mut fixture| fixture.samples.remove(sample)).collect();
    assert!(!frozen.is_empty());
    frozen
}

#[tokio::test]
async fn stored_bucket_is_read_and_written_unchanged() {
    let server = Server::start().unwrap();
    let runtime = builder(&server).build().await.unwrap();
    let guest = unlisted(&runtime, granted().prefix("shop:")).load(compiled("test-keyvalue")).await.unwrap();
    let run = async |args: &[&str]| {
        let output = Capture::default();
        let given = GuestRun::default().args(args.iter().copied()).stdout(Output::Capture(output.clone()));
        assert!(guest.run(given).await.unwrap().success());
        output.text()
    };
    for keys in frozen("bucket") {
        stored::load(&server, &keys).unwrap();
        assert_eq!(run(&["get", "a:b", "user:7 %{é}"]).await, "Ok(Some(\"Grüß\"))\n");
        assert_eq!(run(&["get", "a:b", "visits"]).await, "Ok(Some(\"-41\"))\n");
        stored::load(&server, &Keys::new()).unwrap();
        run(&["set", "a:b", "user:7 %{é}", "Grüß"]).await;
        let (key, value) = stored::dump(&server).unwrap().pop_first().unwrap();
        assert_eq!(value.bytes, keys[&key].bytes);
    }
}

/// The entry has a digest of the format's name and the settings. With another digest, it would be refused.
#[tokio::test]
async fn stored_entry_of_a_stage_with_settings_opens() {
    let server = Server::start().unwrap();
    let settings = StageSettings::default().text("level", "2").file("dictionary", stored::path("zstd.dict"));
    let options = StageOptions::default().format("1").settings(settings);
    let runtime = builder(&server).stage_with("zstd", compiled("stage-zstd"), options).build().await.unwrap();
    let pages = runtime.caches().cache("pages").compressor("zstd").open().unwrap();
    for keys in frozen("stage_settings") {
        stored::load(&server, &keys).unwrap();
        assert_eq!(pages.get("a").await, Ok(Some("the same words again, ".repeat(20))));
    }
}
