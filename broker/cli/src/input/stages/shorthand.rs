//! Chooses the version for `--jq`, and for a shipped plugin that is named without one.
//!
//! The options are read without a broker, so such a stage has a placeholder at first.

use anyhow::Result;
use serde_json::Value;

use super::{JQ, MATCHING, NEWEST, pins, with_later};
use crate::client::{Client, Endpoint, jq_version, shipped};
use crate::failure;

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

/// The resource that a request's stages are for.
pub(crate) struct Target<'t> {
    /// The resource as it is, or `null`.
    pub(crate) current: &'t Value,
    /// The subscription or admission, which keeps its earlier versions. A link has none.
    pub(crate) owner: Option<Endpoint>,
    pub(crate) purpose: Purpose,
}

impl Target<'_> {
    /// Returns the holders of the resource's present stages, in the order in which they match.
    fn pipelines(&self) -> [&Value; 4] {
        let mut pipelines = [
            self.current,
            &self.current["admission"],
            &self.current["canary"],
            &self.current["admission_canary"],
        ];
        if self.purpose == Purpose::Rollout {
            pipelines.reverse();
        }
        pipelines
    }
}

/// Returns whether the body of a `PUT` has a stage or a pin without a version.
pub(crate) fn is_used(body: &Value) -> bool {
    let pointers = pointers(body);
    let mut stages = pointers.iter().filter_map(|pointer| body.pointer(pointer));
    stages.any(|stage| {
        has_placeholder(stage) || pins::of(stage).any(|(_, version)| version == pins::DEFAULT)
    })
}

