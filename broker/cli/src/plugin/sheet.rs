//! What a plugin version may do, as people see it below what `push` and `deploy` did.

use anyhow::Result;
use indicatif::HumanCount;
use serde::Serialize;
use serde_json::{Value, json};

use crate::output::Output;

/// The table, row by row.
#[derive(Debug, Serialize)]
struct Sheet {
    kind: Value,
    imports: Value,
    reads: Value,
    sends_to: Value,
    #[serde(skip_serializing_if = "Option::is_none")]
    migrates: Option<&'static str>,
    limits: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    replaces: Option<String>,
    new_permissions: Value,
}

/// Prints what was done, and what the version may do if the broker's answer tells it. Programs get
/// the answer as it is.
pub(super) fn show(out: Output, done: &str, answer: &Value) -> Result<()> {
    match answer.get("permissions") {
        Some(may) if !out.is_json() => out.headed_object(done, &Sheet::new(may, answer)),
        _ => out.done(done, answer),
    }
}

impl Sheet {
    fn new(may: &Value, answer: &Value) -> Self {
        let present = answer.get("present").map(|present| {
            let text = |name: &str| present[name].as_str().unwrap_or_default();
            let subscription = present["subscription"].as_str();
            let subscription = subscription.map_or_else(String::new, |name| format!("/{name}"));
            format!(
                "version {} in {}{subscription}",
                text("version"),
                text("topic")
            )
        });
        Self {
            kind: may["world"].clone(),
            imports: may["imports"].clone(),
            reads: reads(may),
            sends_to: configured(may["destinations"].clone()),
            migrates: (may["migrates"] == true).then_some("the state of another version"),
            limits: limits(&may["limits"]),
            replaces: present,
            new_permissions: may["added"].clone(),
        }
    }
}

/// The attributes that the version reads, and the data.
fn reads(may: &Value) -> Value {
    let Some(attributes) = may["attributes"].as_array() else {
        return configured(Value::Null);
    };
    let data = (may["data"] == true).then(|| json!("data"));
    attributes.iter().cloned().chain(data).collect()
}

/// The names that the version declares, or "as configured" if it declares none.
fn configured(names: Value) -> Value {
    let is_named = names.as_array().is_some_and(|all| !all.is_empty());
    if is_named {
        names
    } else {
        json!("as configured")
    }
}

fn limits(limits: &Value) -> String {
    let limit = |name: &str| limits[name].as_u64().unwrap_or_default();
    let mebibytes = |name: &str| limit(name) >> 20;
    format!(
        "component {} MiB, memory {} MiB; per call {} ms, {} instructions, {} MiB of output",
        mebibytes("component_bytes"),
        mebibytes("memory_bytes"),
        limit("call_ms"),
        HumanCount(limit("call_fuel")),
        mebibytes("output_bytes"),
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
        let may = json!({
            "world": "router", "imports": [], "destinations": [], "attributes": ["type"],
            "data": true, "limits": limits, "added": ["data"],
        });
        let present = json!({"topic": "orders", "subscription": "route", "version": "1.0.0"});
        let sheet = |may: &Value, answer: &Value| json!(Sheet::new(may, answer));
        let shown = sheet(&may, &json!({"present": present}));
        let limits = "component 64 MiB, memory 64 MiB; per call 100 ms, 1,000,000,000 instructions, \
                      8 MiB of output";
        let expected = json!({
            "kind": "router", "imports": [], "reads": ["type", "data"],
            "sends_to": "as configured", "limits": limits,
            "replaces": "version 1.0.0 in orders/route", "new_permissions": ["data"],
        });
        assert_eq!(shown, expected);

        let first = sheet(&json!({"destinations": ["eu"]}), &json!({}));
        assert_eq!(
            (&first["reads"], &first["sends_to"], first.get("replaces")),
            (&json!("as configured"), &json!(["eu"]), None)
        );
    }
}
