//! The Zstandard component with a dictionary, and the built-in LZ4, against the built-in zlib. The values are the records of
//! Debian's package index.

use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, ensure};
use bellwether::stage::builtin::Lz4Stage;
use bellwether::stage::component::{StageEngine, StageLimits, StageSettings};
use bellwether::stage::{Compressor, StageChoice, Stages};
use bytes::Bytes;
use serde::{Serialize, Serializer};

use crate::measure::{Figure, in_turn, micros};
use crate::report::Report;
use crate::stage::answer;

/// The cases of Zstandard, and those of LZ4.
const CASES: [[&str; 3]; 2] =
    [["stage-size", "stage-compress", "stage-decompress"], ["stage-size-lz4", "stage-compress-lz4", "stage-decompress-lz4"]];
const UNCOMPRESSED: &str = "stage-size-none";
const AGAINST: &str = "the built-in zlib, native";

/// How many records train the dictionary, and how many others are measured.
const RECORDS: u32 = 3_000;

const DICTIONARY_BYTES: usize = 64 << 10;

const MAX_VALUE: u64 = 16 << 20;

pub(crate) fn run(engine: &StageEngine, component: &Path, rounds: usize, report: &mut Report) -> anyhow::Result<()> {
    let cases = CASES.into_iter().flatten().chain([UNCOMPRESSED]);
    if !cases.clone().any(|case| report.wants(case)) {
        return Ok(());
    }
    let (training, records) = match records() {
        Ok(records) => records,
        Err(why) => {
            for case in cases {
                report.skip(case, &why);
            }
            return Ok(());
        }
    };
    let wasm = std::fs::read(component).with_context(|| format!("cannot read {}", component.display()))?;
    let settings = StageSettings::default().bytes("dictionary", zstd::dict::from_samples(&training, DICTIONARY_BYTES)?);
    let zstd = engine.load_with_settings("zstd", &wasm, StageLimits::default(), &settings)?;
    let zstd = zstd.compressor().context("the component has no compressor")?;
    let zlib = Stages::builtin().compressor(&StageChoice::Default)?.context("there is no default compressor")?;
    let zlib = zlib.stage();

    let theirs = compress(zlib, &records)?;
    for (stage, cases, size_goal) in [(zstd.as_ref(), CASES[0], "≤ 0.6 ×"), (&Lz4Stage, CASES[1], "report")] {
        let ours = compress(stage, &records)?;
        ensure!(decompress(stage, &ours)? == records, "the decompressed records differ from the originals");
        let writes = in_turn(rounds * 3, 1, || compress(stage, &records).map(drop), || compress(zlib, &records).map(drop))?;
        let reads = in_turn(rounds * 3, 1, || decompress(stage, &ours).map(drop), || decompress(zlib, &theirs).map(drop))?;

        let [size, compression, decompression] = cases;
        let size = Figure::new(size, "bytes", (mean_size(&ours)?, mean_size(&theirs)?), records.len()).goal(size_goal);
        let times = [(compression, writes), (decompression, reads)].map(|(case, (ours, theirs))| {
            let each = (micros(ours) / f64::from(RECORDS), micros(theirs) / f64::from(RECORDS));
            Figure::new(case, "µs", each, rounds * 3 * records.len()).goal("report")
        });
        [size].into_iter().chain(times).try_for_each(|figure| report.print(&figure.against(AGAINST)))?;
    }
    let plain = Figure::new(UNCOMPRESSED, "bytes", (mean_size(&records)?, mean_size(&theirs)?), records.len());
    report.print(&plain.against(AGAINST).goal("report"))
}

fn compress(stage: &dyn Compressor, records: &[Bytes]) -> anyhow::Result<Vec<Bytes>> {
    // LZ4 cannot shorten a few of the records.
    let one = |record: &Bytes| {
        answer(stage.compress(record.clone()))?.map_or_else(|| answer(stage.compress_always(record.clone())), Ok)
    };
    records.iter().map(one).collect()
}

fn decompress(stage: &dyn Compressor, payloads: &[Bytes]) -> anyhow::Result<Vec<Bytes>> {
    payloads.iter().map(|payload| answer(stage.decompress(payload.clone(), MAX_VALUE))).collect()
}

fn mean_size(all: &[Bytes]) -> anyhow::Result<f64> {
    Ok(f64::from(u32::try_from(all.iter().map(Bytes::len).sum::<usize>())?) / f64::from(RECORDS))
}

/// The fields of a package, in their order.
struct Record<'a>(&'a str);

impl Serialize for Record<'_> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        // A line that begins with a space continues the field before it.
        let ends = self.0.match_indices('\n').map(|(at, _)| at).filter(|at| !self.0[at + 1..].starts_with(' '));
        let mut begin = 0;
        let fields = ends.chain([self.0.len()]).filter_map(|end| self.0.get(std::mem::replace(&mut begin, end + 1)..end));
        to.collect_map(fields.filter_map(|field| field.split_once(": ")).collect::<Vec<_>>())
    }
}

/// Two sets of records as CBOR, each from all over the index. Records beside each other are alike, so the sets keep a distance.
fn records() -> anyhow::Result<(Vec<Bytes>, Vec<Bytes>)> {
    let index = Command::new("apt-cache").arg("dumpavail").output().context("the records come from Debian's `apt-cache`")?.stdout;
    let index = String::from_utf8_lossy(&index);
    let all: Vec<_> = index.split("\n\n").collect();
    let step = all.len() / RECORDS as usize;
    ensure!(step >= 2, "the package index has too few records: run `apt-get update`");
    let set = |first: usize| -> anyhow::Result<Vec<Bytes>> {
        let records = all.iter().skip(first).step_by(step).take(RECORDS as usize);
        records.map(|record| Ok(bellwether::cbor::to_vec(&Record(record))?.into())).collect()
    };
    Ok((set(0)?, set(step / 2)?))
}
