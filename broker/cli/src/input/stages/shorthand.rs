//! Chooses the version for `--jq`, and for a shipped plugin that is named without one.
//!
//! The options are read without a broker, so such a stage has a placeholder at first.

use anyhow::Result;
use serde_json::Value;

use super::{JQ, pins, with_later};
use crate::client::{Client, Endpoint, shipped};
use crate::failure;

/// The placeholder for the version of an equal existing stage, or else the default. No real version
/// contains `@`.
pub(super) const MATCHING: &str = "@matching";

/// The placeholder for the default version. It is used when an existing plugin is named without a
/// configuration.
pub(super) const NEWEST: &str = "@newest";

/// The pointers at which the body of a `PUT` has stages, in the order in which they run.
const PLACES: [&str; 4] = [
    "/plugin",
    "/plugins",
    "/admission/plugin",
    "/admission/then",
];

/// The kind of request that the stages are part of.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Purpose {
    Create,
    Update,
    /// A deployment, backtest or redo. It may continue a trial, whose stages therefore match first.
    Rollout,
}

/// Returns whether the body of a `PUT` has a stage or a pin without a version.
pub(crate) fn is_used(body: &Value) -> bool {
    let pointers = pointers(body);
    let mut stages = pointers.iter().filter_map(|pointer| body.pointer(pointer));
    stages.any(|stage| {
        has_placeholder(stage) || pins::of(stage).any(|(_, version)| version == pins::DEFAULT)
    })
}

/// Chooses the missing versions in the body of a `PUT`. `current` is the resource, if it exists.
pub(crate) async fn resolve(
    client: &mut Client,
    body: &mut Value,
    current: &Value,
    purpose: Purpose,
) -> Result<()> {
    for (index, pointer) in pointers(body).iter().enumerate() {
        let Some(stage) = body.pointer_mut(pointer) else {
            continue;
        };
        if has_placeholder(stage) {
            stage["version"] = version(client, stage, index, current, purpose).await.into();
        }

        // A repeated `create` must find the resource unchanged, even if the lookup has moved on.
        let mut current_stages = with_later(current).chain(with_later(&current["admission"]));
        let existing = match (purpose, current_stages.nth(index)) {
            (Purpose::Create, Some(existing)) => existing,
            _ => &Value::Null,
        };
        pins::resolve(client, stage, existing).await?;
    }
    Ok(())
}

/// Fetches the resource whose stages may match. Returns `null` if it is missing or forbidden.
pub(crate) async fn fetch_current(client: &mut Client, endpoint: Endpoint) -> Result<Value> {
    client.get(endpoint).await.or_else(|error| {
        let code = failure::code(&error);
        if code == "forbidden" || code.ends_with("not_found") {
            Ok(Value::Null)
        } else {
            Err(error)
        }
    })
}

/// Chooses the version for the placeholder in the stage at `index`.
pub(super) async fn version(
    client: &mut Client,
    stage: &Value,
    index: usize,
    current: &Value,
    purpose: Purpose,
) -> String {
    let name = stage["name"].as_str().unwrap_or_default();
    let may_match = stage["version"] == MATCHING;
    let existing = if may_match {
        matching_version(stage, index, current, purpose)
    } else {
        None
    };
    if let (Some(existing), Purpose::Create) = (existing, purpose) {
        return existing.to_owned();
    }

    let newest = shipped::default_version(client, name).await;
    match existing {
        Some(existing) if shipped::is_opt_in(name, existing) => {}
        Some(existing) if existing != newest => failure::note(&format!(
            "keeping {name}@{existing}, since its configuration is unchanged; the broker also has \
             {name}@{newest}"
        )),
        // A user who gives only a jq expression has not asked for a plugin by name.
        None if !(may_match && name == JQ) => shipped::note_choice(name, &newest),
        _ => {}
    }
    existing.map_or(newest, str::to_owned)
}

/// Finds the version of an existing stage with the same plugin, and with the same configuration if
/// `stage` has one. If several match, the one at `index` is preferred.
fn matching_version<'p>(
    stage: &Value,
    index: usize,
    current: &'p Value,
    purpose: Purpose,
) -> Option<&'p str> {
    let mut pipelines = [
        current,
        &current["admission"],
        &current["canary"],
        &current["admission_canary"],
    ];
    if purpose == Purpose::Rollout {
        pipelines.reverse();
    }
    let candidates = pipelines.into_iter().flat_map(|pipeline| {
        let same_position = with_later(pipeline).nth(index);
        same_position.into_iter().chain(with_later(pipeline))
    });
    let mut same_plugin = candidates.filter(|candidate| candidate["name"] == stage["name"]);
    let config = &stage["config"];
    same_plugin.find(|candidate| config.is_null() || candidate["config"] == *config)?["version"]
        .as_str()
}

pub(super) fn has_placeholder(stage: &Value) -> bool {
    stage["version"] == MATCHING || stage["version"] == NEWEST
}

/// Returns the JSON pointer of each stage.
fn pointers(body: &Value) -> Vec<String> {
    let at_place = |place: &str| match body.pointer(place) {
        Some(Value::Array(stages)) => (0..stages.len())
            .map(|index| format!("{place}/{index}"))
            .collect(),
        Some(Value::Object(_)) => vec![place.to_owned()],
        _ => Vec::new(),
    };
    PLACES.into_iter().flat_map(at_place).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn jq(version: &str, expression: &str) -> Value {
        json!({"name": "jq", "version": version, "config": {"expression": expression}})
    }

    #[test]
    fn a_stage_matches_its_own_position_first_and_a_rollout_its_trial() {
        let current = json!({
            "plugins": [jq("1", ".a"), jq("2", ".a"), jq("3", ".b")],
            "canary": {"plugin": jq("4", ".b")},
        });
        let found = |expression, index, purpose| {
            matching_version(&jq(MATCHING, expression), index, &current, purpose)
        };
        assert_eq!(found(".a", 0, Purpose::Update), Some("1"));
        assert_eq!(found(".a", 1, Purpose::Update), Some("2"));
        assert_eq!(found(".b", 0, Purpose::Update), Some("3"));
        assert_eq!(found(".b", 0, Purpose::Rollout), Some("4"));
        assert_eq!(found(".a", 0, Purpose::Rollout), Some("1"));
        assert_eq!(found(".c", 0, Purpose::Rollout), None);
    }
}
