//! The files and Rust paths that the Markdown pages name in backticks exist.
//!
//! A reference may omit leading segments, and `src`, but none in between.

use std::collections::BTreeSet;
use std::fs;

use millrace_tests::repository;

use super::{cycles, relative, sources};

/// A word with one of these extensions is a file.
const EXTENSIONS: [&str; 9] = ["rs", "ts", "js", "mjs", "svelte", "py", "md", "wit", "toml"];

/// The beginnings of references to other projects, and to files that users or builds create.
const FOREIGN: [&str; 11] = [
    "std::",
    "serde_json::",
    "SystemTime::",
    "Raft::",
    "/",
    "node_modules/",
    "tests/cases.json",
    "index.test.js",
    "test_plugin.py",
    "size/index.js",
    "payments.py",
];

/// A path is checked up to one of these segments.
const PLACEHOLDERS: [&str; 3] = ["/NAME", "/VERSION", "/LANGUAGE"];

/// What a page may refer to.
#[derive(Default)]
struct Index {
    /// Each file and folder, with and without `src`.
    files: BTreeSet<String>,
    /// The top-level folders and the crates. A word that starts with one is a path.
    roots: BTreeSet<String>,
    /// Each module, and each name that a module declares or re-exports.
    items: BTreeSet<String>,
    /// `Type::member` for each function, constant, variant and field.
    members: BTreeSet<String>,
}

/// What the inside of a pair of braces belongs to.
enum Scope<'a> {
    Module(String),
    Type(&'a str),
    Other,
}

impl Index {
    fn add_file(&mut self, file: &str) {
        for path in [file.to_owned(), file.replace("/src/", "/")] {
            let ends = path.match_indices('/').map(|(at, _)| at);
            let ends = ends.chain([path.len()]);
            self.files
                .extend(ends.map(|end| format!("/{}", &path[..end])));
        }
        if let ["broker", root, "Cargo.toml"] | [root, _, ..] =
            file.split('/').collect::<Vec<_>>()[..]
        {
            self.roots.insert(root.to_owned());
        }
    }

    fn add_rust(&mut self, file: &str, source: &str) {
        let file = file.replace("sdk-wit/rust/", "millrace_plugin/");
        let file = format!("/{file}").replace("/src/", "/");
        let ends = ["/lib.rs", "/main.rs", "/mod.rs", ".rs"];
        let module = ends.iter().find_map(|end| file.strip_suffix(end));
        let module = module.expect("a Rust file").replace('/', "::");
        self.items.insert(module.clone());
        let mut scopes = vec![Scope::Module(module)];
        let tokens = cycles::tokens(source);
        let mut start = 0;
        for (at, token) in tokens.iter().enumerate() {
            let (head, rest) = (&tokens[start..at], &tokens[at..]);
            let scope = scopes.last().expect("braces are balanced");
            self.add_names(scope, head, rest);
            match *token {
                "{" => scopes.push(inner_scope(scope, head)),
                "}" => drop(scopes.pop()),
                ";" => {}
                _ => continue,
            }
            start = at + 1;
        }
    }

    /// Adds what `rest` starts to declare. `head` are the tokens of its statement before it.
    fn add_names(&mut self, scope: &Scope<'_>, head: &[&str], rest: &[&str]) {
        match (scope, head, rest) {
            (Scope::Module(module), [.., "pub"] | [.., "pub", "(", _, ")"], ["use", ..]) => {
                let tree = rest.split(|token| *token == ";").next().unwrap_or(rest);
                let last = tree.windows(2).filter(|it| matches!(it[1], "," | "}"));
                let names = last.map(|it| it[0]).chain(tree.last().copied());
                self.items.extend(names.map(|it| format!("{module}::{it}")));
            }
            (
                Scope::Module(module),
                [
                    ..,
                    "mod" | "fn" | "struct" | "enum" | "trait" | "type" | "const" | "static",
                ],
                [name, ..],
            ) => drop(self.items.insert(format!("{module}::{name}"))),
            (Scope::Type(owner), [.., "fn" | "const" | "type" | "pub"], [name, ..])
            | (Scope::Type(owner), [] | [.., "," | "]" | ")"], [name, ..]) => {
                self.members.insert(format!("{owner}::{name}"));
            }
            _ => {}
        }
    }

    /// Whether `word` looks like a reference to this repository, and names nothing in it.
    fn is_wrong(&self, word: &str) -> bool {
        let word = word.trim_end_matches("()").trim_end_matches('/');
        let placeholder = PLACEHOLDERS.iter().filter_map(|it| word.find(it)).min();
        let word = &word[..placeholder.unwrap_or(word.len())];
        let is_plain = |c: char| c.is_ascii_alphanumeric() || "_-./:".contains(c);
        if !word.chars().all(is_plain) || FOREIGN.iter().any(|it| word.starts_with(it)) {
            return false;
        }
        if word.contains("::") {
            return word.starts_with(char::is_alphabetic) && !self.has_item(word);
        }
        let has_extension =
            |(stem, end): (&str, &str)| !stem.is_empty() && EXTENSIONS.contains(&end);
        let is_file = word.rsplit_once('.').is_some_and(has_extension);
        let has_root = word
            .split_once('/')
            .is_some_and(|it| self.roots.contains(it.0));
        let end = format!("/{word}");
        (is_file || has_root) && !self.files.iter().any(|file| file.ends_with(&end))
    }

