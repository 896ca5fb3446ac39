//! The error of a process that is at a limit of its system.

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
#[derive(Debug, Clone, Copy, PartialEq, Eq, derive_more::Display)]
#[non_exhaustive]
pub enum SystemResource {
    /// Memory mappings.
    #[display("memory mappings")]
    Mappings,
    /// Address space, of which each memory of an instance takes 4 GiB.
    #[display("address space")]
    AddressSpace,
    /// File descriptors.
    #[display("file descriptors")]
    Descriptors,
    /// Threads.
    #[display("threads")]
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

impl From<NoRoom> for super::Error {
    fn from(why: NoRoom) -> Self {
        super::Limit::NoRoom(why).into()
    }
}
