//! `bellwether bench`: how fast a stage is, next to the built-in one.

use std::fmt::Write as _;
use std::path::PathBuf;
use std::time::Duration;

use bellwether::own_files::{self, FileError, Replace};
use bellwether::runtime::{ComponentDigest, ComponentInfo, ComponentKind};
use bellwether::stage::component::StageLimits;
use clap::Args;

use crate::check::{StageInput, load_stage};
use crate::failure::{Failure, status};
use crate::output;
use crate::settings::Settings;
use crate::stage_times::{CallTime, document, measure};
use crate::time::micros;

/// Measures a stage with values of several sizes, each call next to that of the built-in stage.
///
/// Times differ between machines. The factors are comparable, because both stages are measured in turn. Calls that fail or
/// take over 20 s are left out.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  bellwether bench lz4.wasm\n  bellwether bench lz4.wasm --svg lz4.svg")]
pub(crate) struct Options {
    /// The stage: a .wasm file, or a reference (`oci://…`).
    file: PathBuf,

    /// Refuses the component unless it has this digest, as `sha256sum` prints it.
    #[arg(long, value_name = "DIGEST")]
    sha256: Option<ComponentDigest>,

    /// Also draws the times into this file. Only an earlier drawing is replaced.
    #[arg(long, value_name = "FILE")]
    svg: Option<PathBuf>,

    /// Prints JSON.
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    input: StageInput,
}

/// The sizes of the values, in bytes.
const SIZES: [usize; 5] = [64, 1 << 10, 16 << 10, 256 << 10, 1 << 20];

/// Longer than the default, so that a slow call shows its time.
const DEADLINE: Duration = Duration::from_secs(20);

/// Performs [`Options`].
pub(crate) async fn bench(settings: &Settings, options: &Options) -> Result<u8, Failure> {
    let fetched = settings.fetch(&options.file, options.sha256).await?;
    if ComponentInfo::read(fetched.clone())?.kind() != ComponentKind::Stage {
        return Err(Failure::usage(format!("{} is no stage: `bellwether inspect` tells what it is", options.file.display())));
    }
    if let Some(file) = &options.svg {
        // Before the measurements, which take a while.
        own_files::check(file, b"", Replace::Recognised(&is_drawing)).map_err(|why| not_drawn(&why))?;
    }
    let limits = StageLimits { deadline: DEADLINE, ..StageLimits::default() };
    let stage_settings = options.input.settings_of(&options.file)?;
    let (component, ..) = load_stage(settings, &options.file, &fetched, stage_settings, limits).await?;
    let mut times: Vec<CallTime> = Vec::new();
    let values = match options.input.values.as_slice() {
        [] => SIZES.map(document).to_vec(),
        given => given.to_vec(),
    };
    for (value, key_size) in values.iter().zip(SIZES.into_iter().cycle()) {
        // Keys are shorter than values, so the largest sizes can be the same.
        let new = measure(&component, value, key_size).await?;
        times.extend(
            new.into_iter()
                .filter(|new| !times.iter().any(|old| (old.call, old.size) == (new.call, new.size)))
                .collect::<Vec<_>>(),
        );
    }
    if times.is_empty() {
        return Err(Failure::new(
            status::STAGE,
            "the stage refuses all values: give one with --value, or let `bellwether check` show why",
        ));
    }
    // All sizes of a call together.
    times.sort_by_key(|time| (CALLS.iter().position(|call| *call == time.call), time.size));
    if let Some(file) = &options.svg {
        own_files::write(file, draw(&times).as_bytes(), Replace::Recognised(&is_drawing)).map_err(|why| not_drawn(&why))?;
    }
    if options.json {
        output::json(&times.into_iter().map(CallTime::to_json).collect())?;
    } else {
        let header = ["call", "value", "time", "throughput", "built-in", "factor"].map(str::to_owned);
        output::table(&[vec![header], times.iter().map(row).collect()].concat())?;
    }
    Ok(0)
}

/// The calls, in the order of the output.
const CALLS: [&str; 5] = ["serialize", "deserialize", "compress", "decompress", "generate"];

