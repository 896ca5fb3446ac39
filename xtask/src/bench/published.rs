//! The figures that the README and the manual show. All come from the record of one run.
//!
//! To change a table, edit its [template] here. `--readme` measures each case that a template names. If the record
//! has all cases already, `--chart tests/bench/record.jsonl` writes the pages again.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result};

use super::figure::{self, Figure};
use super::{chart, machine, template};
use crate::steps::Steps;

const RECORD: &str = "tests/bench/record.jsonl";

/// The name of a marked region, and its template. Its words have to be true for any number.
type Region = (&'static str, &'static str);

const PAGES: [(&str, &[Region]); 2] = [("README.md", README), ("docs/measurements.md", MEASUREMENTS)];

const README: &[Region] = &[(
    "figures",
    "\
- **Stampede:** 256 readers in 4 processes want an expired value. The number of computations is {herd-cold:value}, and {herd-moka:value} with moka in front of Redis.
- **Hand-off:** after a short hold, a lock reaches the next of 8 processes in {lock-handoff-8:value}. `rslock` polls, and takes {lock-handoff-8-rslock:value}.
- **Plugins:** a call that locks and updates takes {extism-new:value} in a new instance. Extism with redis-rs takes {extism-new:reference}.
- **The cost:** a cache hit takes {cache-compute-hit} as long as a bare `GET`, and a miss {cache-compute-miss-first} as long as a `GET` and a `SET`.",
)];

