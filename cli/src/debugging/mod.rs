//! Shows authors where a guest was stopped or refused, and where it spends its time.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bellwether::guest::observer::{ObservedCode, Observer, Observers};
use bellwether::runtime::Host;
use bellwether::{Error, Runtime};
use parking_lot::{Mutex, MutexGuard};
use wasmtime::{Store, WasmBacktrace};

use self::instance::Instance;
use self::profile::Profile;
use crate::failure::{Failure, status};
use crate::output;
use crate::settings::Settings;

mod instance;
mod line_table;
mod profile;
pub(crate) mod source_lines;
mod texts;

/// The most refusals that are explained, and the most stops. A guest can cause any number of them.
const MAX_NOTES: usize = 16;

/// What a command wants to learn about its guests.
#[derive(Debug)]
pub(crate) struct Options {
    /// Whether stacks and waits are followed. That costs time in each call of the host.
    explain: bool,
    profile: Option<PathBuf>,
    /// The file of the only guest. A server has several, and has no end at which it could print its notes.
    component: Option<PathBuf>,
    /// The part of the configuration that has the guest's settings.
    table: String,
}

impl Options {
    /// For a command with one guest, which is a file or a name in the configuration.
    pub(crate) fn for_guest(settings: &Settings, guest: &Path, explain: bool, profile: Option<&Path>) -> Result<Self, Failure> {
        let (component, table) = match settings.guest(guest)? {
            Some(configured) => (configured.component().into(), texts::table_of(configured.name())),
            None => (guest.to_owned(), "[guest]".to_owned()),
        };
        Ok(Self { explain, profile: profile.map(Path::to_owned), component: Some(component), table })
    }

    pub(crate) fn for_server() -> Self {
        Self { explain: true, profile: None, component: None, table: "[guest] or the guest's own table".to_owned() }
    }

    fn is_server(&self) -> bool {
        self.component.is_none()
    }
}

/// What has happened to a guest, and where.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Note {
    text: String,
    frames: Option<String>,
    was_computing: bool,
}

impl Note {
    fn new(text: String, stack: Option<&WasmBacktrace>) -> Self {
        // The first line speaks of an error.
        let frames =
            stack.and_then(|stack| Some(bellwether::printable::backtrace(stack).trim_end().split_once('\n')?.1.to_owned()));
        Self { text, frames, was_computing: false }
    }

    /// This reads the component, so it is left until the note is printed.
    fn with_lines(&self) -> String {
        match &self.frames {
            Some(frames) => format!("{}\n{}", self.text, source_lines::add_to(frames, self.was_computing)),
            None => self.text.clone(),
        }
    }
}

/// Collects notes about all instances of a command.
#[derive(Debug)]
pub(crate) struct Debugger {
    options: Options,
    profile: Option<Profile>,
    refusals: Mutex<Vec<Note>>,
    /// When a server last forgot its refusals.
    forgotten_at: Mutex<Instant>,
    stops: Mutex<Vec<Note>>,
}

impl Debugger {
    /// Observes the instances that the runtime starts from now on.
    ///
    /// # Errors
    /// If the profile could not be written.
    pub(crate) fn start(runtime: &Runtime, options: Options) -> Result<Arc<Self>, Failure> {
        let profile = options.profile.as_deref().map(Profile::new).transpose()?;
        options.component.iter().for_each(|file| source_lines::come_from(file));
        let debugger = Arc::new(Self {
            options,
            profile,
            refusals: Mutex::default(),
            forgotten_at: Instant::now().into(),
            stops: Mutex::default(),
        });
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
            output::note("--explain shows where the guest was, as in `bellwether run --explain FILE`");
        }
        // A job that copes with a refusal stays silent.
        if status != 0 || self.options.explain {
            self.stops.lock().iter().chain(&*self.refusals.lock()).for_each(|note| output::note(&note.with_lines()));
        }
        let of_profile = self.profile.as_ref().and_then(|profile| profile.write().err()).map_or(0, report);
        if status == 0 { of_profile } else { status }
    }

    /// Explains an error, if it is a refusal and there is room for another one.
    fn refusal(&self, error: &Error) -> Option<String> {
        let text = match error {
            Error::Denied(denied) => texts::refusal(denied, &self.options.table),
            Error::Invalid(own @ bellwether::error::Invalid::OwnLock { .. }) => Some(own.to_string()),
            _ => None,
        };
        text.filter(|_| self.recent_refusals().len() < MAX_NOTES)
    }

    /// A server explains a refusal again after a while, because `dev` keeps it running through many edits.
    fn recent_refusals(&self) -> MutexGuard<'_, Vec<Note>> {
        let (mut refusals, mut forgotten_at) = (self.refusals.lock(), self.forgotten_at.lock());
        if self.options.is_server() && forgotten_at.elapsed() > Duration::from_secs(2) {
            refusals.clear();
            *forgotten_at = Instant::now();
        }
        refusals
    }

    fn note_refusal(&self, note: &Note) {
        if add_new(&mut self.recent_refusals(), note) && self.options.is_server() {
            output::note(&note.with_lines());
        }
    }

    fn note_stop(&self, note: &Note) {
        if self.options.is_server() {
            output::note(&format!("a deadline, the client or a shutdown has ended a request: {}", note.with_lines()));
        } else {
            add_new(&mut self.stops.lock(), note);
        }
    }
}

fn add_new(notes: &mut Vec<Note>, note: &Note) -> bool {
    let is_added = notes.len() < MAX_NOTES && !notes.iter().any(|known| known == note);
    notes.extend(is_added.then(|| note.clone()));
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
        if let Some(text) = self.refusal(error) {
            self.note_refusal(&Note::new(text, None));
        }
    }

    fn memory_refused(&self, setting: &str) {
        let text =
            format!("more memory was refused: to allow it, raise `{setting}` under {} in the configuration", self.options.table);
        self.note_refusal(&Note::new(text, None));
    }

    fn epoch(&self, store: wasmtime::StoreContext<'_, Host>) {
        if let Some(profile) = &self.profile {
            profile.sample(store);
        }
    }
}
