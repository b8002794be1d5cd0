//! References in schemas, and how often a schema looks at data. Through references, many subschemas
//! can look at one place of the data: twice as many with each level. Else a schema of a hundred
//! bytes could hold up a thread for years, or take all of its stack.

use jsonschema::Draft;
use jsonschema::uri::EncodedString;
use millrace_model::{Problem, problem};
use serde_json::{Map, Value};

use super::{DATA_KEYWORDS, INVALID, MAPS, find};

/// The deepest nesting of subschemas during a check. A stack has room for twice as many.
const DEPTH_MAX: usize = 500;

/// How many property names or `enum` values count as one look.
const NAMES: usize = 16;

/// Bytes of a text that count as one look, when an error has a copy of the text.
const COPIED_BYTES: usize = 256;

/// Whether a schema has references. Those that are there lead to places of the schema itself, so
/// that [`looks`] can follow them.
///
/// # Errors
/// What is wrong with them.
pub(super) fn check(schema: &Value) -> Result<bool, Problem> {
    let draft = schema["$schema"].as_str().map(Draft::from_schema_uri);
    let id = match draft {
        Some(Draft::Draft4) => "id",
        _ => "$id",
    };
    let (mut has_any, mut base) = (false, None);
    let mut look = |keywords: &Map<String, Value>, pointer: &str| {
        has_any |= text(keywords, "$ref").is_some();
        if base.is_none() && !pointer.is_empty() {
            base = other_base(keywords, id, pointer);
        }
        unknown(keywords, pointer)
    };
    let wrong = find(schema, ("", false), &mut look);
    match wrong.or(base.filter(|_| has_any)) {
        Some(problem) => Err(problem),
        None => Ok(has_any),
    }
}

/// A reference that depends on more than the schema.
fn unknown(keywords: &Map<String, Value>, pointer: &str) -> Option<Problem> {
    let dynamic = ["$dynamicRef", "$recursiveRef"];
    if let Some(keyword) = dynamic.iter().find(|it| text(keywords, it).is_some()) {
        let detail = "is not supported: use `$ref`";
        return Some(invalid(pointer, keyword, detail));
    }
    let to = text(keywords, "$ref")?;
    let detail = "must lead to a place in the same schema, as in `#/$defs/name`";
    if to != "#" && !to.starts_with("#/") {
        return Some(invalid(pointer, "$ref", detail));
    }
    let detail = "must lead to a subschema: not into `const`, `default`, `enum` or `examples`, and \
                  not to all of `$defs` or `properties`";
    let is_checked = place(to).is_some_and(|place| is_subschema(&place));
    (!is_checked).then(|| invalid(pointer, "$ref", detail))
}

/// Whether `find` reads the object at this JSON pointer as a subschema. Any other object could hide
/// the references and ids that [`check`] refuses.
fn is_subschema(place: &str) -> bool {
    let mut is_map = false;
    for name in place.split('/').skip(1) {
        if !is_map && DATA_KEYWORDS.contains(&name) {
            return false;
        }
        is_map = !is_map && MAPS.contains(&name);
    }
    !is_map
}

/// Finds an id or `$schema` in a subschema: it would change how references below it resolve.
fn other_base(keywords: &Map<String, Value>, id: &str, pointer: &str) -> Option<Problem> {
    let is_base = |it: &&str| text(keywords, it).is_some_and(|text| !text.starts_with('#'));
    let keyword = [id, "$schema"].into_iter().find(is_base)?;
    let detail = "only the whole schema can have one, as there are references";
    Some(invalid(pointer, keyword, detail))
}

fn text<'s>(keywords: &'s Map<String, Value>, keyword: &str) -> Option<&'s str> {
    keywords.get(keyword)?.as_str()
}

fn invalid(pointer: &str, keyword: &str, detail: &str) -> Problem {
    Problem::new(problem::child(pointer, keyword), INVALID, detail)
}

/// How often the subschemas of a schema look at `data` and what is in it, or `None` if that is more
/// than `most` times, or too deep. Subschemas that the validator would skip after an error count
/// too, and so do the parts of the schema that errors copy.
pub(super) fn looks(schema: &Value, data: &Value, most: usize) -> Option<usize> {
    let mut counter = Counter { schema, left: most };
    let is_whole = counter.look(schema, data, 0);
    is_whole.then_some(most - counter.left)
}

struct Counter<'s> {
    schema: &'s Value,
    left: usize,
}

