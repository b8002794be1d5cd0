//! The layout of a page: the navigation, the list of its headings, and links to its neighbours.

use pulldown_cmark::HeadingLevel;

use crate::contents::{Contents, Page};
use crate::markdown::{Rendered, escaped};

/// A page that has fewer headings needs no list of them.
const HEADINGS_MIN: usize = 3;

/// The whole document. The template has names in double braces.
pub(crate) fn page(
    template: &str,
    contents: &Contents,
    page: &Page,
    rendered: &Rendered,
) -> String {
    let mut parts = template.split("{{");
    let mut html = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (name, rest) = part.split_once("}}").expect("a name ends");
        html += &match name {
            "title" => escaped(&page.title),
            "about" => escaped(&page.about),
            "contents" => navigation(contents, page),
            "page" => rendered.html.clone(),
            // The contents are beside this page anyway.
            "headings" if page.file == contents.index.file => String::new(),
            "headings" => headings(rendered),
            "neighbours" => neighbours(contents, page),
            _ => String::new(),
        };
        html += rest;
    }
    html
}

/// Lists all pages by chapter. The page's chapter is expanded; on the index, the first one is.
fn navigation(contents: &Contents, page: &Page) -> String {
    let is_index = page.file == contents.index.file;
    let chapters = contents.chapters.iter().enumerate().map(|(at, chapter)| {
        let is_here = |other: &Page| other.file == page.file;
        let links = chapter.pages.iter().map(|other| {
            let current = if is_here(other) {
                " aria-current=\"page\""
            } else {
                ""
            };
            let file = &other.file;
            let title = escaped(&other.title);
            format!("<li><a href=\"{file}\"{current}>{title}</a></li>\n")
        });
        let links: String = links.collect();

        let title = escaped(&chapter.title);
        let is_open = chapter.pages.iter().any(is_here) || (is_index && at == 0);
        let open = if is_open { " open" } else { "" };
        format!("<details{open}><summary>{title}</summary>\n<ul>\n{links}</ul></details>\n")
    });
    chapters.collect()
}

/// Lists the page's headings.
fn headings(rendered: &Rendered) -> String {
    let parts = rendered.parts.iter();
    let shown = parts.filter(|part| part.level == HeadingLevel::H2);
    let links: Vec<String> = shown
        .map(|part| {
            let id = &part.id;
            let title = escaped(&part.title);
            format!("<li><a href=\"#{id}\">{title}</a></li>\n")
        })
        .collect();
    match links.len() {
        0..HEADINGS_MIN => String::new(),
        _ => format!("<h2>On this page</h2>\n<ul>\n{}</ul>", links.concat()),
    }
}

/// Links to the previous and the next page.
fn neighbours(contents: &Contents, page: &Page) -> String {
    let pages: Vec<&Page> = contents.pages().collect();
    let at = pages.iter().position(|other| other.file == page.file);
    let at = at.expect("the page is one of the contents");

    let link = |other: Option<&&Page>, class: &str, word: &str| {
        other.map_or_else(String::new, |other| {
            let file = &other.file;
            let title = escaped(&other.title);
            format!("<a class=\"{class}\" href=\"{file}\"><span>{word}</span>{title}</a>\n")
        })
    };
    let before = at.checked_sub(1).and_then(|at| pages.get(at));
    link(before, "before", "Previous") + &link(pages.get(at + 1), "next", "Next")
}
