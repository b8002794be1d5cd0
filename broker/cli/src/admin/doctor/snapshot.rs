//! Records the responses that the console's pages request, so that `millrace console --bundle` can
//! show a broker elsewhere. `broker/admin/src/web/bundle.rs` serves them.

use std::cmp::Reverse;

use anyhow::Result;
use jiff::{SignedDuration, Timestamp};
use serde_json::{Map, Value};

use super::redact::mask;
use crate::client::response::{Cluster, Page, Queue, decode};
use crate::client::{Client, Endpoint};

/// The lists that the console requests, each with whether it has counters.
const LISTS: [(&str, bool); 14] = [
    ("queues", true),
    ("topics", true),
    ("subscriptions", true),
    ("plugins", false),
    ("schedules", false),
    ("links", true),
    ("alarms", false),
    ("alarm-states", false),
    ("alarm-log", false),
    ("notifiers", false),
    ("silences", false),
    ("users", false),
    ("policies", false),
    ("accounts", false),
];

/// The most queues with a history and a diagnosis. One request for the history may name 20 objects,
/// and two of these are `queues` and `topics`.
const QUEUES_MAX: usize = 18;

/// A time range of the recorded history.
struct HistoryRange {
    name: &'static str,
    seconds: i64,
    step_seconds: u32,
}

const HISTORY_RANGES: [HistoryRange; 2] = [
    HistoryRange {
        name: "hour",
        seconds: 3_600,
        step_seconds: 30,
    },
    HistoryRange {
        name: "day",
        seconds: 86_400,
        step_seconds: 600,
    },
];

/// Records the responses. Those that the caller may not read are omitted.
pub(super) async fn take(client: &mut Client) -> Value {
    let mut pages = Map::new();
    for (kind, has_counters) in LISTS {
        let list = Endpoint::of(["v1", kind]).query("usage", has_counters.then_some(true));
        if let Ok(mut list) = client.get(list.query("limit", Some(1_000))).await {
            let items = list["items"].as_array_mut();
            items.into_iter().flatten().for_each(mask);
            pages.insert(kind.to_owned(), list);
        }
    }

    if let Ok(me) = client.get(Endpoint::of(["v1", "me"])).await {
        pages.insert("me".to_owned(), me);
    }
    if let Ok(mut diagnosis) = client.get(Endpoint::of(["v1", "diagnosis"])).await {
        super::redact::mask_diagnosis(&mut diagnosis);
        pages.insert("diagnosis".to_owned(), diagnosis);
    }

    let queues = pages.get("queues").and_then(|page| decode(page).ok());
    let queues = queues.map(longest).unwrap_or_default();
    let mut diagnoses = Map::new();
    for queue in &queues {
        let diagnosis = Endpoint::of(["v1", "queues", queue, "diagnosis"]);
        if let Ok(mut diagnosis) = client.get(diagnosis).await {
            super::redact::mask_diagnosis(&mut diagnosis);
            diagnoses.insert(queue.clone(), diagnosis);
        }
    }
    pages.insert("diagnoses".to_owned(), diagnoses.into());

    if let Ok(live) = live(client, &queues).await {
        pages.insert("live".to_owned(), live);
    }
    let history = history(client, &queues).await;
    pages.insert("history".to_owned(), history.into());
    pages.into()
}

/// Returns the names of the longest queues.
fn longest(mut page: Page<Queue>) -> Vec<String> {
    page.items
        .sort_by_key(|queue| Reverse(queue.counters.map(|counters| counters.ready)));
    let names = page.items.into_iter().map(|queue| queue.name);
    names.take(QUEUES_MAX).collect()
}

/// Fetches the current statistics of `queues`, and of all nodes and groups.
async fn live(client: &mut Client, queues: &[String]) -> Result<Value> {
    let cluster: Cluster = client.get_as(Endpoint::of(["v1", "cluster"])).await?;
    let mut watched = vec!["queues".to_owned(), "topics".to_owned()];
    watched.extend(queues.iter().map(|queue| format!("queue:{queue}")));
    watched.extend(
        cluster
            .nodes
            .iter()
            .map(|node| format!("node:{}", node.node)),
    );
    watched.extend(
        cluster
            .groups
            .iter()
            .map(|group| format!("group:{}", group.id)),
    );
    let live = Endpoint::of(["v1", "live"]).query("watch", Some(watched.join(",")));
    client.get(live).await
}

async fn history(client: &mut Client, queues: &[String]) -> Map<String, Value> {
    let totals = ["queues".to_owned(), "topics".to_owned()].into_iter();
    let objects = totals.chain(queues.iter().map(|queue| format!("queue:{queue}")));
    let objects = objects.collect::<Vec<_>>().join(",");
    let mut histories = Map::new();
    for range in HISTORY_RANGES {
        let from = Timestamp::now() - SignedDuration::from_secs(range.seconds);
        let endpoint = Endpoint::of(["v1", "history"])
            .query("object", Some(&objects))
            .query("from", Some(format!("{from:.0}")))
            .query("step", Some(range.step_seconds));
        if let Ok(history) = client.get(endpoint).await {
            histories.insert(range.name.to_owned(), history);
        }
    }
    histories
}
