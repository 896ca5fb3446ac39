//! The options that give settings to stages.

use bellwether::runtime::StageSettings;
use clap::Args;

use crate::failure::Failure;
use crate::stages;

/// The settings of the stages that are given as files.
#[derive(Clone, Default, Args)]
pub(crate) struct SettingOptions {
    /// Gives a stage a setting. If several components are given, NAME begins with the name of one, as in `zstd.level=3`. Other users of this
    /// machine can see a command line, so give a secret as a file.
    #[arg(long = "setting", value_name = "NAME=TEXT", help_heading = "Stages")]
    texts: Vec<String>,

    /// Gives a stage the bytes of a file as a setting; NAME as for --setting.
    #[arg(long = "setting-file", value_name = "NAME=FILE", help_heading = "Stages")]
    files: Vec<String>,
}

/// A setting as it was given.
pub(crate) struct Setting<'a> {
    pub(crate) name: &'a str,
    pub(crate) value: &'a str,
    pub(crate) is_file: bool,
}

impl SettingOptions {
    /// Each option is `NAME=TEXT` or `NAME=FILE`.
    pub(crate) fn new(texts: Vec<String>, files: Vec<String>) -> Self {
        Self { texts, files }
    }

    /// The settings of each of these components, in their order.
    ///
    /// # Errors
    /// For an option that belongs to none of them, and a file that cannot be read. No message contains a value.
    pub(crate) fn of(&self, components: &[&str]) -> Result<Vec<StageSettings>, Failure> {
        self.added_to(vec![StageSettings::default(); components.len()], components)
    }

    /// These settings of the only component, in addition to `others` or in their place.
    ///
    /// # Errors
    /// As [`SettingOptions::of`].
    pub(crate) fn over(&self, others: StageSettings, component: &str) -> Result<StageSettings, Failure> {
        Ok(self.added_to(vec![others], &[component])?.pop().unwrap_or_default())
    }

    fn added_to(&self, mut all: Vec<StageSettings>, components: &[&str]) -> Result<Vec<StageSettings>, Failure> {
        for (at, Setting { name, value, is_file }) in self.with_owners(components)? {
            let settings = std::mem::take(&mut all[at]);
            all[at] = if is_file {
                stages::check(value.as_ref())?;
                settings.file(name, value)
            } else {
                settings.text(name, value)
            };
        }
        Ok(all)
    }

    /// Each setting, with the place of the component that it belongs to.
    ///
    /// # Errors
    /// For an option that belongs to none of them.
    pub(crate) fn with_owners(&self, components: &[&str]) -> Result<Vec<(usize, Setting<'_>)>, Failure> {
        let given = self.texts.iter().map(|text| (text, false)).chain(self.files.iter().map(|file| (file, true)));
        let settings = given.map(|(option, is_file)| {
            let form = if is_file { "--setting-file NAME=FILE" } else { "--setting NAME=TEXT" };
            let (name, value) =
                option.split_once('=').ok_or_else(|| Failure::usage(format!("a setting has no `=`: write {form}")))?;
            let (at, name) = owner(name, components)?;
            Ok((at, Setting { name, value, is_file }))
        });
        settings.collect()
    }
}

/// The place of the component that a setting belongs to, and the setting's own name.
fn owner<'a>(name: &'a str, components: &[&str]) -> Result<(usize, &'a str), Failure> {
    // No message shows the name, because it can be the start of a value that was given without one.
    let why = match (name.rsplit_once('.'), components) {
        (_, []) => "a setting has no stage: give a component as a file, or write `settings` in its `[[stage]]`".to_owned(),
        (None, [_]) => return Ok((0, name)),
        (None, [first, ..]) => format!("a setting can be for several stages: write `{first}.NAME`, for example"),
        (Some((stage, own)), _) => match components.iter().position(|known| *known == stage) {
            Some(at) => return Ok((at, own)),
            None => format!("a setting is for no stage that is given: choose from `{}`", components.join("`, `")),
        },
    };
    Err(Failure::usage(why))
}

/// Shows nothing, because a setting can be secret.
impl std::fmt::Debug for SettingOptions {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SettingOptions").finish_non_exhaustive()
    }
}