const MEASUREMENTS: &[Region] = &[
    ("machine", "The machine has {machine:detail}."),
    (
        "everyday",
        "\
| call | reference | round trips | one caller | 64 callers | Redis 0.5 ms away |
| --- | --- | --- | --- | --- | --- |
| acquire and release | `SET NX PX`, compare-and-delete | {lock-acquire-release-round-trips:value} | {lock-acquire-release} ({lock-acquire-release:value}) | {lock-tasks-64} | {lock-acquire-release-network} |
| hit | `GET` | {cache-compute-hit-round-trips:value} | {cache-compute-hit} ({cache-compute-hit:value}) | {cache-compute-hit-64-keys} | {cache-compute-hit-network} |
| hit, all on one key | `GET` | | | {cache-compute-hit-64} | |
| miss | `GET`, `SET` | {cache-compute-miss-first-round-trips:value} | {cache-compute-miss-first} ({cache-compute-miss-first:value}) | {cache-compute-miss-first-64} | {cache-compute-miss-first-network} |
| miss, if every second call misses | `GET`, `SET` | {cache-compute-miss-round-trips:value} | {cache-compute-miss-half} | | {cache-compute-miss-half-network} |
| miss with `fill_in_background` | `GET`, `SET` | | {cache-compute-miss-first-background} | | {cache-compute-miss-first-background-network} |",
    ),
    (
        "locks",
        "\
| | bellwether | `rslock` | redis-py |
| --- | --- | --- | --- |
| acquire and release, against bare commands | {lock-acquire-release} | {lock-acquire-release-rslock} | {lock-acquire-release-redis-py} |
| hand-off, median | {lock-handoff-8:value} | {lock-handoff-8-rslock:value} | {lock-handoff-8-redis-py:value} |
| hand-off, p99 | {lock-handoff-8-p99:value} | {lock-handoff-8-rslock-p99:value} | {lock-handoff-8-redis-py-p99:value} |

A hand-off takes {lock-fair-handoff-8:value} with a fair lock, and {lock-handoff-8:reference} with a bare `BLPOP`.

**With two replicas,** acquiring and releasing a default lock takes {lock-replicated:value}. That is {lock-replicated} as long as with
`quorum = \"off\"`, which waits for no replica. With 64 callers, it is {lock-replicated-64} as long.
Acquiring and releasing a quorum lock takes {lock-quorum:value} in an idle cluster. That is {lock-quorum} as long as bare
commands that ask the replicas. Those take {lock-quorum-raw} as long as commands to the primary alone.",
    ),
    (
        "stampedes",
        "\
| cache | computations for each expiry | p99 of reads during a computation |
| --- | --- | --- |
| `get_or_insert_with` | {herd-cold:value} | {herd-p99-cold:value} |
| with `herd`, which serves the stale value | {herd-hot:value} | {herd-p99:value} |
| moka's `try_get_with` in front of Redis | {herd-moka:value} | {herd-p99-moka:value} |",
    ),
    (
        "compressors",
        "\
| compressor | size of a record | compress | decompress | hits of 64 callers, against `GET` |
| --- | --- | --- | --- | --- |
| `none` | {stage-size-none:value} | | | {cache-compute-hit-64-keys-none} |
| `lz4` | {stage-size-lz4:value} | {stage-compress-lz4:value} | {stage-decompress-lz4:value} | {cache-compute-hit-64-keys-lz4} |
| `zlib`, the default | {stage-size:reference} | {stage-compress:reference} | {stage-decompress:reference} | {cache-compute-hit-64-keys} |
| `zstd.wasm` with a dictionary | {stage-size:value} | {stage-compress:value} | {stage-decompress:value} | |

A call of a stage component with 16 bytes takes {stage-warm-16b:value}, or {stage-fresh:value} in a new instance.",
    ),
    (
        "near",
        "\
A hit of an uncompressed copy in the process takes {near-hit:value}, and a bare `GET` {near-hit:reference}.
After a write elsewhere, the old copy is still read for {near-stale-p99:value} (p99).",
    ),
    (
        "encryption",
        "\
A hit takes {cache-encrypted-hit} as long as without encryption, and a `set` {cache-encrypted-set}. Hits of 64 callers take {cache-encrypted-hit-64-keys} as long.
An entry grows by {cache-encrypted-size:more}.",
    ),
    (
        "updates",
        "\
| call | reference | time |
| --- | --- | --- |
| `update` of a small value | `GET`, `SET` | {cache-update} |
| the same, Redis 0.5 ms away | `GET`, `SET` | {cache-update-network} |
| `increment`, 64 callers on one key | `INCR` | {cache-increment-64} |
| `take` of a rate limiter | a bare script | {cache-take} |",
    ),
    (
        "plugins",
        "\
| plugin | one caller | 64 callers | Redis 0.5 ms away |
| --- | --- | --- | --- |
| Rust | {plugin-readme-whole} ({plugin-readme-whole:value}) | {plugin-readme-whole-64} ({plugin-readme-whole-64:value}) | {plugin-readme-whole-network} |
| Python | {sdk-python-plugin} | {sdk-python-plugin-64} | {sdk-python-plugin-network} |
| Python with reuse | {sdk-python-plugin-reuse} | {sdk-python-plugin-64-reuse} | {sdk-python-plugin-reuse-network} |
| Python with an `interpreter_pool` of 512 MiB | | {sdk-python-plugin-64-large-pool} | |
| TypeScript | {sdk-typescript-plugin} | {sdk-typescript-plugin-64} | {sdk-typescript-plugin-network} |
| TypeScript with reuse | {sdk-typescript-plugin-reuse} | {sdk-typescript-plugin-64-reuse} | {sdk-typescript-plugin-reuse-network} |",
    ),
    (
        "extism",
        "\
| time for each sale, against Extism | one caller | 64 callers | 64 on one lock | Redis 0.5 ms away |
| --- | --- | --- | --- | --- |
| new instances | {extism-new} ({extism-new:value}) | {extism-new-64} | {extism-new-one-show} | {extism-new-network} |
| reuse, against Extism's pool | {extism-pool} ({extism-pool:value}) | {extism-pool-64} | {extism-pool-one-show} | {extism-pool-network} |

With new instances on one lock, the p99 of a call is {extism-new-one-show-p99:value}. Extism's is {extism-new-one-show-p99:reference}.",
    ),
    (
        "sidecar",
        "\
| for each sale | one caller | 16 threads | 16 processes |
| --- | --- | --- | --- |
| the server's CPU time, against axum | {sidecar-cpu-new} | {sidecar-cpu-new-16} | {sidecar-cpu-new-16-processes} |
| the time in Python, against Extism's new instances | {sidecar-sale-new} ({sidecar-sale-new:value}) | {sidecar-sale-new-16} | {sidecar-sale-new-16-processes} |
| the same with reuse, against Extism's kept instances | {sidecar-sale-reuse} ({sidecar-sale-reuse:value}) | {sidecar-sale-reuse-16} | {sidecar-sale-reuse-16-processes} |

A call that takes and returns 10 MB raises the server's peak memory by {sidecar-memory-bytes:value}.",
    ),
    (
        "languages",
        "\
| language | `get` | `set` | `update` of one field |
| --- | --- | --- | --- |
| Python | {sdk-python-get-json} ({sdk-python-get-json:value}) | {sdk-python-set-json} ({sdk-python-set-json:value}) | {sdk-python-update-json} ({sdk-python-update-json:value}) |
| TypeScript | {sdk-typescript-get-json} ({sdk-typescript-get-json:value}) | {sdk-typescript-set-json} ({sdk-typescript-set-json:value}) | {sdk-typescript-update-json} ({sdk-typescript-update-json:value}) |",
    ),
    (
        "handlers",
        "\
| requests that read one entry | new instances | with reuse |
| --- | --- | --- |
| Rust | {http-cached-no-reuse:value} | {http-cached:value} |
| Python | {http-python:reference} | {http-python:value} |
| TypeScript | {http-typescript:reference} | {http-typescript:value} |

The [HTTP cache](http-cache.md) serves one page at {http-cache-hit:value}. A native axum service reads the entry at {http-cache-hit:reference}.",
    ),
    (
        "tenants",
        "\
| each | memory |
| --- | --- |
| of 10,000 idle tenants that have called the same plugin | {tenants-idle:value} |
| of 1,000 tenants with a serializer of their own | {tenants-stages:value} |
| of 1,000 guests that wait | {guests-resident:value} |

| p99 of a tenant's cache hits, beside a neighbour that | beside it | alone |
| --- | --- | --- |
| floods the store, with the default quotas | {neighbour-p99-unlimited:value} | {neighbour-p99-unlimited:reference} |
| floods the store, with `cores = 0.5` | {neighbour-p99:value} | {neighbour-p99:reference} |
| only computes, with `cores = 0.5` | {neighbour-p99-computing:value} | {neighbour-p99-computing:reference} |",
    ),
];

