//! Links between the pages lead to files and headings that exist.

use std::fs;
use std::path::Path;

use crate::markdown::{pages, root};

#[test]
fn docs_links_lead_to_files_and_headings() {
    let mut broken = Vec::new();
    let others = ["CHANGELOG.md", "CONTRIBUTING.md", "guest-sdk/python/README.md", "guest-sdk/typescript/README.md"];
    for page in pages().unwrap().into_iter().chain(others.map(String::from)) {
        let file = root().join(&page);
        broken.extend(broken_links(&file).into_iter().map(|link| format!("{page}: {link}")));
    }
    assert!(broken.is_empty(), "these links lead nowhere: {broken:#?}");
}

#[test]
fn docs_link_to_a_missing_file_or_heading_is_found() {
    let directory = tempfile::tempdir().unwrap();
    let page = directory.path().join("page.md");
    let text = "# The `wasi:http` way\n[a](#the-wasihttp-way) [b](page.md#comment) [c](gone.md) [d](https://example.com)\n\
                ```sh\n# comment\nnot[a](link)\n```\n";
    fs::write(&page, text).unwrap();
    assert_eq!(broken_links(&page), ["page.md#comment", "gone.md"]);
}

fn broken_links(page: &Path) -> Vec<String> {
    let text = prose(page);
    let links = text.split("](").skip(1).filter_map(|rest| Some(rest.split_once(')')?.0));
    links.filter(|link| !link.contains("://") && !exists(page, link)).map(String::from).collect()
}

fn exists(page: &Path, link: &str) -> bool {
    let (file, heading) = link.split_once('#').unwrap_or((link, ""));
    let target = if file.is_empty() { page.to_owned() } else { page.with_file_name(file) };
    target.exists() && (heading.is_empty() || prose(&target).lines().filter_map(anchor).any(|found| found == heading))
}

/// The text of a page without its code blocks, in which `#` begins a comment.
fn prose(page: &Path) -> String {
    fs::read_to_string(page).unwrap().split("```").step_by(2).collect()
}

/// The anchor that GitHub gives this line, if it is a heading.
fn anchor(line: &str) -> Option<String> {
    let title = line.strip_prefix('#')?.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
    Some(title.chars().filter(|&letter| letter.is_alphanumeric() || matches!(letter, '-' | '_')).collect())
}
