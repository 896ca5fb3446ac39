//! Chooses among the trials, and prints them with the steps to switch.

use std::path::{Path, PathBuf};

use bellwether::cache::Cache;
use bellwether::error::StageKind;
use bellwether::oci::Reference;
use bellwether::stage::Stages as Registry;
use serde_json::json;

use super::Options;
use super::dictionary::Dictionary;
use super::sample::Sample;
use super::steps::{Change, Component, Setting, Step};
use super::trial::{Candidate, Figures, Trial};
use crate::failure::Failure;
use crate::output;
use crate::stages::Stages;
use crate::time::micros;

/// How much memory a change has to save, in percent. Less is within the error of a sample.
const MIN_SAVING: u64 = 5;

const NOTES: &str = "\
Keep the present stage if it does more than save memory, as a cipher does.
In each step, set these keys in bellwether.toml, and keep all others. Its paths are relative to it.
The steps concern every tenant of that configuration, and each can use the new stage. For one tenant alone, use `Tenant::add_stage`.
A program that names a stage when it opens the cache has to name the new one in step 2.";

pub(super) struct Report<'a> {
    options: &'a Options,
    cache: &'a Cache,
    sample: &'a Sample,
    /// The first has the present stages.
    trials: Vec<Trial>,
    /// The present stages with several values of `compress_from`.
    thresholds: Vec<Trial>,
    dictionary: Option<Dictionary>,
    /// `None`: no candidate saves enough memory to advise a change.
    best: Option<Candidate>,
    steps: Vec<Step>,
}

impl<'a> Report<'a> {
    pub(super) fn new(
        options: &'a Options,
        cache: &'a Cache,
        sample: &'a Sample,
        trials: Vec<Trial>,
        thresholds: Vec<Trial>,
        dictionary: Option<Dictionary>,
    ) -> Self {
        let memory = |trial: &Trial| trial.figures.as_ref().map_or(u64::MAX, |figures| figures.memory);
        let most = trials.first().map_or(0, |present| memory(present) / 100 * (100 - MIN_SAVING));
        // Rust types have other forms under `json`, so the sample cannot show that they would still be read.
        let is_json = |name: &str| name == "json";
        let safe =
            trials.iter().filter(|trial| is_json(&trial.candidate.serializer) == is_json(cache.stage(StageKind::Serializer)));
        let best = safe.min_by_key(|trial| memory(trial)).filter(|trial| memory(trial) <= most);
        let best = best.filter(|_| objection(cache, &trials).is_none()).map(|trial| trial.candidate.clone());
        let thresholds = if objection(cache, &trials).is_none() { thresholds } else { Vec::new() };
        Self { options, cache, sample, trials, thresholds, dictionary, best, steps: Vec::new() }
    }

    pub(super) fn chosen_dictionary(&self) -> Option<&Dictionary> {
        self.dictionary.as_ref().filter(|dictionary| self.best.as_ref().is_some_and(|best| best.compressor == dictionary.name))
    }

    fn dictionary_file(&self) -> Option<PathBuf> {
        Some(self.chosen_dictionary()?.file(&self.options.output))
    }

    /// Works out the steps to the best candidate. `config` is the file that they are for.
    pub(super) fn plan(&mut self, given: &Stages, config: Option<&Path>) -> Result<(), Failure> {
        let Some(best) = &self.best else { return Ok(()) };
        let (kind, to) = if best.serializer == self.cache.stage(StageKind::Serializer) {
            (StageKind::Compressor, &best.compressor)
        } else {
            (StageKind::Serializer, &best.serializer)
        };
        let component = match self.dictionary_file().filter(|_| self.chosen_dictionary().is_some_and(|chosen| chosen.is_new)) {
            Some(dictionary) => Some(Component {
                file: self.options.zstd.as_ref().map_or_else(|| "zstd.wasm".into(), |file| as_seen_from(config, file)),
                settings: [("dictionary".to_owned(), Setting::File(as_seen_from(config, &dictionary)))].into(),
            }),
            None => given.component(to)?.map(|(file, settings)| {
                let settings = settings.into_iter().map(|given| {
                    let file = given.is_file.then(|| Setting::File(as_seen_from(config, given.value.as_ref())));
                    (given.name.to_owned(), file.unwrap_or_else(|| Setting::of_text(given.value)))
                });
                Component { file: as_seen_from(config, &file), settings: settings.collect() }
            }),
        };
        let (cache, from, reads) = (self.cache.name(), self.cache.stage(kind), self.cache.read_stages(kind));
        self.steps = Change { cache, kind, from, to, reads, component, has_envelope: self.cache.has_envelope() }.steps();
        Ok(())
    }

    /// Why no change is advised.
    fn reason(&self) -> Option<String> {
        let no_saving = || format!("No safe change saves {MIN_SAVING} % of the memory");
        self.best.is_none().then(|| objection(self.cache, &self.trials).map_or_else(no_saving, str::to_owned))
    }

