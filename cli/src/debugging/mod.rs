//! Shows authors where a guest was stopped or refused, and where it spends its time.

use std::path::PathBuf;
use std::sync::Arc;

use bellwether::guest::observer::{ObservedCode, Observer, Observers};
use bellwether::runtime::Host;
use bellwether::{Error, Runtime};
use parking_lot::Mutex;
use wasmtime::Store;

use self::instance::Instance;
use self::profile::Profile;
use crate::failure::{Failure, status};
use crate::output;

mod instance;
mod profile;
pub(crate) mod source_lines;
mod texts;

/// The most refusals that are explained, and the most stops. A guest can cause any number of them.
const MAX_NOTES: usize = 16;

/// What a command wants to learn about its guests.
#[derive(Debug, Default)]
pub(crate) struct Options {
    /// Whether stacks and waits are followed. That costs time in each call of the host.
    pub(crate) explain: bool,
    pub(crate) profile: Option<PathBuf>,
    /// A server has no end at which it could print its notes.
    pub(crate) is_server: bool,
    /// The guest's name in the configuration.
    pub(crate) guest: Option<String>,
}

/// Collects notes about all instances of a command.
#[derive(Debug)]
pub(crate) struct Debugger {
    options: Options,
    profile: Option<Profile>,
    refusals: Mutex<Vec<String>>,
    stops: Mutex<Vec<String>>,
}

impl Debugger {
    /// Observes the instances that the runtime starts from now on.
    ///
    /// # Errors
    /// If the profile could not be written.
    pub(crate) fn start(runtime: &Runtime, options: Options) -> Result<Arc<Self>, Failure> {
        let profile = options.profile.as_deref().map(Profile::new).transpose()?;
        let debugger = Arc::new(Self { options, profile, refusals: Mutex::default(), stops: Mutex::default() });
        runtime.observe(debugger.clone());
        Ok(debugger)
    }

    /// Prints the failure of a command, then the notes, and writes the profile. Call it when the instances have ended.
    pub(crate) fn finish(&self, end: Result<u8, Failure>) -> u8 {
        let report = |failure: Failure| {
            output::error(&failure);
            failure.status()
        };
        let is_unexplained = !self.options.explain && end.as_ref().is_err_and(|failure| failure.status() == status::DEADLINE);
        let status = end.unwrap_or_else(report);
        if is_unexplained {
            output::note("--explain shows where the guest was");
        }
        // A job that copes with a refusal stays silent.
        if status != 0 || self.options.explain {
            self.stops.lock().iter().chain(&*self.refusals.lock()).for_each(|note| output::note(note));
        }
        let of_profile = self.profile.as_ref().and_then(|profile| profile.write().err()).map_or(0, report);
        if status == 0 { of_profile } else { status }
    }

    /// Explains an error, if it is a refusal and there is room for another one.
    fn refusal(&self, error: &Error) -> Option<String> {
        let Error::Denied(denied) = error else { return None };
        texts::refusal(denied, &self.table()).filter(|_| self.refusals.lock().len() < MAX_NOTES)
    }

    /// The part of the configuration that has the guest's settings.
    fn table(&self) -> String {
        match &self.options.guest {
            Some(name) => format!("[guests.{name}]"),
            None if self.options.is_server => "[guest] or the guest's own table".to_owned(),
            None => "[guest]".to_owned(),
        }
    }

    fn note_refusal(&self, note: &str) {
        if add_new(&self.refusals, note) && self.options.is_server {
            output::note(note);
        }
    }

    fn note_stop(&self, note: &str) {
        if self.options.is_server {
            output::note(note);
        } else {
            add_new(&self.stops, note);
        }
    }
}

fn add_new(notes: &Mutex<Vec<String>>, note: &str) -> bool {
    let mut notes = notes.lock();
    let is_added = notes.len() < MAX_NOTES && !notes.iter().any(|known| known == note);
    notes.extend(is_added.then(|| note.to_owned()));
    is_added
}

impl Observers for Debugger {
    fn attach(self: Arc<Self>, store: &mut Store<Host>, code: &ObservedCode<'_>) -> Arc<dyn Observer> {
        if let Some(profile) = &self.profile {
            profile.begin(code);
        }
        if self.options.explain { Instance::attach(self, store, code.is_interpreted) } else { self }
    }
}

/// For instances whose stacks are not followed.
impl Observer for Debugger {
    fn error(&self, error: &Error) {
        self.refusal(error).inspect(|note| self.note_refusal(note));
    }

    fn memory_refused(&self, setting: &str) {
        self.note_refusal(&format!(
            "more memory was refused: to allow it, raise `{setting}` under {} in the configuration",
            self.table()
        ));
    }

    fn epoch(&self, store: wasmtime::StoreContext<'_, Host>) {
        if let Some(profile) = &self.profile {
            profile.sample(store);
        }
    }
}
