//! `--watch`: waits until a guest's component has changed.

use std::future::pending;
use std::time::Duration;

use bellwether::Runtime;
use bellwether::error::RegistryFault;
use bellwether::oci::Reference;
use bellwether::runtime::{ComponentDigest, ComponentSource};

use super::file_version::FileVersion;
use super::load::{Attempt, Origin, Read, is_missing};
use super::plan::PlannedGuest;
use crate::output;

/// How often a file is looked at.
const WATCH: Duration = Duration::from_millis(300);

/// How often a registry is asked.
const WATCH_REGISTRY: Duration = Duration::from_secs(5);

/// The longest pause between pulls that fail, unless the registry asks for more.
const MAX_PAUSE: Duration = Duration::from_mins(10);

#[allow(clippy::large_enum_variant, reason = "its event has it in a box")]
pub(super) enum Change {
    File,
    Pulled(Read),
    /// A tag has moved to something that no further pull would make a component.
    Refused(Attempt),
}

/// `known` is what the last load has found.
pub(super) async fn next_change(plan: &PlannedGuest, known: Origin, runtime: &Runtime) -> Change {
    match plan.file.to_string_lossy().parse::<Reference>() {
        Ok(reference) if reference.is_pinned() || plan.pin().is_some() => pending().await,
        Ok(reference) => Box::pin(of_tag(plan, &reference, known.manifest, runtime)).await,
        Err(_) => of_file(plan, known.version).await,
    }
}

async fn of_file(plan: &PlannedGuest, known: Option<FileVersion>) -> Change {
    let mut seen = known;
    loop {
        pause(plan, WATCH).await;
        // A file that is being written still grows, and is looked at again.
        let before = std::mem::replace(&mut seen, FileVersion::of(&plan.file));
        if seen.is_some() && seen != known && seen == before {
            return Change::File;
        }
    }
}

async fn of_tag(plan: &PlannedGuest, reference: &Reference, known: Option<ComponentDigest>, runtime: &Runtime) -> Change {
    let (mut time, mut has_failed) = (WATCH_REGISTRY, false);
    loop {
        pause(plan, time).await;
        let (failure, next_time) = match plan.registries.resolve(reference).await {
            Ok(manifest) if Some(manifest) != known => {
                let mut origin = Origin::of(plan);
                match runtime.fetch(ComponentSource::from(&plan.file).registries(plan.registries.clone())).await {
                    Ok(component) => return Change::Pulled(Read::new(origin, component)),
                    Err(why) if why.registry().is_some_and(|error| is_final(&error.why)) => {
                        origin.manifest = Some(manifest);
                        return Change::Refused(Attempt::failed(origin, why.into()));
                    }
                    // Each attempt counts as a pull, even if the download then fails.
                    Err(why) => (Some(why), MAX_PAUSE.min(time * 2)),
                }
            }
            resolved => (resolved.err(), WATCH_REGISTRY),
        };
        time = failure.as_ref().and_then(|why| why.registry()?.retry_after).unwrap_or_default().max(next_time);
        // An outage is reported once.
        if let (false, Some(why)) = (std::mem::replace(&mut has_failed, failure.is_some()), failure) {
            output::warn(&format!("the former build goes on: {}", plan.blame(why.into())));
        }
    }
}

fn is_final(fault: &RegistryFault) -> bool {
    matches!(fault, RegistryFault::NoComponent(_) | RegistryFault::TooLarge { .. })
}

/// A new build is tried with its directories, so the pause lasts until they are there.
async fn pause(plan: &PlannedGuest, time: Duration) {
    tokio::time::sleep(time).await;
    while plan.policy.grant.directories.iter().any(is_missing) {
        tokio::time::sleep(WATCH).await;
    }
}
