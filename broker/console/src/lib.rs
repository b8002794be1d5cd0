//! The web console: the files that a browser loads, as they are in the program.
//!
//! `web` has the sources, and `dist` what vite makes of them. `dist` is committed, so that building
//! the broker needs Rust alone. This crate knows nothing of HTTP: the gateway serves the files.

use std::borrow::Cow;

use data_encoding::HEXLOWER;
use rust_embed::RustEmbed;

#[derive(RustEmbed)]
#[folder = "dist"]
struct Bundle;

/// The file that a browser loads first.
pub const INDEX: &str = "index.html";

/// The media types of the files.
pub const MEDIA_TYPES: [&str; 4] = [
    "text/html; charset=utf-8",
    "text/javascript; charset=utf-8",
    "text/css; charset=utf-8",
    "image/svg+xml",
];

/// A file of the console.
#[derive(Clone, Debug)]
pub struct File {
    /// The content of the file.
    pub bytes: Cow<'static, [u8]>,
    /// One of [`MEDIA_TYPES`].
    pub media_type: &'static str,
    /// The first half of its SHA-256, in hex: another text has another one.
    pub digest: String,
}

/// The file of this name; `None` when there is none.
#[must_use]
pub fn file(name: &str) -> Option<File> {
    let found = Bundle::get(name)?;
    let ending = name.rsplit('.').next().unwrap_or_default();
    let at = ["html", "js", "css", "svg"]
        .iter()
        .position(|it| *it == ending)?;
    let digest = HEXLOWER.encode(&found.metadata.sha256_hash()[..16]);
    Some(File {
        bytes: found.data,
        media_type: MEDIA_TYPES[at],
        digest,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_file_of_the_bundle_has_a_media_type() {
        let names: Vec<_> = Bundle::iter().collect();
        assert!(names.iter().any(|name| name == INDEX), "{names:?}");
        for name in names {
            let file = file(&name).unwrap_or_else(|| panic!("{name} has no media type"));
            assert!(!file.bytes.is_empty() && file.digest.len() == 32, "{name}");
        }
        assert!(file("missing.js").is_none());
    }
}
