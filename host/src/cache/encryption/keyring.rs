//! Where a cache gets its keys, and how they change while it is open.

use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{env, fmt};

use tokio::time::Instant;

use super::{KeySet, key_text, without_keys};
use crate::cache::KeyId;
use crate::error::{Error, Invalid};
use crate::files::{limited_read, text};
use crate::util::lock;

/// For how long the keys of a file are used before it is read again.
const FILE_AGE: Duration = Duration::from_secs(1);

/// The same if they lack the key of an entry.
const DOUBTED_FILE_AGE: Duration = Duration::from_millis(5);

/// The keys of [encrypted caches](crate::cache::CacheSettings::encryption). Clones share them, so a rotation reaches the caches that are open.
///
/// ```
/// use bellwether::cache::{CacheSettings, EncryptionKey, KeySet, Keyring};
///
/// # async fn example(caches: bellwether::Caches) -> Result<(), bellwether::Error> {
/// let (old, new) = (EncryptionKey::generate()?, EncryptionKey::generate()?);
/// let keyring = Keyring::new(old.clone());
/// let sessions = caches.with_defaults(CacheSettings::default().encryption(keyring.clone()))?.cache("sessions").open()?;
/// sessions.set("7", "secret", None).await?;
///
/// keyring.replace(KeySet::new(old.clone()).reads(new.clone()));
/// // When all processes have that:
/// keyring.replace(KeySet::new(new).reads(old));
/// # Ok(()) }
/// ```
#[derive(Clone, derive_more::Debug)]
#[must_use = "a keyring does nothing until a cache has it"]
#[doc(alias = "key rotation")]
#[debug("Keyring(source: {:?}, plain_entries: {plain_entries:?})", self.shared.source)]
pub struct Keyring {
    shared: Arc<Shared>,
    pub(crate) plain_entries: PlainEntries,
}

/// What a cache with keys does about entries that are not encrypted. A fleet turns encryption on in the order of these cases.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub enum PlainEntries {
    /// It still writes plain entries, for the processes that have no keys yet. It reads both kinds.
    Write,
    /// It writes encrypted entries, and reads both kinds. So any client of the store can still forge a value.
    Read,
    /// It writes and reads only encrypted entries.
    #[default]
    Refuse,
}

#[derive(PartialEq, Eq)]
pub(crate) enum KeySource {
    File(PathBuf),
    Variable(String),
}

struct Shared {
    source: Option<KeySource>,
    state: Mutex<State>,
}

struct State {
    keys: Result<Arc<KeySet>, Error>,
    /// When the source is read again; `None`: never.
    due: Option<Instant>,
    has_warned: bool,
    /// The line of whose comment the log has warned.
    doubtful_line: Option<u64>,
}

impl Keyring {
    /// A keyring with one [`EncryptionKey`](super::EncryptionKey), or with a [`KeySet`].
    pub fn new(keys: impl Into<KeySet>) -> Self {
        Self::with(None, Ok(Arc::new(keys.into())))
    }

    /// Follows a file with the text of a [`KeySet`]. Each call that begins a second after a change has the new keys. If the file
    /// cannot be used then, the former keys stay, and the log says so. The calls read the file themselves, so keep it on a local disk.
    ///
    /// # Errors
    /// [`Invalid::Config`] if the file cannot be used now.
    pub fn from_file(path: impl Into<PathBuf>) -> Result<Self, Error> {
        Self::lazy(KeySource::File(path.into())).checked()
    }

    /// Reads the text of a [`KeySet`] from an environment variable.
    ///
    /// # Errors
    /// [`Invalid::Config`] if the variable is missing or malformed.
    pub fn from_env(name: impl Into<String>) -> Result<Self, Error> {
        Self::lazy(KeySource::Variable(name.into())).checked()
    }

    /// The same keys with another rule for plain entries.
    pub fn plain_entries(self, plain_entries: PlainEntries) -> Self {
        Self { plain_entries, ..self }
    }

    /// Gives all its clones these keys. It no longer follows a file then.
    pub fn replace(&self, keys: impl Into<KeySet>) {
        let keys = Ok(Arc::new(keys.into()));
        *lock(&self.shared.state) = State { keys, due: None, has_warned: false, doubtful_line: None };
    }

    /// Reads its source when it is first used. A program that only takes locks can then share the configuration without the keys.
    pub(crate) fn lazy(source: KeySource) -> Self {
        let unread = source.error("is not read yet".to_owned());
        Self::with(Some(source), Err(unread))
    }

