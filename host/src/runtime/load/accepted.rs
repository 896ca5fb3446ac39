//! Which components can be guests here, decided by the names of their exports and imports, before anything is compiled.

use std::borrow::Cow;
use std::collections::BTreeSet;

use super::source::Wasm;
use super::unknown_imports::UnknownImports;
use crate::component_info::{CONTRACT_VERSION, ComponentInfo, ComponentKind, Language, NAMESPACE, is_stage, version_numbers};
use crate::error::{Error, Invalid};
use crate::guest::{INTERFACES, PACKAGES};
use crate::runtime::wasi;
use crate::stage::component;

/// The entry point in the world `guest`.
const RUN: &str = "wasi:cli/run@0.3.0";

/// What [`cannot_wait`] calls the exports of a plugin.
pub(crate) const SYNCHRONOUS_EXPORTS: &str = "its synchronous exports";

/// What programs and HTTP handlers can import besides [`PACKAGES`]: packages, their versions and their interfaces. A version that ends
/// with a dot stands for all its patches. The linker in `linker.rs` has the same. Plugins can also import what their platform adds.
const IMPORTS: &[(&str, &str, &str)] = &[
    ("wasi:cli", "0.2.", CLI),
    ("wasi:cli", "0.3.", CLI),
    ("wasi:cli", "0.3.", "types"),
    ("wasi:clocks", "0.2.", "monotonic-clock wall-clock"),
    ("wasi:clocks", "0.3.", "monotonic-clock system-clock types"),
    ("wasi:filesystem", "0.2.", "preopens types"),
    ("wasi:filesystem", "0.3.", "preopens types"),
    #[cfg(feature = "http")]
    ("wasi:http", "0.2.", "outgoing-handler types"),
    #[cfg(feature = "http")]
    ("wasi:http", "0.3.", "client types"),
    ("wasi:io", "0.2.", "error poll streams"),
    ("wasi:keyvalue", "0.2.0-draft", "atomics batch store"),
    ("wasi:keyvalue", "0.2.0-draft2", "atomics batch store"),
    ("wasi:random", "0.2.", "insecure insecure-seed random"),
    ("wasi:random", "0.3.", "insecure insecure-seed random"),
    ("wasi:sockets", "0.2.", "instance-network ip-name-lookup network tcp tcp-create-socket udp udp-create-socket"),
    ("wasi:sockets", "0.3.", "ip-name-lookup types"),
];

const CLI: &str =
    "environment exit stderr stdin stdout terminal-input terminal-output terminal-stderr terminal-stdin terminal-stdout";

