//! A guest whose calls compute for a fixed number of steps.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use bellwether::runtime::{CallMeter, GuestPolicy, HttpGuest, Plugin};
use bellwether::{GuestError, Runtime};
use http_body_util::BodyExt as _;
use tokio::time::Instant;

use super::{End, Unserved};

#[allow(missing_docs, unreachable_pub, clippy::pedantic, reason = "generated code")]
mod world {
    bellwether::wasmtime::component::bindgen!({ path: "../guests/any-kind/wit", exports: { default: async } });
}
bellwether::plugin_world!(world::Script, world::ScriptPre);

#[derive(Clone, Copy)]
pub(super) enum Kind {
    Plugin,
    Handler,
}

#[derive(Clone)]
enum Guest {
    Plugin(Arc<Plugin<world::Script>>),
    Handler(HttpGuest),
}

#[derive(Clone)]
pub(super) struct Subject {
    guest: Guest,
    steps: u128,
    /// On a large machine, one caller for each core would overload a tenant that has a quota.
    pub(super) most_callers: usize,
}

/// How many steps take this processor time.
pub(super) async fn steps_for(runtime: &Runtime, file: &Path, time: Duration) -> Result<u128> {
    let mut sample = Subject::load(runtime, Kind::Plugin, &GuestPolicy::default(), file, 1_000_000).await?;
    for _ in 0..5 {
        let (end, usage) = CallMeter::default().measure(sample.call()).await;
        end?.map_err(Unserved::into_error)?;
        sample.steps = sample.steps * time.as_nanos() / usage.processor_time.as_nanos().max(1);
    }
    Ok(sample.steps)
}

impl Subject {
    /// Loads the guest into a new tenant.
    pub(super) async fn load(runtime: &Runtime, kind: Kind, policy: &GuestPolicy, file: &Path, steps: u128) -> Result<Self> {
        let tenant = runtime.tenant(runtime.tenants().len().to_string(), policy.clone())?;
        let guest = match kind {
            Kind::Plugin => Guest::Plugin(Arc::new(tenant.load_plugin(file).await?)),
            Kind::Handler => Guest::Handler(tenant.load_http(file).await?.inline()),
        };
        Ok(Self { guest, steps, most_callers: policy.tenant_quotas.cores.map_or(usize::MAX, |_| 2) })
    }

    /// The outer error is a wrong answer.
    pub(super) async fn call(&self) -> Result<End> {
        let command = format!("compute {}", self.steps);
        let answer = match &self.guest {
            Guest::Plugin(plugin) => {
                bellwether::call!(plugin, call_perform(&command)).await.map(|text| text == "ok").map_err(Unserved::from)
            }
            Guest::Handler(handler) => {
                let request = hyper::Request::get("http://bench.test/").header("commands", command).body(String::new())?;
                let mut response = handler.handle(request).await;
                match response.extensions_mut().remove::<GuestError>() {
                    Some(why) => Err(why.into()),
                    None => response.collect().await.map(|body| body.to_bytes() == "ok").map_err(|_| Unserved::Late),
                }
            }
        };
        ensure!(answer != Ok(false), "a guest gave a wrong answer");
        Ok(answer.map(|_| Instant::now()))
    }
}
