//! The floor of handlers: the least host that reuses instances. It has no limits, deadlines, tenants or metrics, and collects each
//! response before it sends it.

use std::cell::RefCell;
use std::future::poll_fn;
use std::path::PathBuf;
use std::sync::Arc;

use anyhow::anyhow;
use bellwether::Runtime;
use bellwether::cache::Cache;
use bellwether_wasi::{Host, RuntimeState};
use bytes::Bytes;
use clap::Args;
use futures_channel::oneshot;
use futures_util::TryFutureExt as _;
use futures_util::future::try_join;
use http_body_util::{BodyExt as _, Full};
use hyper::server::conn::http1;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use tokio::net::TcpListener;
use wasmtime::component::{Accessor, Component, Linker, ResourceTable};
use wasmtime::{AsContextMut as _, Config, Engine, InstanceAllocationStrategy, Store};
use wasmtime_wasi::WasiCtx;
use wasmtime_wasi_http::handler::{Prepared, Proxy, ProxyPre};
use wasmtime_wasi_http::{WasiBody, WasiHttpHooks, WasiHttpView as _, p2, p3};

use super::{CACHE, KEY, READ, REUSE};

/// The settings of the host.
#[derive(Debug, Args)]
pub(crate) struct Options {
    component: PathBuf,
    #[arg(long)]
    store: String,
}

struct BareHost {
    engine: Engine,
    handler: ProxyPre<Host>,
    cache: Cache,
}

struct Instance {
    store: Store<Host>,
    exports: Proxy,
    requests: u32,
}

/// Tasks take their instances to other threads, so one thread could collect ever more.
const MAX_IDLE: usize = 32;

thread_local! {
    static IDLE: RefCell<Vec<Instance>> = const { RefCell::new(Vec::new()) };
}

/// Serves until the process is killed.
pub(crate) async fn run(options: Options) -> anyhow::Result<()> {
    let cache = Runtime::builder().store(&*options.store).build().await?.caches().cache(CACHE).open()?;
    let host = Arc::new(BareHost::new(&options, cache).map_err(|why| anyhow!("{why:#}"))?);
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    eprintln!("listening on http://{}", listener.local_addr()?);
    loop {
        let (stream, host) = (listener.accept().await?.0, Arc::clone(&host));
        stream.set_nodelay(true)?;
        let service = hyper::service::service_fn(move |request: Request<_>| Arc::clone(&host).answer(request.map(drop)));
        let serving = http1::Builder::new().serve_connection(TokioIo::new(stream), service);
        tokio::spawn(serving.inspect_err(|why| eprintln!("{why:?}")));
    }
}

impl BareHost {
    fn new(options: &Options, cache: Cache) -> wasmtime::Result<Self> {
        let engine = Engine::new(
            Config::new().wasm_component_model_async(true).allocation_strategy(InstanceAllocationStrategy::pooling()),
        )?;
        let mut linker = Linker::new(&engine);
        bellwether_wasi::add_to_linker(&mut linker)?;
        let component = linker.instantiate_pre(&Component::from_file(&engine, &options.component)?)?;
        let handler = p3::bindings::ServicePre::new(component.clone())
            .map(ProxyPre::P3)
            .or_else(|_| p2::bindings::ProxyPre::new(component).map(ProxyPre::P2))?;
        Ok(Self { engine, handler, cache })
    }

    /// For the path of the entry, the host reads it. The guest does not pay for a call then.
    async fn answer(self: Arc<Self>, request: Request<()>) -> wasmtime::Result<Response<Full<Bytes>>> {
        if request.uri().path() == READ {
            wasmtime::ensure!(self.cache.get::<String>(KEY).await?.is_some(), "the entry is missing");
        }
        let mut instance = match IDLE.with_borrow_mut(Vec::pop) {
            Some(instance) => instance,
            None => Box::pin(self.start()).await?,
        };
        let ((sender, head), exports) = (oneshot::channel(), &instance.exports);
        let handling = instance.store.run_concurrent(async |store: &Accessor<Host>| {
            let request = request.map(|()| WasiBody::default());
            let call = store.with(|mut store| Prepared::new(store.as_context_mut(), exports, request, Host::http, sender))?;
            let handling = async {
                call.run(store, std::future::pending()).await?;
                poll_fn(|cx| store.poll_no_interesting_tasks(cx)).await;
                Ok(())
            };
            let reading = async {
                let (head, body) = head.await??.into_parts();
                wasmtime::error::Ok(Response::from_parts(head, Full::new(body.collect().await?.to_bytes())))
            };
            try_join(handling, reading).await
        });
        let ((), response) = handling.await??;
        instance.requests += 1;
        if instance.requests < REUSE && IDLE.with_borrow(Vec::len) < MAX_IDLE {
            IDLE.with_borrow_mut(|idle| idle.push(instance));
        }
        Ok(response)
    }

    async fn start(&self) -> wasmtime::Result<Instance> {
        let host = bellwether_wasi::new_host(ResourceTable::new(), WasiCtx::builder().build(), false, Box::new(Unlimited));
        let mut store = Store::new(&self.engine, host);
        Ok(Instance { exports: self.handler.instantiate_async(&mut store).await?, store, requests: 0 })
    }
}

struct Unlimited;

impl RuntimeState for Unlimited {
    fn allow_resources(&mut self, _: u64) -> bool {
        true
    }

    fn has_whole_network(&self) -> bool {
        false
    }

    fn http_hooks(&mut self) -> &mut dyn WasiHttpHooks {
        self
    }
}

impl WasiHttpHooks for Unlimited {
    fn send_request(
        &mut self,
        _: Request<WasiBody>,
        _: Option<wasmtime_wasi_http::RequestOptions>,
        _: Box<dyn Future<Output = Result<(), wasmtime_wasi_http::Error>> + Send>,
    ) -> Box<dyn Future<Output = Result<(Response<WasiBody>, Done), wasmtime_wasi_http::Error>> + Send> {
        Box::new(std::future::ready(Err(wasmtime_wasi_http::Error::HttpRequestDenied)))
    }
}

type Done = Box<dyn Future<Output = Result<(), wasmtime_wasi_http::Error>> + Send>;
