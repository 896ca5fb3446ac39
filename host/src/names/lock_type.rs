//! The types of locks, and how holders use them.

use std::num::NonZeroU32;

/// The type of a lock. Only one type holds a name at a time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, derive_more::Display)]
pub enum LockType {
    /// A plain lock, with one holder.
    #[display("lock")]
    Plain,
    /// A read-write lock.
    #[display("read-write lock")]
    ReadWrite,
    /// A semaphore.
    #[display("semaphore")]
    Semaphore,
}

impl LockType {
    /// All types.
    pub const ALL: [Self; 3] = [Self::Plain, Self::ReadWrite, Self::Semaphore];

    /// The type in one word, for programs: `lock`, `read-write`, `semaphore`.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Plain => "lock",
            Self::ReadWrite => "read-write",
            Self::Semaphore => "semaphore",
        }
    }

    /// The part of the keys of such a lock that names its type. `None` for a plain lock.
    pub(super) const fn keys(self) -> Option<&'static str> {
        match self {
            Self::Plain => None,
            Self::ReadWrite => Some("rw"),
            Self::Semaphore => Some("permits"),
        }
    }

    /// Any mode of this type.
    pub(super) const fn any_mode(self) -> LockMode {
        match self {
            Self::Plain => LockMode::Alone,
            Self::ReadWrite => LockMode::Writer,
            Self::Semaphore => LockMode::Permit { of: NonZeroU32::MIN },
        }
    }
}

/// How a holder uses a lock. This also determines the lock's type, and with it its keys: see [`LockType`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub enum LockMode {
    /// A plain lock, alone.
    #[default]
    Alone,
    /// A read-write lock, together with any number of other readers.
    Reader,
    /// A read-write lock, alone.
    Writer,
    /// One permit of a semaphore.
    Permit {
        /// How many permits there are. Each acquire applies the number that it passes.
        of: NonZeroU32,
    },
}

impl LockMode {
    /// Whether this is the mode of a plain lock.
    #[must_use]
    pub fn is_alone(self) -> bool {
        self == Self::Alone
    }

    /// The type of the lock.
    #[must_use]
    pub fn form(self) -> LockType {
        match self {
            Self::Alone => LockType::Plain,
            Self::Reader | Self::Writer => LockType::ReadWrite,
            Self::Permit { .. } => LockType::Semaphore,
        }
    }

    /// Whether a new holder in this mode is compatible with the current holders, whose modes are `others`.
    #[must_use]
    pub fn fits(self, others: impl IntoIterator<Item = Self>) -> bool {
        let mut others = others.into_iter();
        match self {
            Self::Alone | Self::Writer => others.next().is_none(),
            Self::Reader => others.all(|other| other == Self::Reader),
            Self::Permit { of } => others.zip(1..).all(|(other, taken)| other.form() == LockType::Semaphore && taken < of.get()),
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[test]
    fn modes_fit_readers_together_writers_alone_and_limited_permits() {
        use LockMode::{Alone, Reader, Writer};
        for mode in [Alone, Reader, Writer] {
            assert!(mode.fits([]));
            assert!(!mode.fits([Writer]));
            assert_eq!(mode.fits([Reader, Reader]), mode == Reader);
        }
        let permit = |of| LockMode::Permit { of: NonZeroU32::new(of).unwrap() };
        assert!(permit(1).fits([]) && !permit(1).fits([permit(1)]));
        assert!(permit(3).fits([permit(1), permit(9)]), "each acquire applies its own number");
        assert!(!permit(2).fits([permit(9), permit(9)]));
        assert!(!permit(9).fits([Reader]) && !permit(9).fits([Alone]) && !Reader.fits([permit(9)]));
    }
}
