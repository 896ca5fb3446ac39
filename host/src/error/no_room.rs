//! The error of a process that is at a limit of its system.

use std::fmt;

use thiserror::Error as ThisError;

/// The process has no room for an instance or for more code. There is room again when calls end, or when guests are dropped.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ThisError)]
#[error(
    "{} {resource}: try again later, use fewer guests at once, or raise `{}`",
    if *is_share { "the tenant has its share of this process's" } else { "this process has run out of" },
    resource.setting()
)]
#[non_exhaustive]
pub struct NoRoom {
    /// What is missing.
    pub resource: SystemResource,
    /// Whether there is some left, but only for other tenants.
    pub is_share: bool,
}

/// Something that the system limits for each process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum SystemResource {
    /// Memory mappings.
    Mappings,
    /// Address space, of which each memory of an instance takes 4 GiB.
    AddressSpace,
    /// File descriptors.
    Descriptors,
    /// Threads.
    Threads,
}

impl SystemResource {
    fn setting(self) -> &'static str {
        match self {
            Self::Mappings => "vm.max_map_count",
            Self::AddressSpace => "ulimit -v",
            Self::Descriptors => "ulimit -n",
            Self::Threads => "ulimit -u",
        }
    }
}

impl fmt::Display for SystemResource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Mappings => "memory mappings",
            Self::AddressSpace => "address space",
            Self::Descriptors => "file descriptors",
            Self::Threads => "threads",
        })
    }
}

impl From<NoRoom> for super::Error {
    fn from(why: NoRoom) -> Self {
        super::Limit::NoRoom(why).into()
    }
}
