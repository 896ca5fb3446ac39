//! Reads the world of a platform from its files.

use std::fs;
use std::path::{Path, PathBuf};

use bellwether::config::ConfiguredGuest;
use bellwether::printable::{MAX_TEXT, short_line};
use bellwether::runtime::{ComponentDigest, ReadingTrial};
use clap::Args;
use serde_json::json;
use wit_bindgen_core::wit_parser::decoding::DecodedWasm;
use wit_bindgen_core::wit_parser::{PackageName, Resolve, SourceMap, UnresolvedPackageGroup};
use wit_component::WitPrinter;

use super::contract;
use crate::failure::{Failure, status};
use crate::wit;
use crate::world::{World, decode};

/// The options that name a world.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Args)]
pub(crate) struct WorldOptions {
    /// The world of the platform: a .wit file, the folder of a package, or a binary package. Other packages that it uses are in `deps` beside its files.
    /// Those of bellwether need not be there.
    #[arg(long, value_name = "WIT")]
    world: Option<PathBuf>,

    /// Which world is meant, if the package has several.
    #[arg(long, value_name = "NAME", requires = "world")]
    world_name: Option<String>,
}

/// The files of a package and of the packages that it uses.
pub(crate) struct WitFiles {
    /// The package of the world is the first.
    packages: Vec<Package>,
    /// These count only if another package uses them, and none has their name.
    spare: Vec<Package>,
    /// The `.wasm` files in `deps` that are no packages. One of them may be a missing package that is damaged.
    skipped: Vec<PathBuf>,
    unstable: bool,
}

/// The paths and texts of a package's files.
pub(crate) type Package = Vec<(PathBuf, String)>;

impl WorldOptions {
    /// The world of these options, or else that of a guest in the configuration.
    ///
    /// # Errors
    /// As [`WorldOptions::read`].
    pub(crate) fn or_of(&self, guest: Option<&ConfiguredGuest>) -> Result<Option<World>, Failure> {
        let Some(place) = self.or_of_guest(guest) else { return Ok(None) };
        let world = place.read(false).map(|read| read.map(|(world, _)| world));
        match guest.filter(|_| self.world.is_none()) {
            Some(guest) => world.map_err(|why| Self::refusal_for(guest, &why)),
            None => world,
        }
    }

    /// Where that world is, if there is one.
    pub(crate) fn or_of_guest(&self, guest: Option<&ConfiguredGuest>) -> Option<Self> {
        if self.world.is_some() {
            return Some(self.clone());
        }
        guest?.world().map(|(path, name)| Self { world: Some(path.to_owned()), world_name: name.map(str::to_owned) })
    }

    /// The failure of a guest's world, in the words of the configuration.
    pub(crate) fn refusal_for(guest: &ConfiguredGuest, why: &Failure) -> Failure {
        let why = why.to_string().replace("--world-name", "`world_name`").replace("--world", "`world`");
        Failure::new(status::CONFIG, format!("`{}.world`: {why}", guest.table()))
    }

    /// `None` without the option. `unstable` says whether items with `@unstable` count: `bindgen!` has them, the tools for guests do not.
    ///
    /// # Errors
    /// If a file cannot be read or is no valid WIT, and if it is not clear which world is meant.
    pub(crate) fn read(&self, unstable: bool) -> Result<Option<(World, WitFiles)>, Failure> {
        let Some(path) = &self.world else { return Ok(None) };
        let mut files = match read_binary(path)? {
            Some(packages) => WitFiles { packages, spare: Vec::new(), skipped: Vec::new(), unstable },
            None => read_with_deps(path, unstable)?,
        };
        for (_, text) in files.packages.iter_mut().chain(&mut files.spare).flatten() {
            *text = contract::with_current_version(text);
        }
        for own in wit::packages() {
            files.spare.push(own.into_iter().map(|(path, text)| (path.into(), text.to_owned())).collect());
        }
        let [packages, spare] = [&files.packages, &files.spare].map(|packages| packages.iter().map(texts).collect::<Vec<_>>());
        pass_trial(path, json!([packages, spare, unstable]).to_string().as_bytes())?;
        let world = files.world(self.world_name.as_deref())?;
        Ok(Some((world, files)))
    }
}

impl WitFiles {
    /// Changes with the texts of the packages.
    pub(crate) fn digest(&self) -> ComponentDigest {
        ComponentDigest::of(json!(self.packages.iter().map(texts).collect::<Vec<_>>()).to_string().as_bytes())
    }

