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
    references: Vec<Reference>,
}

/// A `$ref`.
struct Reference {
    /// The subschema that contains it.
    pointer: String,
    /// The base URI of that subschema.
    base: String,
    /// Its value.
    to: String,
}

/// Rewrites the references that lead into `schema` itself, and removes the embedded ids. Others
/// stay, so that the next check refuses them.
pub(super) fn rewrite(schema: &mut Value) {
    let draft = schema["$schema"].as_str().map(str::to_owned);
    let id_keyword = match draft.as_deref().map(Draft::from_schema_uri) {
        Some(Draft::Draft4) => "id",
        _ => "$id",
    };

    let mut declarations = Declarations::default();
    find(schema, "", false, &mut |keywords, pointer| {
        declarations.add(keywords, pointer, id_keyword);
        None
    });

    // Resolve all references before changing any.
    let references = &declarations.references;
    let mut targets = Vec::new();
    for reference in references {
        match declarations.resolve(&reference.base, &reference.to) {
            Some(target) if schema.pointer(&target).is_some() => targets.push(target),
            _ => return isolate_invalid(schema, references, reference),
        }
    }
    for (reference, target) in references.iter().zip(targets) {
        set_reference(schema, &reference.pointer, &fragment(&target));
    }

    // The pointers start at the root, so no subschema may change the base.
    for pointer in declarations
        .bases
        .keys()
        .filter(|pointer| !pointer.is_empty())
    {
        if let Some(Value::Object(keywords)) = schema.pointer_mut(pointer) {
            keywords.remove(id_keyword);
            if keywords.get("$schema").and_then(Value::as_str) == draft.as_deref() {
                keywords.remove("$schema");
            }
        }
    }
}

/// Leaves `invalid` as the only reference that the next check refuses, so that the error names it.
fn isolate_invalid(schema: &mut Value, references: &[Reference], invalid: &Reference) {
    for other in references {
        if other.pointer != invalid.pointer {
            set_reference(schema, &other.pointer, "#");
        }
    }
    set_reference(
        schema,
        &invalid.pointer,
        invalid.to.trim_start_matches("#/"),
    );
}

impl Declarations {
    /// Records the id, the anchors and the reference of the subschema at `pointer`.
    fn add(&mut self, keywords: &Map<String, Value>, pointer: &str, id_keyword: &str) {
        let text = |keyword: &str| keywords.get(keyword).and_then(Value::as_str);

        // The base is that of the nearest ancestor with an id, changed by the subschema's own id.
        let mut ancestors = pointer.rmatch_indices('/').map(|(end, _)| &pointer[..end]);
        let inherited = ancestors.find_map(|ancestor| self.bases.get(ancestor));
        let mut base = inherited.map_or(ROOT, String::as_str).to_owned();
        let (id, id_fragment) = split(text(id_keyword).unwrap_or(""));
        if !id.is_empty() || pointer.is_empty() {
            base = join(&base, id).unwrap_or(base);
            self.bases.insert(pointer.to_owned(), base.clone());
            self.declare(base.clone(), pointer);
        }

        // Older drafts declare an anchor as the fragment of an id.
        let anchors = [text("$anchor"), text("$dynamicAnchor"), Some(id_fragment)];
        for anchor in anchors
            .into_iter()
            .flatten()
            .filter(|anchor| !anchor.is_empty())
        {
            self.declare(format!("{base}#{anchor}"), pointer);
        }

        if let Some(to) = text("$ref") {
            self.references.push(Reference {
                pointer: pointer.to_owned(),
                base,
                to: to.to_owned(),
            });
        }
    }

    /// Records that `uri` names the subschema at `pointer`. A URI that names two names none.
    fn declare(&mut self, uri: String, pointer: &str) {
        let target = self
            .targets
            .entry(uri)
            .or_insert_with(|| Some(pointer.to_owned()));
        target.take_if(|earlier| earlier != pointer);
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
    Some(joined.into_string()).filter(|uri| uri.len() <= URI_BYTES_MAX)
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
