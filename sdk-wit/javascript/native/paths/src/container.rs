//! Finds the entries of an object or array in valid JSON.

use std::ops::Range;

use crate::path::Step;
use crate::syntax::{skip_space, string_end, value_end};

/// A member of an object, or an element of an array.
pub(crate) struct Entry {
    pub(crate) start: usize,
    /// A member's name with its quotes. It is empty for an element.
    name: Range<usize>,
    pub(crate) value: Range<usize>,
    /// The start of the following entry.
    pub(crate) next: Option<usize>,
}

/// What a step finds in a container.
pub(crate) struct Selection {
    pub(crate) entry: Option<Entry>,
    /// The earlier members with the same name, each with its comma.
    pub(crate) duplicates: Vec<Range<usize>>,
    /// The end of the last entry that the step does not match, or else of the opening bracket.
    pub(crate) others_end: usize,
    pub(crate) length: usize,
}

/// Applies a step to the value at `start`. Returns `None` if the value's type does not suit it.
pub(crate) fn select(json: &[u8], start: usize, step: &Step) -> Option<Selection> {
    if json[start] != step.brackets().0 {
        return None;
    }

    let wanted_position = match *step {
        Step::Index(index) if index < 0 => index + entries(json, start).count() as i64,
        Step::Index(index) => index,
        Step::Name(_) => -1,
    };

    let mut selection = Selection {
        entry: None,
        duplicates: Vec::new(),
        others_end: start + 1,
        length: 0,
    };
    for entry in entries(json, start) {
        let is_match = match step {
            Step::Name(name) => name.matches(&json[entry.name.clone()]),
            Step::Index(_) => selection.length as i64 == wanted_position,
        };
        selection.length += 1;

        if !is_match {
            selection.others_end = entry.value.end;
        } else if let Some(earlier) = selection.entry.replace(entry) {
            let end = earlier.next.expect("an entry has followed it");
            selection.duplicates.push(earlier.start..end);
        }
    }
    Some(selection)
}

/// Iterates over the container whose opening bracket is at `start`.
pub(crate) fn entries(json: &[u8], start: usize) -> impl Iterator<Item = Entry> {
    let is_object = json[start] == b'{';
    let first = skip_space(json, start + 1);
    let is_empty = matches!(json[first], b'}' | b']');

    let mut next = (!is_empty).then_some(first);
    std::iter::from_fn(move || {
        let entry = read_entry(json, next?, is_object).expect("the JSON is valid");
        next = entry.next;
        Some(entry)
    })
}

fn read_entry(json: &[u8], start: usize, is_member: bool) -> Option<Entry> {
    let mut name = start..start;
    let mut value_start = start;
    if is_member {
        name.end = string_end(json, start)?;
        let colon = skip_space(json, name.end);
        value_start = skip_space(json, colon + 1);
    }

    let value = value_start..value_end(json, value_start)?;
    let separator = skip_space(json, value.end);
    let next = (json[separator] == b',').then(|| skip_space(json, separator + 1));
    Some(Entry {
        start,
        name,
        value,
        next,
    })
}
