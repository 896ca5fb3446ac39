//! The machine code of one module or component, and the two ways to get it without the compiler.

use std::sync::OnceLock;

use wasmtime::component::Component;
use wasmtime::{Engine, Module, Result};

use super::budget::{Amount, Share};
use super::code_cache::OpenCodeCache;
use super::threads::on_compiler_threads;
use crate::component_info::ComponentDigest;
use crate::error::NoRoom;

/// What [`Module`] and [`Component`] have in common.
pub(super) trait MachineCode: Sized + Send {
    fn compile(engine: &Engine, wasm: &[u8]) -> Result<Self>;

    fn to_bytes(&self) -> Result<Vec<u8>>;

    /// # Safety
    /// The bytes have to be an unchanged result of `to_bytes`. Wasmtime checks that they suit the engine.
    unsafe fn from_bytes(engine: &Engine, bytes: &[u8]) -> Result<Self>;

    fn size(&self) -> usize;
}

macro_rules! machine_code {
    ($code:ty) => {
        impl MachineCode for $code {
            fn compile(engine: &Engine, wasm: &[u8]) -> Result<Self> {
                on_compiler_threads(|| Self::from_binary(engine, wasm))?
            }

            fn to_bytes(&self) -> Result<Vec<u8>> {
                self.serialize()
            }

            unsafe fn from_bytes(engine: &Engine, bytes: &[u8]) -> Result<Self> {
                // SAFETY: the caller guarantees that `serialize` has made these bytes, which is all that wasmtime asks for.
                unsafe { Self::deserialize(engine, bytes) }
            }

            fn size(&self) -> usize {
                self.image_range().end.addr() - self.image_range().start.addr()
            }
        }
    };
}
machine_code!(Module);
machine_code!(Component);

/// The most bytes of compiled code and data: this many, and this many times the size of the file. The size of the file alone is no bound,
/// because wasmtime fills the gaps in a memory or a table, so a module of 50 bytes can become 16 MiB.
const BASE_SIZE: usize = 32 << 20;
const GROWTH: usize = 8;

/// Refuses this many bytes as the code of this file.
pub(super) fn check_size(size: usize, wasm: &[u8]) -> Result<()> {
    let most = wasm.len().saturating_mul(GROWTH).saturating_add(BASE_SIZE);
    let remedy = "use fewer modules, or leave no large gaps in their memories and tables";
    wasmtime::ensure!(size <= most, "its compiled code and data exceed {} MiB, the most for its size: {remedy}", most >> 20);
    Ok(())
}

/// A whole component, or one part of a component that was split.
pub(super) struct Part<T> {
    pub(super) code: T,
    pub(super) digest: ComponentDigest,
    pub(super) images: u64,
    share: OnceLock<Share>,
}

impl<T: MachineCode> Part<T> {
    /// Takes the code from the cache, or compiles it and puts it there.
    pub(super) fn load(engine: &Engine, cache: Option<&OpenCodeCache>, wasm: &[u8], digest: ComponentDigest) -> Result<Self> {
        let file = cache.map(|cache| cache.file_for(engine, digest));
        // SAFETY: `read` passes only bytes whose SHA-256 is the one that `write` below has recorded for this source and these settings.
        // They are in memory by then, so a later change of the file has no effect. The writers of the directory are trusted, as
        // `CodeCache` documents.
        let cached = file.as_ref().and_then(|file| file.read(|bytes| unsafe { T::from_bytes(engine, bytes) }));
        let compile = || {
            let code = T::compile(engine, wasm)?;
            // Before it could push the code of others out of the cache.
            check_size(code.size(), wasm)?;
            if let Some(file) = &file {
                file.write(code.to_bytes());
            }
            Ok::<_, wasmtime::Error>(code)
        };
        let code = cached.map_or_else(compile, Ok)?;
        let images = if engine.get_memory_init_cow() { super::images::count(wasm) } else { 0 };
        Ok(Self { code, digest, images, share: OnceLock::new() })
    }

    /// The same code for an engine that only allocates its instances in another way.
    pub(super) fn copy(&self, engine: &Engine) -> Result<Self> {
        // SAFETY: the bytes come straight from `to_bytes`.
        let code = unsafe { T::from_bytes(engine, &self.code.to_bytes()?) }?;
        Ok(Self { code, digest: self.digest, images: self.images, share: OnceLock::new() })
    }

    /// Draws its share of the budget, unless another component has done that.
    pub(super) fn admit(&self, draw: impl Fn(Amount) -> Result<Share, NoRoom>) -> Result<(), NoRoom> {
        if self.share.get().is_none() {
            // If another load was faster, this share is returned.
            let _ =
                self.share.set(draw(Amount::CODE + Amount::BYTE * self.code.size() as u64 + Amount::DESCRIPTOR * self.images)?);
        }
        Ok(())
    }
}
