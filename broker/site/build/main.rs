//! Generates the site: an HTML page for each Markdown file that `broker/docs/README.md` lists, the
//! search index, the images, the style sheet and the script.
//!
//! This runs as a build script, so no HTML is committed, and authors need no other tool. A dead
//! link does not stop the build: a test of this crate finds it.

mod contents;
mod layout;
mod markdown;
mod search;

use std::fmt::Write as _;
use std::fs;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::path::{Path, PathBuf};

use contents::Contents;

/// The site uses the console's colours and fonts.
const TOKENS: &str = "broker/console/web/src/tokens.css";

const MARK: &str = "broker/console/web/public/mark.svg";

/// The pictures of all pages.
const IMAGES: &str = "broker/docs/start/images";

fn main() {
    let root = Path::new("../..").canonicalize().expect("the repository");
    let out = PathBuf::from(std::env::var_os("OUT_DIR").expect("cargo sets it"));
    println!("cargo::rerun-if-changed=build");
    println!("cargo::rerun-if-changed=web");
    // A new file here is a page that the contents may lack.
    println!("cargo::rerun-if-changed=../docs");
    let mut files = pages(&root);
    let style = read(&root, TOKENS) + &read(&root, "broker/site/web/docs.css");
    files.push(("docs.css".to_owned(), style));
    files.push(("docs.js".to_owned(), read(&root, "broker/site/web/docs.js")));
    files.push(("mark.svg".to_owned(), read(&root, MARK)));
    let texts = files.into_iter().map(|(name, text)| (name, text.into()));
    let mut files = Vec::from_iter(texts.chain(images(&root)));
    files.sort();
    write(&out, &files);
}

/// All pages and the index for the search, each with its name.
fn pages(root: &Path) -> Vec<(String, String)> {
    let contents = Contents::read(root);
    let template = read(root, "broker/site/web/page.html");
    let mut index = search::Index::default();
    let mut files = Vec::new();
    for page in contents.pages() {
        let text = read(root, &page.source);
        let rendered = markdown::render(&text, &|link| contents.target(root, page, link));
        index.add(page, &rendered.parts);
        let html = layout::page(&template, &contents, page, &rendered);
        files.push((page.file.clone(), html));
    }
    files.push(("search.json".to_owned(), index.finish()));
    files
}

fn images(root: &Path) -> impl Iterator<Item = (String, Vec<u8>)> {
    let entries = fs::read_dir(root.join(IMAGES)).expect("the folder of the pictures");
    entries.map(|entry| {
        let entry = entry.expect("a picture");
        let bytes = fs::read(entry.path()).expect("a picture can be read");
        (entry.file_name().to_string_lossy().into_owned(), bytes)
    })
}

/// Reads a file of the repository, and makes Cargo rerun the build when it changes.
fn read(root: &Path, path: &str) -> String {
    let path = root.join(path);
    println!("cargo::rerun-if-changed={}", path.display());
    fs::read_to_string(&path).unwrap_or_else(|error| {
        println!("cargo::error={}: {error}", path.display());
        String::new()
    })
}

/// Writes the files, and the table that `src/lib.rs` includes.
fn write(out: &Path, files: &[(String, Vec<u8>)]) {
    let mut table = "&[\n".to_owned();
    for (name, bytes) in files {
        let path = out.join(name);
        fs::write(&path, bytes).expect("cargo's folder can be written");
        let mut digest = DefaultHasher::new();
        bytes.hash(&mut digest);
        let digest = format!("{:016x}", digest.finish());
        let _ = writeln!(
            table,
            "({name:?}, {digest:?}, include_bytes!({path:?}) as &[u8]),"
        );
    }
    table.push(']');
    fs::write(out.join("files.rs"), table).expect("cargo's folder can be written");
}
