//! Entries without an envelope, shared with a Python program that uses only the standard library.

use bellwether::cache::{CacheSettings, EnvelopeChoice, Pinned};
use bellwether_tests::Server;

use super::*;

/// Returns the settings of a platform that shares its caches with other programs. Guests cannot change them.
fn settings() -> CacheSettings {
    let defaults = CacheSettings::default().serializer("json").compressor("zlib").envelope(EnvelopeChoice::None);
    defaults.pin([Pinned::Serializer, Pinned::Compressor, Pinned::Envelope])
}

/// Runs the Python program.
fn python(server: &Server, doing: &str) {
    let program = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/components/guest_sdk/plain.py");
    let port = server.port().to_string();
    let output = std::process::Command::new("python3").args([program, &port, doing]).output().expect("python3 is installed");
    assert!(output.status.success(), "{doing}: {}", String::from_utf8_lossy(&output.stderr));
}

#[tokio::test(flavor = "multi_thread")]
async fn guest_and_python_program_share_entries_without_an_envelope() {
    let server = tokio::task::spawn_blocking(Server::start).await.unwrap().unwrap();
    let (_runtime, guest) = load(builder().store(server.url()).cache_defaults(settings())).await;
    let works = async |subject| {
        let ran = run(&guest, [subject], GuestRun::default()).await;
        assert_eq!((ran.status, ran.stderr.as_str()), (0, ""), "{subject}");
    };
    works("writing for others").await;
    python(&server, "check");
    python(&server, "write");
    works("reading of others").await;
}
