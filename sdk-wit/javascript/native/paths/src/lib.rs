//! Reads and edits JSON text by path, for the JavaScript and Python SDKs.
//!
//! A path is a JSON array of member names and array indexes. A negative index counts from the end.
//! Of members with the same name the last one counts, as in both languages' parsers. An edit drops
//! the others along its path, so that no old value survives in them. All other bytes stay.
//!
//! The functions need text that has passed [`is_valid`], and panic on other text.
//! `millrace_plugin/splice.py` has the same functions for tests in CPython.

mod container;
mod path;
// The Rust SDK has this file, since a plugin project gets a copy of only its own SDK.
#[path = "../../../../rust/src/object/syntax.rs"]
mod syntax;

use std::ops::Range;

use container::{entries, select};
use path::Step;
pub use path::unescape;
pub use syntax::is_valid;
use syntax::skip_space;

/// Reads a JSON array of strings and integers.
fn steps(path: &[u8]) -> impl Iterator<Item = Step<'_>> {
    entries(path, 0).map(|entry| Step::parse(&path[entry.value]))
}

/// Returns the text of the value at `path`, if there is one.
pub fn find<'a>(json: &'a [u8], path: &[u8]) -> Option<&'a [u8]> {
    let mut value = skip_space(json, 0)..json.trim_ascii_end().len();
    for step in steps(path) {
        value = select(json, value.start, &step)?.entry?.value;
    }
    Some(&json[value])
}

/// Sets the value at `path`, and creates its missing parents. An array's length as index appends.
///
/// Returns `None` if a parent has another type than its step needs, or an index is out of range.
pub fn set(json: &[u8], path: &[u8], value: &[u8]) -> Option<Vec<u8>> {
    let mut cuts = Vec::new();
    let mut target = skip_space(json, 0)..json.trim_ascii_end().len();

    let mut remaining = steps(path);
    while let Some(step) = remaining.next() {
        let mut selection = select(json, target.start, &step)?;
        cuts.append(&mut selection.duplicates);
        if let Some(entry) = selection.entry {
            target = entry.value;
            continue;
        }

        let parents: Vec<_> = remaining.collect();
        if !step.can_append(selection.length) || !parents.iter().all(|step| step.can_append(0)) {
            return None;
        }

        let mut addition = Vec::new();
        if selection.length > 0 {
            addition.push(b',');
        }
        step.write_name(&mut addition);
        write_nested(&mut addition, &parents, value);
        let end = selection.others_end;
        return Some(splice(json, &cuts, end..end, &addition));
    }

    Some(splice(json, &cuts, target, value))
}

/// Removes the value at `path`, if there is one. An empty path removes nothing.
pub fn remove(json: &[u8], path: &[u8]) -> Vec<u8> {
    let mut cuts = Vec::new();
    let mut parent = skip_space(json, 0);
    let mut target = json.len()..json.len();

    let mut remaining = steps(path).peekable();
    while let Some(step) = remaining.next() {
        let Some(mut selection) = select(json, parent, &step) else {
            break;
        };
        cuts.append(&mut selection.duplicates);
        let Some(entry) = selection.entry else {
            break;
        };

        parent = entry.value.start;
        if remaining.peek().is_none() {
            // An entry takes the comma after it along, and the last one that before it.
            target = match entry.next {
                Some(next) => entry.start..next,
                None => selection.others_end..entry.value.end,
            };
        }
    }

    cuts.retain(|cut| cut.end <= target.start);
    splice(json, &cuts, target, b"")
}

/// Returns `value` inside a new object or array for each step, and its position there.
pub fn nest(path: &[u8], value: &[u8]) -> (Vec<u8>, Range<usize>) {
    let parents: Vec<_> = steps(path).collect();
    let mut json = Vec::with_capacity(path.len() * 2 + value.len());
    write_nested(&mut json, &parents, value);

    let end = json.len() - parents.len();
    (json, end - value.len()..end)
}

fn write_nested(json: &mut Vec<u8>, parents: &[Step], value: &[u8]) {
    for step in parents {
        json.push(step.brackets().0);
        step.write_name(json);
    }
    json.extend_from_slice(value);
    json.extend(parents.iter().rev().map(|step| step.brackets().1));
}

/// Copies `json` without `cuts`, and with `replacement` for `target`. The ranges are in order.
fn splice(json: &[u8], cuts: &[Range<usize>], target: Range<usize>, replacement: &[u8]) -> Vec<u8> {
    let mut edited = Vec::with_capacity(json.len() + replacement.len());
    let mut copied = 0;
    for cut in cuts {
        edited.extend_from_slice(&json[copied..cut.start]);
        copied = cut.end;
    }

    edited.extend_from_slice(&json[copied..target.start]);
    edited.extend_from_slice(replacement);
    edited.extend_from_slice(&json[target.end..]);
    edited
}
