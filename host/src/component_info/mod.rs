//! What a component file says about itself: its kind, its imports and exports, and how it was built.
//!
//! This is read in milliseconds, because code is skipped and nothing is compiled or validated. So a file with the wrong exports or imports is
//! refused before minutes of compiling. What this check cannot see, the compiler and the linker find later.

use std::collections::BTreeSet;
use std::fmt;

use crate::error::StageKind;

mod digest;
mod read;

pub use digest::ComponentDigest;

/// The version of the packages in `wit/`.
pub(crate) const CONTRACT_VERSION: &str = "1.4.0";

/// A component file, described without compiling it: see `ComponentInfo::read`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ComponentInfo {
    is_module: bool,
    pub(crate) imports: Vec<Import>,
    exports: Vec<String>,
    /// `false` if all its exports are synchronous. Otherwise only compiling shows whether they are.
    pub(crate) may_export_async: bool,
    language: Option<Language>,
    has_line_table: bool,
    tools: Vec<String>,
}

/// What a component can be used as.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum ComponentKind {
    /// A program, which exports `run` of `wasi:cli`.
    Guest {
        /// Whether its `run` is that of WASI 0.3, which can wait for locks and caches. That of WASI 0.2 cannot.
        asynchronous: bool,
    },
    /// It answers HTTP requests.
    HttpHandler {
        /// Whether it exports `handler` of WASI 0.3, and not `incoming-handler` of WASI 0.2.
        asynchronous: bool,
    },
    /// An identity, a serializer, a compressor, or several of them: see [`ComponentInfo::stages`].
    Stage,
    /// It has other exports, which only a program that knows them can call.
    Plugin,
    /// It exports nothing.
    Empty,
    /// A core WebAssembly module, which is not a component.
    CoreModule,
}

/// The language that a component was written in, as far as the tools that built it say so.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, derive_more::Display)]
#[non_exhaustive]
pub enum Language {
    /// Rust.
    Rust,
    /// C or C++.
    #[display("C or C++")]
    C,
    /// Go.
    Go,
    /// Python, built with componentize-py.
    Python,
    /// JavaScript or TypeScript, built with jco.
    JavaScript,
}

/// A right that a component may need to do its work. A component imports an interface even if it seldom uses it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, derive_more::Display)]
#[non_exhaustive]
#[display(rename_all = "lowercase")]
pub enum Need {
    /// Locks.
    Locks,
    /// Caches.
    Caches,
    /// Directories.
    Files,
    /// Connections to hosts.
    Network,
    /// HTTP requests to hosts.
    Http,
}

/// One import.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Import {
    pub(crate) name: String,
    /// `None` if that is not known, so that only the linker can tell whether the import can be satisfied.
    pub(crate) content: Option<ImportContent>,
}

/// What an import consists of.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct ImportContent {
    /// Whether it has a function or a resource, which a host has to provide. It does not have to provide types.
    pub(crate) needs_host: bool,
    /// Its first asynchronous function.
    pub(crate) asynchronous: Option<String>,
}

/// The start of the names of bellwether's packages.
pub(crate) const NAMESPACE: &str = "bellwether:";

/// The interfaces that the stages export, without their versions.
pub(crate) const STAGES: [(&str, StageKind); 3] = [
    ("bellwether:core/identity", StageKind::Identity),
    ("bellwether:core/serializer", StageKind::Serializer),
    ("bellwether:core/compressor", StageKind::Compressor),
];

/// The starts of interfaces by the need that they show.
const NEEDS: [(&str, Need); 6] = [
    ("bellwether:*/lock", Need::Locks),
    ("bellwether:*/cache", Need::Caches),
    ("wasi:filesystem/", Need::Files),
    ("wasi:sockets/", Need::Network),
    ("wasi:http/outgoing-handler", Need::Http),
    ("wasi:http/client", Need::Http),
];

impl ComponentInfo {
    /// What it can be used as. One that exports several of these is described by the first in the order of [`ComponentKind`].
    #[must_use]
    pub fn kind(&self) -> ComponentKind {
        let exports = |start: &str| self.exports.iter().any(|name| name.starts_with(start));
        if self.is_module {
            ComponentKind::CoreModule
        } else if exports("wasi:cli/run@0.3.") {
            ComponentKind::Guest { asynchronous: true }
        } else if exports("wasi:cli/run@0.2.") {
            ComponentKind::Guest { asynchronous: false }
        } else if exports("wasi:http/handler@0.3.") {
            ComponentKind::HttpHandler { asynchronous: true }
        } else if exports("wasi:http/incoming-handler@0.2.") {
            ComponentKind::HttpHandler { asynchronous: false }
        } else if !self.stages().is_empty() {
            ComponentKind::Stage
        } else if self.exports.is_empty() {
            ComponentKind::Empty
        } else {
            ComponentKind::Plugin
        }
    }