    /// The same with another package before the others. That package then has the world.
    ///
    /// # Errors
    /// If the packages do not fit together.
    pub(crate) fn below(mut self, package: Package) -> Result<(World, Self), Failure> {
        self.packages.insert(0, package);
        Ok((self.world(None)?, self))
    }

    /// The files in the layout that the tools of all languages read, with their paths in a folder `wit`.
    ///
    /// # Errors
    /// If a package is no valid WIT.
    pub(crate) fn layout(&self) -> Result<Vec<(String, &str)>, Failure> {
        let mut files = Vec::new();
        for (number, package) in self.packages.iter().enumerate() {
            let name = parse(package)?.main.name.to_string();
            let folder = if number == 0 { String::new() } else { format!("deps/{}/", name.replace([':', '@'], "-")) };
            for (path, text) in package {
                files.push((format!("{folder}{}.wit", path.file_stem().unwrap_or_default().display()), text.as_str()));
            }
        }
        Ok(files)
    }

    /// Adds the spare packages that are missing, and resolves all packages.
    fn world(&mut self, name: Option<&str>) -> Result<World, Failure> {
        let mut groups = self.packages.iter().map(parse).collect::<Result<Vec<_>, _>>()?;
        let mut spare = self.spare.iter().map(parse).collect::<Result<Vec<_>, _>>()?;
        while let Some(index) = spare.iter().position(|group| is_missing(&group.main.name, &groups)) {
            groups.push(spare.remove(index));
            self.packages.push(self.spare.remove(index));
        }
        contract::check_versions(&groups)?;
        let (main, mut resolve) = (groups.remove(0), Resolve::default());
        resolve.all_features = self.unstable;
        let package = resolve.push_groups(main, groups).map_err(|why| {
            let remedy =
                "If the package has several files, give --world their folder. Other packages belong in `deps` beside them";
            let mut lines = vec![format!("the world cannot be read: {}", resolve.render_error(&why.into())), remedy.to_owned()];
            let note = |file: &PathBuf| format!("{} was skipped: it cannot be read as a binary package of WIT", file.display());
            lines.extend(self.skipped.iter().map(note));
            Failure::usage(lines.join("\n"))
        })?;
        let id = resolve.select_world(&[package], name).map_err(|_| {
            let package = &resolve.packages[package];
            let worlds = short_line(&package.worlds.keys().map(String::as_str).collect::<Vec<_>>().join(", "), MAX_TEXT);
            Failure::usage(match name {
                _ if worlds.is_empty() => format!("the package {} has no world: give --world the file that has it", package.name),
                Some(name) => format!("the package {} has no world {name:?}: give --world-name one of {worlds}", package.name),
                None => format!("the package {} has several worlds: give --world-name one of {worlds}", package.name),
            })
        })?;
        World::new(resolve, id).map_err(|why| Failure::usage(format!("the world {why}")))
    }
}

fn pass_trial(path: &Path, input: &[u8]) -> Result<(), Failure> {
    let name = path.display().to_string();
    ReadingTrial::default().run(&name, input, ComponentDigest::of(input)).map_err(|why| Failure::usage(format!("{name} {why}")))
}

fn texts(package: &Package) -> Vec<&str> {
    package.iter().map(|(_, text)| text.as_str()).collect()
}

/// Resolves the texts that [`pass_trial`] has sent.
pub(super) fn try_out(input: &[u8]) {
    let Ok((packages, spare, unstable)) = serde_json::from_slice::<(Vec<Vec<String>>, Vec<Vec<String>>, bool)>(input) else {
        return;
    };
    let unnamed = |texts: Vec<String>| texts.into_iter().map(|text| (PathBuf::new(), text)).collect();
    let [packages, spare] = [packages, spare].map(|packages| packages.into_iter().map(unnamed).collect());
    drop(WitFiles { packages, spare, skipped: Vec::new(), unstable }.world(None));
}

fn is_missing(name: &PackageName, groups: &[UnresolvedPackageGroup]) -> bool {
    let present = || groups.iter().flat_map(|group| group.nested.iter().chain([&group.main]));
    present().any(|other| other.foreign_deps.contains_key(name)) && present().all(|other| other.name != *name)
}

fn parse(package: &Package) -> Result<UnresolvedPackageGroup, Failure> {
    let mut sources = SourceMap::default();
    for (path, text) in package {
        sources.push(path, text.as_str());
    }
    sources.parse().map_err(|(sources, why)| Failure::usage(format!("the world cannot be read: {}", why.render(&sources))))
}

