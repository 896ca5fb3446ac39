//! Reads the order of the pages from the manual's front page, so that no second list has to be kept.

use crate::links;

/// The manual's front page.
pub(crate) const FRONT: &str = "docs/README.md";

/// A group of pages in the sidebar.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Part {
    pub(crate) title: String,
    /// The title and the path of each page.
    pub(crate) pages: Vec<(String, String)>,
}

/// Each table is a part. Its title is its only header, or else the heading above it. Its pages are the links to whole pages.
///
/// In a table whose rows have several pages, each row is a part.
pub(crate) fn parts(front: &str) -> Vec<Part> {
    let (mut parts, mut heading, mut is_in_table) = (Vec::<Part>::new(), "", false);
    for line in front.lines() {
        let was_in_table = std::mem::replace(&mut is_in_table, line.starts_with('|'));
        let cells: Vec<_> = line.split('|').map(str::trim).filter(|cell| !cell.is_empty()).collect();
        match (line.strip_prefix("## "), &cells[..]) {
            (Some(title), _) => heading = title,
            _ if !is_in_table || line.starts_with("| ---") => {}
            (_, [title]) if !was_in_table && *title != "page" => parts.push(Part::named(title)),
            _ if !was_in_table => parts.push(Part::named(heading)),
            (_, [first, ..]) if !pages(first).is_empty() => {
                if let Some(part) = parts.last_mut() {
                    part.pages.extend(pages(first));
                }
            }
            (_, [subject, list]) => parts.push(Part { title: format!("{heading}: {subject}"), pages: pages(list) }),
            _ => {}
        }
    }
    parts.retain(|part| !part.pages.is_empty());
    parts
}

impl Part {
    fn named(title: &str) -> Self {
        Self { title: capitalised(title), pages: Vec::new() }
    }
}

fn pages(cell: &str) -> Vec<(String, String)> {
    links::named(FRONT, cell)
        .filter(|(.., anchor)| anchor.is_empty())
        .map(|(title, path, _)| (capitalised(title), path))
        .collect()
}

fn capitalised(text: &str) -> String {
    let mut letters = text.chars();
    letters.next().into_iter().flat_map(char::to_uppercase).chain(letters).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_come_from_tables_of_pages_and_not_from_the_glossary() {
        let front = "## Terms\n\n| term | meaning |\n| --- | --- |\n| claim | a [mark](caches.md#claims) |\n\n\
            ## Guides\n\n| operate | |\n| --- | --- |\n| [Failovers](failover.md) | see [locks](locks.md) |\n\n\
            ## Reference\n\n| subject | pages |\n| --- | --- |\n| SDKs | [C](reference/c.md), [values](../V.md) |\n\n\
            ## Design\n\n| page | |\n| --- | --- |\n| [Why](design.md) | reasons |\n";
        let listed: Vec<_> = parts(front).iter().map(|part| format!("{} {:?}", part.title, part.pages)).collect();
        let expected = [
            r#"Operate [("Failovers", "docs/failover.md")]"#,
            r#"Reference: SDKs [("C", "docs/reference/c.md"), ("Values", "V.md")]"#,
            r#"Design [("Why", "docs/design.md")]"#,
        ];
        assert_eq!(listed, expected);
    }
}
