//! What a plugin version may do, as people see it below what `push` and `deploy` did.

use anyhow::Result;
use indicatif::HumanCount;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::client::response::decode;
use crate::output::Output;

#[derive(Deserialize)]
struct Response {
    permissions: Option<Permissions>,
    present: Option<Present>,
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
struct Present {
    topic: String,
    subscription: Option<String>,
    version: String,
}

/// The table, row by row.
#[derive(Debug, Serialize)]
struct Sheet {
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

/// Prints what was done, and what the version may do if the broker's answer tells it. Programs get
/// the answer as it is.
pub(crate) fn show(out: Output, done: &str, answer: &Value) -> Result<()> {
    let Response {
        permissions,
        present,
    } = decode(answer)?;
    match permissions {
        Some(may) if !out.is_json() => out.headed_object(done, &Sheet::new(may, present)),
        _ => out.done(done, answer),
    }
}

impl Sheet {
    fn new(may: Permissions, present: Option<Present>) -> Self {
        let replaces = present.map(|it| {
            let subscription = it
                .subscription
                .map_or_else(String::new, |name| format!("/{name}"));
            format!("version {} in {}{subscription}", it.version, it.topic)
        });
        let data = may.data.then(|| "data".to_owned());
        let reads = may
            .attributes
            .map(|names| names.into_iter().chain(data).collect());
        let sends_to = (!may.destinations.is_empty()).then(|| may.destinations.into());
        // An admission plugin chooses no destinations.
        let sends_to = sends_to.or((may.world == "admission").then_some(Value::Null));
        let as_configured = || json!("as configured");
        Self {
            kind: may.world,
            imports: may.imports,
            reads: reads.unwrap_or_else(as_configured),
            sends_to: sends_to.unwrap_or_else(as_configured),
            migrates: may.migrates.then_some("the state of another version"),
            limits: limits(&may.limits),
            replaces,
            new_permissions: may.added,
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
    fn a_sheet_has_what_matters_to_whoever_pushes() {
        let limits = json!({
            "component_bytes": 64 << 20, "memory_bytes": 64 << 20, "output_bytes": 8 << 20,
            "call_ms": 100, "call_fuel": 1_000_000_000,
        });
        let mut may = json!({
            "world": "router", "imports": [], "destinations": [], "attributes": ["type"],
            "data": true, "limits": limits, "added": ["data"], "migrates": false,
        });
        let present = json!({"topic": "orders", "subscription": "route", "version": "1.0.0"});
        let sheet = |may: &Value, present: &Value| {
            json!(Sheet::new(decode(may).unwrap(), decode(present).unwrap()))
        };
        let shown = sheet(&may, &present);
        let limits = "component 64 MiB, memory 64 MiB; per call 100 ms, 1,000,000,000 \
                      instructions, 8 MiB of output";
        let expected = json!({
            "kind": "router", "imports": [], "reads": ["type", "data"],
            "sends_to": "as configured", "limits": limits,
            "replaces": "version 1.0.0 in orders/route", "new_permissions": ["data"],
        });
        assert_eq!(shown, expected);

        (may["attributes"], may["destinations"]) = (Value::Null, json!(["eu"]));
        let first = sheet(&may, &Value::Null);
        assert_eq!(
            (&first["reads"], &first["sends_to"], first.get("replaces")),
            (&json!("as configured"), &json!(["eu"]), None)
        );
    }
}
