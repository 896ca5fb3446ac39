//! Assembles what one instance prints to one stream into whole lines.

use std::io;
use std::panic::AssertUnwindSafe;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

use crate::printable;
use crate::runtime::wasi::std_stream::StdOutput;
use crate::util::lock;

/// The most bytes of a guest in one line.
const MAX_LINE: usize = 16 << 10;

/// A line that a guest has printed: see [`GuestRun::output_lines`](crate::runtime::GuestRun::output_lines).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct OutputLine<'a> {
    /// The id of the guest's tenant.
    pub tenant: &'a str,
    /// The guest's name.
    pub guest: &'a str,
    /// The [number of the call](crate::runtime::Caller::call) in which the line ended.
    pub call: u64,
    /// Whether it was printed to the standard error.
    pub is_stderr: bool,
    /// The line without its `\n` or `\r\n`, with `�` in place of invalid UTF-8. It can contain other control characters.
    pub text: &'a str,
}

/// The platform's function for lines. It must not cost [`super::Capture`] its unwind safety.
#[derive(derive_more::Debug)]
#[debug("Receiver")]
pub(super) struct Receiver(pub(super) AssertUnwindSafe<Box<Receive>>);

type Receive = dyn Fn(&OutputLine<'_>) + Send + Sync;

/// Where lines go.
#[derive(Debug)]
pub(super) enum Sink {
    Platform { receiver: Arc<Receiver>, tenant: Arc<str>, guest: Arc<str>, is_stderr: bool },
    Std { output: Arc<StdOutput>, mark: Arc<str> },
}

/// The lines of one stream. Dropping it delivers the last one, even if that has no end.
#[derive(Debug)]
pub(crate) struct Lines {
    partial: Mutex<Vec<u8>>,
    call: AtomicU64,
    sink: Sink,
}

impl Lines {
    pub(super) fn new(sink: Sink) -> Arc<Self> {
        Arc::new(Self { partial: Mutex::default(), call: AtomicU64::new(0), sink })
    }

    pub(super) fn begin_call(&self, call: u64) {
        self.call.store(call, Relaxed);
    }

    /// Whether the lines get a mark, and so cannot have colours.
    pub(super) fn is_marked(&self) -> bool {
        matches!(&self.sink, Sink::Std { mark, .. } if !mark.is_empty())
    }

    /// Delivers the lines that these bytes complete.
    pub(super) fn write(&self, bytes: &[u8]) -> io::Result<()> {
        let mut place = lock(&self.partial);
        // Taken, so that a receiver that panics is not called again while the instance is dropped.
        let mut pending = std::mem::take(&mut *place);
        pending.extend_from_slice(bytes);
        let mut rest = pending.as_slice();
        let delivered = self.sink.deliver(self.call.load(Relaxed), std::iter::from_fn(|| next_line(&mut rest)));
        *place = rest.to_vec();
        delivered
    }

    /// Delivers the last line, if it has no end.
    pub(super) fn finish(&self) -> io::Result<()> {
        if lock(&self.partial).is_empty() { Ok(()) } else { self.write(b"\n") }
    }
}

impl Drop for Lines {
    fn drop(&mut self) {
        // Nobody is left to get an error. A receiver that panics must not interrupt the removal of a tenant.
        let _ = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| self.finish()));
    }
}

impl Sink {
    fn deliver<'a>(&self, call: u64, lines: impl Iterator<Item = &'a [u8]>) -> io::Result<()> {
        let lines = lines.map(String::from_utf8_lossy);
        match self {
            Self::Platform { receiver, tenant, guest, is_stderr } => {
                for text in lines {
                    (*receiver.0)(&OutputLine { tenant, guest, call, is_stderr: *is_stderr, text: &text });
                }
                Ok(())
            }
            Self::Std { output, mark } => output.send(lines.map(|text| marked(mark, &text)).collect::<String>().into()),
        }
    }
}

/// Takes the first line from `rest`, or the first part of one that is too long.
fn next_line<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let end = rest.iter().take(MAX_LINE + "\r\n".len()).position(|byte| *byte == b'\n');
    let line = rest.get(..end.unwrap_or(rest.len()))?;
    let line = line.strip_suffix(b"\r").unwrap_or(line);
    if line.len() > MAX_LINE {
        // A character has at most three further bytes, which all begin with the bits 10.
        let boundary = (MAX_LINE - 3..=MAX_LINE).rfind(|at| line.get(*at).is_some_and(|byte| byte >> 6 != 0b10));
        return rest.split_off(..boundary.unwrap_or(MAX_LINE));
    }
    *rest = rest.get(end? + 1..)?;
    Some(line)
}

/// Escapes control characters behind a mark. On a terminal, a guest could overwrite its mark with them.
fn marked(mark: &str, text: &str) -> String {
    if mark.is_empty() { format!("{text}\n") } else { format!("{mark}{}\n", printable::lines(text)) }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    /// The lines of an instance that prints this in pieces of this size, and ends.
    fn lines_of(printed: &[u8], piece: usize) -> Vec<String> {
        let (sender, texts) = std::sync::mpsc::channel();
        let receiver = Arc::new(Receiver(AssertUnwindSafe(Box::new(move |line| sender.send(line.text.to_owned()).unwrap()))));
        let lines = Lines::new(Sink::Platform { receiver, tenant: "a".into(), guest: "b".into(), is_stderr: false });
        for bytes in printed.chunks(piece) {
            lines.write(bytes).unwrap();
            assert!(lines.partial.lock().unwrap().len() <= MAX_LINE + 1);
        }
        drop(lines);
        texts.try_iter().collect()
    }

    #[test]
    fn lines_are_whole_however_they_are_written() {
        for piece in 1..30 {
            assert_eq!(lines_of(b"gr\xc3\xb6b\r\n\n\xff\na\rb\nlast", piece), ["gröb", "", "�", "a\rb", "last"]);
            assert_eq!(lines_of(b"one\n", piece), ["one"]);
        }
    }

    #[test]
    fn lines_that_are_too_long_are_split_between_characters() {
        for piece in [1_000, MAX_LINE, MAX_LINE + 1, usize::MAX] {
            for start in ["", "a", "ab", "abc"] {
                let text = format!("{start}{}", "😀".repeat(MAX_LINE));
                let lines = lines_of(text.as_bytes(), piece);
                assert!(lines.concat() == text && lines.iter().all(|line| (1..=MAX_LINE).contains(&line.len())));
            }
            let longest = "x".repeat(MAX_LINE);
            assert_eq!(lines_of(format!("{longest}\r\n").as_bytes(), piece), [longest]);
            assert_eq!(lines_of(&vec![0x80; 2 * MAX_LINE], piece).len(), 2);
        }
    }

    #[test]
    fn lines_cannot_overwrite_their_mark() {
        assert_eq!(marked("[a] ", "\r[b]\t\x1b[2K"), "[a] \\r[b]\t\\u{1b}[2K\n");
        assert_eq!(marked("", "\x1b[1m"), "\x1b[1m\n");
    }
}