/// A binary package and those that it contains, as text. `None` for any other path.
fn read_binary(path: &Path) -> Result<Option<Vec<Package>>, Failure> {
    // A pipe can be read only once.
    let bytes =
        path.is_file().then(|| bellwether::limited_read::text_file(path)).transpose().map_err(|why| unreadable(path, &why))?;
    let Some(bytes) = bytes.filter(|bytes| bytes.starts_with(b"\0asm")) else { return Ok(None) };
    pass_trial(path, &bytes)?;
    let refusal = |what| Failure::usage(format!("{} {what}: give --world the package of the platform's WIT", path.display()));
    printed(&bytes).map(Some).map_err(refusal)
}

/// An error continues a sentence about the file.
pub(super) fn printed(bytes: &[u8]) -> Result<Vec<Package>, String> {
    let damaged = |why: String| format!("is no binary package of WIT ({why})");
    let DecodedWasm::WitPackage(resolve, main) = decode(bytes).map_err(damaged)? else {
        return Err("is a built component".to_owned());
    };
    // The file has only the parts that the world uses. This program has the whole packages of bellwether.
    let others = resolve.packages.iter().filter(|(id, package)| *id != main && package.name.namespace != "bellwether");
    let print = |id| {
        let mut printer = WitPrinter::default();
        printer.print(&resolve, id, &[]).map_err(|why| damaged(format!("{why:#}")))?;
        Ok(vec![(format!("{}.wit", resolve.packages[id].name.name).into(), printer.output.to_string())])
    };
    [main].into_iter().chain(others.map(|(id, _)| id)).map(print).collect()
}

/// A package in text with those in `deps` beside its files. The binary packages there are spare.
fn read_with_deps(path: &Path, unstable: bool) -> Result<WitFiles, Failure> {
    let folder = if path.is_dir() { path } else { path.parent().unwrap_or(Path::new("")) };
    let (mut packages, deps) = (vec![read_package(path)?], folder.join("deps"));
    let (mut whole, mut partial, mut skipped) = (Vec::new(), Vec::new(), Vec::new());
    for entry in if deps.is_dir() { entries(&deps)? } else { Vec::new() } {
        if entry.is_dir() || is_wit(&entry) {
            let package = read_package(&entry)?;
            pass_trial(&entry, json!([[texts(&package)], [], false]).to_string().as_bytes())?;
            // This program's own files take the place of a copy.
            if !contract::is_copy(&parse(&package)?) {
                packages.push(package);
            }
        } else if entry.extension().is_some_and(|extension| extension == "wasm") {
            // The folder can also hold components that a build composes.
            let mut found = read_binary(&entry).ok().flatten().into_iter().flatten();
            match found.next() {
                Some(main) => whole.push(main),
                None => skipped.push(entry),
            }
            partial.extend(found);
        }
    }
    Ok(WitFiles { packages, spare: [whole, partial].concat(), skipped, unstable })
}

/// A file, or the files of a folder.
fn read_package(path: &Path) -> Result<Package, Failure> {
    let files =
        if path.is_dir() { entries(path)?.into_iter().filter(|file| is_wit(file)).collect() } else { vec![path.to_owned()] };
    if files.is_empty() {
        return Err(Failure::new(status::NO_INPUT, format!("{} has no .wit file: name the folder of a package", path.display())));
    }
    files.into_iter().map(|file| read_text(&file).map(|text| (file, text))).collect()
}

/// The tools of the languages refuse a byte order mark, so the text has none.
fn read_text(file: &Path) -> Result<String, Failure> {
    let bytes = bellwether::limited_read::text_file(file).map_err(|why| unreadable(file, &why))?;
    let text = bellwether::text::decode(&bytes).ok().filter(|text| !text.contains('\0'));
    text.ok_or_else(|| Failure::usage(format!("{} is no text in UTF-8: save the WIT in that encoding", file.display())))
}

/// What a folder has, in order, without the hidden files that editors and systems put there.
fn entries(folder: &Path) -> Result<Vec<PathBuf>, Failure> {
    let found = fs::read_dir(folder).and_then(Iterator::collect::<Result<Vec<_>, _>>).map_err(|why| unreadable(folder, &why))?;
    let shown = found.iter().filter(|entry| !entry.file_name().as_encoded_bytes().starts_with(b"."));
    let mut paths: Vec<_> = shown.map(fs::DirEntry::path).collect();
    paths.sort();
    Ok(paths)
}

fn is_wit(file: &Path) -> bool {
    file.extension().is_some_and(|extension| extension == "wit") && !file.is_dir()
}

fn unreadable(path: &Path, why: &std::io::Error) -> Failure {
    Failure::new(status::NO_INPUT, format!("cannot read {}: {why}", path.display()))
}
