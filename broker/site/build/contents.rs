//! The site's table of contents, parsed from `broker/docs/README.md`.

use std::path::Path;

/// The page that lists all others.
const INDEX: &str = "broker/docs/README.md";

/// A heading of the contents, and the pages below it.
pub(crate) struct Chapter {
    pub(crate) title: String,
    pub(crate) pages: Vec<Page>,
}

/// A page of the site.
pub(crate) struct Page {
    /// The Markdown file, as `broker/docs/reference/api.md`.
    pub(crate) source: String,
    /// The file of the site, as `api.html`.
    pub(crate) file: String,
    /// The page's title in the contents.
    pub(crate) title: String,
    /// What the page is about, in a few words.
    pub(crate) about: String,
}

/// The target of a link.
pub(crate) enum Target {
    /// A URL that a browser can follow.
    Address(String),
    /// A file of the repository that is not a page of the site.
    Source(String),
}

/// All pages, in their order.
pub(crate) struct Contents {
    pub(crate) index: Page,
    pub(crate) chapters: Vec<Chapter>,
}

impl Contents {
    /// Reads the lists below the headings: `- [Title](file.md): what it is about`, where the
    /// following lines of an item are indented.
    pub(crate) fn read(root: &Path) -> Self {
        let text = super::read(root, INDEX);
        let mut chapters: Vec<Chapter> = Vec::new();
        for line in text.replace("\n  ", " ").lines() {
            if let Some(title) = line.strip_prefix("## ") {
                chapters.push(Chapter {
                    title: title.to_owned(),
                    pages: Vec::new(),
                });
            } else if let (Some(page), Some(chapter)) = (item(line), chapters.last_mut()) {
                chapter.pages.push(page);
            }
        }
        chapters.retain(|chapter| !chapter.pages.is_empty());
        let index = Page::new(INDEX, "Contents", "The documentation of the event broker");
        Self { index, chapters }
    }

    pub(crate) fn pages(&self) -> impl Iterator<Item = &Page> {
        let pages = self.chapters.iter().flat_map(|chapter| &chapter.pages);
        std::iter::once(&self.index).chain(pages)
    }

    /// Resolves a link of a page. A link to a missing file is left unchanged, so that the test
    /// finds it.
    pub(crate) fn target(&self, root: &Path, from: &Page, link: &str) -> Target {
        let (path, anchor) = link.split_at(link.find('#').unwrap_or(link.len()));
        if path.is_empty() || path.contains(':') {
            return Target::Address(link.to_owned());
        }
        let path = beside(&from.source, path);
        let readme = format!("{path}/README.md");
        let page = self
            .pages()
            .find(|page| [&path, &readme].contains(&&page.source));
        match page {
            Some(page) => Target::Address(format!("{}{anchor}", page.file)),
            None if root.join(&path).exists() => Target::Source(path),
            None => Target::Address(link.to_owned()),
        }
    }
}

impl Page {
    fn new(source: &str, title: &str, about: &str) -> Self {
        let parts: Vec<&str> = source.rsplit('/').collect();
        let name = match (source, parts[0]) {
            (INDEX, _) => "index".to_owned(),
            // A folder's README is named after the folder.
            (_, "README.md") => parts[1].to_owned(),
            (_, file) => file.trim_end_matches(".md").to_lowercase(),
        };
        Self {
            source: source.to_owned(),
            file: name + ".html",
            title: title.to_owned(),
            about: about.to_owned(),
        }
    }
}

/// The page of an item of the contents.
fn item(line: &str) -> Option<Page> {
    let (title, rest) = line.strip_prefix("- [")?.split_once("](")?;
    let (path, about) = rest.split_once("): ")?;
    Some(Page::new(&beside(INDEX, path), title, about))
}

/// Resolves a link in a file to a path from the root of the repository.
fn beside(file: &str, link: &str) -> String {
    let mut parts: Vec<&str> = file.split('/').collect();
    parts.pop();
    for part in link.trim_end_matches('/').split('/') {
        match part {
            "." => {}
            ".." => drop(parts.pop()),
            part => parts.push(part),
        }
    }
    parts.join("/")
}
