//! The options that leave everything to the platform. Each program compiles this file with its own bindings.

use crate::bindings::bellwether::sync::cache::{Expiry, Herd, Options, Stage};

pub(crate) fn defaults() -> Options<'static> {
    let (identity, serializer, compressor) = (Stage::Default, Stage::Default, Stage::Default);
    Options { version: None, expire: Expiry::Default, herd: Herd::Default, identity, serializer, compressor, extension: None }
}