impl<'s> Counter<'s> {
    /// Counts the looks of a subschema. False when there are too many.
    fn look(&mut self, schema: &'s Value, data: &Value, depth: usize) -> bool {
        if depth == DEPTH_MAX || !self.spend(1) {
            return false;
        }
        let Value::Object(keywords) = schema else {
            return true;
        };
        let mut unevaluated = ["unevaluatedItems", "unevaluatedProperties"].iter();
        // These look again at what others have looked at.
        let looks_twice = unevaluated.any(|it| keywords.contains_key(*it));
        (0..=usize::from(looks_twice)).all(|_| {
            let mut keywords = keywords.iter();
            keywords.all(|(keyword, part)| self.apply((keyword.as_str(), part), data, depth + 1))
        })
    }

    fn apply(&mut self, (keyword, part): (&str, &'s Value), data: &Value, depth: usize) -> bool {
        match keyword {
            "$ref" => {
                let part = target(self.schema, part);
                part.is_some_and(|part| self.look(part, data, depth))
            }
            "allOf" | "anyOf" | "oneOf" | "if" | "then" | "else" => self.each(part, data, depth),
            "not" => self.copy(part) && self.look(part, data, depth),
            "required" | "dependentRequired" | "pattern" => self.copy(part),
            "dependentSchemas" | "dependencies" => {
                members(part).all(|(_, part)| self.each(part, data, depth))
            }
            "properties" => {
                let mut members = members(data);
                self.spend(len(part) / NAMES)
                    && members.all(|(name, data)| {
                        let part = part.get(name);
                        part.is_none_or(|part| self.look(part, data, depth))
                    })
            }
            "enum" => self.spend(len(part) / NAMES),
            "patternProperties" => members(data)
                .all(|(_, data)| members(part).all(|(_, part)| self.look(part, data, depth))),
            "additionalProperties" | "unevaluatedProperties" => {
                members(data).all(|(_, data)| self.look(part, data, depth))
            }
            "propertyNames" => members(data).all(|_| self.look(part, &Value::Null, depth)),
            "items" | "prefixItems" | "additionalItems" | "unevaluatedItems" | "contains" => {
                let mut elements = data.as_array().into_iter().flatten();
                match part {
                    // One for each place.
                    Value::Array(parts) => parts
                        .iter()
                        .zip(elements)
                        .all(|(part, data)| self.look(part, data, depth)),
                    part => elements.all(|data| self.look(part, data, depth)),
                }
            }
            _ => true,
        }
    }

    /// Counts a part of the schema that an error would copy.
    fn copy(&mut self, part: &Value) -> bool {
        match part {
            Value::String(text) => self.spend(1 + text.len() / COPIED_BYTES),
            Value::Array(items) => items.iter().all(|item| self.copy(item)),
            Value::Object(members) => members.values().all(|member| self.copy(member)),
            _ => self.spend(1),
        }
    }

    /// Counts so many looks. False when there are too many.
    fn spend(&mut self, looks: usize) -> bool {
        let left = self.left.checked_sub(looks);
        self.left = left.unwrap_or(0);
        left.is_some()
    }

    /// Counts the looks of one subschema, or of a list of them.
    fn each(&mut self, part: &'s Value, data: &Value, depth: usize) -> bool {
        match part {
            Value::Array(parts) => parts.iter().all(|part| self.look(part, data, depth)),
            part => self.look(part, data, depth),
        }
    }
}

/// How many items or members there are.
fn len(value: &Value) -> usize {
    match value {
        Value::Array(items) => items.len(),
        Value::Object(members) => members.len(),
        _ => 0,
    }
}

fn members(value: &Value) -> impl Iterator<Item = (&String, &Value)> {
    value.as_object().into_iter().flatten()
}

/// The subschema that a reference leads to.
fn target<'s>(schema: &'s Value, reference: &Value) -> Option<&'s Value> {
    schema.pointer(&place(reference.as_str()?)?)
}

/// The JSON pointer of a reference into the same schema.
fn place(reference: &str) -> Option<String> {
    let pointer = reference.strip_prefix('#')?;
    match EncodedString::new(pointer) {
        Some(encoded) => Some(encoded.decode().to_string_lossy().into_owned()),
        // The validator would decode a pointer that is encoded in part, and arrive elsewhere.
        None => (!pointer.contains('%')).then(|| pointer.to_owned()),
    }
}
