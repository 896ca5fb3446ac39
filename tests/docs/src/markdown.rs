//! Finds the code blocks of the pages, for `build.rs` and for the tests.

use std::error::Error;
use std::path::{Path, PathBuf};
use std::{fs, io};

/// A fenced code block.
#[derive(Debug)]
pub(crate) struct Block {
    /// The page and the line of the opening fence, such as `docs/locks.md:8`.
    pub(crate) location: String,
    pub(crate) language: String,
    pub(crate) code: String,
    line_before: String,
}

impl Block {
    /// The value of a comment `<!-- name: value -->` directly above the block.
    pub(crate) fn marker(&self, name: &str) -> Option<&str> {
        self.line_before.strip_prefix("<!-- ")?.strip_prefix(name)?.strip_prefix(": ")?.strip_suffix(" -->")
    }

    /// The file that the block shows, relative to the workspace.
    pub(crate) fn file(&self) -> Option<String> {
        let component = self.marker("component").map(|package| format!("{package}/src/lib.rs"));
        component.or_else(|| self.marker("file").map(str::to_owned))
    }
}

/// The directory of the workspace.
pub(crate) fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

/// `README.md` and all pages of the manual, relative to the workspace.
pub(crate) fn pages() -> io::Result<Vec<String>> {
    let mut pages = vec!["README.md".to_owned()];
    let mut folders = vec!["docs".to_owned()];
    while let Some(folder) = folders.pop() {
        for file in fs::read_dir(root().join(&folder))? {
            let file = file?;
            let path = format!("{folder}/{}", file.file_name().display());
            if file.file_type()?.is_dir() {
                folders.push(path);
            } else if file.path().extension().is_some_and(|extension| extension == "md") {
                pages.push(path);
            }
        }
    }
    pages.sort();
    Ok(pages)
}

/// The blocks in this language of all [`pages`].
pub(crate) fn blocks(language: &str) -> Result<Vec<Block>, Box<dyn Error>> {
    let mut blocks = Vec::new();
    for page in pages()? {
        blocks.extend(parse(&page, &fs::read_to_string(root().join(&page))?)?);
    }
    blocks.retain(|block| block.language == language);
    Ok(blocks)
}

/// The blocks of one page. Refuses fences whose code would escape the tests, such as `rust,ignore`.
pub(crate) fn parse(page: &str, text: &str) -> Result<Vec<Block>, String> {
    let mut blocks = Vec::new();
    let mut lines = text.lines().zip(1..);
    let mut line_before = "";
    while let Some((line, number)) = lines.next() {
        let line = line.trim();
        if line.starts_with("```") || line.starts_with("~~~") {
            let location = format!("{page}:{number}");
            let language = line.trim_start_matches(['`', '~']);
            if matches!(language, "" | "rs") || !language.chars().all(|letter| letter.is_ascii_lowercase()) {
                return Err(format!("{location}: name the block's language and nothing else, such as `rust`, `toml` or `text`"));
            }
            let fence = line.trim_end_matches(language);
            let mut code = String::new();
            loop {
                let (line, _) = lines.next().ok_or_else(|| format!("{location}: the block has no closing fence"))?;
                if line.trim() == fence {
                    break;
                }
                code.extend([line, "\n"]);
            }
            blocks.push(Block { location, language: language.to_owned(), code, line_before: line_before.to_owned() });
        }
        line_before = line;
    }
    Ok(blocks)
}