    /// The keys for an entry. If its key is not among them, another process may have seen a change of the file first.
    pub(in crate::cache) fn keys_for(&self, id: KeyId) -> Result<Arc<KeySet>, Error> {
        let keys = self.keys()?;
        if keys.ids().any(|known| known == id) { Ok(keys) } else { self.keys_within(DOUBTED_FILE_AGE) }
    }

    /// `None` if its caches write plain entries.
    pub(in crate::cache) fn writing_keys(&self) -> Result<Option<Arc<KeySet>>, Error> {
        (self.plain_entries != PlainEntries::Write).then(|| self.keys()).transpose()
    }

    pub(in crate::cache) fn writing_id(&self) -> Result<Option<KeyId>, Error> {
        Ok(self.writing_keys()?.map(|keys| keys.writing().id))
    }

    /// The present keys.
    pub(crate) fn keys(&self) -> Result<Arc<KeySet>, Error> {
        self.keys_within(FILE_AGE)
    }

    fn keys_within(&self, age: Duration) -> Result<Arc<KeySet>, Error> {
        let mut state = lock(&self.shared.state);
        // Not in the background: after a long pause, the first call would write with a key that the others have retired.
        if let Some(source) =
            self.shared.source.as_ref().filter(|_| state.due.is_some_and(|due| due + age <= Instant::now() + FILE_AGE))
        {
            state.read(source);
        }
        state.keys.clone()
    }

    fn with(source: Option<KeySource>, keys: Result<Arc<KeySet>, Error>) -> Self {
        let state =
            Mutex::new(State { keys, due: source.as_ref().map(|_| Instant::now()), has_warned: false, doubtful_line: None });
        Self { shared: Arc::new(Shared { source, state }), plain_entries: PlainEntries::default() }
    }

    fn checked(self) -> Result<Self, Error> {
        self.keys().map(|_| self)
    }
}

impl State {
    fn read(&mut self, source: &KeySource) {
        let parsed = source.text().and_then(|text| key_text::parse(&text)).map_err(|why| source.error(why));
        let doubtful_line = parsed.as_ref().ok().and_then(|(_, line)| *line);
        if let Some(line) = doubtful_line.filter(|line| Some(*line) != self.doubtful_line) {
            tracing::warn!(?source, line, "{}", key_text::DOUBTFUL_COMMENT);
        }
        self.doubtful_line = doubtful_line;
        let keys = parsed.map(|(keys, _)| Arc::new(keys));
        // A pipe can be read only once.
        let can_change =
            matches!(source, KeySource::File(path) if path.metadata().ok().is_none_or(|file| file.is_file() || file.is_dir()));
        self.due = can_change.then(|| Instant::now() + FILE_AGE);
        let has_warned = std::mem::replace(&mut self.has_warned, keys.is_err());
        match (&self.keys, &keys) {
            (Ok(_), Err(_)) if has_warned => return,
            (Ok(_), Err(error)) => return tracing::warn!(%error, "the former encryption keys stay in use"),
            (Ok(old), Ok(new)) if !old.ids().eq(new.ids()) => {
                tracing::info!(?source, ids = ?new.ids().collect::<Vec<_>>(), "the encryption keys have changed: the first one writes");
            }
            _ => {}
        }
        self.keys = keys;
    }
}

impl KeySource {
    fn text(&self) -> Result<String, String> {
        match self {
            Self::File(path) => {
                let bytes = limited_read::text_file(path).map_err(|why| format!("cannot be read: {why}"))?;
                text::decode(&bytes).map_err(|why| why.to_string())
            }
            // The error of `var` would contain the value.
            Self::Variable(name) => env::var(name).map_err(|_| "is not set to a text: set it to the encryption keys".to_owned()),
        }
    }

    fn error(&self, why: String) -> Error {
        Invalid::Config { what: format!("{self:?}"), why }.into()
    }
}

impl fmt::Debug for KeySource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&without_keys(&match self {
            Self::File(path) => format!("the key file {}", path.display()),
            Self::Variable(name) => format!("the environment variable {name}"),
        }))
    }
}

/// Keyrings are equal if they are clones or have the same source, and treat plain entries alike.
impl PartialEq for Keyring {
    fn eq(&self, other: &Self) -> bool {
        let has_same_source = || self.shared.source.is_some() && self.shared.source == other.shared.source;
        self.plain_entries == other.plain_entries && (Arc::ptr_eq(&self.shared, &other.shared) || has_same_source())
    }
}

impl Eq for Keyring {}