    fn has_item(&self, path: &str) -> bool {
        let end = format!("::{path}");
        let (owner, name) = path.rsplit_once("::").unwrap_or_default();
        let short = owner.rsplit("::").next().unwrap_or(owner);
        // Crates have modules that are named after other crates.
        let is_rooted = path
            .split("::")
            .next()
            .is_some_and(|it| self.roots.contains(it));
        let mut starts = self.items.iter().filter_map(|item| item.strip_suffix(&end));
        starts.any(|start| !is_rooted || matches!(start, "" | "::broker"))
            || self.members.contains(&format!("{short}::{name}"))
                && (short == owner || self.has_item(owner))
    }
}

/// The scope that the brace after `head` opens.
fn inner_scope<'a>(outer: &Scope<'_>, head: &[&'a str]) -> Scope<'a> {
    if let (Scope::Module(module), [.., "mod", name]) = (outer, head) {
        return Scope::Module(format!("{module}::{name}"));
    }
    // Without generics and bounds, the type is the last name of an `impl`, and the first otherwise.
    let mut depth = 0_usize;
    let mut words = head.iter().copied().filter(|token| {
        depth += usize::from(*token == "<");
        depth = depth.saturating_sub(usize::from(*token == ">"));
        depth == 0 && token.starts_with(char::is_alphabetic)
    });
    let name = match words.find(|it| ["fn", "impl", "struct", "enum", "trait"].contains(it)) {
        Some("impl") => words.take_while(|word| *word != "where").last(),
        Some("fn") | None => None,
        Some(_) => words.next(),
    };
    name.map_or(Scope::Other, Scope::Type)
}

/// The texts in backticks, outside of code blocks.
fn quoted(page: &str) -> impl Iterator<Item = &str> {
    let prose = page.split("```").step_by(2);
    prose.flat_map(|text| text.split('`').skip(1).step_by(2))
}

#[test]
fn every_file_and_rust_path_in_the_documentation_exists() {
    let read = |file| fs::read_to_string(file).expect("text");
    let mut index = Index::default();
    for file in sources("") {
        index.add_file(&relative(&file));
    }
    // Committed, but not sources.
    for folder in ["broker/console/dist", "plugins/guests/dist"] {
        assert!(repository().join(folder).is_dir(), "{folder}");
        index.add_file(folder);
    }
    for file in sources(".rs") {
        index.add_rust(&relative(&file), &read(file));
    }
    let mut wrong = BTreeSet::new();
    // The changelog describes earlier versions.
    for file in sources(".md").filter(|file| !file.ends_with("CHANGELOG.md")) {
        let (name, page) = (relative(&file), read(file));
        let words = quoted(&page).filter(|word| index.is_wrong(word));
        wrong.extend(words.map(|word| format!("{name}: {word}")));
    }
    assert!(
        wrong.is_empty(),
        "correct these references, or add those to other projects to `FOREIGN`: {wrong:#?}"
    );
}

#[test]
fn only_references_to_missing_code_are_wrong() {
    let source = "pub use other::{Moved, inner::Too};
        pub enum Kind { #[default] Plain, Pair(u8), Named { a: u8 }, Last }
        pub struct Row<T: Clone> { pub key: T, size: u8 }
        impl<T: Clone> Read for Row<T> where T: Copy { fn read() -> u8 { fn local() {} } }
        mod inline { const MAX: u8 = 1; } // fn commented() {}";
    let mut index = Index::default();
    index.add_file("broker/shop/Cargo.toml");
    index.add_file("broker/shop/src/till/cash.rs");
    index.add_rust("broker/shop/src/till/cash.rs", source);
    index.add_rust("broker/api/src/shop/route.rs", "");
    let right = "`shop/till/cash.rs` `broker/shop/src` `cash.rs` `shop::till::cash` `cash::Moved`
        `cash::Too` `Kind::Plain` `Kind::Last` `till::cash::Row::read()` `Row::key` `Row::size`
        `inline::MAX` `text/plain` `::1` `std::fs` ```\n`gone.rs`\n```";
    assert_eq!(quoted(right).find(|word| index.is_wrong(word)), None);
    let wrong = "`shop/cash.rs` `shop/gone` `ash.rs` `shop::cash` `cash::inner` `cash::commented`
        `Kind::Gone` `Kind::read` `Row::local` `shop::Row::read` `cash::MAX` `shop::route`";
    assert_eq!(quoted(wrong).filter(|it| index.is_wrong(it)).count(), 12);
}
