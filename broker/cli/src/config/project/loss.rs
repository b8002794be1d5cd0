//! Finds the data that a change can destroy.

use anyhow::Result;
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::client::Client;
use crate::client::response::{Cursor, Page, Queue};
use crate::config::fields::Fields;
use crate::config::key::{Key, in_account};
use crate::config::listing::{SUBSCRIPTIONS, TOPICS};
use crate::failure::Problem;
use crate::messaging::parked;
use crate::output::count;

/// The cause of a [`Loss`] when the resource is deleted.
pub(super) const DELETION: &str = "the deletion";

/// The cause of a [`Loss`] when a rollout resets a plugin's state.
pub(super) const RESET: &str = "`state: reset`";

/// Data that `apply` destroys only with consent.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Loss {
    pub(super) cause: String,
    /// The data that the resource holds now, such as "3 messages".
    pub(super) holds: String,
}

/// Names the changed setting that would make the broker drop stored data, if there is one.
pub(super) fn cause(kind: &str, before: &Fields, after: &Fields) -> Option<String> {
    let is_lower = |field: &&str| {
        // An absent limit means unlimited, but an absent `rewind_seconds` means 0.
        let absent = if *field == "rewind_seconds" {
            0
        } else {
            u64::MAX
        };
        let [old, new] = [before, after].map(|it| it.get(field).as_u64().unwrap_or(absent));
        new < old
    };
    let lower = |limits: &[&str]| {
        limits
            .iter()
            .copied()
            .find(is_lower)
            .map(|it| format!("the lower `{it}`"))
    };
    let becomes = |field: &str, predicate: fn(&Value) -> bool| {
        (!predicate(before.get(field)) && predicate(after.get(field)))
            .then(|| format!("the new `{field}`"))
    };
    match kind {
        "queues" => {
            let drops = |overflow: &Value| overflow == "drop_oldest";
            lower(&[
                "retention_seconds",
                "ttl_seconds",
                "rewind_seconds",
                "idle_seconds",
            ])
            .or_else(|| becomes("overflow", drops))
            .or_else(|| {
                lower(&["max_entries", "max_bytes"]).filter(|_| drops(after.get("overflow")))
            })
            .or_else(|| becomes("transactions", Value::is_object))
        }
        TOPICS => lower(&["retention_seconds", "retention_bytes"]),
        SUBSCRIPTIONS => becomes("run", |run| run != "from_events"),
        _ => None,
    }
}

/// Returns the loss, unless the resource is empty. `current` has its settings.
pub(super) async fn find(
    client: &mut Client,
    key: &Key,
    current: &Fields,
    cause: &str,
) -> Result<Option<Loss>> {
    let counted = async |client: &mut Client| holdings(client, key, current).await;
    let holds = match in_account(client, key.account.as_ref(), counted).await {
        Ok(all) => all.join(", "),
        Err(error) => {
            let problem = error.downcast::<Problem>()?;
            format!("data that could not be counted ({})", problem.code)
        }
    };
    let cause = cause.to_owned();
    Ok((!holds.is_empty()).then_some(Loss { cause, holds }))
}

#[derive(Deserialize)]
struct Topic {
    counters: Option<TopicCounters>,
}

#[derive(Deserialize)]
struct TopicCounters {
    kept: u64,
}

#[derive(Deserialize)]
struct PluginState {
    keys: u64,
}

/// Lists the data that a resource holds, as in "3 messages".
async fn holdings(client: &mut Client, key: &Key, current: &Fields) -> Result<Vec<String>> {
    let mut counts = Vec::new();
    match (key.kind.as_str(), key.deployable()) {
        ("queues", _) => {
            let queue: Queue = client.get_as(key.endpoint()).await?;
            let counters = queue.counters.unwrap_or_default();
            let unacked = counters.ready + counters.leased + counters.delayed;
            counts.push((unacked + counters.rewindable, "message"));
        }
        (TOPICS, _) => {
            let endpoint = key.endpoint().query("usage", Some(true));
            let topic: Topic = client.get_as(endpoint).await?;
            counts.push((topic.counters.map_or(0, |it| it.kept), "retained event"));
        }
        (SUBSCRIPTIONS, Some(on)) => {
            counts.push((parked::count(client, &on).await?, "parked event"));
            if current.get("run") == "from_events" {
                let cursor: Cursor = client.get_as(on.endpoint("cursor")).await?;
                let endpoint = on.endpoint("state").query("limit", Some(1));
                let state: PluginState = client.get_as(endpoint).await?;
                counts.push((cursor.lag, "unprocessed event"));
                counts.push((cursor.timers.map_or(0, |it| it.pending), "timer"));
                counts.push((state.keys, "state key"));
            }
        }
        ("users", _) => {
            let keys: Page<IgnoredAny> = client.get_as(key.endpoint().then("keys")).await?;
            counts.push((keys.items.len() as u64, "key"));
        }
        ("links", _) if current.get("direction") == "outbound" => {
            return Ok(vec![
                "any events that it has not transferred yet".to_owned(),
            ]);
        }
        _ => {}
    }
    let held = counts.into_iter().filter(|(number, _)| *number > 0);
    Ok(held.map(|(number, noun)| count(number, noun)).collect())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_limits_that_drop_stored_messages_are_a_loss() {
        let dropping = |entries: u64| json!({"overflow": "drop_oldest", "max_entries": entries});
        for (before, after, expected) in [
            (
                json!({"retention_seconds": null}),
                json!({"retention_seconds": 60}),
                true,
            ),
            (
                json!({"retention_seconds": 60}),
                json!({"retention_seconds": null}),
                false,
            ),
            (json!({}), json!({"ttl_seconds": 5}), true),
            (json!({"rewind_seconds": 5}), json!({}), true),
            (json!({}), json!({"rewind_seconds": 5}), false),
            (json!({}), json!({"max_entries": 1}), false),
            (json!({"max_entries": 1}), dropping(1), true),
            (dropping(2), dropping(1), true),
            (dropping(1), dropping(2), false),
        ] {
            let [old, new] = [&before, &after].map(|it| Fields::from_config("queues", it));
            assert_eq!(
                cause("queues", &old, &new).is_some(),
                expected,
                "{before} {after}"
            );
        }
    }
}
