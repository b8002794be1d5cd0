//! The variant of the document for client generators. It describes a subset of the same API, and
//! avoids the valid shapes that common generators mishandle.

use bytes::Bytes;
use millrace_gateway::problem::PROBLEM_JSON;
use millrace_gateway::response::{BYTES, JSON};
use serde_json::{Map, Value, json};

/// Of several media types, the first of these is kept.
const PREFERRED: [&str; 4] = [
    "application/cloudevents-batch+json",
    JSON,
    PROBLEM_JSON,
    BYTES,
];

/// Converts the text of the whole document.
pub(super) fn simplify(text: &[u8]) -> Bytes {
    let mut document: Value = serde_json::from_slice(text).expect("the document is JSON");
    for operation in members(&mut document["paths"]).flat_map(members) {
        if let Some(body) = operation.get_mut("requestBody") {
            keep_one_media_type(body);
        }
        members(&mut operation["responses"]).for_each(keep_one_media_type);
    }
    let schemas = &mut document["components"]["schemas"];
    name_destination_map(schemas);
    members(schemas).for_each(remove_defaults);
    document.to_string().into()
}

fn members(object: &mut Value) -> impl Iterator<Item = &mut Value> {
    object.as_object_mut().into_iter().flat_map(Map::values_mut)
}

/// Generators choose among media types by the class of the value, which fails for arrays and for
/// schemas that allow anything.
fn keep_one_media_type(body: &mut Value) {
    let Some(Value::Object(content)) = body.get_mut("content") else {
        return;
    };
    if let Some(kept) = PREFERRED
        .into_iter()
        .find(|media_type| content.contains_key(*media_type))
    {
        content.retain(|name, _| name == kept);
    }
    if let Some(bytes) = content.get_mut(BYTES) {
        bytes["schema"] = json!({"type": "string", "format": "binary"});
    }
}

/// A generator derives the same class name for an inline variant and for the map inside it.
fn name_destination_map(schemas: &mut Value) {
    let variants = schemas["Destinations"]["oneOf"].as_array_mut();
    let mut variants = variants.into_iter().flatten();
    if let Some(map) = variants.find_map(|variant| variant.pointer_mut("/properties/destinations"))
    {
        let named = json!({"$ref": "#/components/schemas/DestinationMap"});
        schemas["DestinationMap"] = std::mem::replace(map, named);
    }
}

/// Generators make a field with a default required, or send the default where it was not set.
fn remove_defaults(schema: &mut Value) {
    let Some(keywords) = schema.as_object_mut() else {
        return;
    };
    keywords.remove("default");
    for (keyword, inner) in keywords {
        match (keyword.as_str(), inner) {
            ("properties", inner) => members(inner).for_each(remove_defaults),
            ("oneOf" | "anyOf" | "allOf", Value::Array(all)) => {
                all.iter_mut().for_each(remove_defaults);
            }
            ("items" | "additionalProperties", inner) => remove_defaults(inner),
            _ => {}
        }
    }
}
