//! `config check`: a start of `serve` that keeps its data in memory and does not listen.

use std::collections::BTreeSet;
use std::path::Path;

use bellwether::Runtime;
use bellwether::config::{ConfiguredGuest, HttpRoute};
use bellwether::error::Error;
use bellwether::runtime::{ComponentInfo, ComponentKind};

use super::apps::Apps;
use super::load::without_missing_directories;
use super::plan::of_guest;
use super::{Options, store};
use crate::failure::Failure;
use crate::output;
use crate::settings::Settings;

/// Checks a configuration. Unless it `is_for_serve`, its guests without a route count too.
///
/// # Errors
/// For anything that would keep a command from using it.
pub(crate) async fn check_config(given: &Settings, file: &Path, is_for_serve: bool, skips_builds: bool) -> Result<(), Failure> {
    let settings = &given.for_checking(file.to_owned());
    let Some(config) = settings.read_config()? else { return Ok(()) };
    let stores = given.named_stores(Some(&config));
    let (options, routes) = (Options::default(), &config.http().routes);
    let with_route: BTreeSet<_> = routes.iter().map(HttpRoute::guest).collect();
    let others: Vec<_> = config.guests().filter(|guest| !is_for_serve && !with_route.contains(guest.name())).cloned().collect();
    if skips_builds {
        return Box::pin(Apps::try_file(settings, config, &options, stores)).await;
    }
    let runtime = if is_for_serve || !routes.is_empty() {
        // First the file's own addresses, because those of the options would hide their faults.
        settings.check_stores(&config)?;
        let config = if is_for_serve { given.with_addresses(config) } else { config };
        let store_of_locks = is_for_serve.then(|| given.store_of_locks(&config));
        let apps = Box::pin(Apps::try_start(settings, config, &options)).await?;
        match apps.check_stores(stores) {
            // The file may be checked on another machine than the one whose environment names the store.
            Err(why) if !is_for_serve => output::warn(&format!("`serve` would not start here: {why}")),
            checked => checked?,
        }
        if let Some(store) = store_of_locks.filter(|_| apps.may_use_locks()) {
            store::check_locks(store).await?;
        }
        apps.runtime().clone()
    } else {
        settings.trial_runtime(Some(config), &options.stages).await?
    };
    for guest in others {
        load_alone(&runtime, &guest).await.map_err(|why| of_guest(Some(&guest), why.into()))?;
    }
    Ok(())
}

/// Loads a guest without a route, as `run NAME` or `serve NAME` would.
async fn load_alone(runtime: &Runtime, guest: &ConfiguredGuest) -> Result<(), Error> {
    let component = runtime.fetch(guest.source()).await?;
    let (info, tenant) = (ComponentInfo::read(component.clone())?, guest.tenant(runtime)?);
    for stage in guest.stages() {
        stage.load(&tenant).await?;
    }
    // Only for its warnings.
    _ = without_missing_directories(guest.name(), guest.policy());
    match info.kind() {
        ComponentKind::HttpHandler { .. } => tenant.load_http(component).await.map(drop),
        // Only its platform can link a plugin.
        ComponentKind::Plugin => Ok(()),
        _ => tenant.load(component).await.map(drop),
    }
}
