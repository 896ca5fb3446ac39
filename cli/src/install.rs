//! `bellwether completions` and `man`: the files that an installation has besides the program.

use std::path::PathBuf;

use bellwether::own_files::{self, Replace};
use clap::{Args, Command, CommandFactory};
use clap_complete::Shell;
use clap_mangen::Man;

use crate::args::Cli;
use crate::failure::Failure;
use crate::output;

/// Prints the completions of a shell.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  bellwether completions bash > ~/.local/share/bash-completion/completions/bellwether")]
pub(crate) struct Completions {
    /// The shell.
    shell: Shell,
}

/// Writes the man pages, one for each command.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  bellwether man ~/.local/share/man/man1\n  man bellwether-lock")]
pub(crate) struct ManPages {
    /// The directory for the pages. It is created if it does not exist. Pages that this command has written are replaced.
    #[arg(value_name = "DIR")]
    directory: PathBuf,
}

/// Performs [`Completions`].
pub(crate) fn completions(options: &Completions) -> Result<u8, Failure> {
    let mut script = Vec::new();
    clap_complete::generate(options.shell, &mut Cli::command(), "bellwether", &mut script);
    output::bytes(&script).map(|()| 0)
}

/// Performs [`ManPages`].
pub(crate) fn man_pages(options: &ManPages) -> Result<u8, Failure> {
    let mut command = Cli::command().disable_help_subcommand(true);
    command.build();
    let mut pages = Vec::new();
    render(&command, &mut pages).map_err(|why| Failure::system("cannot make the man pages", &why))?;
    let (directory, replace) = (&options.directory, Replace::Recognised(&is_generated));
    let written = pages
        .iter()
        .try_for_each(|(name, page)| own_files::check(&directory.join(name), page, replace))
        .and_then(|()| own_files::create_folders(directory))
        .and_then(|()| pages.iter().try_for_each(|(name, page)| own_files::write(&directory.join(name), page, replace)));
    written.map(|()| 0).map_err(|why| Failure::of_file(&why, "move it away, or name another directory"))
}

/// Adds the pages of a command and its subcommands, with the names of their files.
fn render(command: &Command, pages: &mut Vec<(String, Vec<u8>)>) -> std::io::Result<()> {
    let (man, mut page) = (Man::new(command.clone()), Vec::new());
    man.render(&mut page)?;
    pages.push((man.get_filename(), page));
    command.get_subcommands().filter(|command| !command.is_hide_set()).try_for_each(|command| render(command, pages))
}

/// Whether a page begins as those of every release do.
fn is_generated(page: &[u8]) -> bool {
    page.starts_with(b".ie \\n(.g .ds Aq \\(aq\n.el .ds Aq '\n.TH bellwether")
}
