//! Finds the data that a change can destroy: first the cause, then what the resource holds now.

use anyhow::Result;
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::client::response::{Cursor, Page, Queue};
use crate::client::{Client, Endpoint};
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

/// The limits on how long a queue keeps a message.
const AGE_LIMITS: [&str; 4] = [
    "retention_seconds",
    "ttl_seconds",
    "rewind_seconds",
    "idle_seconds",
];

/// Data that `apply` destroys only with consent.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Loss {
    pub(super) cause: String,
    /// The data that the resource holds now, such as "3 messages".
    pub(super) holds: String,
    /// Whether it has timers that go on firing while it is dormant, so that waiting avoids the
    /// loss.
    #[serde(skip)]
    pub(super) awaits_timers: bool,
}

/// What becomes of the unprocessed events of a subscription.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Backlog {
    Lost,
    /// A change removes the subscription, which is deleted only after those that are its own.
    Finished,
}

/// Names the changed setting that would make the broker drop stored data, if there is one.
pub(super) fn cause(kind: &str, before: &Fields, after: &Fields) -> Option<String> {
    let lowered_limit = |limits: &[&str]| {
        let field = limits
            .iter()
            .find(|field| limit(after, field) < limit(before, field))?;
        Some(format!("the lower `{field}`"))
    };
    let becomes = |field: &str, predicate: fn(&Value) -> bool| {
        let is_new = !predicate(before.get(field)) && predicate(after.get(field));
        is_new.then(|| format!("the new `{field}`"))
    };

    match kind {
        "queues" => {
            let drops = |overflow: &Value| overflow == "drop_oldest";
            let mut cause = lowered_limit(&AGE_LIMITS).or_else(|| becomes("overflow", drops));
            // A size limit destroys messages only in a queue that drops when it is full.
            if cause.is_none() && drops(after.get("overflow")) {
                cause = lowered_limit(&["max_entries", "max_bytes"]);
            }
            cause.or_else(|| becomes("transactions", Value::is_object))
        }
        TOPICS => lowered_limit(&["retention_seconds", "retention_bytes"]),
        SUBSCRIPTIONS => becomes("run", |run| run != "from_events"),
        _ => None,
    }
}

/// Returns the value of a limit. An absent one is unlimited, but an absent `rewind_seconds` is 0.
fn limit(fields: &Fields, field: &str) -> u64 {
    let default = if field == "rewind_seconds" {
        0
    } else {
        u64::MAX
    };
    fields.get(field).as_u64().unwrap_or(default)
}

/// Returns the loss, unless the resource is empty. `current` has its settings.
pub(super) async fn find(
    client: &mut Client,
    key: &Key,
    current: &Fields,
    cause: &str,
    backlog: Backlog,
) -> Result<Option<Loss>> {
    let count_data = async |client: &mut Client| holdings(client, key, current, backlog).await;
    let Holdings {
        amounts,
        awaits_timers,
    } = match in_account(client, key.account.as_ref(), count_data).await {
        Ok(holdings) => holdings,
        Err(error) => {
            let problem = error.downcast::<Problem>()?;
            Holdings::uncounted(format!("data that could not be counted ({})", problem.code))
        }
    };
    let holds = amounts.join(", ");
    let cause = cause.to_owned();
    Ok((!holds.is_empty()).then_some(Loss {
        cause,
        holds,
        awaits_timers,
    }))
}

/// Warns if consumers have asked a queue for messages within the last hour, or that is not known.
pub(super) async fn consumers(client: &mut Client, queue: &Key) -> Result<Option<String>> {
    let object = format!("queue:{}", queue.name);
    let endpoint = Endpoint::of(["v1", "history"])
        .query("object", Some(&object))
        .query("series", Some("receives,waiting"));
    let read = async |client: &mut Client| client.get(endpoint).await;
    let history = match in_account(client, queue.account.as_ref(), read).await {
        Ok(history) => history,
        Err(error) => {
            let code = error.downcast::<Problem>()?.code;
            return Ok(Some(format!(
                "whether it has consumers is not known ({code})"
            )));
        }
    };

    let series = &history["objects"][&object];
    let number = |point: &Value| point.as_f64().unwrap_or(0.0);
    let mut waiting = series["waiting"].as_array().into_iter().flatten();
    let mut totals = series["receives"].as_array().into_iter().flatten();
    let is_polled = waiting.any(|point| number(point) > 0.0)
        || totals.any(|point| number(point) > number(&series["receives"][0]));

    let warning = "it had consumers in the last hour, which will get `queue_not_found`";
    Ok(is_polled.then(|| warning.to_owned()))
}

struct Holdings {
    amounts: Vec<String>,
    awaits_timers: bool,
}

impl Holdings {
    fn uncounted(description: String) -> Self {
        Self {
            amounts: vec![description],
            awaits_timers: false,
        }
    }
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
async fn holdings(
    client: &mut Client,
    key: &Key,
    current: &Fields,
    backlog: Backlog,
) -> Result<Holdings> {
    let mut awaits_timers = false;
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
            counts.push((
                topic.counters.map_or(0, |counters| counters.kept),
                "retained event",
            ));
        }
        (SUBSCRIPTIONS, Some(subscription)) => {
            counts.push((parked::count(client, &subscription).await?, "parked event"));
            if current.get("run") == "from_events" {
                let cursor: Cursor = client.get_as(subscription.endpoint("cursor")).await?;
                let endpoint = subscription.endpoint("state").query("limit", Some(1));
                let state: PluginState = client.get_as(endpoint).await?;
                if backlog == Backlog::Lost {
                    counts.push((cursor.lag, "unprocessed event"));
                } else {
                    awaits_timers = cursor.timers.is_some() && !current.is_paused();
                }
                counts.push((cursor.timers.map_or(0, |timers| timers.pending), "timer"));
                counts.push((state.keys, "state key"));
            }
        }
        ("users", _) => {
            let keys: Page<IgnoredAny> = client.get_as(key.endpoint().then("keys")).await?;
            counts.push((keys.items.len() as u64, "key"));
        }
        ("links", _) if current.get("direction") == "outbound" => {
            let description = "any events that it has not transferred yet";
            return Ok(Holdings::uncounted(description.to_owned()));
        }
        _ => {}
    }

    counts.retain(|(number, _)| *number > 0);
    let amounts = counts.into_iter().map(|(number, noun)| count(number, noun));
    Ok(Holdings {
        amounts: amounts.collect(),
        awaits_timers,
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_limits_that_drop_stored_messages_are_a_loss() {
        let dropping = |entries: u64| json!({"overflow": "drop_oldest", "max_entries": entries});
        let retaining = |seconds: Option<u64>| json!({ "retention_seconds": seconds });
        for (before, after, expected) in [
            (retaining(None), retaining(Some(60)), true),
            (retaining(Some(60)), retaining(None), false),
            (json!({}), json!({"ttl_seconds": 5}), true),
            (json!({"rewind_seconds": 5}), json!({}), true),
            (json!({}), json!({"rewind_seconds": 5}), false),
            (json!({}), json!({"max_entries": 1}), false),
            (json!({"max_entries": 1}), dropping(1), true),
            (dropping(2), dropping(1), true),
            (dropping(1), dropping(2), false),
        ] {
            let [old, new] = [&before, &after].map(|it| Fields::from_config("queues", it));
            let is_loss = cause("queues", &old, &new).is_some();
            assert_eq!(is_loss, expected, "{before} {after}");
        }
    }
}
