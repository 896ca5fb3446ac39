//! The settings that a platform gives to a guest.

use std::env;

use crate::{Error, Result};

/// The value of a setting: that of `wasi:config`, or else that of the environment.
///
/// # Errors
/// [`Error::Invalid`] if neither has it; [`Error::Unavailable`] if the platform cannot read it.
pub fn setting(name: &str) -> Result<String> {
    find(name)?.ok_or_else(|| {
        #[cfg(target_family = "wasm")]
        let remedy = format!("add it to `config` in the guest's table of the configuration, or give it to all guests with `--config-value {name}=…`");
        #[cfg(not(target_family = "wasm"))]
        let remedy = "call `testing::set_setting` in the test";
        Error::Invalid(format!("the setting {name} is missing: {remedy}"))
    })
}

/// As [`setting`], with a value for a missing one.
///
/// # Errors
/// [`Error::Unavailable`] if the platform cannot read it.
pub fn setting_or(name: &str, default: &str) -> Result<String> {
    Ok(find(name)?.unwrap_or_else(|| default.to_owned()))
}

#[cfg_attr(not(target_family = "wasm"), allow(clippy::unnecessary_wraps, reason = "only a platform can fail"))]
fn find(name: &str) -> Result<Option<String>> {
    #[cfg(target_family = "wasm")]
    let configured = {
        use crate::bindings::config::wasi::config::store;

        store::get(name).map_err(|(store::Error::Upstream(why) | store::Error::Io(why))| {
            Error::unavailable_for_now(format!("the platform cannot read the setting {name}: {why}"))
        })?
    };
    #[cfg(not(target_family = "wasm"))]
    let configured = super::answers::setting(name);
    Ok(configured.or_else(|| env::var(name).ok()))
}
