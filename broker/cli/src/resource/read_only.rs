//! Separates the read-only fields of a response from the settings of a resource.
//!
//! Every other field counts as a setting, so that those of a newer broker are not lost.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value};

use crate::client::{Client, Endpoint};

/// The read-only fields that this version knows.
const KNOWN: [&str; 15] = [
    "name",
    "version",
    "created_at",
    "updated_at",
    "counters",
    "group",
    "moving",
    "partitioning",
    "fifo",
    "next_at",
    "has_policy",
    "webhook_secrets",
    "project",
    "change",
    "dormant",
];

/// Turns a response into the body of a `PUT`. The read-only fields of a newer broker may remain,
/// because that broker ignores them.
pub(super) fn put_body(response: &Value) -> Map<String, Value> {
    let mut fields = response.as_object().cloned().unwrap_or_default();
    fields.retain(|field, _| !KNOWN.contains(&field.as_str()));
    fields
}

/// The read-only fields of one broker, by the fixed segments of a path: `topics/subscriptions`.
pub(crate) struct ReadOnly(BTreeMap<String, BTreeSet<String>>);

impl ReadOnly {
    /// Reads the fields from the broker's OpenAPI document. If a proxy blocks that document, only
    /// the [`KNOWN`] fields are treated as read-only.
    pub(crate) async fn fetch(client: &mut Client) -> Self {
        let document = client.get(Endpoint::of(["openapi.json"])).await;
        Self::from_openapi(&document.unwrap_or_default())
    }

    /// Collects the fields that the response of each `PUT` has, and its request lacks.
    fn from_openapi(document: &Value) -> Self {
        let properties = |body: &Value| {
            let reference = body["content"]["application/json"]["schema"]["$ref"].as_str()?;
            document.pointer(reference.strip_prefix('#')?)?["properties"].as_object()
        };

        let paths = document["paths"].as_object().into_iter().flatten();
        let kinds = paths.filter_map(|(path, operations)| {
            let settings = properties(&operations["put"]["requestBody"])?;
            let response = properties(&operations["put"]["responses"]["200"])?;
            let read_only_fields = response
                .keys()
                .filter(|field| !settings.contains_key(*field));
            let segments = path.strip_prefix("/v1/")?.split('/');
            let fixed_segments =
                Vec::from_iter(segments.filter(|segment| !segment.starts_with('{')));
            Some((
                fixed_segments.join("/"),
                read_only_fields.cloned().collect(),
            ))
        });
        Self(kinds.collect())
    }

    /// Returns the settings in a response from this path.
    pub(crate) fn settings(&self, path: &str, response: &Value) -> Map<String, Value> {
        let mut fields = put_body(response);
        for field in self.0.get(path).into_iter().flatten() {
            fields.remove(field);
        }
        fields
    }
}
