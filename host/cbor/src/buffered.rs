//! Recognizes the places of a value that serde reads through a buffer: flattened fields, internally tagged enums and untagged enums.
//!
//! That buffer asks every type for its text form, whatever the format says (<https://github.com/serde-rs/serde/issues/2172>). serde does not
//! tell a format about these places, so they are recognized by who calls, and with which types. A place that is missed keeps the compact
//! form, as untagged enums always do: they are written exactly as their content is. The tests of shapes fail if serde changes these signs.

use std::any::type_name;
use std::panic::Location;

/// Where a method of the serializer was called.
pub(super) type Caller = &'static Location<'static>;

/// Whether the caller is one of serde's adapters, which write flattened fields and the tags of newtype variants.
pub(super) fn is_adapter(caller: Caller) -> bool {
    let directory = caller.file().strip_suffix("ser.rs").and_then(|path| path.strip_suffix(['/', '\\']));
    directory.is_some_and(|directory| directory.ends_with("private") && directory.contains("serde"))
}

/// Whether a field of type `T` is the tag of its struct or map, which `opener` began. In derived code only a tag is a bare `str`, and both
/// calls have the position of the `derive`.
pub(super) fn is_tag<T: ?Sized>(opener: Caller, caller: Caller) -> bool {
    type_name::<T>() == "str" && (opener == caller || is_adapter(opener))
}

/// Whether a visitor with this result fills the buffer.
pub(super) fn is_buffer<T>() -> bool {
    let name = type_name::<T>();
    name.starts_with("serde") && name.contains("::content::Content")
}

/// Whether a field identifier of this type can own an unknown key, for a flattened map. Other identifiers are enums without data.
pub(super) fn keeps_key<T>() -> bool {
    std::mem::needs_drop::<T>()
}
