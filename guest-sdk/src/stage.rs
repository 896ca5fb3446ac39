//! The traits for components that are stages of a cache.
//!
//! The methods have no `self`: a stage is pure, and the host may discard an instance between two calls. Bytes are passed as a `Vec`, so that
//! a stage can change them in place or return them; the host has to copy them into the component anyway.

/// Converts values to bytes and back.
///
/// ```
/// use bellwether_guest::{Serializer, cbor};
///
/// struct Debugging;
///
/// impl Serializer for Debugging {
///     fn serialize(value: Vec<u8>) -> Result<Vec<u8>, String> {
///         let text: String = cbor::decode(&value).map_err(|error| error.to_string())?;
///         Ok(text.into_bytes())
///     }
///
///     fn deserialize(bytes: Vec<u8>) -> Result<Vec<u8>, String> {
///         let text = String::from_utf8(bytes).map_err(|error| error.to_string())?;
///         cbor::encode(&text).map_err(|error| error.to_string())
///     }
/// }
///
/// bellwether_guest::export_serializer!(Debugging);
/// ```
pub trait Serializer {
    /// The bytes to store for a value, which is exactly one well-formed CBOR data item.
    ///
    /// # Errors
    /// A text that says which part of the value cannot be serialized.
    fn serialize(value: Vec<u8>) -> Result<Vec<u8>, String>;

    /// The value of the stored bytes, as exactly one CBOR data item.
    ///
    /// # Errors
    /// A text that says what is wrong with the bytes.
    fn deserialize(bytes: Vec<u8>) -> Result<Vec<u8>, String>;
}

/// Compresses bytes.
pub trait Compressor {
    /// The compressed bytes, or `None` to store them uncompressed. The host stores the bytes even if they are longer, so return `None` if
    /// compression does not pay.
    ///
    /// # Errors
    /// A text that says why these bytes cannot be compressed.
    fn compress(bytes: Vec<u8>) -> Result<Option<Vec<u8>>, String>;

    /// The original bytes.
    ///
    /// # Errors
    /// A text that says what is wrong with the bytes, or that the result would be longer than `max_size` bytes. Check that before you
    /// allocate memory for the result: the bytes may come from an attacker.
    fn decompress(bytes: Vec<u8>, max_size: u64) -> Result<Vec<u8>, String>;
}

/// Derives entry names from keys.
pub trait Identity {
    /// The part of the store's key after the cache's name. The same arguments must always return the same text, and different entries
    /// different texts. `content`, if any, is canonical CBOR (RFC 8949, section 4.2).
    ///
    /// # Errors
    /// A text that says what is wrong with the key or the content.
    fn generate(cache: &str, key: &str, content: Option<&[u8]>) -> Result<String, String>;
}

/// Exports a type that implements [`Serializer`] as this component's serializer.
#[macro_export]
macro_rules! export_serializer {
    ($stage:ty) => {
        const _: () = {
            struct Exported;

            impl $crate::bindings::serializer::exports::bellwether::core::serializer::Guest for Exported {
                fn serialize(value: ::std::vec::Vec<u8>) -> ::core::result::Result<::std::vec::Vec<u8>, ::std::string::String> {
                    <$stage as $crate::Serializer>::serialize(value)
                }

                fn deserialize(bytes: ::std::vec::Vec<u8>) -> ::core::result::Result<::std::vec::Vec<u8>, ::std::string::String> {
                    <$stage as $crate::Serializer>::deserialize(bytes)
                }
            }

            // A native library cannot export names with an `@`, as the WIT's have.
            #[cfg(target_family = "wasm")]
            $crate::bindings::serializer::export_serializer_stage! { Exported with_types_in $crate::bindings::serializer }
            #[cfg(not(target_family = "wasm"))]
            const _: () = {
                let _ = <Exported as $crate::bindings::serializer::exports::bellwether::core::serializer::Guest>::serialize;
                let _ = <Exported as $crate::bindings::serializer::exports::bellwether::core::serializer::Guest>::deserialize;
            };
        };
    };
}

/// Exports a type that implements [`Compressor`] as this component's compressor.
#[macro_export]
macro_rules! export_compressor {
    ($stage:ty) => {
        const _: () = {
            struct Exported;

            impl $crate::bindings::compressor::exports::bellwether::core::compressor::Guest for Exported {
                fn compress(
                    bytes: ::std::vec::Vec<u8>,
                ) -> ::core::result::Result<::core::option::Option<::std::vec::Vec<u8>>, ::std::string::String> {
                    <$stage as $crate::Compressor>::compress(bytes)
                }

                fn decompress(
                    bytes: ::std::vec::Vec<u8>,
                    max_size: u64,
                ) -> ::core::result::Result<::std::vec::Vec<u8>, ::std::string::String> {
                    <$stage as $crate::Compressor>::decompress(bytes, max_size)
                }
            }

            #[cfg(target_family = "wasm")]
            $crate::bindings::compressor::export_compressor_stage! { Exported with_types_in $crate::bindings::compressor }
            #[cfg(not(target_family = "wasm"))]
            const _: () = {
                let _ = <Exported as $crate::bindings::compressor::exports::bellwether::core::compressor::Guest>::compress;
                let _ = <Exported as $crate::bindings::compressor::exports::bellwether::core::compressor::Guest>::decompress;
            };
        };
    };
}

/// Exports a type that implements [`Identity`] as this component's identity.
#[macro_export]
macro_rules! export_identity {
    ($stage:ty) => {
        const _: () = {
            struct Exported;

            impl $crate::bindings::identity::exports::bellwether::core::identity::Guest for Exported {
                fn generate(
                    cache: ::std::string::String,
                    key: ::std::string::String,
                    content: ::core::option::Option<::std::vec::Vec<u8>>,
                ) -> ::core::result::Result<::std::string::String, ::std::string::String> {
                    <$stage as $crate::Identity>::generate(&cache, &key, content.as_deref())
                }
            }

            #[cfg(target_family = "wasm")]
            $crate::bindings::identity::export_identity_stage! { Exported with_types_in $crate::bindings::identity }
            #[cfg(not(target_family = "wasm"))]
            const _: () = {
                let _ = <Exported as $crate::bindings::identity::exports::bellwether::core::identity::Guest>::generate;
            };
        };
    };
}
