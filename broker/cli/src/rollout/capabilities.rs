//! Prints the permissions and limits of a plugin version after `plugin push` and `plugin deploy`.

use anyhow::Result;
use indicatif::HumanCount;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::client::response::decode;
use crate::output::Output;

#[derive(Deserialize)]
struct WithPermissions {
    permissions: Option<Permissions>,
    #[serde(rename = "present")]
    replaced: Option<ReplacedVersion>,
}

#[derive(Deserialize)]
struct Permissions {
    world: String,
    imports: Vec<String>,
    attributes: Option<Vec<String>>,
    #[serde(default)]
    data: bool,
    destinations: Vec<String>,
    migrates: bool,
    limits: Limits,
    added: Vec<String>,
}

#[derive(Deserialize)]
struct Limits {
    component_bytes: u64,
    memory_bytes: u64,
    output_bytes: u64,
    call_ms: u64,
    call_fuel: u64,
}

/// The version that the permissions are compared with, and where it runs.
#[derive(Deserialize)]
struct ReplacedVersion {
    topic: String,
    subscription: Option<String>,
    version: String,
}

/// The printed table, with one row for each field.
#[derive(Debug, Serialize)]
struct Capabilities {
    kind: String,
    imports: Vec<String>,
    reads: Value,
    sends_to: Value,
    #[serde(skip_serializing_if = "Option::is_none")]
    migrates: Option<&'static str>,
    limits: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    replaces: Option<String>,
    new_permissions: Vec<String>,
}

/// Prints the sentence `done`, and the version's capabilities if the response has them. JSON output
/// is the unchanged response.
pub(crate) fn show(out: Output, done: &str, response: &Value) -> Result<()> {
    let version: WithPermissions = decode(response)?;
    match version.permissions {
        Some(permissions) if !out.is_json() => {
            out.headed_object(done, &Capabilities::new(permissions, version.replaced))
        }
        _ => out.done(done, response),
    }
}

impl Capabilities {
    fn new(permissions: Permissions, replaced: Option<ReplacedVersion>) -> Self {
        let replaces = replaced.map(|replaced| {
            let subscription = replaced
                .subscription
                .map_or_else(String::new, |name| format!("/{name}"));
            format!(
                "version {} in {}{subscription}",
                replaced.version, replaced.topic
            )
        });

        let reads = match permissions.attributes {
            Some(mut names) => {
                if permissions.data {
                    names.push("data".to_owned());
                }
                json!(names)
            }
            None => json!("as configured"),
        };
        let sends_to = match &permissions.destinations[..] {
            // An admission plugin chooses no destinations.
            [] if permissions.world == "admission" => Value::Null,
            [] => json!("as configured"),
            destinations => json!(destinations),
        };

        Self {
            kind: permissions.world,
            imports: permissions.imports,
            reads,
            sends_to,
            migrates: permissions
                .migrates
                .then_some("the state of another version"),
            limits: limits(&permissions.limits),
            replaces,
            new_permissions: permissions.added,
        }
    }
}

fn limits(limits: &Limits) -> String {
    format!(
        "component {} MiB, memory {} MiB; per call {} ms, {} instructions, {} MiB of output",
        limits.component_bytes >> 20,
        limits.memory_bytes >> 20,
        limits.call_ms,
        HumanCount(limits.call_fuel),
        limits.output_bytes >> 20
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_shows_permissions_limits_and_the_replaced_version() {
        let limits = json!({
            "component_bytes": 64 << 20, "memory_bytes": 64 << 20, "output_bytes": 8 << 20,
            "call_ms": 100, "call_fuel": 1_000_000_000,
        });
        let mut permissions = json!({
            "world": "router", "imports": [], "destinations": [], "attributes": ["type"],
            "data": true, "limits": limits, "added": ["data"], "migrates": false,
        });
        let replaced = json!({"topic": "orders", "subscription": "route", "version": "1.0.0"});
        let capabilities = |permissions: &Value, replaced: &Value| {
            json!(Capabilities::new(
                decode(permissions).unwrap(),
                decode(replaced).unwrap()
            ))
        };
        let shown = capabilities(&permissions, &replaced);
        let limits = "component 64 MiB, memory 64 MiB; per call 100 ms, 1,000,000,000 \
                      instructions, 8 MiB of output";
        let expected = json!({
            "kind": "router", "imports": [], "reads": ["type", "data"],
            "sends_to": "as configured", "limits": limits,
            "replaces": "version 1.0.0 in orders/route", "new_permissions": ["data"],
        });
        assert_eq!(shown, expected);

        (permissions["attributes"], permissions["destinations"]) = (Value::Null, json!(["eu"]));
        let first = capabilities(&permissions, &Value::Null);
        assert_eq!(
            (&first["reads"], &first["sends_to"], first.get("replaces")),
            (&json!("as configured"), &json!(["eu"]), None)
        );
    }
}
