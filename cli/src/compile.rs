//! `bellwether compile`: compiles components before they are needed.

use std::collections::BTreeSet;
use std::path::PathBuf;

use bellwether::runtime::Compiled;
use clap::Args;

use crate::failure::Failure;
use crate::settings::Settings;
use crate::{output, stages};

/// Compiles guests and stages into the code cache, so that they start at once.
///
/// Use it while an image is built, with the same configuration as later: `directory` under [code] says where the code is kept. It needs no store.
/// The code is found again by the same version of this program on processors with the same instructions. Components from registries
/// are kept there too, so that pinned ones start without their registry.
#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  bellwether compile app.wasm lz4.wasm\n  bellwether compile --config bellwether.toml     all its stages and guests"
)]
pub(crate) struct Options {
    /// The components. By default all stages and guests of the configuration.
    #[arg(value_name = "FILE")]
    files: Vec<PathBuf>,
}

/// Performs [`Options`].
pub(crate) async fn compile(settings: &Settings, options: &Options) -> Result<u8, Failure> {
    options.files.iter().try_for_each(|file| stages::check(file))?;
    let (mut builder, guests) = settings.components()?;
    if options.files.is_empty() && guests.is_empty() && builder.stages().next().is_none() {
        return Err(Failure::usage("there is nothing to compile: name a component, or a configuration with stages or guests"));
    }
    let (mut components, mut own_stages, mut tenants) = (Vec::new(), Vec::new(), BTreeSet::new());
    let is_whole = options.files.is_empty();
    if is_whole {
        builder = builder.fetch_stages().await?;
        for guest in guests {
            let is_first = tenants.insert(guest.tenant_id().to_owned());
            for stage in guest.stages().iter().filter(|_| is_first) {
                own_stages.push((guest.tenant_id().to_owned(), stage.clone(), builder.fetch(stage.source()).await?));
            }
            components.push((
                Some(format!("guest {:?}", guest.name())),
                guest.component().to_owned(),
                builder.fetch(guest.source()).await?,
            ));
        }
    }
    for file in &options.files {
        components.push((None, file.clone(), builder.fetch(file).await?));
    }
    let compiling = tokio::task::spawn_blocking(move || {
        let mut compiler = builder.compiler()?;
        for (name, wasm, limits) in builder.stages().filter(|_| is_whole) {
            report(&format!("stage {name:?}"), compiler.compile_stage(name, wasm.clone(), limits.clone())?)?;
        }
        for (tenant, stage, component) in own_stages {
            let done = compiler.compile_stage(stage.name(), component, stage.options().limits.clone())?;
            report(&format!("stage {:?} of {tenant:?}", stage.name()), done)?;
        }
        components.into_iter().try_for_each(|(title, file, component)| {
            let done = compiler.compile(component)?;
            report(&title.unwrap_or_else(|| format!("{} {}", done.kind, file.display())), done)
        })
    });
    compiling.await.map_err(|why| Failure::system("cannot compile", &why))??;
    Ok(0)
}

fn report(what: &str, compiled: Compiled) -> Result<(), Failure> {
    let Compiled { was_cached, took, .. } = compiled;
    output::line(&if was_cached {
        format!("{what}: its code was in the cache")
    } else {
        format!("{what}: compiled in {:.1} s", took.as_secs_f64())
    })
}