/// The cases of the pages and of the chart.
pub(super) fn cases() -> impl Iterator<Item = &'static str> {
    let regions = PAGES.into_iter().flat_map(|(_, regions)| regions);
    let cases: BTreeSet<_> = regions.flat_map(|(_, text)| template::cases(text)).chain(chart::cases()).collect();
    cases.into_iter().filter(|case| *case != machine::CASE)
}

/// Writes the pages and the chart, and keeps their record. If a case is missing, it writes nothing.
pub(super) fn write(steps: &Steps, record: &str) -> Result<()> {
    for (file, text) in files(steps, &figure::parse(record)?)?.into_iter().chain([(RECORD, record.to_owned())]) {
        steps.shell().write_file(file, text)?;
        steps.say(&format!("wrote {file}"));
    }
    Ok(())
}

/// Each file, with the text that it has for these figures.
fn files(steps: &Steps, figures: &[Figure]) -> Result<Vec<(&'static str, String)>> {
    let mut files = vec![(chart::FILE, chart::draw(figures)?)];
    for (file, regions) in PAGES {
        let fill =
            |page: String, (region, text): &Region| template::replace_region(&page, region, &template::fill(text, figures)?);
        let page = regions.iter().try_fold(steps.shell().read_file(file)?, fill);
        files.push((file, page.with_context(|| format!("cannot write {file}"))?));
    }
    Ok(files)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn published_figures_are_those_of_the_record() -> Result<()> {
        let steps = Steps::new()?;
        for (file, text) in files(&steps, &figure::parse(&steps.shell().read_file(RECORD)?)?)? {
            assert!(steps.shell().read_file(file)? == text, "{file} differs: run `cargo xtask bench --chart {RECORD}`");
        }
        Ok(())
    }

    #[test]
    fn published_pages_have_no_typed_ratio() -> Result<()> {
        let steps = Steps::new()?;
        for (file, regions) in PAGES {
            let empty = |page: String, (region, _): &Region| template::replace_region(&page, region, "");
            let typed = regions.iter().try_fold(steps.shell().read_file(file)?, empty)?;
            assert!(!typed.contains('×'), "{file} has a ratio outside its regions: move it to {}", file!());
        }
        Ok(())
    }
}
