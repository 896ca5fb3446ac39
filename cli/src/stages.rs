//! The options that choose the stages of caches.

use std::path::{Path, PathBuf};

use bellwether::cache::{CacheSettings, EnvelopeChoice, StageChoice};
use bellwether::error::StageKind;
use bellwether::oci::Reference;
use bellwether::runtime::{ComponentDigest, ComponentSource, StageOptions};
use bellwether::{Runtime, RuntimeBuilder};
use clap::Args;

use crate::encryption::KeyOptions;
use crate::failure::{Failure, status};
use crate::settings::PROBE;
use crate::stage_settings::{Setting, SettingOptions};

const KINDS: [StageKind; 3] = [StageKind::Identity, StageKind::Serializer, StageKind::Compressor];

/// The default stages of caches.
#[derive(Debug, Clone, Default, Args)]
pub(crate) struct Stages {
    /// Serializes values with this component, unless a cache chooses another. FILE can also be a reference (`oci://…`), the name of a registered stage, or `none`. The
    /// stage has the file's name without `.wasm`.
    #[arg(long, value_name = "FILE", help_heading = "Stages")]
    serializer: Option<String>,

    /// Compresses values with this component; FILE as for --serializer. `zlib` and `lz4` are built in.
    #[arg(long, value_name = "FILE", help_heading = "Stages")]
    compressor: Option<String>,

    /// Derives the keys of entries with this component; FILE as for --serializer.
    #[arg(long, value_name = "FILE", help_heading = "Stages")]
    identity: Option<String>,

    #[command(flatten)]
    settings: SettingOptions,

    /// Refuses a stage unless it has this digest, as `sha256sum` prints it. NAME is that of the stage. Can be repeated.
    #[arg(long = "stage-sha256", value_name = "NAME=DIGEST", value_parser = pin, help_heading = "Stages")]
    pins: Vec<(String, ComponentDigest)>,

    /// Further components, which no cache uses by default.
    #[arg(skip)]
    others: Vec<PathBuf>,

    /// With `none`, values are stored without an envelope, so that other programs can read and write them.
    #[arg(long, value_name = "standard|none", value_parser = envelope, help_heading = "Stages")]
    envelope: Option<EnvelopeChoice>,

    /// Uses the entries of this version of a cache; "" for those without a version. Patterns, tags and lists reach all versions.
    #[arg(long, value_name = "VERSION", help_heading = "Stages")]
    pub(crate) cache_version: Option<String>,

    #[command(flatten)]
    pub(crate) keys: KeyOptions,
}

fn envelope(text: &str) -> Result<EnvelopeChoice, &'static str> {
    match text {
        "standard" => Ok(EnvelopeChoice::Standard),
        "none" => Ok(EnvelopeChoice::None),
        _ => Err("write standard or none"),
    }
}

fn pin(text: &str) -> Result<(String, ComponentDigest), String> {
    let (name, digest) = text.rsplit_once('=').ok_or("write NAME=DIGEST")?;
    Ok((name.to_owned(), digest.parse().map_err(|why: bellwether::Error| why.to_string())?))
}

impl Stages {
    /// The choice for a kind of stage.
    pub(crate) fn of(&self, kind: StageKind) -> Option<&str> {
        match kind {
            StageKind::Identity => self.identity.as_deref(),
            StageKind::Serializer => self.serializer.as_deref(),
            StageKind::Compressor => self.compressor.as_deref(),
        }
    }

    /// Name and path of the component that was chosen for a kind, if the choice is a file.
    pub(crate) fn file_of(&self, kind: StageKind) -> Option<(String, PathBuf)> {
        self.of(kind).and_then(file)
    }

    pub(crate) fn files(&self) -> impl Iterator<Item = (String, PathBuf)> {
        let others = self.others.iter().map(|path| (name_of(path), path.clone()));
        KINDS.into_iter().filter_map(|kind| self.file_of(kind)).chain(others)
    }

    /// The same stages with further components.
    pub(crate) fn with_components(&self, others: impl IntoIterator<Item = PathBuf>) -> Self {
        Self { others: others.into_iter().collect(), ..self.clone() }
    }

    /// The file and the settings of the component with this name, if it is one of these.
    pub(crate) fn component(&self, name: &str) -> Result<Option<(PathBuf, Vec<Setting<'_>>)>, Failure> {
        let components = self.components()?;
        let settings = self.settings.with_owners(&components.iter().map(|(name, _)| name.as_str()).collect::<Vec<_>>())?;
        let found = components.into_iter().enumerate().find(|(_, (known, _))| known == name);
        Ok(found.map(|(at, (_, file))| (file, settings.into_iter().filter_map(|(of, own)| (of == at).then_some(own)).collect())))
    }

