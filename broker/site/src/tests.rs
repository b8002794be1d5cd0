//! Checks that the embedded site has every page, and no dead link.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use super::*;

#[test]
fn a_page_is_found_with_and_without_its_ending() {
    for name in ["api", "api.html"] {
        assert_eq!(file(name).map(|file| file.name), Some("api.html"));
    }
    assert!(file("api.css").is_none() && file("").is_none());
}

#[test]
fn a_moved_page_is_found_by_its_old_name() {
    for (old, new) in MOVED {
        for name in [old.to_owned(), format!("{old}.html")] {
            assert_eq!(file(&name).expect("a page").name, format!("{new}.html"));
        }
    }
}

#[test]
fn every_page_is_in_the_contents() {
    let folders = fs::read_dir("../docs").expect("the documentation");
    let folders = folders.filter_map(|entry| fs::read_dir(entry.expect("an entry").path()).ok());
    for entry in folders.flatten() {
        let path = entry.expect("an entry").path();
        if path.extension().is_none_or(|extension| extension != "md") {
            continue;
        }
        let name = path.file_stem().expect("a name").to_string_lossy();
        let is_there = file(&format!("{name}.html")).is_some();
        assert!(is_there, "broker/docs/README.md has no line for {name}.md");
    }
}

#[test]
fn no_link_is_dead() {
    let pages = files().filter(|file| file.name.ends_with(".html"));
    let pages: BTreeMap<&str, &str> = pages
        .map(|file| (file.name, str::from_utf8(file.bytes).expect("text")))
        .collect();
    let anchors: BTreeMap<&str, BTreeSet<&str>> = pages
        .iter()
        .map(|(name, html)| (*name, values(html, " id=\"").collect()))
        .collect();
    let mut dead = BTreeSet::new();
    for (page, html) in &pages {
        for link in values(html, " href=\"").chain(values(html, " src=\"")) {
            let (name, anchor) = link.split_once('#').unwrap_or((link, ""));
            let name = if name.is_empty() { page } else { name };
            let is_there = match anchors.get(name) {
                _ if name.contains(':') => true,
                Some(anchors) => anchor.is_empty() || anchors.contains(anchor),
                None => file(name).is_some_and(|file| file.name == name),
            };
            if !is_there {
                dead.insert(format!("{page}: {link}"));
            }
        }
    }
    assert!(dead.is_empty(), "dead links: {dead:#?}");
}

/// Release 0.1.0 prints these links in errors, in the console and at startup.
#[test]
fn links_printed_by_the_release_still_resolve() {
    let interface = fs::read_to_string("../../tests/release/0.1.0/interface.txt").expect("a file");
    let errors = interface.lines().filter_map(|it| it.strip_prefix("error "));
    let codes: Vec<&str> = errors.filter_map(|error| error.split(':').next()).collect();
    assert!(codes.len() > 100, "{codes:?}");
    for code in codes {
        assert!(has_anchor("errors", code), "/docs/errors#{code}");
    }
    assert!(file(INDEX).is_some() && file("monitoring").is_some());
    // Later releases also print these.
    assert!(has_anchor("recovery", "lost-majority") && has_anchor("cluster", "upgrades"));
}

/// The README is not part of the site, so `no_link_is_dead` does not see it.
#[test]
fn no_link_of_the_readme_is_dead() {
    let root = Path::new("../..");
    let readme = fs::read_to_string(root.join("README.md")).expect("the README");
    let links = readme.split("](").skip(1);
    let links = links.filter_map(|rest| rest.split(')').next());
    for link in links.filter(|link| !link.contains(':')) {
        let (path, anchor) = link.split_once('#').unwrap_or((link, ""));
        assert!(root.join(path).exists(), "{link}");
        let page = Path::new(path).file_stem().unwrap_or_default();
        let is_there = anchor.is_empty() || has_anchor(&page.to_string_lossy(), anchor);
        assert!(is_there, "{link}");
    }
}

fn has_anchor(page: &str, anchor: &str) -> bool {
    let html = file(page).map(|file| str::from_utf8(file.bytes).expect("text"));
    html.is_some_and(|html| values(html, " id=\"").any(|id| id == anchor))
}

/// Returns the quoted value after each occurrence of `start`.
fn values<'a>(html: &'a str, start: &'a str) -> impl Iterator<Item = &'a str> {
    let parts = html.split(start).skip(1);
    parts.filter_map(|part| part.split('"').next())
}
