//! Values that tell which request wrote them, and whether they are intact.

use std::sync::LazyLock;

/// The length of the writer and the size, with which each block of a value begins.
const HEAD: usize = 32;

/// Text that values repeat. Its length is a prime, so that blocks that were swapped do not look alike.
static NOISE: LazyLock<String> = LazyLock::new(|| {
    let mut random = fastrand::Rng::with_seed(0);
    (0..65_537).map(|_| random.alphanumeric()).collect()
});

/// The value of a request, with `size` bytes.
#[must_use]
pub fn new(writer: u64, size: usize) -> String {
    let block = format!("{writer:020} {size:010} {}", &NOISE[HEAD..size.clamp(HEAD, NOISE.len())]);
    let mut value = block.repeat(size.div_ceil(block.len()));
    value.truncate(size);
    value
}

/// The request that wrote a value, or `None` if any byte of it is wrong.
#[must_use]
pub fn writer(value: &str) -> Option<u64> {
    let writer = value.split_once(' ')?.0.parse().ok()?;
    (value.len() > HEAD && value == new(writer, value.len())).then_some(writer)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn value_names_its_writer() {
        for size in [100, 65_537, 4_000_000] {
            let value = new(7, size);
            assert_eq!((value.len(), writer(&value)), (size, Some(7)));
        }
    }

    #[test]
    fn value_that_is_cut_changed_or_mixed_has_no_writer() {
        let (one, other) = (new(7, 200_000), new(8, 200_000));
        assert_eq!(writer(&one[..199_999]), None);
        assert_eq!(writer(&[&one[..199_999], "!"].concat()), None);
        assert_eq!(writer(&[&one[..100_000], &other[100_000..]].concat()), None);
        assert_eq!(writer(""), None);
    }
}
