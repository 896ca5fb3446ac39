//! Runs the commands of `tests/guests/any-kind` through a program, a plugin, an HTTP handler or a plugin that is served.

use std::sync::LazyLock;
use std::time::Duration;

use bellwether::runtime::{
    AnyWorld, Capture, ComponentDigest, GuestPolicy, HttpGuest, Output, Plugin, PluginInstance, Plugins, ResponseBody,
    TenantQuotas, Wasm,
};
use bellwether::{Error, Guest, GuestError, GuestRun, Runtime, RuntimeBuilder, Tenant};
use bellwether_tests::wait::PATIENCE;
use bytes::Bytes;
use http::{Request, Response};
use http_body_util::BodyExt as _;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use crate::compiled::{code_cache, compiled, compiled_bytes};
use crate::fixtures::granted;
pub(crate) use crate::fixtures::until;

#[allow(missing_docs, unreachable_pub, clippy::pedantic, reason = "generated code")]
mod wit {
    bellwether::wasmtime::component::bindgen!({ path: "guests/any-kind/wit", exports: { default: async } });
}
bellwether::plugin_world!(wit::Script, wit::ScriptPre);
pub(crate) use wit::Script;

pub(crate) const DAY: Duration = Duration::from_hours(24);

pub(crate) const KINDS: [Kind; 5] = [Kind::Program, Kind::Plugin, Kind::Http, Kind::InlineHttp, Kind::Served];

/// The name by which [`request`] knows a plugin that is served.
pub(crate) const SERVED: &str = "served";

#[derive(Debug, Clone, Copy)]
pub(crate) enum Kind {
    Program,
    Plugin,
    Http,
    InlineHttp,
    /// A plugin that requests call with JSON.
    Served,
}

#[derive(Clone)]
pub(crate) enum AnyGuest {
    Program(Guest),
    Plugin(Box<Plugin<Script>>),
    Http(Box<HttpGuest>),
}

pub(crate) type End = Result<String, GuestError>;

impl Kind {
    /// Adds the tenant `NAME-KIND` with a guest of this kind.
    pub(crate) async fn add(self, runtime: &Runtime, name: &str, policy: GuestPolicy) -> (Tenant, AnyGuest) {
        let tenant = runtime.tenant(format!("{name}-{self:?}"), policy).unwrap();
        let guest = self.load(&tenant).await.unwrap();
        (tenant, guest)
    }

    pub(crate) async fn load(self, tenant: &Tenant) -> Result<AnyGuest, Error> {
        Ok(match self {
            Self::Program => AnyGuest::Program(tenant.load(wasm()).await?),
            Self::Plugin => AnyGuest::Plugin(Box::new(tenant.load_plugin(wasm()).await?)),
            Self::Http => AnyGuest::Http(Box::new(tenant.load_http(wasm()).await?)),
            Self::InlineHttp => AnyGuest::Http(Box::new(tenant.load_http(wasm()).await?.inline())),
            Self::Served => AnyGuest::served(&tenant.load_plugin(Wasm::named(SERVED, wasm())).await?),
        })
    }

    pub(crate) async fn load_with(self, tenant: &Tenant, plugins: &Plugins, wasm: Bytes) -> Result<AnyGuest, Error> {
        Ok(match self {
            Self::Program => AnyGuest::Program(tenant.load_with(plugins, wasm).await?),
            Self::Plugin => AnyGuest::Plugin(Box::new(tenant.load_plugin_with(plugins, wasm).await?)),
            Self::Http => AnyGuest::Http(Box::new(tenant.load_http_with(plugins, wasm).await?)),
            Self::InlineHttp => AnyGuest::Http(Box::new(tenant.load_http_with(plugins, wasm).await?.inline())),
            Self::Served => AnyGuest::served(&tenant.load_plugin_with(plugins, Wasm::named(SERVED, wasm)).await?),
        })
    }
}

impl AnyGuest {
    pub(crate) fn served(plugin: &Plugin<AnyWorld>) -> Self {
        Self::Http(Box::new(plugin.http().inline()))
    }

    pub(crate) async fn replace(&self, wasm: Bytes) -> Result<(), Error> {
        match self {
            Self::Program(program) => program.replace_async(wasm).await,
            Self::Plugin(plugin) => plugin.replace_async(wasm).await,
            Self::Http(handler) => handler.replace_async(wasm).await,
        }
    }

    /// Asserts that the answer is `expected`.
    pub(crate) async fn answers(&self, commands: &str, expected: &str) {
        assert_eq!(self.call(commands).await.as_deref(), Ok(expected), "{:?}: {commands}", self.kind());
    }