    /// The failure of a component that is no stage of this kind. The message says which kinds it is.
    pub(crate) fn wrong_kind(&self, runtime: &Runtime, kind: StageKind, name: &str) -> Failure {
        let exports = |kind: &StageKind| {
            let settings = CacheSettings::default().identity("none").serializer("none").compressor("none");
            runtime.caches().cache(PROBE).settings(settings.stage(*kind, StageChoice::Named(name.to_owned()))).open().is_ok()
        };
        let article = |kind: &StageKind| if *kind == StageKind::Identity { "an" } else { "a" };
        let others: Vec<String> =
            KINDS.iter().filter(|kind| exports(kind)).map(|kind| format!("{} {kind}", article(kind))).collect();
        let path = self.file_of(kind).map_or_else(|| name.to_owned(), |(_, path)| path.display().to_string());
        let not = format!("{} {kind}", article(&kind));
        Failure::new(
            status::UNUSABLE,
            if others.is_empty() {
                format!("{path} does not export {not}")
            } else {
                format!("{path} exports {}, not {not}", others.join(" and "))
            },
        )
    }

    /// Registers the components and makes them the defaults.
    pub(crate) fn choose(&self, mut builder: RuntimeBuilder) -> Result<RuntimeBuilder, Failure> {
        let mut defaults = CacheSettings::default();
        if let Some(envelope) = self.envelope {
            defaults = defaults.envelope(envelope);
        }
        if let Some(keyring) = self.keys.keyring()? {
            defaults = defaults.encryption(keyring.clone());
        }
        if let Some(version) = &self.cache_version {
            defaults = defaults.version(version);
        }
        for kind in KINDS {
            let Some(choice) = self.of(kind) else { continue };
            let default = match file(choice) {
                None if choice == "none" => StageChoice::None,
                None => StageChoice::Named(choice.to_owned()),
                Some((name, _)) => StageChoice::Named(name),
            };
            defaults = defaults.stage(kind, default);
        }
        let components = self.components()?;
        let settings = self.settings.of(&components.iter().map(|(name, _)| name.as_str()).collect::<Vec<_>>())?;
        for (at, (name, _)) in self.pins.iter().enumerate() {
            if !components.iter().any(|(known, _)| known == name) || self.pins[..at].iter().any(|(earlier, _)| earlier == name) {
                let why = format!("--stage-sha256 cannot pin {name:?}: name each stage once, as its file without `.wasm`");
                return Err(Failure::usage(why));
            }
        }
        for ((name, file), settings) in components.into_iter().zip(settings) {
            let pin = self.pins.iter().find(|(pinned, _)| *pinned == name).map(|(_, digest)| *digest);
            builder = builder.stage_with(name, ComponentSource::from(file).pin(pin), StageOptions::default().settings(settings));
        }
        Ok(builder.cache_defaults(defaults))
    }

    /// Each of the files once, because one component can have several stages.
    fn components(&self) -> Result<Vec<(String, PathBuf)>, Failure> {
        let mut components: Vec<(String, PathBuf)> = Vec::new();
        for (name, file) in self.files() {
            match components.iter().find(|(known, _)| *known == name) {
                Some((_, same)) if *same == file => {}
                Some((_, other)) => {
                    let why = format!("{} and {} are both named {name:?}: rename one", other.display(), file.display());
                    return Err(Failure::usage(why));
                }
                None => {
                    check(&file)?;
                    components.push((name, file));
                }
            }
        }
        Ok(components)
    }
}

/// The name of the stages of a component that is given as a file or a reference.
pub(crate) fn name_of(file: &Path) -> String {
    if let Ok(reference) = file.to_string_lossy().parse::<Reference>() {
        return reference.name().to_owned();
    }
    file.file_stem().unwrap_or_default().to_string_lossy().into_owned()
}

/// Name and path of a component, if this is a path and not the name of a registered stage.
fn file(choice: &str) -> Option<(String, PathBuf)> {
    let path = Path::new(choice);
    let is_path = path.extension().is_some() || path.components().count() > 1 || path.is_file();
    (is_path && path.file_stem().is_some()).then(|| (name_of(path), path.to_owned()))
}

/// Fails if the file cannot be read, so that this is not reported as an invalid component. A reference passes.
pub(crate) fn check(file: &Path) -> Result<(), Failure> {
    match std::fs::File::open(file) {
        Err(why) if !Reference::is_meant_by(file) => {
            Err(Failure::new(status::NO_INPUT, format!("cannot read {}: {why}", file.display())))
        }
        _ => Ok(()),
    }
}
