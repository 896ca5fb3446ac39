//! Reads worlds: from a built component, or from the files of a platform.
//!
//! The parser of WIT has no limits, and trusts its input. So each input passes a [`ReadingTrial`] first, which calls [`try_out`] in
//! another process.

use bellwether::runtime::{FetchedComponent, ReadingTrial};
use wit_bindgen_core::wit_parser::decoding::DecodedWasm;

pub(crate) use self::files::{WitFiles, WorldOptions};
use crate::world::{World, decode};

mod contract;
mod files;

/// Reads a component, a binary package, or the texts of packages, as this program does after the trial. That reports any error.
pub(crate) fn try_out(input: &[u8]) {
    if input.starts_with(b"\0asm") { drop(files::printed(input)) } else { files::try_out(input) }
}

/// The world that a built component has. An error continues a sentence about the component. This blocks the thread.
pub(crate) fn of_component(component: &FetchedComponent, trial: &ReadingTrial) -> Result<World, String> {
    trial.run("the component", component.bytes(), component.digest())?;
    match decode(component.bytes()) {
        Ok(DecodedWasm::Component(resolve, id)) => World::new(resolve, id),
        Ok(DecodedWasm::WitPackage(..)) => Err("is a package of WIT without code: give a built component".to_owned()),
        Err(why) => {
            let why = bellwether::printable::short_line(&why, bellwether::printable::MAX_TEXT);
            Err(format!("has imports or exports that WIT cannot describe: {why}"))
        }
    }
}
