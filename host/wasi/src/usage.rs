//! Estimates how much of the host's memory a guest's WASI resources use.
//!
//! Wasmtime does not tell when a resource is created or grows. So the guest's table is measured after every few calls. That is enough,
//! because one call can add only a little.

use std::any::Any;
use std::collections::HashMap;
use std::fs::File;
use std::sync::{Arc, Weak};

use wasmtime::component::ResourceTable;
use wasmtime_wasi::filesystem::Descriptor;
use wasmtime_wasi::p2::bindings::sockets::ip_name_lookup::ResolveAddressStream;
use wasmtime_wasi::{p2, sockets};

/// The calls between two measurements.
const INTERVAL: u32 = 16;

/// What an open file or a socket counts for. Descriptors are scarce, and the kernel has buffers for them.
const DESCRIPTOR: usize = 256 << 10;

/// What a directory listing counts for while it occupies a thread.
const THREAD: usize = 2 << 20;

/// The buffer of a stream of WASI 0.2.
const STREAM: usize = 64 << 10;

/// What has to be remembered between measurements.
#[derive(Default)]
pub(crate) struct Usage {
    calls: u32,
    /// Open files and what they count for, by address. A stream can keep one open that has left the table.
    files: HashMap<usize, (Weak<File>, usize)>,
    /// The tokens of the TCP sockets of WASI 0.3, by their number in the table.
    sockets: HashMap<u32, Arc<()>>,
    /// The tokens of those that have left the table.
    dropped_sockets: Vec<Weak<()>>,
}

impl Usage {
    /// Counts a call, and returns whether a measurement is due.
    #[inline]
    pub(crate) fn count_call(&mut self) -> bool {
        self.calls = (self.calls + 1) % INTERVAL;
        self.calls == 0
    }

    /// The bytes that are in use now.
    pub(crate) fn measure(&mut self, table: &mut ResourceTable) -> u64 {
        let mut bytes = 0;
        for resource in table.iter_mut() {
            match resource.downcast_ref() {
                Some(descriptor) => self.watch_file(descriptor),
                None => bytes += size(resource) as u64,
            }
        }
        self.files.retain(|_, (file, _)| file.strong_count() > 0);
        self.dropped_sockets.retain(|token| token.strong_count() > 0);
        bytes += self.dropped_sockets.len() as u64 * DESCRIPTOR as u64;
        bytes + self.files.values().map(|(_, size)| *size as u64).sum::<u64>()
    }

    /// Counts a file or a directory until it is closed.
    pub(crate) fn watch_file(&mut self, descriptor: &Descriptor) {
        match descriptor {
            Descriptor::File(file) => self.watch(&file.file, DESCRIPTOR),
            Descriptor::Dir(dir) => self.watch(&dir.dir, DESCRIPTOR),
        }
    }

    /// Counts the thread that lists a directory, until it closes the directory.
    pub(crate) fn watch_listing(&mut self, dir: &Arc<File>) {
        self.watch(dir, THREAD);
    }

    /// What each stream of a socket has to keep a clone of.
    pub(crate) fn socket_token(&mut self, rep: u32) -> &mut Arc<()> {
        self.sockets.entry(rep).or_default()
    }

    /// Counts a socket that has left the table until its streams have ended.
    pub(crate) fn watch_socket(&mut self, rep: u32) {
        self.dropped_sockets.extend(self.sockets.remove(&rep).as_ref().map(Arc::downgrade));
    }

    fn watch(&mut self, file: &Arc<File>, size: usize) {
        self.files.entry(Arc::as_ptr(file).addr()).or_insert_with(|| (Arc::downgrade(file), size));
    }
}

/// Small resources count for nothing: the capacity of the table limits them.
fn size(resource: &dyn Any) -> usize {
    #[cfg(feature = "http")]
    if let Some(size) = crate::http::size(resource) {
        return size;
    }
    if resource.is::<p2::DynInputStream>() || resource.is::<p2::DynOutputStream>() {
        return STREAM;
    }
    let is_scarce = resource.is::<p2::TcpSocket>()
        || resource.is::<p2::UdpSocket>()
        || resource.is::<sockets::TcpSocket>()
        || resource.is::<sockets::UdpSocket>()
        || resource.is::<p2::ReaddirIterator>()
        || resource.is::<ResolveAddressStream>();
    if is_scarce { DESCRIPTOR } else { 0 }
}
