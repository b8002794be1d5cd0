//! The documentation as a static web site, embedded in the binary.
//!
//! The build script generates the files from the Markdown of `broker/docs`. All links are relative,
//! so that the files work on any web server. This crate knows nothing of HTTP: the gateway serves
//! the files.

/// The page with the contents.
pub const INDEX: &str = "index.html";

/// A file of the site.
#[derive(Clone, Copy, Debug)]
pub struct File {
    /// The name, such as `api.html`.
    pub name: &'static str,
    /// The content.
    pub bytes: &'static [u8],
    /// A digest of the content.
    pub digest: &'static str,
}

/// Name, digest and bytes of all files, by name.
const FILES: &[(&str, &str, &[u8])] = include!(concat!(env!("OUT_DIR"), "/files.rs"));

/// Pages that earlier releases served, each with the page that has its content now.
const MOVED: [(&str, &str); 7] = [
    ("console-rules", "monitoring-rules"),
    ("files", "resource-files"),
    ("growing-queue", "troubleshooting"),
    ("missing-event", "troubleshooting"),
    ("operations", "troubleshooting"),
    ("see-it-run", "console"),
    ("sick-node", "troubleshooting"),
];

/// All files, by name.
pub fn files() -> impl Iterator<Item = File> {
    let file = |&(name, digest, bytes)| File {
        name,
        bytes,
        digest,
    };
    FILES.iter().map(file)
}

/// The file of this name, or the page of this name without `.html`; `None` when there is neither.
/// The name of a page that has moved gives its successor.
#[must_use]
pub fn file(name: &str) -> Option<File> {
    let stem = name.strip_suffix(".html").unwrap_or(name);
    let moved = MOVED.iter().find(|(old, _)| *old == stem);
    let name = moved.map_or(name, |&(_, new)| new);
    let page = |file: &File| file.name.strip_suffix(".html") == Some(name);
    files().find(|file| file.name == name || page(file))
}

#[cfg(test)]
mod tests;
