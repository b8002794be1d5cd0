//! `plugin history` and `plugin versions`: list the deployments and versions of a subscription.

use anyhow::Result;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::client::Client;
use crate::client::response::{Binding, decode};
use crate::input::destination;
use crate::input::stages::JQ;
use crate::input::values::Subscription;
use crate::output::Output;

#[derive(Deserialize)]
struct Version {
    number: u64,
    state: String,
    share_percent: u8,
    filter: Option<Value>,
    plugins: Vec<Binding>,
    to: Option<Value>,
    timers: u64,
}

/// Lists the versions of a subscription or admission.
pub(crate) async fn versions(client: &mut Client, out: Output, on: &Subscription) -> Result<()> {
    let mut versions = client.get(on.endpoint("versions")).await?;
    if out.is_json() {
        return out.object(&versions);
    }
    let mut columns = vec!["version", "state", "stages"];
    for item in versions["items"].as_array_mut().into_iter().flatten() {
        *item = row(&decode(item)?);
        for column in ["filter", "to", "timers"] {
            if !item[column].is_null() && !columns.contains(&column) {
                columns.push(column);
            }
        }
    }
    out.items(&versions, &columns, "there are no versions")
}

fn row(version: &Version) -> Value {
    let mut state = version.state.replace('_', " ");
    if version.state == "on_trial" || (1..100).contains(&version.share_percent) {
        state += &format!(" ({} %)", version.share_percent);
    }
    let stages = Vec::from_iter(version.plugins.iter().map(format_stage)).join(" | ");
    json!({
        "version": version.number,
        "state": state,
        "stages": if stages.is_empty() { "no plugin" } else { &stages },
        "filter": version.filter.as_ref().map(Value::to_string),
        "to": version.to.as_ref().map(destination::text),
        "timers": (version.timers > 0).then_some(version.timers),
    })
}

/// Formats a stage with its jq expression or its configuration.
fn format_stage(stage: &Binding) -> String {
    let name = stage.label();
    let config = &stage.config;
    let field_count = config.as_object().map(serde_json::Map::len);
    match (config["expression"].as_str(), field_count) {
        (Some(expression), Some(1)) if stage.name == JQ => format!("{name} '{expression}'"),
        (_, Some(0)) => name,
        _ => format!("{name} {config}"),
    }
}

/// Lists the deployments of a subscription.
pub(crate) async fn deployments(client: &mut Client, out: Output, on: &Subscription) -> Result<()> {
    let mut history = client.get(on.endpoint("deployments")).await?;
    if out.is_json() {
        return out.object(&history);
    }

    let mut columns = vec!["id", "at", "by", "to", "config_digest"];
    if let Some(items) = history["items"].as_array_mut() {
        if items
            .first()
            .is_some_and(|item| item.get("version").is_some())
        {
            columns.insert(1, "version");
        }
        if items.iter().any(|item| item.get("destinations").is_some()) {
            columns.push("destinations");
        }

        move_rollback_reasons(items);
        for item in items {
            if item["to"].is_null() && item["plugins"].is_null() {
                item["to"] = json!("no plugin");
            }
            if let Some(to) = item.get_mut("destinations") {
                *to = json!(destination::text(to));
            }
        }
    }
    columns.extend(["share_percent", "state", "reason"]);
    out.items(&history, &columns, "there are no deployments")
}

/// Moves the reason for a rollback from the row of the restored version to that of the rolled-back
/// one. `items` are sorted newest first.
fn move_rollback_reasons(items: &mut [Value]) {
    for index in 1..items.len() {
        let reason = items[index]["ended"]["reason"].clone();
        if items[index]["state"] != "rolled_back" || !reason.is_string() {
            continue;
        }
        if items[index - 1]["reason"] == reason {
            items[index - 1]["reason"] = json!(format!("rollback of {}", items[index]["id"]));
        }
        items[index]["reason"] = match (items[index]["reason"].as_str(), reason.as_str()) {
            (Some(start), Some(end)) => json!(format!("{start}; ended: {end}")),
            _ => reason,
        };
    }
}
