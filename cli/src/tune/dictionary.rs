//! Trains a dictionary for Zstandard, and makes a stage of it.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use bellwether::cache::Cache;
use bellwether::envelope::Digest;
use bellwether::error::{StageFault, StageKind};
use bellwether::own_files::{self, FileError};
use bellwether::stage::component::{StageEngine, StageEngineOptions, StageLimits, StageSettings};
use bellwether::stage::{Compressor, MaybeReady, Stages};
use bytes::Bytes;

use super::sample::Entry;
use crate::failure::{Failure, status};
use crate::output::progress_bar;

/// A larger dictionary gains little, and each instance of the stage has a copy.
const MAX_BYTES: usize = 64 << 10;

/// Only the start of a long value is trained on, because a dictionary does not help the rest.
const MAX_SAMPLE: usize = 16 << 10;

/// The level that the component has by default.
const LEVEL: i32 = 3;

pub(super) struct Dictionary {
    /// The name of its stage, and of its file. It comes from the content, so that two dictionaries can be used side by side.
    pub(super) name: String,
    bytes: Bytes,
    /// False if the configuration has a stage with this dictionary already.
    pub(super) is_new: bool,
}

impl Dictionary {
    /// Trains on the values as the cache's serializer writes them. The inner error says why there is nothing to learn from them.
    pub(super) async fn train(stages: &Stages, cache: &Cache, entries: &[Entry]) -> Result<Result<Self, String>, Failure> {
        let _bar = progress_bar("training", 1);
        let serializer = stages.serializer(&cache.stage(StageKind::Serializer).into())?;
        let mut samples = Vec::new();
        for Entry { value, .. } in entries {
            // Without a serializer, the payload is the byte string without its short header.
            let payload = match &serializer {
                Some(serializer) => serializer.stage().serialize(value.clone()).await.ok(),
                None => Some(value.clone()),
            };
            samples.extend(payload.map(|payload| payload.slice(..payload.len().min(MAX_SAMPLE))));
        }
        // The trainer needs several times as many bytes as it selects.
        let size = (samples.iter().map(Bytes::len).sum::<usize>() / 8).clamp(1024, MAX_BYTES);
        let trained = tokio::task::spawn_blocking(move || zstd::dict::from_samples(&samples, size)).await;
        let trained = trained.map_err(|why| Failure::system("cannot train a dictionary", &why))?;
        Ok(trained.map_err(|why| why.to_string()).map(|bytes| {
            let id = zstd::zstd_safe::get_dict_id_from_dict(&bytes).map_or(0, u32::from);
            let name = format!("zstd-{id:08x}");
            Self { is_new: !stages.names(StageKind::Compressor).contains(&name.as_str()), name, bytes: bytes.into() }
        }))
    }

    /// Adds a compressor with this dictionary: the component, or else the native library.
    pub(super) async fn register(
        &self,
        stages: Stages,
        cache: &Cache,
        component: Option<(&Path, Bytes)>,
    ) -> Result<Stages, Failure> {
        if !self.is_new {
            return Ok(stages);
        }
        let compressor = match component {
            Some((file, wasm)) => self.load(file, wasm, StageLimits::for_values(cache.limits().value_bytes)).await?,
            None => Arc::new(Native::new(&self.bytes).map_err(|why| Failure::system("cannot use the dictionary", &why))?),
        };
        Ok(stages.with_compressor(&self.name, compressor)?)
    }

    async fn load(&self, file: &Path, wasm: Bytes, limits: StageLimits) -> Result<Arc<dyn Compressor>, Failure> {
        let (name, settings) = (file.display().to_string(), StageSettings::default().bytes("dictionary", self.bytes.clone()));
        let loading = tokio::task::spawn_blocking(move || {
            StageEngine::new(&StageEngineOptions::default())?.load_with_settings(&name, &wasm, limits, &settings)
        });
        let component = loading.await.map_err(|why| Failure::system("cannot load the component", &why))??;
        let no_compressor = || Failure::new(status::UNUSABLE, format!("{} does not export a compressor", file.display()));
        component.compressor().ok_or_else(no_compressor)
    }

    pub(super) fn file(&self, folder: &Path) -> PathBuf {
        folder.join(&self.name).with_extension("dict").components().skip_while(|part| part.as_os_str() == ".").collect()
    }

    /// Only the owner can read the file, because it contains pieces of the values. Another file is never replaced.
    pub(super) fn write(&self, folder: &Path) -> Result<(), Failure> {
        let written = own_files::write_private(&self.file(folder), &self.bytes);
        written.map_err(|why| match why {
            // It may be a dictionary that stored entries still need.
            FileError::Foreign(file) => Failure::system(
                &format!("cannot write {}", file.display()),
                &"it exists and differs: name another folder with --output",
            ),
            FileError::Failed(file, why) => Failure::system(&format!("cannot write {}", file.display()), &why),
        })
    }
}

/// Stands in for the component. It writes frames with a checksum, and has a format, so that entries have about the same size.
struct Native {
    compressor: Mutex<zstd::bulk::Compressor<'static>>,
    decompressor: Mutex<zstd::bulk::Decompressor<'static>>,
}

impl Native {
    fn new(dictionary: &[u8]) -> std::io::Result<Self> {
        let mut compressor = zstd::bulk::Compressor::with_dictionary(LEVEL, dictionary)?;
        compressor.include_checksum(true)?;
        Ok(Self { compressor: compressor.into(), decompressor: zstd::bulk::Decompressor::with_dictionary(dictionary)?.into() })
    }
}

impl Compressor for Native {
    fn compress(&self, bytes: Bytes) -> MaybeReady<'_, Option<Bytes>> {
        let packed = self.compressor.lock().unwrap_or_else(PoisonError::into_inner).compress(&bytes);
        MaybeReady::done(packed.map(|packed| Some(packed.into())).map_err(|why| StageFault::Refused(why.to_string())))
    }

    fn decompress(&self, bytes: Bytes, max_size: u64) -> MaybeReady<'_, Bytes> {
        let size = zstd::zstd_safe::get_frame_content_size(&bytes).ok().flatten().unwrap_or(max_size).min(max_size);
        let mut decompressor = self.decompressor.lock().unwrap_or_else(PoisonError::into_inner);
        let plain = decompressor.decompress(&bytes, usize::try_from(size).unwrap_or_default());
        MaybeReady::done(plain.map(Bytes::from).map_err(|why| StageFault::Refused(why.to_string())))
    }

    fn format(&self) -> Option<Digest> {
        Some(Digest::of_format("zstd"))
    }
}

impl std::fmt::Debug for Native {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Native").finish_non_exhaustive()
    }
}