    /// Asserts that the guest survives an error whose text has all these parts.
    pub(crate) async fn is_refused(&self, commands: &str, parts: &[&str]) {
        let end = self.call(commands).await;
        let has_all = end.as_ref().is_ok_and(|answer| parts.iter().all(|part| answer.contains(part)));
        assert!(has_all, "{:?}: {commands}: {end:?} lacks one of {parts:?}", self.kind());
    }

    pub(crate) fn spawn(&self, commands: &str) -> JoinHandle<End> {
        let (guest, commands) = (self.clone(), commands.to_owned());
        tokio::spawn(async move { guest.call(&commands).await })
    }

    pub(crate) async fn call(&self, commands: &str) -> End {
        self.call_with(commands, GuestRun::default()).await
    }

    pub(crate) async fn call_with(&self, commands: &str, run: GuestRun) -> End {
        let end = timeout(PATIENCE, Box::pin(self.perform(commands, run))).await;
        end.unwrap_or_else(|_| panic!("{:?}: {commands} does not end", self.kind()))
    }

    async fn perform(&self, commands: &str, mut run: GuestRun) -> End {
        match self {
            Self::Program(program) => {
                let stdout = Capture::default();
                if matches!(run.stdout, Output::Null) {
                    run.stdout = Output::Capture(stdout.clone());
                }
                program.run(run.args([commands])).await?;
                Ok(stdout.text().lines().last().unwrap_or_default().to_owned())
            }
            Self::Plugin(plugin) => call_plugin(&plugin.with_settings(run), commands).await,
            Self::Http(handler) => {
                let mut response = request(&handler.with_settings(run), commands).await;
                response.extensions_mut().remove::<GuestError>().map_or(Ok(()), Err)?;
                assert_eq!(response.status(), 200, "{commands}");
                Ok(answer(handler, response).await)
            }
        }
    }

    pub(crate) fn digest(&self) -> ComponentDigest {
        match self {
            Self::Program(program) => program.digest(),
            Self::Plugin(plugin) => plugin.digest(),
            Self::Http(handler) => handler.digest(),
        }
    }

    fn kind(&self) -> Kind {
        match self {
            Self::Program(_) => Kind::Program,
            Self::Plugin(_) => Kind::Plugin,
            Self::Http(_) => Kind::Http,
        }
    }
}

pub(crate) async fn call_plugin(plugin: &Plugin<Script>, commands: &str) -> End {
    bellwether::call!(plugin, call_perform(commands)).await
}

pub(crate) async fn call_instance(instance: &mut PluginInstance<Script>, commands: &str) -> End {
    bellwether::call!(instance, call_perform(commands)).await
}

pub(crate) async fn request(handler: &HttpGuest, commands: &str) -> Response<ResponseBody> {
    if handler.name() == SERVED {
        let arguments = serde_json::json!({ "commands": commands }).to_string();
        return handler
            .handle(Request::post("/perform").header("content-type", "application/json").body(arguments).unwrap())
            .await;
    }
    handler.handle(Request::get("http://shop.test/").header("commands", commands).body(String::new()).unwrap()).await
}

pub(crate) async fn answer(handler: &HttpGuest, response: Response<ResponseBody>) -> String {
    let text = String::from_utf8(response.collect().await.unwrap().to_bytes().into()).unwrap();
    if handler.name() == SERVED { serde_json::from_str(&text).unwrap() } else { text }
}

pub(crate) fn wasm() -> Bytes {
    static WASM: LazyLock<Bytes> = LazyLock::new(|| std::fs::read(compiled("test-any-kind")).unwrap().into());
    WASM.clone()
}

/// The same guest, which answers the command `build` with `build 2`.
pub(crate) fn next_build() -> Bytes {
    let mut next = wasm().to_vec();
    let at = next.windows(7).position(|bytes| bytes == b"build 1").unwrap();
    next[at + 6] = b'2';
    compiled_bytes(next).into()
}

pub(crate) async fn runtime() -> Runtime {
    build(Runtime::builder()).await
}

pub(crate) async fn build(builder: RuntimeBuilder) -> Runtime {
    builder.code_cache(code_cache()).build().await.unwrap()
}

pub(crate) fn with_quotas(change: impl FnOnce(TenantQuotas) -> TenantQuotas) -> GuestPolicy {
    granted().tenant_quotas(change(TenantQuotas::default()))
}

/// Asks through the runtime, which costs the tenant nothing and also works after its removal.
pub(crate) async fn is_held(runtime: &Runtime, tenant: &Tenant, name: &str) -> bool {
    runtime.locks().with_prefix(tenant.prefix().clone()).lock(name).is_locked().await.unwrap()
}

pub(crate) async fn until_held(runtime: &Runtime, tenant: &Tenant, name: &str) {
    until(&format!("the lock {name} of {}", tenant.id()), async || is_held(runtime, tenant, name).await).await;
}
