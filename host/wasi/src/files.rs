//! Replaces the functions of `wasi:filesystem` after which a file can be open without being in the guest's table.

use std::sync::Arc;

use wasmtime::component::{Access, FutureReader, Linker, Resource, ResourceType, StreamReader};
use wasmtime::{AsContextMut as _, StoreContextMut};
use wasmtime_wasi::filesystem::{Descriptor, WasiFilesystem, WasiFilesystemView as _};
use wasmtime_wasi::p3::bindings::filesystem::types::{DirectoryEntry, ErrorCode, HostDescriptorWithStore as _};

use crate::Host;

// These have to be the exact versions that wasmtime defines.
const P2: &str = "wasi:filesystem/types@0.2.12";
const P3: &str = "wasi:filesystem/types@0.3.0";

pub(crate) fn replace_in(linker: &mut Linker<Host>) -> wasmtime::Result<()> {
    for interface in [P2, P3] {
        linker.instance(interface)?.resource("descriptor", ResourceType::host::<Descriptor>(), |mut store, rep| {
            let host = store.data_mut();
            host.usage.watch_file(&host.table.delete(Resource::new_own(rep))?);
            Ok(())
        })?;
    }
    linker.instance(P3)?.func_wrap("[method]descriptor.read-directory", |store, (dir,)| Ok((read_directory(store, &dir)?,)))
}

type Listing = (StreamReader<DirectoryEntry>, FutureReader<Result<(), ErrorCode>>);

/// A listing occupies a thread until the guest has read it. It gets its own copy of the directory, whose end shows the end of that.
fn read_directory(mut store: StoreContextMut<'_, Host>, dir: &Resource<Descriptor>) -> wasmtime::Result<Listing> {
    let host = store.data_mut();
    let mut copy = host.table.get(dir)?.clone();
    if let Descriptor::Dir(copy) = &mut copy {
        copy.dir = Arc::new(copy.dir.try_clone()?);
        host.usage.watch_listing(&copy.dir);
        host.measure();
    }
    let copy = host.table.push(copy)?;
    let access = Access::<_, WasiFilesystem>::new(store.as_context_mut(), Host::filesystem);
    let listing = WasiFilesystem::read_directory(access, Resource::new_borrow(copy.rep()))?;
    store.data_mut().table.delete(copy)?;
    Ok(listing)
}
