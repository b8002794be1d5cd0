//! Restricts the references of a schema to those whose cost can be computed in advance.

use jsonschema::Draft;
use millrace_model::{Problem, problem};
use serde_json::{Map, Value};

use super::keywords::{DATA_KEYWORDS, INVALID, MAPS, find, place};

/// Checks that all references are JSON Pointers into the schema itself, so that estimates can
/// follow them. Returns whether there are any.
///
/// # Errors
/// What is wrong with them.
pub(super) fn check(schema: &Value) -> Result<bool, Problem> {
    let draft = schema["$schema"].as_str().map(Draft::from_schema_uri);
    let id = match draft {
        Some(Draft::Draft4) => "id",
        _ => "$id",
    };

    let mut has_references = false;
    let mut base_problem = None;
    let mut visit = |keywords: &Map<String, Value>, pointer: &str| {
        has_references |= text(keywords, "$ref").is_some();
        if base_problem.is_none() && !pointer.is_empty() {
            base_problem = other_base(keywords, id, pointer);
        }
        unsupported_reference(keywords, pointer)
    };
    if let Some(problem) = find(schema, "", false, &mut visit) {
        return Err(problem);
    }

    // Another base does no harm in a schema without references.
    match base_problem {
        Some(problem) if has_references => Err(problem),
        _ => Ok(has_references),
    }
}

/// Refuses a reference that is dynamic, or that is no JSON Pointer to a subschema.
fn unsupported_reference(keywords: &Map<String, Value>, pointer: &str) -> Option<Problem> {
    let dynamic = ["$dynamicRef", "$recursiveRef"];
    if let Some(keyword) = dynamic
        .iter()
        .find(|keyword| text(keywords, keyword).is_some())
    {
        let detail = "is not supported: use `$ref`";
        return Some(invalid(pointer, keyword, detail));
    }

    let to = text(keywords, "$ref")?;
    let detail = "must point to a location, or a unique anchor or id, in the same schema, as in `#/$defs/name`";
    if to != "#" && !to.starts_with("#/") {
        return Some(invalid(pointer, "$ref", detail));
    }

    let detail = "must point to a subschema: not into `const`, `default`, `enum` or `examples`, \
                  and not to all of `$defs` or `properties`";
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
    let is_base =
        |keyword: &&str| text(keywords, keyword).is_some_and(|text| !text.starts_with('#'));
    let keyword = [id, "$schema"].into_iter().find(is_base)?;
    let detail = "is allowed only at the root of a schema that uses references";
    Some(invalid(pointer, keyword, detail))
}

fn text<'s>(keywords: &'s Map<String, Value>, keyword: &str) -> Option<&'s str> {
    keywords.get(keyword)?.as_str()
}

fn invalid(pointer: &str, keyword: &str, detail: &str) -> Problem {
    Problem::new(problem::child(pointer, keyword), INVALID, detail)
}
