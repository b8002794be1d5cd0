//! Looks over a project file before its values are converted: for the size of the files that it
//! includes, and for words that other YAML readers would not take as text.

use std::collections::BTreeSet;
use std::path::PathBuf;

use millrace_trust::text;
use serde_json::Value;

use super::FILE_BYTES_MAX;
use super::references::{Directory, FILE, argument};
use crate::config::project::yaml::{self, Content, Invalid, Node};

/// The most that `$file` may add. Each reference counts, since each makes a copy.
const INCLUDED_BYTES_MAX: u64 = 128 << 20;

/// The booleans and nulls of YAML's core schema that a project file reads as text.
const AMBIGUOUS_WORDS: [&str; 6] = ["True", "TRUE", "False", "FALSE", "Null", "NULL"];

/// Checks the sum of the included files, and returns the warnings for `file` and for them.
pub(super) fn run(file: &str, root: &Node, directory: &Directory) -> Result<Vec<String>, Invalid> {
    let mut nodes = Vec::new();
    for entry in root.entries("the file")? {
        // An anchor counts where it is used.
        if !entry.key.starts_with("x-") {
            flatten(&entry.value, &mut nodes);
        }
    }
    let included = included_files(&nodes, directory)?;

    let mut warnings = ambiguous_words(file, &nodes);
    for (name, path) in included {
        // The conversion reports a file that cannot be read.
        if path
            .extension()
            .is_some_and(|ending| ending == "yaml" || ending == "yml")
            && let Ok(text) = text::read_at_most(&path, FILE_BYTES_MAX)
            && let Ok(included_root) = yaml::parse(&text)
        {
            let mut nodes = Vec::new();
            flatten(&included_root, &mut nodes);
            warnings.extend(ambiguous_words(name, &nodes));
        }
    }
    Ok(warnings)
}

fn flatten<'n>(node: &'n Node, nodes: &mut Vec<&'n Node>) {
    nodes.push(node);
    match &node.content {
        Content::Scalar { .. } => {}
        Content::List(items) => items.iter().for_each(|item| flatten(item, nodes)),
        Content::Map(entries) => entries
            .iter()
            .for_each(|entry| flatten(&entry.value, nodes)),
    }
}

/// Returns the names and paths of the included files, unless they are too large together.
fn included_files<'n>(
    nodes: &[&'n Node],
    directory: &Directory,
) -> Result<BTreeSet<(&'n str, PathBuf)>, Invalid> {
    let mut files = BTreeSet::new();
    let mut bytes = 0;
    for reference in nodes.iter().filter_map(|node| argument(node, FILE)) {
        // A secret may be missing, or lie elsewhere.
        let Ok(path) = directory.inside(reference) else {
            continue;
        };

        bytes += path.metadata().map_or(0, |metadata| metadata.len());
        if bytes > INCLUDED_BYTES_MAX {
            return Err(reference.error(format!(
                "the `$file` references add up to more than {} MiB: split the project",
                INCLUDED_BYTES_MAX >> 20
            )));
        }
        files.insert((reference.text("a path")?, path));
    }
    Ok(files)
}

fn ambiguous_words(file: &str, nodes: &[&Node]) -> Vec<String> {
    let mut warnings = Vec::new();
    for node in nodes {
        if let Content::Scalar {
            value: Value::String(word),
            is_quoted: false,
        } = &node.content
            && AMBIGUOUS_WORDS.contains(&word.as_str())
        {
            let typed = word.to_lowercase();
            let message =
                format!("{word} is read as text: write {typed}, or '{word}' for the text");
            warnings.push(node.error(message).describe(file));
        }
    }
    warnings
}
