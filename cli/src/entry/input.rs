//! Reads the value of `set` as CBOR, and stops as soon as it cannot fit into its cache.

use std::io::{self, BufReader, ErrorKind, IsTerminal as _, Read, stdin};

use clap::Args;
use encoding_rs_rw::DecodingReader;
use tokio::io::AsyncReadExt as _;
use tokio::task::spawn_blocking;

use crate::failure::{Failure, status};
use crate::output;
use crate::value::{self, JsonFault};

/// The most bytes of standard input. It is the limit of a Redis server for one value.
const MAX_INPUT: u64 = 512 << 20;

/// So much is read before the store is opened. Most mistakes then need no store, and no connection waits for a slow producer.
const HEAD: u64 = 1 << 20;

/// The form of a value that is not JSON.
#[derive(Debug, Clone, Copy, Args)]
#[group(multiple = false)]
pub(super) struct Form {
    /// The value is plain text, not JSON.
    #[arg(long)]
    text: bool,

    /// The value is raw bytes, not JSON.
    #[arg(long)]
    raw: bool,

    /// The value is CBOR, on standard input.
    #[arg(long)]
    cbor: bool,
}

pub(super) enum Input {
    /// The CBOR of the whole value.
    Complete(Vec<u8>),
    /// The head of standard input.
    Begun(Form, Vec<u8>),
}

impl Input {
    pub(super) async fn begin(form: Form, argument: Option<&str>) -> Result<Self, Failure> {
        let bytes = match argument {
            Some("-") if form.text || form.raw => {
                // In most programs, and with JSON, it means standard input.
                if !stdin().is_terminal() {
                    output::note("the value is \"-\" itself: leave VALUE out to read standard input");
                }
                b"-".to_vec()
            }
            None | Some("-") => match read_at_most(HEAD).await? {
                head if head.len() as u64 == HEAD => return Ok(Self::Begun(form, head)),
                all => all,
            },
            Some(_) if form.cbor => return Err(Failure::usage("--cbor takes its value from standard input: leave VALUE out")),
            Some(value) => value.as_bytes().to_vec(),
        };
        form.encode(bytes).map(Self::Complete)
    }

    /// Returns the CBOR. `max` is the cache's limit for that.
    pub(super) async fn finish(self, max: usize) -> Result<Vec<u8>, Failure> {
        let (form, head) = match self {
            Self::Complete(cbor) => return Ok(cbor),
            Self::Begun(form, head) => (form, head),
        };
        let read = spawn_blocking(move || {
            let mut rest = stdin().lock().take(MAX_INPUT - HEAD + 1);
            let cbor = form.read(&head, &mut rest, max);
            if rest.limit() == 0 { Err(too_much_input()) } else { cbor }
        });
        read.await.map_err(|why| Failure::system("cannot read standard input", &why))?
    }
}

impl Form {
    fn read(self, head: &[u8], rest: &mut dyn Read, max: usize) -> Result<Vec<u8>, Failure> {
        let input = Read::chain(head, rest);
        let mut input: Box<dyn Read> = if self.raw || self.cbor {
            Box::new(input)
        } else {
            Box::new(DecodingReader::new(BufReader::new(input), encoding_rs::UTF_8.new_decoder()))
        };
        if !(self.raw || self.cbor || self.text) {
            return value::json_to_cbor(&mut input, max).map_err(|fault| match fault {
                JsonFault::TooLarge => too_large(max),
                JsonFault::Invalid(why) => not_json(&why),
                JsonFault::Unreadable(why) => unreadable(&why),
            });
        }
        // `encode` removes a byte order mark, and a second one belongs to the text.
        let mut bytes = if self.text { "\u{feff}".into() } else { Vec::new() };
        let size = input.take((max as u64).saturating_add(1)).read_to_end(&mut bytes).map_err(|why| unreadable(&why))?;
        if size > max { Err(too_large(max)) } else { self.encode(bytes) }
    }

    fn encode(self, input: Vec<u8>) -> Result<Vec<u8>, Failure> {
        if self.cbor {
            Ok(input)
        } else if self.raw {
            value::to_cbor(&ciborium::Value::Bytes(input)).map_err(Failure::usage)
        } else if self.text {
            value::to_cbor(&value::from_text(&input).map_err(|why| not_text(&why))?).map_err(Failure::usage)
        } else {
            value::cbor_of_json(&input).map_err(|why| not_json(&why))
        }
    }
}

/// Reads all of standard input, for a guest that gets it more than once.
pub(crate) async fn read_stdin() -> Result<Vec<u8>, Failure> {
    Some(read_at_most(MAX_INPUT + 1).await?).filter(|bytes| bytes.len() as u64 <= MAX_INPUT).ok_or_else(too_much_input)
}

async fn read_at_most(limit: u64) -> Result<Vec<u8>, Failure> {
    let mut bytes = Vec::new();
    tokio::io::stdin().take(limit).read_to_end(&mut bytes).await.map_err(|why| unreadable(&why))?;
    Ok(bytes)
}

fn too_much_input() -> Failure {
    Failure::new(status::LIMIT, "standard input is larger than 512 MiB, the most that this command reads: give it less")
}

fn too_large(max: usize) -> Failure {
    Failure::new(status::LIMIT, format!("the value is over the limit of {max} bytes: make it smaller, or raise `max_value`"))
}

fn unreadable(why: &io::Error) -> Failure {
    match why.kind() {
        ErrorKind::InvalidData => not_text(&why.to_string()),
        _ => Failure::new(status::NO_INPUT, format!("cannot read standard input: {why}")),
    }
}

fn not_text(why: &str) -> Failure {
    Failure::usage(format!("the value is not text ({why}): give --raw for bytes"))
}

fn not_json(why: &str) -> Failure {
    Failure::usage(format!(
        "the value cannot be used as JSON ({why}): give --text for text, --raw for bytes, --cbor for other values"
    ))
}
