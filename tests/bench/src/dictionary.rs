//! The Zstandard component with a dictionary against the built-in zlib, on the records of Debian's package index.

use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, ensure};
use bellwether::stage::component::{StageEngine, StageLimits, StageSettings};
use bellwether::stage::{Compressor, StageChoice, Stages};
use bytes::Bytes;
use serde::{Serialize, Serializer};

use crate::measure::{Figure, in_turn, micros};
use crate::report::Report;
use crate::stage::answer;

pub(crate) const CASES: [&str; 3] = ["stage-size", "stage-compress", "stage-decompress"];

/// How many records train the dictionary, and how many others are measured.
const RECORDS: u32 = 3_000;

const DICTIONARY_BYTES: usize = 64 << 10;

const MAX_VALUE: u64 = 16 << 20;

pub(crate) fn run(engine: &StageEngine, component: &Path, rounds: usize, report: &mut Report) -> anyhow::Result<()> {
    let (training, records) = match records() {
        Ok(records) => records,
        Err(why) => {
            for case in CASES {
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
    let (zstd, zlib) = (zstd.as_ref(), zlib.stage());

    let (ours, theirs) = (compress(zstd, &records)?, compress(zlib, &records)?);
    ensure!(decompress(zstd, &ours)? == records, "the decompressed records differ from the originals");
    let writes = in_turn(rounds * 3, 1, || compress(zstd, &records).map(drop), || compress(zlib, &records).map(drop))?;
    let reads = in_turn(rounds * 3, 1, || decompress(zstd, &ours).map(drop), || decompress(zlib, &theirs).map(drop))?;

    let [size, compression, decompression] = CASES;
    let plain = format!("{:.0} bytes uncompressed", mean_size(&records)?);
    let size = Figure::new(size, "bytes", (mean_size(&ours)?, mean_size(&theirs)?), records.len()).goal("≤ 0.6 ×").of(plain);
    let times = [(compression, writes), (decompression, reads)].map(|(case, (ours, theirs))| {
        let each = (micros(ours) / f64::from(RECORDS), micros(theirs) / f64::from(RECORDS));
        Figure::new(case, "µs", each, rounds * 3 * records.len()).goal("≤ 1 ×")
    });
    [size].into_iter().chain(times).try_for_each(|figure| report.print(&figure.against("the built-in zlib, native")))
}

fn compress(stage: &dyn Compressor, records: &[Bytes]) -> anyhow::Result<Vec<Bytes>> {
    records.iter().map(|record| answer(stage.compress(record.clone()))?.context("a record was not compressed")).collect()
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