fn row(CallTime { call, size, time, builtin }: &CallTime) -> [String; 6] {
    let size = u32::try_from(*size).unwrap_or(u32::MAX);
    let throughput = f64::from(size) / time.as_secs_f64() / f64::from(1 << 20);
    [
        (*call).to_owned(),
        if size < 1024 { format!("{size} bytes") } else { format!("{} KiB", size / 1024) },
        format!("{:.1} µs", micros(*time)),
        format!("{throughput:.0} MiB/s"),
        format!("{:.1} µs", micros(*builtin)),
        format!("{:.1} ×", time.as_secs_f64() / builtin.as_secs_f64()),
    ]
}

/// The size of the drawing of one call, and the room around it, in pixels.
const WIDTH: f64 = 220.0;
const HEIGHT: f64 = 160.0;
const ROOM: f64 = 45.0;

/// Drawings are recognised by this text.
const CAPTION: &str = "time of a call by the size of the value";

fn is_drawing(file: &[u8]) -> bool {
    file.starts_with(b"<svg ") && String::from_utf8_lossy(file).contains(CAPTION)
}

fn not_drawn(error: &FileError) -> Failure {
    Failure::of_file(error, "name another file")
}

/// Draws the time of each call by the size of the value. Both axes are logarithmic.
fn draw(times: &[CallTime]) -> String {
    let log = |time: Duration| micros(time).max(0.01).log10();
    let all = || times.iter().flat_map(|time| [log(time.time), log(time.builtin)]);
    let (lowest, highest) = (all().fold(f64::MAX, f64::min).floor(), all().fold(f64::MIN, f64::max).ceil());
    let up = |time: Duration| ROOM + HEIGHT - (log(time) - lowest) / (highest - lowest).max(1.0) * HEIGHT;
    let (mut panels, mut left) = (String::new(), ROOM);
    for panel in times.chunk_by(|one, next| one.call == next.call) {
        let across = |at: usize| left + f64::from(u32::try_from(at).unwrap_or_default()) * WIDTH / 4.0;
        let line = |time: fn(&CallTime) -> Duration| -> String {
            let points = panel.iter().enumerate().map(|(at, measured)| format!("{:.1},{:.1}", across(at), up(time(measured))));
            points.collect::<Vec<_>>().join(" ")
        };
        let (stage, builtin) = (line(|measured| measured.time), line(|measured| measured.builtin));
        let call = panel.first().map_or("", |measured| measured.call);
        // Writing to a text cannot fail.
        let _ = write!(
            panels,
            r##"<text x="{left}" y="{}">{call}</text><rect x="{left}" y="{ROOM}" width="{WIDTH}" height="{HEIGHT}" fill="none" stroke="#ccc"/>
<polyline points="{builtin}" fill="none" stroke="#888" stroke-dasharray="4"/><polyline points="{stage}" fill="none" stroke="#06c" stroke-width="2"/>
"##,
            ROOM - 10.0
        );
        for (at, measured) in panel.iter().enumerate() {
            let _ = writeln!(
                panels,
                r#"<text x="{}" y="{}" text-anchor="middle">{}</text>"#,
                across(at),
                ROOM + HEIGHT + 15.0,
                short(measured.size)
            );
        }
        left += WIDTH + ROOM;
    }
    let mut marks = String::new();
    let mut power = lowest;
    while power <= highest {
        let y = ROOM + HEIGHT - (power - lowest) / (highest - lowest).max(1.0) * HEIGHT;
        let _ = writeln!(marks, r#"<text x="{}" y="{y:.1}" text-anchor="end">{} µs</text>"#, ROOM - 4.0, 10_f64.powf(power));
        power += 1.0;
    }
    let (width, height) = (left, HEIGHT + 2.0 * ROOM);
    format!(
        r##"<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{height}" font-family="sans-serif" font-size="10">
<rect width="100%" height="100%" fill="white"/>
{marks}{panels}<text x="{ROOM}" y="{}">{CAPTION}: <tspan fill="#06c">this stage</tspan>, <tspan fill="#888">built in (dashed)</tspan></text>
</svg>
"##,
        height - 5.0
    )
}

fn short(size: usize) -> String {
    if size < 1024 { size.to_string() } else { format!("{}K", size / 1024) }
}