/// Chooses the missing versions in the body of a `PUT`.
pub(crate) async fn resolve(
    client: &mut Client,
    body: &mut Value,
    target: &Target<'_>,
) -> Result<()> {
    let current = target.current;
    for (index, pointer) in pointers(body).iter().enumerate() {
        let Some(stage) = body.pointer_mut(pointer) else {
            continue;
        };
        if has_placeholder(stage) {
            stage["version"] = version(client, stage, index, target).await?.into();
        }

        // A repeated `create` must find the resource unchanged, even if the lookup has moved on.
        let mut current_stages = with_later(current).chain(with_later(&current["admission"]));
        let existing = match (target.purpose, current_stages.nth(index)) {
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

/// Fetches the versions that a subscription or admission has had, each with its `plugins`. They are
/// sorted newest first, except that the rolled-back ones come last.
pub(crate) async fn history(client: &mut Client, owner: Endpoint) -> Result<Vec<Value>> {
    let mut page = fetch_current(client, owner.then("versions")).await?;
    let Some(Value::Array(mut versions)) = page.get_mut("items").map(Value::take) else {
        return Ok(Vec::new());
    };
    versions.sort_by_key(|version| version["state"] == "rolled_back");
    Ok(versions)
}

/// Chooses the version for the placeholder in the stage at `index`.
pub(super) async fn version(
    client: &mut Client,
    stage: &Value,
    index: usize,
    target: &Target<'_>,
) -> Result<String> {
    let name = stage["name"].as_str().unwrap_or_default();
    if name == JQ {
        return version_of_jq(client, stage, index, target).await;
    }

    let existing = matching_version(stage, index, target.pipelines(), false);
    if let (Some(existing), Purpose::Create) = (existing, target.purpose) {
        return Ok(existing.to_owned());
    }

    let newest = shipped::default_version(client, name).await;
    match existing {
        Some(existing) => note_kept(name, existing, &newest),
        None => shipped::note_choice(name, &newest),
    }
    Ok(existing.map_or(newest, str::to_owned))
}

/// Chooses the version with which the resource runs or has run the expression. For a new one, it
/// chooses the version that a user has named for the stage, or else the newest.
async fn version_of_jq(
    client: &mut Client,
    stage: &Value,
    index: usize,
    target: &Target<'_>,
) -> Result<String> {
    let replaced = candidates(stage, index, target.pipelines()).next();
    let inherits_pins = target.purpose == Purpose::Rollout && stage.get("lookups").is_none();
    let has_lookups =
        pins::has_any(stage) || (inherits_pins && replaced.is_some_and(pins::has_any));

    if let Some(existing) = matching_version(stage, index, target.pipelines(), has_lookups) {
        // Only the first version has other results, so no other needs a reminder.
        if target.purpose != Purpose::Create && existing == "1.0.0" {
            note_kept(JQ, existing, &shipped::default_version(client, JQ).await);
        }
        return Ok(existing.to_owned());
    }

    if let Some(owner) = target.owner.clone()
        && !target.current.is_null()
        && stage["version"] == MATCHING
    {
        let history = history(client, owner).await?;
        if let Some(earlier) = matching_version(stage, index, &history, has_lookups) {
            return Ok(earlier.to_owned());
        }
    }

    let named = replaced.filter(|replaced| jq_version::is_kept_by_edits(replaced));
    if let Some(named) = named.and_then(|named| named["version"].as_str()) {
        return Ok(named.to_owned());
    }

    // During an upgrade, the node that responds can be older than the stage's version.
    let mut newest = shipped::default_version(client, JQ).await;
    let present = replaced.filter(|replaced| jq_version::is_interchangeable(replaced));
    if let Some(present) = present.and_then(|present| present["version"].as_str())
        && shipped::numbers(present) > shipped::numbers(&newest)
    {
        present.clone_into(&mut newest);
    }

    let newest = jq_version::for_expression(&newest, &stage["config"], has_lookups);
    // A user who gives only an expression has not asked for a plugin by name.
    let is_upgrade = replaced.is_some_and(|replaced| replaced["version"] != newest);
    if stage["version"] == NEWEST || is_upgrade {
        shipped::note_choice(JQ, &newest);
    }
    Ok(newest)
}

fn note_kept(name: &str, existing: &str, newest: &str) {
    if existing != newest {
        failure::note(&format!(
            "keeping {name}@{existing}, since its configuration is unchanged; the broker also has \
             {name}@{newest}"
        ));
    }
}

/// Returns the stages of the same plugin. In each pipeline, the one at `index` comes first.
fn candidates<'p>(
    stage: &Value,
    index: usize,
    pipelines: impl IntoIterator<Item = &'p Value>,
) -> impl Iterator<Item = &'p Value> {
    let stages = pipelines.into_iter().flat_map(move |pipeline| {
        let same_position = with_later(pipeline).nth(index);
        same_position.into_iter().chain(with_later(pipeline))
    });
    stages.filter(|candidate| candidate["name"] == stage["name"])
}

/// Finds the version of a stage with the same plugin, and with the same configuration if `stage`
/// has one. Only the placeholder [`MATCHING`] matches.
fn matching_version<'p>(
    stage: &Value,
    index: usize,
    pipelines: impl IntoIterator<Item = &'p Value>,
    has_lookups: bool,
) -> Option<&'p str> {
    if stage["version"] != MATCHING {
        return None;
    }

    let config = &stage["config"];
    let same = candidates(stage, index, pipelines).find(|candidate| {
        let is_too_old = has_lookups && jq_version::lacks_lookups(candidate);
        !is_too_old && (config.is_null() || candidate["config"] == *config)
    });
    same?["version"].as_str()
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
            let target = Target {
                current: &current,
                owner: None,
                purpose,
            };
            let stage = jq(MATCHING, expression);
            matching_version(&stage, index, target.pipelines(), false).map(str::to_owned)
        };
        assert_eq!(found(".a", 0, Purpose::Update).as_deref(), Some("1"));
        assert_eq!(found(".a", 1, Purpose::Update).as_deref(), Some("2"));
        assert_eq!(found(".b", 0, Purpose::Update).as_deref(), Some("3"));
        assert_eq!(found(".b", 0, Purpose::Rollout).as_deref(), Some("4"));
        assert_eq!(found(".a", 0, Purpose::Rollout).as_deref(), Some("1"));
        assert_eq!(found(".c", 0, Purpose::Rollout).as_deref(), None);
    }
}
