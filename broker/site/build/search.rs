//! The search index, which a browser loads on the first search.

use crate::contents::Page;
use crate::markdown::Part;

/// A list of pages as JSON: `[file, title, [[anchor, heading, text], …]]`.
#[derive(Default)]
pub(crate) struct Index {
    pages: Vec<String>,
}

impl Index {
    pub(crate) fn add(&mut self, page: &Page, parts: &[Part]) {
        let parts = parts.iter().map(|part| {
            let words: Vec<&str> = part.text.split_whitespace().collect();
            let texts = [&part.id, &part.title, &words.join(" ")];
            format!("[{}]", texts.map(|text| quoted(text)).join(","))
        });
        let parts = parts.collect::<Vec<_>>().join(",");
        let file = quoted(&page.file);
        let title = quoted(&page.title);
        self.pages.push(format!("[{file},{title},[{parts}]]"));
    }

    pub(crate) fn finish(self) -> String {
        format!("[{}]", self.pages.join(",\n"))
    }
}

/// Encodes a text as a JSON string.
fn quoted(text: &str) -> String {
    let mut quoted = "\"".to_owned();
    for letter in text.chars() {
        match letter {
            '"' | '\\' => quoted.extend(['\\', letter]),
            letter if letter.is_control() => quoted.push(' '),
            letter => quoted.push(letter),
        }
    }
    quoted.push('"');
    quoted
}
