//! Applications that were written for a release still run after an update of their SDK. They run in memory.
//!
//! The applications are a release's templates and the cases of its SDKs. The values of `tests/released/` run under `cbor` and
//! `json`. What a released SDK for Python or TypeScript cached has to stay cached, and a hit that equalled a miss still has to.
//! Rust has a fixed list.

use std::path::PathBuf;

use anyhow::Result;

use super::{python, rust, typescript};
use crate::steps::{Steps, all};
use crate::templates::{PYTHON, RUST, TYPESCRIPT};

/// The two oldest releases have only the SDK for Rust, and their programs are only type-checked.
pub(super) const RELEASES: &[&str] = super::RELEASES.split_at(super::RELEASES.len() - 2).0;

pub(super) fn run(steps: &Steps) -> Result<()> {
    let languages = [(RUST, rust::run as fn(&Steps) -> Result<()>), (PYTHON, python::run), (TYPESCRIPT, typescript::run)];
    all(steps.side_by_side(languages, |steps, (language, run)| {
        language.step(steps, &format!("released applications in {}", language.name), || run(steps)).map(drop)
    }))
}

/// Where the applications of a language are unpacked.
pub(super) fn folder(steps: &Steps, language: &str) -> PathBuf {
    steps.target().join("released-applications").join(language)
}