impl ComponentInfo {
    /// Reads a component file, or bytes. That takes milliseconds, as nothing is compiled.
    ///
    /// ```no_run
    /// # fn main() -> Result<(), bellwether::Error> {
    /// use bellwether::runtime::ComponentInfo;
    ///
    /// let info = ComponentInfo::read("app.wasm")?;
    /// println!("a {}, built against {:?}", info.kind(), info.contracts());
    /// if let Some(why) = info.refusal() {
    ///     println!("it {why}");
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Invalid::Component`] for a file that cannot be read, is no WebAssembly, or is damaged outside of its code.
    pub fn read(wasm: impl Into<Wasm>) -> Result<Self, Error> {
        let wasm = wasm.into();
        Self::parse(&wasm.read(u64::MAX)?).map_err(|why| Invalid::Component { name: wasm.name(), why }.into())
    }

    /// Why this version cannot use it, and what to change; `None` if it accepts the component. The text continues a sentence about it. Only
    /// compiling shows whether its code and its types are valid, and only its platform knows the world of a plugin.
    #[must_use]
    pub fn refusal(&self) -> Option<String> {
        self.refusal_with(UnknownImports::Refuse)
    }

    /// The same for a runtime with [`trap_unknown_imports`](crate::runtime::RuntimeBuilder::trap_unknown_imports).
    #[must_use]
    pub fn refusal_with_traps(&self) -> Option<String> {
        self.refusal_with(UnknownImports::Trap)
    }

    /// The imports that a runtime does not have, so that a platform has to [add them](crate::runtime::Runtime::platform_functions). Some of them may be only
    /// types, which need nothing.
    pub fn platform_imports(&self) -> impl Iterator<Item = &str> {
        self.imports().filter(|name| !is_accepted(name) && !name.starts_with(NAMESPACE))
    }

    pub(crate) fn refusal_with(&self, unknown: UnknownImports) -> Option<String> {
        match self.kind() {
            ComponentKind::Stage => component::refusal(self),
            ComponentKind::Plugin => of_plugin(self),
            ComponentKind::HttpHandler { .. } if cfg!(feature = "http") => unknown_imports(self, unknown),
            _ => of_program(self, unknown),
        }
    }
}

/// Why a component cannot be run as a program.
pub(crate) fn of_program(info: &ComponentInfo, unknown: UnknownImports) -> Option<String> {
    let synchronous = match info.kind() {
        ComponentKind::CoreModule => return info.is_no_component(),
        ComponentKind::Guest { asynchronous } => !asynchronous,
        _ => return Some(without_run(&info.exports().collect::<Vec<_>>(), info.language())),
    };
    let run = info.exports().find(|name| synchronous && name.starts_with("wasi:cli/run@0.2."));
    unknown_imports(info, unknown).or_else(|| waiting_import(info, &format!("its synchronous `{}`", run?)))
}

/// Why no platform can load a plugin.
fn of_plugin(info: &ComponentInfo) -> Option<String> {
    let incompatible = info.needed_imports().find(|name| own_package(name).is_some() && compatible_version(name).is_none());
    incompatible.and_then(other_version).or_else(|| waiting_import(info, SYNCHRONOUS_EXPORTS).filter(|_| !info.may_export_async))
}

/// The text for the first import that synchronous `exports` cannot call.
fn waiting_import(info: &ComponentInfo, exports: &str) -> Option<String> {
    let mut imports = info.imports.iter().filter(|import| !is_of_standard_library(&import.name));
    imports.find_map(|import| Some(cannot_wait(&import.name, import.content.as_ref()?.asynchronous.as_deref()?, exports)))
}

/// The text for a component with imports that the linker does not have.
pub(crate) fn unknown_imports(info: &ComponentInfo, treatment: UnknownImports) -> Option<String> {
    let unknown: Vec<_> = info.needed_imports().filter(|name| !is_accepted(name)).collect();
    if let Some(text) = unknown.iter().find_map(|name| other_version(name)) {
        return Some(text);
    }
    let listed = unknown.iter().map(|name| format!("`{name}`")).collect::<Vec<_>>().join(", ");
    let text = format!("imports {listed}, which guests cannot import. They can import {}", alternatives(&unknown));
    match info.language() {
        _ if unknown.is_empty() || treatment == UnknownImports::Trap => None,
        Some(Language::JavaScript) if unknown.iter().all(|name| name.starts_with("wasi:http/")) => {
            Some(format!("{text}. Build it with `jco componentize --disable http --disable fetch-event`"))
        }
        _ => Some(format!("{text}. If it never calls them, set `trap_unknown_imports` or give --trap-unknown-imports")),
    }
}

/// The package of an import, if it is one of [`PACKAGES`].
fn own_package(import: &str) -> Option<&str> {
    import.split('/').next().filter(|package| PACKAGES.iter().any(|(own, _)| own == package))
}

/// The version of an import that the linker takes for one of our interfaces. It takes any 1.x, because minor versions only add.
fn compatible_version(import: &str) -> Option<[u64; 3]> {
    let (interface, version) = import.strip_prefix(own_package(import)?)?.strip_prefix('/')?.split_once('@')?;
    version_numbers(version).filter(|[major, ..]| *major == 1 && INTERFACES.contains(&interface))
}

pub(crate) fn is_accepted(name: &str) -> bool {
    if wasi::config::INTERFACES.contains(&name) || wasi::logging::INTERFACES.contains(&name) {
        return true;
    }
    if let Some(version) = compatible_version(name) {
        return Some(version) <= version_numbers(CONTRACT_VERSION);
    }
    let Some((path, version)) = name.split_once('@') else { return false };
    let Some((package, interface)) = path.split_once('/') else { return false };
    let is_version =
        |known: &str| if known.ends_with('.') { version.starts_with(known) && !version.contains('-') } else { version == known };
    let is_of = |(name, known, interfaces): &(&str, &str, &str)| {
        *name == package && is_version(known) && interfaces.split(' ').any(|name| name == interface)
    };
    IMPORTS.iter().any(is_of)
}

/// Whether a component can have this import although its author's code never calls it.
pub(crate) fn is_of_standard_library(import: &str) -> bool {
    import.starts_with("wasi:") && !import.starts_with("wasi:http/") && is_accepted(import)
}

/// The text for an interface of bellwether that this version does not have.
pub(crate) fn other_version(import: &str) -> Option<String> {
    if !import.starts_with(NAMESPACE) || is_accepted(import) {
        return None;
    }
    let present = own_package(import).map_or_else(|| all_interfaces(" or "), interfaces);
    Some(if import.contains("@0.") {
        format!(
            "imports `{import}`, and guests of a contract before 1.0 no longer run: rebuild it with the present SDK, or build it \
             against {present}, whose files `bellwether wit DIR` writes"
        )
    } else {
        format!("imports `{import}`, which this version does not have: build it against {present}")
    })
}

/// The text for a component without `run`.
pub(crate) fn without_run(exports: &[&str], language: Option<Language>) -> String {
    let how: Cow<'_, str> = match language {
        None | Some(Language::Rust) => format!("with the guest SDK, `main!` exports `{RUN}`").into(),
        Some(_) => "build it for the world `guest` of the files that `bellwether wit DIR` writes".into(),
    };
    let what_to_do = if exports.iter().any(|name| is_stage(name)) {
        "it is a stage, so register it as one".to_owned()
    } else if exports.iter().any(|name| name.starts_with("wasi:http/")) {
        "it handles HTTP requests, so load it as `bellwether serve` does".to_owned()
    } else if exports.is_empty() {
        format!("it exports nothing at all; {how}")
    } else {
        format!("it exports {}; {how}", exports.join(", "))
    };
    format!("does not export `{RUN}`, so it cannot be run: {what_to_do}")
}

/// The text for a component with synchronous exports that imports an asynchronous function. It would trap when it waits.
pub(crate) fn cannot_wait(import: &str, function: &str, exports: &str) -> String {
    // The synchronous package of that version would be refused too.
    if let Some(text) = other_version(import) {
        return text;
    }
    format!(
        "imports the asynchronous `{import}` ({function}), and {exports} could not wait for it: import the same interface of \
         `bellwether:sync@{CONTRACT_VERSION}`, or export asynchronous functions, as `main!` of the guest SDK does"
    )
}

/// What guests can import in the place of these imports, as a part of a sentence.
pub(crate) fn alternatives(unknown: &[&str]) -> String {
    let packages: BTreeSet<_> = unknown.iter().filter_map(|name| name.split('/').next()).collect();
    let versions: Vec<_> = packages.into_iter().flat_map(wasi_versions).collect();
    if versions.is_empty() { all_packages() } else { versions.join(" or ") }
}

/// What the host has of one package of WASI.
fn wasi_versions(package: &str) -> impl Iterator<Item = String> {
    let listed = IMPORTS.iter().filter(move |(name, ..)| *name == package).map(|(name, version, interfaces)| {
        format!("`{name}/{{{}}}@{version}{}`", interfaces.replace(' ', ","), if version.ends_with('.') { "x" } else { "" })
    });
    let single = wasi::config::INTERFACES.into_iter().chain(wasi::logging::INTERFACES);
    listed.chain(single.filter(move |name| name.split('/').next() == Some(package)).map(|name| format!("`{name}`")))
}

fn all_packages() -> String {
    format!(
        "{} or an earlier 1.x, `wasi:keyvalue`, `wasi:config`, `wasi:logging`, and WASI 0.2 and 0.3{}",
        all_interfaces(" and "),
        if cfg!(feature = "http") { "" } else { " without HTTP" }
    )
}

fn all_interfaces(and: &str) -> String {
    PACKAGES.map(|(package, _)| interfaces(package)).join(and)
}

/// In the form `bellwether:core/{lock,cache}@1.4.0`.
fn interfaces(package: &str) -> String {
    format!("`{package}/{{{}}}@{CONTRACT_VERSION}`", INTERFACES.join(","))
}
