//! Replaces the functions of `wasi:sockets` 0.3 after which a socket can be open without being in the guest's table.

use std::sync::Arc;

use wasmtime::component::{Access, Linker, Resource, ResourceType};
use wasmtime::{AsContextMut as _, StoreContextMut};
use wasmtime_wasi::WasiCtx;
use wasmtime_wasi::p3::bindings::sockets::types::{ErrorCode, HostTcpSocket, HostTcpSocketWithStore, IpAddressFamily};
use wasmtime_wasi::sockets::{TcpSocket, WasiSockets, WasiSocketsCtxView, WasiSocketsView as _};

use crate::{Host, outcome};

type Socket = Resource<TcpSocket>;

pub(crate) fn replace_in(linker: &mut Linker<Host>) -> wasmtime::Result<()> {
    // This has to be the exact version that wasmtime defines.
    let mut types = linker.instance("wasi:sockets/types@0.3.0")?;
    types.resource("tcp-socket", ResourceType::host::<TcpSocket>(), |mut store, rep| {
        HostTcpSocket::drop(&mut store.data_mut().sockets(), Resource::new_own(rep))?;
        store.data_mut().usage.watch_socket(rep);
        Ok(())
    })?;
    types.func_wrap("[static]tcp-socket.create", |mut store, (family,)| Ok((create(store.data_mut(), family)?,)))?;
    types.func_wrap("[method]tcp-socket.send", |mut store, (socket, data): (Socket, _)| {
        let token = Arc::clone(store.data_mut().usage.socket_token(socket.rep()));
        let end = HostTcpSocketWithStore::send(access(&mut store), socket, data)?;
        Ok((outcome::relay(&mut store, end, holding(token))?,))
    })?;
    types.func_wrap("[method]tcp-socket.receive", |mut store, (socket,): (Socket,)| {
        let token = Arc::clone(store.data_mut().usage.socket_token(socket.rep()));
        let (data, end) = HostTcpSocketWithStore::receive(access(&mut store), socket)?;
        Ok(((data, outcome::relay(&mut store, end, holding(token))?),))
    })
}

fn access<'a>(store: &'a mut StoreContextMut<'_, Host>) -> Access<'a, Host, WasiSockets> {
    Access::<Host, WasiSockets>::new(store.as_context_mut(), Host::sockets)
}

/// Changes no error, and keeps the token until the stream has ended.
fn holding(token: Arc<()>) -> impl FnOnce(ErrorCode) -> ErrorCode + Send + Unpin {
    move |why| {
        drop(token);
        why
    }
}

/// The stream of `listen` does not tell its end, but it keeps the address check of its socket. So the token goes into that check.
fn create(host: &mut Host, family: IpAddressFamily) -> wasmtime::Result<Result<Socket, ErrorCode>> {
    let token = Arc::new(());
    let mut own = host.state.has_whole_network().then(|| {
        let token = Arc::clone(&token);
        let mut wasi = WasiCtx::builder();
        wasi.allow_tcp(true).socket_addr_check(move |_, _| {
            let _kept = Arc::clone(&token);
            Box::pin(std::future::ready(true))
        });
        wasi.build()
    });
    let WasiSocketsCtxView { ctx, table } = host.sockets();
    let mut view = WasiSocketsCtxView { ctx: own.as_mut().map_or(ctx, WasiCtx::sockets), table };
    match HostTcpSocket::create(&mut view, family) {
        Ok(socket) => {
            *host.usage.socket_token(socket.rep()) = token;
            Ok(Ok(socket))
        }
        Err(why) => why.downcast().map(Err),
    }
}
