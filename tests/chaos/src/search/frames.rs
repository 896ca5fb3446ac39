//! Splits the bytes of a connection into the messages of RESP3. The proxy passes their bytes on as they are.

/// Removes the first message from the buffer, if it is complete.
pub(super) fn take(buffer: &mut Vec<u8>) -> Option<Vec<u8>> {
    let length = buffer.len() - skip(buffer, &mut Vec::new())?.len();
    Some(buffer.drain(..length).collect())
}

/// The strings in a message, such as a command and its arguments.
pub(super) fn words(message: &[u8]) -> Vec<String> {
    let mut words = Vec::new();
    skip(message, &mut words);
    words.into_iter().map(|word| String::from_utf8_lossy(word).into_owned()).collect()
}

/// Returns what follows the first value, and collects its strings.
fn skip<'a>(bytes: &'a [u8], words: &mut Vec<&'a [u8]>) -> Option<&'a [u8]> {
    let (line, rest) = bytes.split_at(bytes.iter().position(|byte| *byte == b'\n')? + 1);
    let (kind, count) = line.split_first()?;
    match (kind, std::str::from_utf8(count).ok().and_then(|count| count.trim_end().parse::<usize>().ok())) {
        (b'$' | b'=' | b'!', Some(length)) => {
            words.push(rest.get(..length)?);
            rest.get(length + 2..)
        }
        (b'*' | b'>' | b'~', Some(count)) => (0..count).try_fold(rest, |rest, _| skip(rest, words)),
        (b'%', Some(count)) => (0..2 * count).try_fold(rest, |rest, _| skip(rest, words)),
        _ => Some(rest),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn message_is_taken_only_when_it_is_complete() {
        let message = b"*3\r\n$4\r\na\r\nb\r\n%1\r\n:1\r\n_\r\n$0\r\n\r\n";
        assert!((0..message.len()).all(|length| take(&mut message[..length].to_vec()).is_none()));
        let mut buffer = [&message[..], b"+OK"].concat();
        assert_eq!((take(&mut buffer), buffer), (Some(message.to_vec()), b"+OK".to_vec()));
        assert_eq!(words(message), ["a\r\nb", ""]);
    }
}
