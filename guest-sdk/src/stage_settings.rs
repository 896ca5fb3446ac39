//! The settings that the host gives to a stage.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

/// Prepares an instance of a stage from its settings. The stage keeps the result in a static variable for its calls.
///
/// ```
/// use std::cell::Cell;
///
/// use bellwether_guest::{Configure, Settings};
///
/// struct Stage;
///
/// thread_local!(static LEVEL: Cell<u8> = const { Cell::new(6) });
///
/// impl Configure for Stage {
///     fn configure(settings: &mut Settings) -> Result<(), String> {
///         LEVEL.set(settings.parse("level")?.unwrap_or(6));
///         Ok(())
///     }
/// }
///
/// bellwether_guest::export_settings!(Stage);
///
/// Settings::from_iter([("level", "9")]).apply::<Stage>().unwrap();
/// assert_eq!(LEVEL.get(), 9);
/// ```
pub trait Configure {
    /// Takes the settings that the stage knows. The host calls it once for each instance, before any other function, also if there are no
    /// settings. Any that it leaves are reported as unknown.
    ///
    /// # Errors
    /// A text that says which setting is wrong or missing. The host then does not load the stage. It may log the text, so leave values out.
    fn configure(settings: &mut Settings) -> Result<(), String>;
}

/// The settings of a stage by their names. Each is a text or the bytes of a file.
#[derive(Default)]
pub struct Settings {
    given: BTreeMap<String, Vec<u8>>,
    /// The names that the stage has asked for.
    known: Vec<&'static str>,
}

impl Settings {
    /// Takes the bytes of a setting; `None` if it was not given.
    pub fn bytes(&mut self, name: &'static str) -> Option<Vec<u8>> {
        self.known.push(name);
        self.given.remove(name)
    }

    /// Takes a setting as a `String`, a number or any other type that can be parsed; `None` if it was not given. White space around it and a
    /// byte order mark are dropped, because the text can come from a file.
    ///
    /// # Errors
    /// A text that names the setting, if it cannot be parsed.
    pub fn parse<T: FromStr<Err: fmt::Display>>(&mut self, name: &'static str) -> Result<Option<T>, String> {
        let Some(bytes) = self.bytes(name) else { return Ok(None) };
        let text = String::from_utf8(bytes).map_err(|_| format!("`{name}` is not text: save it as UTF-8"))?;
        let parsed = text.trim_start_matches('\u{feff}').trim().parse();
        parsed.map(Some).map_err(|why| format!("`{name}` is invalid: {why}"))
    }

    /// Configures a stage as the host does. Tests call this.
    ///
    /// # Errors
    /// Those of [`Configure::configure`], and a text that names a setting which the stage does not know.
    pub fn apply<S: Configure>(mut self) -> Result<(), String> {
        S::configure(&mut self)?;
        let Some(unknown) = self.given.keys().next() else { return Ok(()) };
        Err(match self.known.as_slice() {
            [] => format!("there is no setting `{unknown}`: leave it out"),
            known => format!("there is no setting `{unknown}`: choose from `{}`", known.join("`, `")),
        })
    }
}

impl<N: Into<String>, V: Into<Vec<u8>>> FromIterator<(N, V)> for Settings {
    fn from_iter<I: IntoIterator<Item = (N, V)>>(settings: I) -> Self {
        Self { given: settings.into_iter().map(|(name, value)| (name.into(), value.into())).collect(), known: Vec::new() }
    }
}

/// Shows only the names, because values can be secret.
impl fmt::Debug for Settings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.given.keys()).finish()
    }
}

/// Exports a type that implements [`Configure`], so that this component's stages get settings.
#[macro_export]
macro_rules! export_settings {
    ($stage:ty) => {
        const _: () = {
            struct Exported;

            impl $crate::bindings::settings::exports::bellwether::core::settings::Guest for Exported {
                fn configure(
                    settings: ::std::vec::Vec<(::std::string::String, ::std::vec::Vec<u8>)>,
                ) -> ::core::result::Result<(), ::std::string::String> {
                    <$crate::Settings as ::core::iter::FromIterator<_>>::from_iter(settings).apply::<$stage>()
                }
            }

            #[cfg(target_family = "wasm")]
            $crate::bindings::settings::export_stage_settings! { Exported with_types_in $crate::bindings::settings }
            #[cfg(not(target_family = "wasm"))]
            const _: () = {
                let _ = <Exported as $crate::bindings::settings::exports::bellwether::core::settings::Guest>::configure;
            };
        };
    };
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use super::*;

    struct Level;

    impl Configure for Level {
        fn configure(settings: &mut Settings) -> Result<(), String> {
            settings.bytes("dictionary");
            assert_eq!(settings.parse::<u8>("level")?.unwrap_or(9), 9);
            Ok(())
        }
    }

    #[test]
    fn setting_is_parsed_as_editors_save_it() {
        Settings::from_iter([("level", "\u{feff}9\r\n")]).apply::<Level>().unwrap();
    }

    #[test]
    fn setting_that_is_wrong_is_named_without_its_value() {
        let refusal = |name: &str, value: &[u8]| Settings::from_iter([(name, value)]).apply::<Level>().unwrap_err();
        assert_eq!(refusal("level", b"secret"), "`level` is invalid: invalid digit found in string");
        assert_eq!(refusal("level", b"\xff\xfe9\0"), "`level` is not text: save it as UTF-8");
        assert_eq!(refusal("levle", b"9"), "there is no setting `levle`: choose from `dictionary`, `level`");
    }
}
