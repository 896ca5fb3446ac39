//! Files that are damaged, or not what they should be.

use std::time::Duration;

use bellwether::error::Invalid;
use bellwether::runtime::{CodeCache, Wasm};
use bellwether::{Error, GuestRun, Tenant};

use super::platform::Platform;
use super::{child, guests};
use crate::fixtures::{SUCCEEDS, command_around, noise};

#[test]
fn hostile_files_are_refused_beside_a_neighbour() {
    child::run("hostile::files::all_kinds", None);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "child process"]
async fn all_kinds() {
    // The code of damaged files is worth nothing later.
    let platform = Platform::start(|builder| builder.code_cache(CodeCache::Off)).await;
    let tenant = &platform.tenant(Duration::from_millis(200));
    let whole = std::fs::read(&*child::GUEST).unwrap();
    let cut = (0..32).map(|part| whole[..whole.len() * part / 32].to_vec()).collect();
    platform.endure("guest, cut off at 32 places", refuse_all(tenant, cut)).await;
    platform.endure("each byte of a guest changed", load_changed(tenant, &guests::component(SUCCEEDS))).await;
    let noise = (0..100_u32).map(|n| [b"\0asm\x0d\0\x01\0".as_slice(), &noise(n, 1000)].concat()).collect();
    platform.endure("noise after a good beginning", refuse_all(tenant, noise)).await;
    for (kind, text) in [
        ("core module", "(module)".to_owned()),
        ("unknown import", importing("other:things/door@1.0.0")),
        ("unknown import of WASI", importing("wasi:http/types@0.2.0")),
        ("unknown import of bellwether", importing("bellwether:core/vault@1.4.0")),
    ] {
        platform.endure(kind, refuse_all(tenant, vec![wat::parse_str(text).unwrap()])).await;
    }
    platform.end().await;
}

/// A guest with an import.
fn importing(name: &str) -> String {
    command_around(&format!(r#"(import "{name}" (instance (export "f" (func))))"#), SUCCEEDS)
}

/// Loads a guest. The error has to be [`Invalid::Component`].
async fn load(tenant: &Tenant, wasm: Vec<u8>) -> Result<bellwether::Guest, String> {
    match tenant.load(Wasm::named("bad", wasm)).await {
        Ok(guest) => Ok(guest),
        Err(Error::Invalid(Invalid::Component { name, why })) if name == "bad" => Err(why),
        Err(other) => panic!("{other:?}"),
    }
}

async fn refuse_all(tenant: &Tenant, files: Vec<Vec<u8>>) -> String {
    let mut last = String::new();
    for (n, file) in files.into_iter().enumerate() {
        last = load(tenant, file).await.expect_err(&format!("file {n} was loaded"));
    }
    let (end, _) = last.char_indices().nth(70).unwrap_or((last.len(), ' '));
    format!("`Component`: {}…", last[..end].lines().next().unwrap_or_default())
}

/// Changes each byte of a good guest. Where the result is still a guest, it may do anything but harm.
async fn load_changed(tenant: &Tenant, good: &[u8]) -> String {
    let (mut refused, mut ran) = (0, 0);
    for at in 0..good.len() {
        for change in [0x01, 0x80, 0xff] {
            let mut bad = good.to_vec();
            bad[at] ^= change;
            match load(tenant, bad).await {
                Err(_) => refused += 1,
                Ok(guest) => {
                    // Any end is as good as another.
                    let _ = guest.run(GuestRun::default()).await;
                    ran += 1;
                }
            }
        }
    }
    format!("`Component`: {refused}; {ran} still ran")
}
