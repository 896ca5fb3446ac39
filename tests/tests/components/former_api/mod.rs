//! The deprecated calls, which released programs use. All other tests use the API that the manual teaches.
#![allow(deprecated, reason = "this suite tests them")]

mod caches;
mod guests;
mod locks;
mod settings;
