//! Reads text as [`decode`] does, but piece by piece.

use std::io::{self, Cursor, ErrorKind, Read};

use bellwether::text::decode;

const PIECE: u64 = 64 << 10;

/// The text in UTF-8, without its byte order mark. `head` has at least that mark. Text that is not UTF-16 passes unchecked.
pub(crate) fn as_utf8<'a>(head: &'a [u8], rest: impl Read + 'a) -> Box<dyn Read + 'a> {
    match head.split_first_chunk() {
        Some((&mark @ ([0xff, 0xfe] | [0xfe, 0xff]), units)) => {
            Box::new(Utf16 { mark, units: units.chain(rest), decoded: Cursor::default() })
        }
        _ => Box::new(head.strip_prefix("\u{feff}".as_bytes()).unwrap_or(head).chain(rest)),
    }
}

struct Utf16<R> {
    mark: [u8; 2],
    units: R,
    decoded: Cursor<String>,
}

impl<R: Read> Read for Utf16<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.decoded.position() == self.decoded.get_ref().len() as u64 {
            let mut piece = self.mark.to_vec();
            self.units.by_ref().take(PIECE).read_to_end(&mut piece)?;
            // A piece must not end between the two units of one character.
            if matches!((self.mark, piece.as_slice()), ([0xff, _], [.., 0xd8..=0xdb]) | ([0xfe, _], [.., 0xd8..=0xdb, _])) {
                self.units.by_ref().take(2).read_to_end(&mut piece)?;
            }
            self.decoded = Cursor::new(decode(piece).map_err(|why| io::Error::new(ErrorKind::InvalidData, why))?);
        }
        self.decoded.read(buffer)
    }
}
