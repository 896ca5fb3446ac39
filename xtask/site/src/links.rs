//! Finds and replaces the links of a Markdown page. Paths begin at the repository's root, or at the site's.

use std::ops::Range;

use pulldown_cmark::{Event, LinkType, Options, Parser, Tag};

/// A link or an image in the form `[text](target)`.
pub(crate) struct Link {
    /// The place of the target in the page.
    pub(crate) place: Range<usize>,
    pub(crate) is_image: bool,
}

/// The links of a page, in their order. What only looks like a link, as in code, is left out.
pub(crate) fn find(page: &str) -> Vec<Link> {
    let links = Parser::new_ext(page, Options::ENABLE_TABLES).into_offset_iter().filter_map(|(event, whole)| {
        let (target, is_image) = match event {
            Event::Start(Tag::Link { link_type: LinkType::Inline, dest_url, .. }) => (dest_url, false),
            Event::Start(Tag::Image { link_type: LinkType::Inline, dest_url, .. }) => (dest_url, true),
            _ => return None,
        };
        let start = whole.start + page[whole].rfind(&format!("]({target}"))? + 2;
        Some(Link { place: start..start + target.len(), is_image })
    });
    let mut links: Vec<_> = links.collect();
    // An image within a link ends before that link's target.
    links.sort_by_key(|link| link.place.start);
    links
}

/// The text, the path and the `#anchor` of each link that stays in the repository. `text` is a part of this page.
pub(crate) fn named<'a>(page: &'a str, text: &'a str) -> impl Iterator<Item = (&'a str, String, &'a str)> {
    find(text).into_iter().filter_map(|link| {
        let name = text[..link.place.start].strip_suffix("](")?.rsplit_once('[')?.1;
        let (path, anchor) = resolve(page, &text[link.place])?;
        Some((name, path, anchor))
    })
}

/// The page with other targets. `replace` also learns whether the target is an image.
pub(crate) fn rewrite(page: &str, mut replace: impl FnMut(&str, bool) -> String) -> String {
    let (mut rewritten, mut done) = (String::new(), 0);
    for Link { place, is_image } in find(page) {
        rewritten += &page[done..place.start];
        done = place.end;
        rewritten += &replace(&page[place], is_image);
    }
    rewritten + &page[done..]
}

/// The path and the `#anchor` to which a link on this page leads. `None` for a URL, or for a path above the root.
pub(crate) fn resolve<'a>(page: &str, target: &'a str) -> Option<(String, &'a str)> {
    let (file, anchor) = target.split_at(target.find('#').unwrap_or(target.len()));
    if file.contains(':') {
        return None;
    } else if file.is_empty() {
        return Some((page.to_owned(), anchor));
    }
    let mut parts: Vec<_> = page.split('/').collect();
    parts.pop();
    for part in file.split('/') {
        match part {
            "" | "." => {}
            ".." => _ = parts.pop()?,
            name => parts.push(name),
        }
    }
    Some((parts.join("/"), anchor))
}

/// A relative link, so that the site works at any address and from a folder.
pub(crate) fn relative(page: &str, path: &str) -> String {
    "../".repeat(page.matches('/').count()) + path
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rewrite_changes_only_the_targets_of_links_and_images() {
        let page =
            "[a.md](a.md) `[b](b.md)` [![c](c.png)](d.md \"title\")\n\n| e |\n| - |\n| [`é`](e.md#f) |\n\n```\n[g](g.md)\n```";
        let rewritten = rewrite(page, |target, is_image| if is_image { "image".into() } else { target.to_uppercase() });
        let expected = page.replace("(a.md", "(A.MD").replace("c.png", "image").replace("d.md", "D.MD");
        assert_eq!(rewritten, expected.replace("e.md#f", "E.MD#F"));
    }

    #[test]
    fn resolve_follows_folders_and_stays_within_the_root() {
        let from_page = |target| resolve("docs/reference/locks.md", target);
        assert_eq!(from_page("../../wit/"), Some(("wit".into(), "")));
        assert_eq!(from_page("../locks.md#leases"), Some(("docs/locks.md".into(), "#leases")));
        assert_eq!(from_page("#options"), Some(("docs/reference/locks.md".into(), "#options")));
        assert_eq!([from_page("../../../secret"), from_page("https://example.com/a.md")], [None, None]);
    }
}