    pub(super) fn print(&self) -> Result<(), Failure> {
        if self.options.json {
            return output::json(&self.to_json());
        }
        let (entries, trained, measured) = (self.sample.entries, self.sample.training.len(), self.sample.measured.len());
        output::line(&format!("Of {entries} entries, {trained} were trained on, and {measured} others were measured.\n"))?;
        let titles = ["SERIALIZER", "COMPRESSOR", "BYTES", "WRITE", "READ", "SERVER MEMORY", ""].map(str::to_owned);
        let rows = self.trials.iter().enumerate().map(|(at, trial)| self.row(trial, at == 0));
        output::table(&std::iter::once(titles).chain(rows).collect::<Vec<_>>())?;
        output::line(
            "\nBytes and times are means for one entry, with its envelope and without the network. The memory is an estimate for all.\n",
        )?;
        self.print_thresholds()?;
        if let Some(reason) = self.reason() {
            return output::line(&format!("{reason}: keep the present stages."));
        }
        if let Some(file) = self.dictionary_file() {
            output::line(&format!(
                "The dictionary is {}. It contains pieces of the values: protect it as the cache.",
                file.display()
            ))?;
        }
        output::line(NOTES)?;
        for (number, Step { text, configuration }) in (1..).zip(&self.steps) {
            let lines: Vec<_> = configuration.lines().map(|line| format!("   {line}").trim_end().to_owned()).collect();
            output::line(&format!("\n{number}. {text}\n\n{}", lines.join("\n")))?;
        }
        Ok(())
    }

    fn print_thresholds(&self) -> Result<(), Failure> {
        if self.thresholds.is_empty() {
            return Ok(());
        }
        let titles = ["COMPRESS FROM", "BYTES", "WRITE", "READ", "SERVER MEMORY", ""].map(str::to_owned);
        let rows = self.thresholds.iter().map(|trial| {
            let size = trial.candidate.compress_from;
            let [_, _, bytes, write, read, memory, remarks] = self.row(trial, size == self.cache.compress_from());
            let size = if size > 0 && size % 1024 == 0 { format!("{}KiB", size / 1024) } else { format!("{size}B") };
            [size, bytes, write, read, memory, remarks]
        });
        output::table(&std::iter::once(titles).chain(rows).collect::<Vec<_>>())?;
        output::line(
            "\nTo trade memory for time, set `compress_from` and `compressor` in this cache's table. Readers need no change for that.\n",
        )
    }

    fn row(&self, Trial { candidate, figures }: &Trial, is_present: bool) -> [String; 7] {
        let (serializer, compressor) = (candidate.serializer.clone(), candidate.compressor.clone());
        let Figures { bytes, write, read, memory } = match figures {
            Ok(figures) => *figures,
            Err(why) => return [serializer, compressor, "-".into(), "-".into(), "-".into(), "-".into(), why.clone()],
        };
        let is_trained = self.dictionary.as_ref().is_some_and(|dictionary| dictionary.name == compressor);
        let remarks = [
            (is_present, "present"),
            (self.best.as_ref() == Some(candidate), "best"),
            (is_trained, "new dictionary"),
            (is_trained && self.options.zstd.is_none(), "times of the native library: give --zstd"),
        ];
        let remarks: Vec<_> = remarks.into_iter().filter_map(|(applies, remark)| applies.then_some(remark)).collect();
        let time = |time| format!("{:.1} µs", micros(time));
        let memory = format!("{:.1}", indicatif::BinaryBytes(memory));
        [serializer, compressor, bytes.to_string(), time(write), time(read), memory, remarks.join(", ")]
    }

    fn to_json(&self) -> serde_json::Value {
        let names = |candidate: &Candidate| json!({ "serializer": candidate.serializer, "compressor": candidate.compressor });
        let trial = |Trial { candidate, figures }: &Trial| {
            let mut object = names(candidate);
            object["compress_from"] = candidate.compress_from.into();
            match figures {
                Ok(Figures { bytes, write, read, memory }) => {
                    object["bytes"] = (*bytes).into();
                    object["write_microseconds"] = micros(*write).into();
                    object["read_microseconds"] = micros(*read).into();
                    object["server_memory"] = (*memory).into();
                }
                Err(why) => object["error"] = why.as_str().into(),
            }
            object
        };
        let step = |Step { text, configuration }: &Step| json!({ "text": text, "configuration": configuration });
        json!({
            "entries": self.sample.entries,
            "trained_on": self.sample.training.len(),
            "measured_on": self.sample.measured.len(),
            "candidates": self.trials.iter().map(trial).collect::<Vec<_>>(),
            "thresholds": self.thresholds.iter().map(trial).collect::<Vec<_>>(),
            "best": self.best.as_ref().map(names),
            "reason": self.reason(),
            "dictionary": self.dictionary_file().map(|file| file.display().to_string()),
            "steps": self.steps.iter().map(step).collect::<Vec<_>>(),
        })
    }
}

/// What speaks against every change, however much it saves. The first trial has the present stages.
fn objection(cache: &Cache, trials: &[Trial]) -> Option<&'static str> {
    let present = &trials.first()?.candidate;
    let plain = Candidate { compressor: "none".to_owned(), ..present.clone() };
    if *present == plain {
        return (present.serializer == "none" && !cache.has_envelope()).then_some(
            "The entries are plain bytes. A bucket of wasi:keyvalue would not decompress them, and some may look compressed already",
        );
    }
    let bytes = |of: &Candidate| Some(trials.iter().find(|trial| trial.candidate == *of)?.figures.as_ref().ok()?.bytes);
    let saves = bytes(present).zip(bytes(&plain)).is_some_and(|(present, plain)| present < plain);
    let is_built_in = Registry::builtin().compressor(&present.compressor.as_str().into()).is_ok();
    (!saves && !is_built_in).then_some("The present compressor saves no memory, so it may have another purpose, as a cipher has")
}

/// A path of the command line as a configuration has to write it, whose paths are relative to its own folder.
fn as_seen_from(config: Option<&Path>, file: &Path) -> PathBuf {
    let is_here = config.and_then(Path::parent).is_none_or(|folder| folder.components().all(|part| part.as_os_str() == "."));
    if is_here || Reference::is_meant_by(file) {
        return file.to_owned();
    }
    std::path::absolute(file).unwrap_or_else(|_| file.to_owned())
}
