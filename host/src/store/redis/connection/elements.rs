//! Finds where the elements of replies end, in bytes that arrive in any pieces.
//!
//! The driver reports a pipeline only when all its replies are there. But each finished element shows that the server gets on with
//! the requests of a connection, however many of them wait.

/// The position in a stream of RESP3. An element is a line, or a string with the line that has its length.
#[derive(Debug, Default, Clone, Copy)]
pub(super) enum Elements {
    #[default]
    Between,
    InLine,
    /// The digits of a string's length so far.
    InLength(usize),
    /// The bytes that are left of a string and its line end.
    InString(usize),
}

impl Elements {
    /// Moves past these bytes. Returns whether an element has ended in them.
    pub(super) fn pass(&mut self, mut bytes: &[u8]) -> bool {
        let mut has_ended = false;
        while let Some(&byte) = bytes.first() {
            let (next, used) = match (*self, byte) {
                (Self::InString(left), _) if left > bytes.len() => (Self::InString(left - bytes.len()), bytes.len()),
                (Self::InString(left), _) => (Self::Between, left),
                (Self::Between, b'$' | b'=' | b'!') => (Self::InLength(0), 1),
                (Self::InLength(length), b'0'..=b'9') => {
                    (Self::InLength(length.saturating_mul(10).saturating_add(usize::from(byte - b'0'))), 1)
                }
                (Self::InLength(length), b'\r') => (Self::InString(length.saturating_add(3)), 1),
                (_, b'\n') => (Self::Between, 1),
                _ => (Self::InLine, 1),
            };
            has_ended |= matches!(next, Self::Between);
            (*self, bytes) = (next, bytes.get(used..).unwrap_or_default());
        }
        has_ended
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn elements_end_at_the_same_places_in_pieces_of_any_size() {
        let elements: [&[u8]; 7] =
            [b"+OK\r\n", b"*2\r\n", b"$12\r\n\r\n$3\r\n+OK\r\n$\r\n", b"_\r\n", b"$-1\r\n", b"$0\r\n\r\n", b"=5\r\ntxt:\n\r\n"];
        let ends: Vec<_> = (1..=elements.len()).map(|count| elements[..count].concat().len()).collect();
        let stream = elements.concat();
        for size in 1..=stream.len() {
            let mut position = Elements::default();
            for (number, piece) in stream.chunks(size).enumerate() {
                let within = number * size + 1..=number * size + piece.len();
                assert_eq!(position.pass(piece), ends.iter().any(|end| within.contains(end)), "{within:?}");
            }
        }
    }
}
