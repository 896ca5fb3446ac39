//! Loads a stage, and tests it by the rules of each kind that it exports.

use std::path::Path;
use std::time::{Duration, Instant};

use bellwether::runtime::{ComponentInfo, ComponentKind, FetchedComponent, StageSettings};
use bellwether::stage::component::{StageComponent, StageEngine, StageEngineOptions, StageLimits};
use ciborium::Value;
use clap::Args;

use super::inputs::Inputs;
use super::report::Report;
use super::{Options, against, compressor, identity, serializer};
use crate::failure::Failure;
use crate::settings::Settings;
use crate::stage_settings::SettingOptions;
use crate::{stage_times, stages, value};

/// What a stage is tried with.
#[derive(Debug, Args)]
pub(crate) struct StageInput {
    #[command(flatten)]
    settings: SettingOptions,

    /// A value of your own, for a serializer that has a schema: JSON, or what `get` prints, such as h'00ff' for bytes. Can be repeated.
    #[arg(long = "value", value_name = "JSON", value_parser = parse, help_heading = "Stages")]
    pub(crate) values: Vec<Value>,
}

impl StageInput {
    pub(crate) fn settings_of(&self, file: &Path) -> Result<StageSettings, Failure> {
        self.settings.over(StageSettings::default(), &stages::name_of(file))
    }
}

fn parse(text: &str) -> Result<Value, String> {
    let may_be_diagnostic = ["h'", "(", "NaN", "Infinity"].iter().any(|mark| text.contains(mark));
    value::from_json(text.as_bytes())
        .or_else(|of_json| value::from_diagnostic(text).map_err(|why| if may_be_diagnostic { why } else { of_json }))
}

pub(super) async fn check(
    settings: &Settings,
    options: &Options,
    fetched: &FetchedComponent,
    report: &mut Report,
) -> Result<(), Failure> {
    let mut limits = StageLimits::default();
    limits.deadline = options.deadline.unwrap_or(limits.deadline);
    let given = [options.input.values.clone(), options.cached.read(settings).await?].concat();
    let own = options.input.settings_of(&options.file)?;
    let (component, fresh, load) = load(settings, &options.file, fetched, own.clone(), limits.clone()).await?;
    report.load = Some(load);
    let inputs = inputs_of(&component, &given).await;
    if let Some(file) = &options.old.file {
        let (old, old_settings) = load_old(settings, options, file, &own, limits).await?;
        let old_inputs = inputs_of(&old, &given).await;
        against::compare((&component, &inputs), (&old, &old_inputs), own.has_same_bytes(&old_settings), &given, report).await;
    }
    if let Some(stage) = component.serializer() {
        serializer::check(stage.as_ref(), &given, &inputs, options.schema, report).await;
    }
    if let Some(stage) = component.compressor() {
        compressor::check(stage.as_ref(), report).await;
    }
    if let (Some(stage), Some(fresh)) = (component.identity(), fresh.identity()) {
        identity::check(stage.as_ref(), fresh.as_ref(), report).await;
    }
    let value = given.first().cloned().unwrap_or_else(|| stage_times::document(1024));
    report.calls = stage_times::measure(&component, &value, 1024).await?;
    if component.draws_random_numbers() {
        let text = "it draws secure random numbers while it writes, but those of a stage are fixed. A cipher would repeat its nonces: \
                    use the cache's setting `encryption` instead";
        report.remarks.push(("warning", text.to_owned()));
    }
    report.memory = Some(component.memory());
    Ok(())
}

async fn inputs_of(component: &StageComponent, given: &[Value]) -> Inputs {
    match component.serializer() {
        Some(stage) => Inputs::of(stage.as_ref(), given).await,
        None => Inputs::default(),
    }
}

/// Loads the build of `--against`, and returns it with its settings.
async fn load_old(
    settings: &Settings,
    options: &Options,
    file: &Path,
    of_new: &StageSettings,
    limits: StageLimits,
) -> Result<(StageComponent, StageSettings), Failure> {
    let fetched = settings.fetch(file, None).await?;
    let info = ComponentInfo::read(fetched.clone())?;
    if info.kind() != ComponentKind::Stage {
        return Err(Failure::usage(format!("{} is no stage: give --against an older build of the stage", file.display())));
    }
    // The new build can be the first one that takes settings.
    let takes_settings = info.exports().any(|name| name.starts_with("bellwether:core/settings"));
    let inherited = if takes_settings { of_new.clone() } else { StageSettings::default() };
    let own = options.old.settings().over(inherited, &stages::name_of(file))?;
    Ok((load(settings, file, &fetched, own.clone(), limits).await?.0, own))
}

/// Loads the stage twice, so that the second one has seen none of the calls of the first. The time is that with the code in the cache.
pub(crate) async fn load(
    settings: &Settings,
    file: &Path,
    fetched: &FetchedComponent,
    stage_settings: StageSettings,
    limits: StageLimits,
) -> Result<(StageComponent, StageComponent, Duration), Failure> {
    let (name, wasm, compile_limits) = (file.display().to_string(), fetched.bytes().clone(), settings.limits_for_trials());
    let loading = tokio::task::spawn_blocking(move || {
        let engine = StageEngine::new(&StageEngineOptions::default())?.with_compile_limits(compile_limits);
        let component = engine.load_with_settings(&name, &wasm, limits.clone(), &stage_settings)?;
        let began = Instant::now();
        let fresh = engine.load_with_settings(&name, &wasm, limits, &stage_settings)?;
        Ok::<_, bellwether::Error>((component, fresh, began.elapsed()))
    });
    Ok(loading.await.map_err(|why| Failure::system("cannot load the component", &why))??)
}