    /// The stages that it exports.
    #[must_use]
    pub fn stages(&self) -> Vec<StageKind> {
        let exports = |interface: &str| self.exports.iter().any(|name| without_version(name) == interface);
        STAGES.into_iter().filter(|(interface, _)| exports(interface)).map(|(_, kind)| kind).collect()
    }

    /// The names of its exports, such as `wasi:cli/run@0.3.0`. A core module has none here.
    pub fn exports(&self) -> impl Iterator<Item = &str> {
        self.exports.iter().map(String::as_str)
    }

    /// The names of its imports. A core module has none here.
    pub fn imports(&self) -> impl Iterator<Item = &str> {
        self.imports.iter().map(|import| import.name.as_str())
    }

    /// The packages of bellwether that it was built against, such as `bellwether:core@1.0.0`.
    #[must_use]
    pub fn contracts(&self) -> Vec<String> {
        let package = |name: &str| {
            let (path, version) = name.split_once('@')?;
            let (package, _) = path.split_once('/')?;
            package.starts_with(NAMESPACE).then(|| format!("{package}@{version}"))
        };
        self.imports().chain(self.exports()).filter_map(package).collect::<BTreeSet<_>>().into_iter().collect()
    }

    /// The rights that it may need.
    #[must_use]
    pub fn needs(&self) -> Vec<Need> {
        let of = |import: &Import| {
            if import.content.as_ref().is_some_and(|content| !content.needs_host) {
                return None;
            }
            let interface = without_version(&import.name);
            let shows = |pattern: &str| match pattern.split_once('*') {
                // Both packages of the contract have the same names for the same things.
                Some((start, end)) => interface.starts_with(start) && interface.ends_with(end),
                None => interface.starts_with(pattern),
            };
            NEEDS.into_iter().find(|(pattern, _)| shows(pattern)).map(|(_, need)| need)
        };
        self.imports.iter().filter_map(of).collect::<BTreeSet<_>>().into_iter().collect()
    }

    /// The language that it was written in; `None` if its tools do not say.
    #[must_use]
    pub fn language(&self) -> Option<Language> {
        self.language
    }

    /// Whether it is a debug build, whose backtraces can name the lines of its author's source.
    #[must_use]
    pub fn has_source_lines(&self) -> bool {
        self.has_line_table && !self.is_interpreted()
    }

    pub(crate) fn is_interpreted(&self) -> bool {
        matches!(self.language, Some(Language::Python | Language::JavaScript))
    }

    /// The tools that built it, with their versions.
    pub fn tools(&self) -> impl Iterator<Item = &str> {
        self.tools.iter().map(String::as_str)
    }

    /// The imports that a linker has to have. What consists only of types need not be there.
    pub(crate) fn needed_imports(&self) -> impl Iterator<Item = &str> {
        let needed = self.imports.iter().filter(|import| import.content.as_ref().is_some_and(|content| content.needs_host));
        needed.map(|import| import.name.as_str())
    }

    /// The text for a core module, with the command that builds a component in its language; `None` for a component.
    pub(crate) fn is_no_component(&self) -> Option<String> {
        let how = match self.language {
            Some(Language::C) => "build it with `clang --target=wasm32-wasip2` of the WASI SDK",
            Some(Language::Go) => "build it with `tinygo build -target=wasip2`",
            Some(Language::Python) => "build it with `componentize-py componentize`",
            Some(Language::JavaScript) => "build it with `jco componentize`",
            Some(Language::Rust) | None => {
                "build it for the target wasm32-wasip2, for example with `cargo build --target wasm32-wasip2`"
            }
        };
        let text = format!("is a core WebAssembly module, not a component: {how}, or wrap it with `wasm-tools component new`");
        self.is_module.then_some(text)
    }
}

/// Whether an export with this name is a stage, of any version.
pub(crate) fn is_stage(name: &str) -> bool {
    STAGES.iter().any(|(interface, _)| without_version(name) == *interface)
}

/// The name of an interface, up to its `@`.
pub(crate) fn without_version(name: &str) -> &str {
    name.split_once('@').map_or(name, |(interface, _)| interface)
}

/// The three numbers of a version. `None` for any other text, and for a pre-release, which a linker takes for no other version.
pub(crate) fn version_numbers(version: &str) -> Option<[u64; 3]> {
    version.split('.').map(|number| number.parse().ok()).collect::<Option<Vec<_>>>()?.try_into().ok()
}

impl fmt::Display for ComponentKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Guest { asynchronous: true } => "guest",
            Self::Guest { asynchronous: false } => "guest without asynchronous calls",
            Self::HttpHandler { asynchronous: true } => "HTTP handler of WASI 0.3",
            Self::HttpHandler { asynchronous: false } => "HTTP handler of WASI 0.2",
            Self::Stage => "stage",
            Self::Plugin => "plugin",
            Self::Empty => "component without exports",
            Self::CoreModule => "core module",
        })
    }
}

#[cfg(test)]
mod tests;
