//! The plugin of tenants. It is a rule of the example, whose call reads and writes an entry under a lock.

use std::path::Path;

use anyhow::Result;
use bellwether::runtime::{Host, Plugin, Plugins};
use bellwether::wasmtime::component::HasSelf;
use bellwether::{Runtime, Tenant};

#[allow(missing_docs, unreachable_pub, clippy::pedantic, reason = "generated code")]
mod world {
    bellwether::wasmtime::component::bindgen!({ path: "../../examples/embed/rules/wit", exports: { default: async } });
}
bellwether::plugin_world!(world::Rule, world::RulePre);

#[derive(Default)]
struct Shop;

impl world::RuleImports for Shop {
    fn stock(&mut self, _article: String) -> u32 {
        0
    }
}

pub(super) fn loader(runtime: &Runtime) -> Result<Plugins> {
    Ok(runtime.platform_functions(|linker| world::Rule::add_to_linker::<_, HasSelf<Shop>>(linker, Host::own))?)
}

pub(super) async fn load_and_call(tenant: &Tenant, loader: &Plugins, file: &Path) -> Result<Plugin<world::Rule>> {
    let plugin = tenant.load_plugin_with::<world::Rule>(loader, file).await?;
    let order = world::Order { customer: "ann".to_owned(), article: "figs".to_owned(), total: 1_000 };
    let answer = bellwether::call!(plugin, call_discount(&order)).await?;
    answer.map_err(anyhow::Error::msg)?;
    Ok(plugin)
}
