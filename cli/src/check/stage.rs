//! Loads a stage, and tests it by the rules of each kind that it exports.

use std::path::Path;
use std::time::{Duration, Instant};

use bellwether::runtime::FetchedComponent;
use bellwether::stage::component::{StageComponent, StageEngine, StageEngineOptions, StageLimits};
use ciborium::Value;
use clap::Args;

use super::report::Report;
use super::{Options, compressor, identity, serializer};
use crate::failure::Failure;
use crate::settings::Settings;
use crate::stage_settings::SettingOptions;
use crate::{stage_times, stages, value};

/// What a stage is tried with.
#[derive(Debug, Args)]
pub(crate) struct StageInput {
    #[command(flatten)]
    settings: SettingOptions,

    /// A value of your own, for a serializer that has a schema. Can be repeated.
    #[arg(long = "value", value_name = "JSON", value_parser = json, help_heading = "Stages")]
    pub(crate) values: Vec<Value>,
}

fn json(text: &str) -> Result<Value, String> {
    value::from_json(text.into())
}

pub(super) async fn check(
    settings: &Settings,
    options: &Options,
    fetched: &FetchedComponent,
    report: &mut Report,
) -> Result<(), Failure> {
    let mut limits = StageLimits::default();
    limits.deadline = options.deadline.unwrap_or(limits.deadline);
    let (component, fresh, load) = load(settings, &options.file, fetched, &options.input, limits).await?;
    report.load = Some(load);
    if let Some(stage) = component.serializer() {
        serializer::check(stage.as_ref(), &options.input.values, options.may_refuse, report).await;
    }
    if let Some(stage) = component.compressor() {
        compressor::check(stage.as_ref(), report).await;
    }
    if let (Some(stage), Some(fresh)) = (component.identity(), fresh.identity()) {
        identity::check(stage.as_ref(), fresh.as_ref(), report).await;
    }
    let value = options.input.values.first().cloned().unwrap_or_else(|| stage_times::document(1024));
    report.calls = stage_times::measure(&component, &value, 1024).await?;
    if component.draws_random_numbers() {
        let text = "it draws secure random numbers while it writes, but those of a stage are fixed. A cipher would repeat its nonces: \
                    use the cache's setting `encryption` instead";
        report.remarks.push(("warning", text.to_owned()));
    }
    report.memory = Some(component.memory());
    Ok(())
}

/// Loads the stage twice, so that the second one has seen none of the calls of the first. The time is that with the code in the cache.
pub(crate) async fn load(
    settings: &Settings,
    file: &Path,
    fetched: &FetchedComponent,
    input: &StageInput,
    limits: StageLimits,
) -> Result<(StageComponent, StageComponent, Duration), Failure> {
    let (wasm, compile_limits) = (fetched.bytes().clone(), settings.limits_for_trials());
    let (name, settings) = (file.display().to_string(), input.settings.of_only(&stages::name_of(file))?);
    let loading = tokio::task::spawn_blocking(move || {
        let engine = StageEngine::new(&StageEngineOptions::default())?.with_compile_limits(compile_limits);
        let component = engine.load_with_settings(&name, &wasm, limits.clone(), &settings)?;
        let began = Instant::now();
        let fresh = engine.load_with_settings(&name, &wasm, limits, &settings)?;
        Ok::<_, bellwether::Error>((component, fresh, began.elapsed()))
    });
    Ok(loading.await.map_err(|why| Failure::system("cannot load the component", &why))??)
}
