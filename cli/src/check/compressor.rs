//! The rules of compressors: they restore their input, respect `max-size`, and refuse what is damaged.

use bellwether::error::StageFault;
use bellwether::stage::Compressor;
use bytes::Bytes;

use super::report::Report;
use super::values::to_compress;

pub(super) async fn check(stage: &dyn Compressor, report: &mut Report) {
    let (mut declined, mut longer, mut ignores_rest) = (Vec::new(), Vec::new(), false);
    for (name, plain) in to_compress() {
        report.tried += 1;
        let size = plain.len() as u64;
        let packed = match stage.compress(plain.clone()).await {
            Ok(Some(packed)) => packed,
            Ok(None) => {
                declined.push(name);
                continue;
            }
            Err(why) => {
                report.problem("fails to compress", name, why.to_string());
                continue;
            }
        };
        if packed.len() > plain.len() {
            longer.push(name);
        }
        match stage.decompress(packed.clone(), size).await {
            Ok(restored) if restored == plain => {}
            Ok(restored) => {
                report.problem("does not restore its input", name, difference(&plain, &restored));
                continue;
            }
            Err(why) => {
                report.problem("cannot restore its input", name, why.to_string());
                continue;
            }
        }
        if size > 0 {
            limited(stage, name, &packed, size - 1, report).await;
        }
        damaged(stage, name, &packed, size, report).await;
        ignores_rest = ignores_rest || stage.decompress([&packed[..], b"more"].concat().into(), size).await.is_ok();
    }
    // An envelope has the length of its payload, so only a cache without one is harmed.
    if ignores_rest {
        let text = "it ignores bytes after the end of its stream. With `optional_compression`, it can take the beginning of a plain value \
                    for a stream, and return another value: refuse such bytes";
        report.remarks.push(("warning", text.to_owned()));
    }
    // Neither is a fault, but each is one for some uses: a cipher must never decline, and a compressor should not cost memory.
    for (remark, inputs) in [("stored as it is", declined), ("stored longer", longer)] {
        if !inputs.is_empty() {
            report.remarks.push((remark, inputs.join("; ")));
        }
    }
}

/// It has to refuse what would be longer than allowed, before it takes memory for that.
async fn limited(stage: &dyn Compressor, name: &str, packed: &Bytes, max: u64, report: &mut Report) {
    let input = format!("{name}, compressed, and a `max-size` that is one byte too small");
    match stage.decompress(packed.clone(), max).await {
        Err(StageFault::Refused(_)) => {}
        Ok(restored) => report.problem("ignores `max-size`", input, format!("{} bytes", restored.len())),
        Err(why) => report.problem("ignores `max-size`", input, why.to_string()),
    }
}

async fn damaged(stage: &dyn Compressor, name: &str, packed: &Bytes, size: u64, report: &mut Report) {
    if packed.len() < 8 {
        return;
    }
    let half = packed.slice(..packed.len() / 2);
    let input = format!("the first half of {name}, compressed");
    match stage.decompress(half, size).await {
        Err(StageFault::Refused(_)) => {}
        Ok(restored) => {
            let result = format!("{} bytes without an error", restored.len());
            report.problem("accepts damaged input", input, result);
        }
        Err(why) => report.problem("does not refuse damaged input with an error", input, why.to_string()),
    }
}

fn difference(plain: &[u8], restored: &[u8]) -> String {
    let same = plain.iter().zip(restored).take_while(|(one, other)| one == other).count();
    format!("{} bytes for {}, of which the first {same} are right", restored.len(), plain.len())
}
