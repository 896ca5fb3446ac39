//! Takes the place of `tenants.rs` for a library without `Runtime::tenant`. Each tenant is a plugin with a policy.

use anyhow::{Context, Result, bail};
use bellwether::Runtime;
use bellwether_soak_host::protocol::{Answer, TENANTS};

use crate::plugin::{self, Plugin};

pub(crate) struct Tenants {
    runtime: Runtime,
    plugins: Vec<Plugin>,
}

#[allow(clippy::unused_async, reason = "the same functions as in `tenants.rs`")]
impl Tenants {
    pub(crate) async fn load(runtime: Runtime, plugin: &str, _serializer: &str) -> Result<Self> {
        let loaded: Plugin = plugin::loader(&runtime)?.load(plugin)?;
        let plugins = (0..TENANTS).map(|number| loaded.with_policy(plugin::policy(number))).collect::<Result<_, _>>()?;
        Ok(Self { runtime, plugins })
    }

    pub(crate) fn plugin(&self, number: usize) -> Result<Plugin> {
        self.plugins.get(number).cloned().context("there is no such tenant")
    }

    pub(crate) async fn add(&self, _number: usize) -> Result<Answer> {
        bail!("this release cannot add tenants")
    }

    pub(crate) async fn remove(&self, _number: usize, _lock: &str) -> Result<Answer> {
        bail!("this release cannot remove tenants")
    }

    pub(crate) async fn shut_down(&self) -> Result<()> {
        self.runtime.wait_idle().await;
        Ok(())
    }
}
