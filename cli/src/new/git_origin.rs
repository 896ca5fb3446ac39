//! The Git repository from which `cargo install --git` has built this program.

use std::fs;

use reqwest::Url;
use toml::Table;

/// A commit of a repository.
pub(super) struct GitOrigin {
    /// Has no credentials.
    pub(super) address: Url,
    pub(super) commit: String,
}

impl GitOrigin {
    /// Cargo tells a build nothing of its origin, but keeps a list beside the folder of the installed programs.
    pub(super) fn of_this_program() -> Option<Self> {
        let program = bellwether::system::program::path().and_then(fs::canonicalize).ok()?;
        Self::of_list(&fs::read_to_string(program.parent()?.with_file_name(".crates.toml")).ok()?, env!("CHECKOUT_NAME"))
    }

    fn of_list(installed: &str, checkout_name: &str) -> Option<Self> {
        let installed: Table = installed.parse().ok()?;
        installed.get("v1")?.as_table()?.keys().find_map(|package| {
            let source = package.strip_prefix(concat!(env!("CARGO_PKG_NAME"), " ", env!("CARGO_PKG_VERSION"), " (git+"))?;
            let (address, commit) = source.strip_suffix(')')?.rsplit_once('#')?;
            let mut address = Url::parse(address).ok()?;
            address.set_query(None);
            // These fail only for an address that cannot have credentials. A token can stand in the place of the user, but SSH needs its user.
            let _ = address.set_password(None);
            if address.scheme() != "ssh" {
                let _ = address.set_username("");
            }
            // Cargo names a checkout after its commit. With another name, this program was copied over the installed one.
            (!checkout_name.is_empty() && commit.starts_with(checkout_name)).then(|| Self { address, commit: commit.to_owned() })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn origin(source: &str, checkout_name: &str) -> Option<String> {
        let list = format!("[v1]\n\"bellwether-cli {} ({source})\" = [\"bellwether\"]", env!("CARGO_PKG_VERSION"));
        GitOrigin::of_list(&list, checkout_name).map(|origin| format!("{} {}", origin.address, origin.commit))
    }

    #[test]
    fn git_origin_has_the_commit_and_no_credentials() {
        for (given, written) in [
            ("https://ann:secret@example.com/b.git?branch=next", "https://example.com/b.git"),
            ("https://token@example.com/b", "https://example.com/b"),
            ("ssh://git:secret@example.com/b", "ssh://git@example.com/b"),
            ("file:///srv/b", "file:///srv/b"),
        ] {
            assert_eq!(origin(&format!("git+{given}#0123456789"), "0123456"), Some(format!("{written} 0123456789")));
        }
    }

    #[test]
    fn git_origin_is_unknown_for_a_build_of_another_checkout() {
        assert_eq!(origin("git+https://example.com/b#0123456789", "bellwether"), None);
        assert_eq!(origin("path+file:///srv/0123456/cli", "0123456"), None);
    }
}
