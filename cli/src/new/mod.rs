//! `bellwether new`: creates a component in one of several languages.

use std::path::PathBuf;

use clap::{Args, ValueEnum};

use self::folder::NewFolder;
use self::layout::Layout;
use self::own_world::OwnWorld;
use crate::failure::Failure;
use crate::world_source::WorldOptions;
use crate::{output, wit};

pub(crate) use self::cargo_workspace::{CargoWorkspace, relative};

mod c_bindings;
mod cargo_workspace;
mod copied_crates;
mod folder;
mod git_origin;
mod layout;
mod own_world;
mod stubs;
mod templates;

/// Creates a folder with a component that builds, and has a test.
///
/// Its README.md has the commands: to test it, to build it, to check it, and to use it.
///
/// With --world, a plugin gets a stub for each export of that world, in place of the example.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  bellwether new guest greeter
  bellwether new plugin tickets --world shop.wit
  bellwether new serializer my-format --language python")]
pub(crate) struct Options {
    /// What it is.
    kind: Kind,

    /// The folder to create. Its name is that of the component.
    #[arg(value_name = "NAME")]
    folder: PathBuf,

    /// The language.
    #[arg(long, default_value = "rust")]
    language: Language,

    #[command(flatten)]
    world: WorldOptions,

    /// For Rust: the folder of the crate `bellwether-guest`, in place of a copy in `vendor`.
    #[arg(long, value_name = "DIR")]
    sdk: Option<PathBuf>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Kind {
    /// A program that uses locks and caches.
    Guest,
    /// Functions that a platform calls.
    Plugin,
    /// A handler of HTTP requests.
    Http,
    /// A stage that turns values into bytes.
    Serializer,
    /// A stage that makes bytes smaller.
    Compressor,
    /// A stage that names entries.
    Identity,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Language {
    Rust,
    Python,
    #[value(name = "typescript")]
    TypeScript,
    C,
}

/// What builds and tests leave behind.
pub(crate) const IGNORED: &str = "/.venv/\nbuild/\nnode_modules/\n/target/\n/types/\n__pycache__/\n*.egg-info/\n/test\n/*.wasm\n";

/// Performs [`Options`].
pub(crate) fn new(options: &Options) -> Result<u8, Failure> {
    let Options { kind, folder, language, world, sdk } = options;
    let name = folder.file_name().and_then(|name| name.to_str()).filter(|name| is_name(name)).ok_or_else(|| {
        Failure::usage(format!("{} is no name for a component: use small letters, digits and hyphens", folder.display()))
    })?;
    if ["bellwether", "bellwether-cbor", "bellwether-guest"].contains(&name) {
        return Err(Failure::usage(format!("{name} is the name of a package of the SDK: give another one")));
    }
    let platform = world.read(false)?;
    if platform.is_some() && *kind != Kind::Plugin {
        return Err(Failure::usage("only a plugin has the world of a platform: write `new plugin`, or leave --world out"));
    }
    let mut new = NewFolder::begin(folder)?;
    let mut layout = Layout::of(folder, *language)?;
    let sdk = layout.provide_sdk(&mut new, *kind, *language, sdk.as_deref())?;
    let own = platform.map(|(world, files)| OwnWorld::new(*language, &world, files)).transpose()?;
    let template = Template::new(*kind, *language, name, sdk, &layout, own.as_ref());
    for (path, text) in if own.is_some() { templates::files_for_world(*language) } else { templates::files(*language, *kind) } {
        new.write(&path, template.fill(text))?;
    }
    new.write(".gitignore", IGNORED)?;
    if let Some(own) = &own {
        own.files.iter().try_for_each(|(path, text)| new.write(path, text))?;
    } else if *language != Language::Rust {
        // A stage has a world of the package itself. Other components bring one of their own, and import the package without `async`.
        let is_stage = kind.is_stage();
        for (path, text) in wit::FILES.iter().filter(|(path, _)| path.starts_with("sync/") != is_stage) {
            new.write(&if is_stage { format!("wit/{path}") } else { format!("wit/deps/{path}") }, text)?;
        }
    }
    if *language == Language::C {
        let files = c_bindings::generate(&folder.join("wit"), kind.world(*language));
        for (path, contents) in files.map_err(|why| Failure::system("cannot generate the bindings", &why))? {
            new.write(&format!("bindings/{path}"), contents)?;
        }
    }
    new.finish();
    for note in &layout.notes {
        output::note(note);
    }
    output::line(&format!("{} is ready: its README.md has the commands to test, build and use it", folder.display()))?;
    Ok(0)
}

/// Whether it can be the name of a package in every language.
fn is_name(name: &str) -> bool {
    name.starts_with(|first: char| first.is_ascii_lowercase())
        && name.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-')
        && !name.ends_with('-')
}

/// The name of a kind or a language, on the command line and in `templates`.
fn name_of(value: impl ValueEnum + Copy) -> String {
    value.to_possible_value().map_or_default(|value| value.get_name().to_owned())
}

/// The values of the placeholders in a component's files.
struct Template([(&'static str, String); 14]);

impl Template {
    fn new(kind: Kind, language: Language, name: &str, sdk: String, layout: &Layout, own: Option<&OwnWorld>) -> Self {
        let component = match language {
            Language::Rust => format!("{}/wasm32-wasip2/release/{}.wasm", layout.target(), name.replace('-', "_")),
            _ => format!("{name}.wasm"),
        };
        let call = own.map_or("'greet(\"Ann\")'", |own| &own.example);
        let dev = if kind == Kind::Plugin { format!("bellwether dev {call}") } else { "bellwether dev".to_owned() };
        let of_kind = if matches!(kind, Kind::Serializer | Kind::Compressor) { "stage".to_owned() } else { name_of(kind) };
        let notes = [own.map_or("", |_| templates::text("notes/world.md")), templates::text(&format!("notes/{of_kind}.md"))];
        let usage = match kind {
            Kind::Guest => format!("bellwether run {component} --store redis://localhost"),
            Kind::Http => format!("bellwether serve {component} --store redis://localhost --reuse 1000"),
            Kind::Plugin => format!("bellwether call {component} {call} --parallel 4"),
            Kind::Serializer => format!("bellwether run app.wasm --serializer {component}"),
            Kind::Compressor => format!("bellwether run app.wasm --compressor {component}"),
            Kind::Identity => format!("bellwether run app.wasm --identity {component}"),
        };
        Self([
            // First, because the notes have placeholders too.
            ("{{notes}}\n", notes.concat()),
            ("{{kind}}", name_of(kind)),
            ("{{name}}", name.to_owned()),
            ("{{component}}", component),
            ("{{use}}", usage),
            ("{{dev}}", format!("{dev}      # builds and tries it, again after each edit")),
            // With their lines, so that none is left empty.
            ("{{crates}}\n", templates::text(&format!("crates/{}.toml", name_of(kind))).to_owned()),
            ("{{workspace}}\n", (if layout.is_member() { "" } else { templates::text("crates/own-workspace.toml") }).to_owned()),
            ("{{logic}}", kind.logic().to_owned()),
            ("{{world}}", kind.world(language).to_owned()),
            ("{{world_snake}}", kind.world(language).replace('-', "_")),
            // What the engine of JavaScript would otherwise import, and a stage may not.
            ("{{disable}}", (if kind.is_stage() { "--disable http " } else { "" }).to_owned() + "--disable fetch-event"),
            // The tools for JavaScript warn of older versions. Those for Python have a part of the same interface in an older one.
            ("{{wasi}}", (if language == Language::TypeScript { "0.2.10" } else { "0.2.0" }).to_owned()),
            ("{{sdk}}", sdk),
        ])
    }

    fn fill(&self, text: &str) -> String {
        self.0.iter().fold(text.to_owned(), |text, (placeholder, value)| text.replace(placeholder, value))
    }
}

impl Kind {
    fn is_stage(self) -> bool {
        matches!(self, Self::Serializer | Self::Compressor | Self::Identity)
    }

    /// The world of the WIT that such a component has, in other languages than Rust.
    fn world(self, language: Language) -> &'static str {
        match self {
            Self::Guest => "program",
            Self::Plugin => "plugin",
            Self::Http => "handler",
            Self::Serializer if language == Language::TypeScript => "serializer-stage-with-json",
            Self::Serializer => "serializer-stage",
            Self::Compressor => "compressor-stage-with-settings",
            Self::Identity => "identity-stage",
        }
    }

    /// The name of the file whose code knows nothing of components, and has a test.
    fn logic(self) -> &'static str {
        match self {
            Self::Guest | Self::Plugin => "greeting",
            Self::Http => "counts",
            Self::Serializer | Self::Compressor | Self::Identity => "stage",
        }
    }
}
