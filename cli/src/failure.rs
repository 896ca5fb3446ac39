//! The failure of a command: a message for people, and an exit status for programs.

use std::fmt;

use bellwether::error::{Error, Invalid, RegistryFault, Unavailable, UnavailableReason};
use bellwether::own_files::FileError;

/// A command that failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Failure {
    status: u8,
    text: String,
}

/// The exit statuses of this program, as listed by `--help`. Those from 64 to 78 have the meanings of `sysexits.h`.
pub(crate) mod status {
    pub(crate) const ABSENT: u8 = 1;
    pub(crate) const USAGE: u8 = 2;
    pub(crate) const CORRUPT: u8 = 65;
    pub(crate) const NO_INPUT: u8 = 66;
    pub(crate) const UNAVAILABLE: u8 = 69;
    pub(crate) const STAGE: u8 = 70;
    pub(crate) const SYSTEM: u8 = 71;
    pub(crate) const LIMIT: u8 = 73;
    pub(crate) const BUSY: u8 = 75;
    pub(crate) const DENIED: u8 = 77;
    pub(crate) const CONFIG: u8 = 78;
    pub(crate) const LOST: u8 = 79;
    pub(crate) const DEADLINE: u8 = 124;
    pub(crate) const UNUSABLE: u8 = 126;
    pub(crate) const NOT_FOUND: u8 = 127;
    pub(crate) const TRAPPED: u8 = 134;
    /// The signal's number is added to this, as by a shell.
    pub(crate) const SIGNALLED: u8 = 128;
}

impl Failure {
    pub(crate) fn new(status: u8, text: impl Into<String>) -> Self {
        Self { status, text: text.into() }
    }

    /// An invalid command line.
    pub(crate) fn usage(text: impl Into<String>) -> Self {
        Self::new(status::USAGE, text)
    }

    /// A request that the operating system refused.
    pub(crate) fn system(doing: &str, why: &dyn fmt::Display) -> Self {
        Self::new(status::SYSTEM, format!("{doing}: {why}"))
    }

    /// A file that was not written. `remedy` is for one that belongs to the user.
    pub(crate) fn of_file(error: &FileError, remedy: &str) -> Self {
        match error {
            FileError::Foreign(_) => Self::usage(format!("{error}: {remedy}")),
            FileError::Failed(..) => Self::new(status::SYSTEM, error.to_string()),
        }
    }

    /// The exit status.
    pub(crate) fn status(&self) -> u8 {
        self.status
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        let status = match &error {
            Error::Invalid(Invalid::Config { .. } | Invalid::TenantSetting { .. }) => status::CONFIG,
            Error::Invalid(Invalid::Component { .. } | Invalid::WrongDigest(_)) => status::UNUSABLE,
            Error::Invalid(Invalid::Registry(error)) => match error.why {
                RegistryFault::Malformed(_) => status::USAGE,
                RegistryFault::NotFound => status::NOT_FOUND,
                _ => status::UNUSABLE,
            },
            Error::Invalid(_) => status::USAGE,
            Error::Denied(_) => status::DENIED,
            Error::Limit(_) => status::LIMIT,
            Error::Unavailable(_) => status::UNAVAILABLE,
            Error::NotHeld(_) => status::LOST,
            Error::Stage(_) => status::STAGE,
            Error::Corrupt(_) => status::CORRUPT,
        };
        // The command ends now, so it repeats no deletion.
        let error = match error {
            Error::Unavailable(Unavailable { store, why: UnavailableReason::Repeated(why) }) => {
                Unavailable { store, why: *why }.into()
            }
            error => error,
        };
        // A proxy's error does not say that the server behind it may have got the request.
        let is_uncertain = matches!(&error, Error::Unavailable(it) if matches!(it.why, UnavailableReason::Passing(_)));
        let doubt = if is_uncertain { " (the request may or may not have been carried out)" } else { "" };
        Self::new(status, format!("{error}{doubt}"))
    }
}
