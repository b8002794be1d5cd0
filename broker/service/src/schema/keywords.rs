//! The structure of a schema: where its subschemas are, and where its references lead.

use jsonschema::uri::EncodedString;
use millrace_model::{Problem, problem};
use serde_json::{Map, Value};

/// The code of schemas that cannot be used.
pub(super) const INVALID: &str = "invalid_schema";

/// Keywords whose values are data, in which `$schema` means nothing.
pub(super) const DATA_KEYWORDS: [&str; 4] = ["const", "default", "enum", "examples"];

/// Keywords whose values have subschemas by names, which are no keywords.
pub(super) const MAPS: [&str; 6] = [
    "$defs",
    "definitions",
    "dependencies",
    "dependentSchemas",
    "patternProperties",
    "properties",
];

/// Checks the keywords of the subschema at a JSON Pointer.
pub(super) type Look<'l> = dyn FnMut(&Map<String, Value>, &str) -> Option<Problem> + 'l;

/// Calls `visit` for each subschema, and returns the first problem that it finds. `schema` is at
/// `pointer`. With `is_map`, it is a map of subschemas, whose names are no keywords.
pub(super) fn find(
    schema: &Value,
    pointer: &str,
    is_map: bool,
    visit: &mut Look<'_>,
) -> Option<Problem> {
    match schema {
        Value::Object(members) => {
            if !is_map && let Some(problem) = visit(members, pointer) {
                return Some(problem);
            }

            members.iter().find_map(|(name, value)| {
                let is_one_of = |keywords: &[&str]| !is_map && keywords.contains(&name.as_str());
                if is_one_of(&DATA_KEYWORDS) {
                    return None;
                }
                let pointer = problem::child(pointer, name);
                find(value, &pointer, is_one_of(&MAPS), visit)
            })
        }
        Value::Array(items) => {
            let mut items = items.iter().enumerate();
            items.find_map(|(index, value)| {
                let pointer = problem::child(pointer, &index.to_string());
                find(value, &pointer, false, visit)
            })
        }
        _ => None,
    }
}

/// The subschema that a reference leads to.
pub(super) fn target<'s>(schema: &'s Value, reference: &str) -> Option<&'s Value> {
    schema.pointer(&place(reference)?)
}

/// The JSON pointer of a reference into the same schema.
pub(super) fn place(reference: &str) -> Option<String> {
    let pointer = reference.strip_prefix('#')?;
    match EncodedString::new(pointer) {
        Some(encoded) => Some(encoded.decode().to_string_lossy().into_owned()),
        // The validator would decode a pointer that is encoded in part, and arrive elsewhere.
        None => (!pointer.contains('%')).then(|| pointer.to_owned()),
    }
}

/// About how many bytes a copy of a value takes.
pub(super) fn memory(value: &Value) -> usize {
    /// The smallest object allocates a whole node of a B-tree.
    const OBJECT_BYTES: usize = 640;
    let inner = match value {
        Value::String(text) => text.len(),
        Value::Array(items) => items.iter().map(memory).sum(),
        Value::Object(members) => {
            let members = members
                .iter()
                .map(|(name, member)| 32 + name.len() + memory(member));
            OBJECT_BYTES + members.sum::<usize>()
        }
        _ => 0,
    };
    size_of::<Value>() + inner
}
