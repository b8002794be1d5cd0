//! The data that a change can destroy.

use anyhow::Result;
use serde::Serialize;
use serde_json::Value;

use crate::client::{Client, Endpoint};
use crate::config::fields::Fields;
use crate::config::key::{Key, in_account};
use crate::config::listing::{SUBSCRIPTIONS, TOPICS};
use crate::failure::Problem;
use crate::output::count;

/// The cause of a [`Loss`] when the resource itself goes.
pub(super) const DELETION: &str = "the deletion";

/// The cause of a [`Loss`] when a rollout resets a plugin's state.
pub(super) const RESET: &str = "`state: reset`";

/// Data that `apply` destroys only with consent.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Loss {
    pub(super) cause: String,
    /// What the resource holds now, such as "3 messages".
    pub(super) holds: String,
}

/// The setting with which the broker would drop data that it keeps now.
pub(super) fn cause(kind: &str, before: &Fields, after: &Fields) -> Option<String> {
    let is_lower = |field: &&str| {
        // An absent limit is none, except that no rewind means 0 seconds.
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
    let becomes = |field: &str, is_so: fn(&Value) -> bool| {
        (!is_so(before.get(field)) && is_so(after.get(field))).then(|| format!("the new `{field}`"))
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

/// The loss, unless the resource holds nothing. `present` are its settings.
pub(super) async fn find(
    client: &mut Client,
    key: &Key,
    present: &Fields,
    cause: &str,
) -> Result<Option<Loss>> {
    let counted = async |client: &mut Client| holdings(client, key, present).await;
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

async fn holdings(client: &mut Client, key: &Key, present: &Fields) -> Result<Vec<String>> {
    let number = |value: &Value| value.as_u64().unwrap_or_default();
    let mut counts = Vec::new();
    match (key.kind.as_str(), key.deployable()) {
        ("queues", _) => {
            let counters = &client.get(key.endpoint()).await?["counters"];
            let states = ["ready", "leased", "delayed", "rewindable"];
            counts.push((
                states.iter().map(|it| number(&counters[it])).sum(),
                "message",
            ));
        }
        (TOPICS, _) => {
            let topic = client
                .get(key.endpoint().query("usage", Some(true)))
                .await?;
            counts.push((number(&topic["counters"]["kept"]), "retained event"));
        }
        (SUBSCRIPTIONS, Some(on)) => {
            // A name sorts before all others that it is a prefix of.
            let list =
                Endpoint::of(["v1", TOPICS, &on.topic, SUBSCRIPTIONS]).query("usage", Some(true));
            let page = client
                .get(list.query("prefix", Some(&on.name)).query("limit", Some(1)))
                .await?;
            counts.push((
                number(&page["items"][0]["counters"]["parked"]),
                "parked event",
            ));
            if present.get("run") == "from_events" {
                let cursor = client.get(on.endpoint("cursor")).await?;
                let state = client
                    .get(on.endpoint("state").query("limit", Some(1)))
                    .await?;
                counts.push((number(&cursor["lag"]), "unprocessed event"));
                counts.push((number(&cursor["timers"]["pending"]), "timer"));
                counts.push((number(&state["keys"]), "state key"));
            }
        }
        ("users", _) => {
            let keys = client.get(key.endpoint().then("keys")).await?;
            let keys = keys["items"].as_array().map_or(0, Vec::len);
            counts.push((keys as u64, "key"));
        }
        ("links", _) if present.get("direction") == "outbound" => {
            return Ok(vec![
                "any events that it has not transferred yet".to_owned(),
            ]);
        }
        _ => {}
    }
    let held = counts.into_iter().filter(|(number, _)| *number > 0);
    Ok(held.map(|(number, thing)| count(number, thing)).collect())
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
            let [old, new] = [&before, &after].map(|it| Fields::of("queues", it));
            assert_eq!(
                cause("queues", &old, &new).is_some(),
                expected,
                "{before} {after}"
            );
        }
    }
}
