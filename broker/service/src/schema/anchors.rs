//! Rewrites references to anchors and embedded ids as JSON Pointers, which the cost estimates can
//! follow.

use std::collections::BTreeMap;

use jsonschema::{Draft, uri};
use millrace_model::problem;
use serde_json::{Map, Value};

use super::keywords::{find, place};

/// The base URI of a schema without an id.
const ROOT: &str = "json-schema:///";

/// Bounds the work of resolving: every reference copies its base.
const URI_BYTES_MAX: usize = 2_048;

/// What a schema declares, by the JSON Pointers of its subschemas.
#[derive(Default)]
struct Declarations {
    /// The base URI of each subschema with an id.
    bases: BTreeMap<String, String>,
    /// The subschema of each id, and of each anchor as `BASE#NAME`; `None` if there are two.
    targets: BTreeMap<String, Option<String>>,
    /// Each `$ref`, with its base.
    references: Vec<(String, String, String)>,
}

/// Rewrites the references that lead into `schema` itself, and removes the embedded ids. Others
/// stay, so that the next check refuses them.
pub(super) fn rewrite(schema: &mut Value) {
    let draft = schema["$schema"].as_str().map(str::to_owned);
    let id = match draft.as_deref().map(Draft::from_schema_uri) {
        Some(Draft::Draft4) => "id",
        _ => "$id",
    };
    let mut found = Declarations::default();
    find(schema, "", false, &mut |keywords, pointer| {
        found.add(keywords, pointer, id);
        None
    });
    let resolved = found
        .references
        .iter()
        .map(|(pointer, base, to)| (pointer, found.resolve(base, to), to));
    let exists = |target: &String| schema.pointer(target).is_some();
    let resolved =
        Vec::from_iter(resolved.map(|(pointer, target, to)| (pointer, target.filter(exists), to)));
    if let Some((pointer, _, to)) = resolved.iter().find(|it| it.1.is_none()) {
        // Only this one is left wrong, so that the error names it.
        let others = resolved.iter().filter(|it| it.0 != *pointer);
        others.for_each(|it| set_reference(schema, it.0, "#"));
        return set_reference(schema, pointer, to.trim_start_matches("#/"));
    }
    for (pointer, target, _) in resolved {
        set_reference(schema, pointer, &fragment(&target.unwrap_or_default()));
    }
    for pointer in found.bases.keys().filter(|it| !it.is_empty()) {
        if let Some(Value::Object(keywords)) = schema.pointer_mut(pointer) {
            keywords.remove(id);
            if keywords.get("$schema").and_then(Value::as_str) == draft.as_deref() {
                keywords.remove("$schema");
            }
        }
    }
}

impl Declarations {
    fn add(&mut self, keywords: &Map<String, Value>, pointer: &str, id: &str) {
        let text = |keyword: &str| keywords.get(keyword).and_then(Value::as_str);
        let mut parents = pointer.rmatch_indices('/').map(|(at, _)| &pointer[..at]);
        let inherited = parents.find_map(|it| self.bases.get(it));
        let mut base = inherited.map_or(ROOT, String::as_str).to_owned();
        let (own, old_anchor) = split(text(id).unwrap_or(""));
        if !own.is_empty() || pointer.is_empty() {
            base = join(&base, own).unwrap_or(base);
            self.bases.insert(pointer.to_owned(), base.clone());
            self.declare(base.clone(), pointer);
        }
        let anchors = [text("$anchor"), text("$dynamicAnchor"), Some(old_anchor)];
        for anchor in anchors.into_iter().flatten().filter(|it| !it.is_empty()) {
            self.declare(format!("{base}#{anchor}"), pointer);
        }
        if let Some(to) = text("$ref") {
            self.references
                .push((pointer.to_owned(), base, to.to_owned()));
        }
    }

    fn declare(&mut self, uri: String, pointer: &str) {
        let target = self
            .targets
            .entry(uri)
            .or_insert_with(|| Some(pointer.to_owned()));
        target.take_if(|it| it != pointer);
    }

    /// The JSON Pointer that a reference leads to.
    fn resolve(&self, base: &str, reference: &str) -> Option<String> {
        let (resource, within) = split(reference);
        let resource = join(base, resource)?;
        if !within.is_empty() && !within.starts_with('/') {
            return self.targets.get(&format!("{resource}#{within}"))?.clone();
        }
        Some(self.targets.get(&resource)?.clone()? + &place(&format!("#{within}"))?)
    }
}

fn split(uri: &str) -> (&str, &str) {
    uri.split_once('#').unwrap_or((uri, ""))
}

fn join(base: &str, relative: &str) -> Option<String> {
    if relative.is_empty() {
        return Some(base.to_owned());
    }
    let joined = uri::resolve_against(&uri::from_str(base).ok()?.borrow(), relative).ok()?;
    Some(joined.into_string()).filter(|it| it.len() <= URI_BYTES_MAX)
}

fn set_reference(schema: &mut Value, pointer: &str, to: &str) {
    if let Some(reference) = schema.pointer_mut(&problem::child(pointer, "$ref")) {
        *reference = to.into();
    }
}

/// A JSON Pointer as the fragment of a URI.
fn fragment(pointer: &str) -> String {
    let encoded = pointer.bytes().map(|byte| match byte {
        b'/' | b'~' | b'$' | b'-' | b'_' | b'.' => char::from(byte).to_string(),
        _ if byte.is_ascii_alphanumeric() => char::from(byte).to_string(),
        _ => format!("%{byte:02X}"),
    });
    std::iter::once("#".to_owned()).chain(encoded).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::references;
    use super::*;

    fn rewritten(mut schema: Value) -> Result<Value, String> {
        rewrite(&mut schema);
        references::check(&schema)
            .map(|_| schema)
            .map_err(|it| it.pointer)
    }

    #[test]
    fn anchors_and_ids_become_pointers() {
        let bundle = json!({
            "$id": "https://shop.example/order",
            "allOf": [{"$ref": "#top"}, {"$ref": "money"}, {"$ref": "money#cents"}],
            "$defs": {
                "a b": {"$anchor": "top"},
                "m": {"$id": "money", "$ref": "#/$defs/c", "$defs": {"c": {"$anchor": "cents"}}},
            },
        });
        let schema = rewritten(bundle).expect("accepted");
        let targets = ["#/$defs/a%20b", "#/$defs/m", "#/$defs/m/$defs/c"];
        assert_eq!(
            schema["allOf"],
            json!(targets.map(|it| json!({"$ref": it})))
        );
        assert_eq!(schema["$defs"]["m"]["$ref"], targets[2]);
    }

    #[test]
    fn the_error_names_the_reference_that_leads_elsewhere() {
        for outside in ["https://other.example/s", "#cents", "#missing", "#twice"] {
            let schema = json!({
                "allOf": [{"$ref": "urn:money"}, {"$ref": outside}],
                "$defs": {"m": {"$id": "urn:money", "$anchor": "cents"}},
                "anyOf": [{"$anchor": "twice"}, {"$anchor": "twice"}],
            });
            assert_eq!(rewritten(schema), Err("/allOf/1/$ref".to_owned()));
        }
    }
}
