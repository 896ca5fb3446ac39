//! `--profile`: the guest's stack at the end of each epoch, in the format of the Firefox Profiler.

use std::cell::Cell;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bellwether::guest::observer::ObservedCode;
use bellwether::own_files::{self, FileError, Replace};
use bellwether::runtime::Host;
use parking_lot::Mutex;
use wasmtime::{GuestProfiler, StoreContext};

use crate::failure::Failure;
use crate::output;

/// The length of an epoch.
const INTERVAL: Duration = Duration::from_millis(5);

/// With fewer samples, chance decides which function leads.
const ENOUGH_SAMPLES: u64 = 20;

const OLD_PROFILE: Replace<'static> = Replace::Recognised(&|old| {
    serde_json::from_slice::<serde_json::Value>(old).is_ok_and(|old| old["meta"]["product"] == PRODUCT)
});

const PRODUCT: &str = "bellwether guest";

/// One profile for all instances. They have the same code, because `call` and `run` have one component and no pool.
#[derive(Debug)]
pub(super) struct Profile {
    file: PathBuf,
    /// `None` before the first instance.
    recording: Mutex<Option<wasmtime::Result<Recording>>>,
}

#[derive(Debug)]
struct Recording {
    profiler: GuestProfiler,
    samples: u64,
}

impl Profile {
    /// A wrong path is reported now, and not after a long run.
    pub(super) fn new(file: &Path) -> Result<Self, Failure> {
        if file.as_os_str().as_encoded_bytes().ends_with(b"/") {
            return Err(Failure::usage(format!("--profile: {} is a folder: name a file, such as profile.json", file.display())));
        }
        if let Some(folder) = file.parent().filter(|folder| !folder.as_os_str().is_empty() && !folder.is_dir()) {
            return Err(Failure::usage(format!("--profile: there is no folder {}: create it first", folder.display())));
        }
        own_files::check(file, b"", OLD_PROFILE).map_err(|why| unwritten(&why))?;
        Ok(Self { file: file.to_owned(), recording: Mutex::default() })
    }

    pub(super) fn begin(&self, ObservedCode { component, shared_modules, .. }: &ObservedCode<'_>) {
        self.recording.lock().get_or_insert_with(|| {
            let modules = shared_modules().into_iter().map(|module| (module.name().unwrap_or("interpreter").to_owned(), module));
            let profiler = GuestProfiler::new_component(component.engine(), PRODUCT, INTERVAL, (*component).clone(), modules)?;
            Ok(Recording { profiler, samples: 0 })
        });
    }

    pub(super) fn sample(&self, store: StoreContext<'_, Host>) {
        thread_local! {
            /// The processor time of this thread at its last sample.
            static SAMPLED: Cell<Duration> = const { Cell::new(Duration::ZERO) };
        }
        // Epochs also end during waits. The code after each wait would get a sample, however short it is.
        if let Some(now) = bellwether::system::processor::thread_time() {
            if now.saturating_sub(SAMPLED.get()) < INTERVAL * 3 / 4 {
                return;
            }
            SAMPLED.set(now);
        }
        if let Some(Ok(Recording { profiler, samples })) = &mut *self.recording.lock() {
            profiler.sample(store, INTERVAL);
            *samples += 1;
        }
    }

    pub(super) fn write(&self) -> Result<(), Failure> {
        let Some(recording) = self.recording.lock().take() else {
            output::note("no profile was written, because the guest has not run");
            return Ok(());
        };
        let mut json = Vec::new();
        let samples = recording.and_then(|Recording { profiler, samples }| profiler.finish(&mut json).map(|()| samples));
        let samples = samples.map_err(|why| Failure::system("cannot make the profile", &why))?;
        own_files::write(&self.file, &json, OLD_PROFILE).map_err(|why| unwritten(&why))?;
        let advice =
            if samples < ENOUGH_SAMPLES { "give the guest more work" } else { "open it at https://profiler.firefox.com" };
        output::note(&format!(
            "{} has {samples} samples, about one for each {INTERVAL:?} of computing: {advice}",
            self.file.display()
        ));
        Ok(())
    }
}

fn unwritten(why: &FileError) -> Failure {
    Failure::of_file(why, "give --profile another file")
}
