//! Finds the data and behaviour of a source that an import does not carry over.

use anyhow::Result;
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::Value;

use super::{PAGE_ITEMS, Source, Status, entries, outbound_links, subscription};
use crate::client::Endpoint;
use crate::client::response::{Page, Pages, Timers, decode};
use crate::config::Resources;
use crate::failure::Problem;
use crate::import::item::Gap;
use crate::import::request;
use crate::input::trial;
use crate::input::values::Subscription;
use crate::output::count;

/// The size of a subscription's backlog or plugin state.
#[derive(Default, Deserialize)]
struct Size {
    lag: Option<u64>,
    keys: Option<u64>,
    timers: Option<Timers>,
}

#[derive(Deserialize)]
struct ParkedEvent {
    event: Option<Event>,
}

#[derive(Deserialize)]
struct Event {
    #[serde(default)]
    r#type: String,
}

#[derive(Default, Deserialize)]
struct Link {
    counters: Size,
}

#[derive(Default, Deserialize)]
struct Cluster {
    format_version: Option<u16>,
}

/// Whether a filter on message attributes has a clause `exists: false`.
fn matches_absent_attributes(filter: &Value) -> bool {
    filter["scope"] == "message" && filter["match"].to_string().contains(r#""exists":false"#)
}

impl Source {
    /// Finds the data of changes that is not imported: only the active routing is, so the new side
    /// of a change on trial and all dormant subscriptions stay behind.
    async fn change_gaps(&mut self, responses: &Resources) -> Result<Vec<Gap>> {
        let mut gaps = Vec::new();
        for kind in ["topics", "subscriptions"] {
            let resources = responses[kind].iter();
            for (name, _) in resources.filter(|(_, response)| trial::is_in_change(response)) {
                let detail = "the new side of its change on trial: apply that again";
                gaps.push(Gap::new(kind, name, detail.to_owned()));
            }
        }

        let endpoint = Endpoint::of(["v1", "subscriptions"]).query("usage", Some(true));
        let mut pages = Pages::new(endpoint.query("dormant", Some(true)));
        let is_refusal = |problem: &Problem| problem.status < 500;
        loop {
            let items = match pages.next(&mut self.client).await {
                Ok(Some(items)) => items,
                Ok(None) => return Ok(gaps),
                // Brokers without dormant subscriptions refuse the parameter.
                Err(error) if error.downcast_ref().is_some_and(is_refusal) => return Ok(gaps),
                Err(error) => return Err(error),
            };

            for dormant in items.iter().filter(|item| item["dormant"] == true) {
                let text = |field: &str| dormant[field].as_str().unwrap_or_default();
                let name = format!("{}/{}", text("topic"), text("name"));
                if let Some(parked @ 1..) = dormant["counters"]["parked"].as_u64() {
                    let events = count(parked, "parked event");
                    let detail =
                        format!("{events}, since it is dormant: redrive them in the source");
                    gaps.push(Gap::new("subscriptions", &name, detail).failure());
                }
                if dormant["run"] == "from_events" && dormant["change"]["open"] == true {
                    gaps.extend(self.cursor_gaps(&name).await?);
                }
            }
        }
    }

    /// Finds the stored data that the target cannot import. A gap that loses undelivered events is
    /// a failure of the import; the others are only reported.
    pub(super) async fn gaps(&mut self, responses: &Resources) -> Result<Vec<Gap>> {
        let mut gaps = Vec::new();
        for (name, queue) in &responses["queues"] {
            gaps.extend(self.queue_gaps(name, queue).await?);
        }
        for (name, topic) in &responses["topics"] {
            if topic["retention_seconds"] != 0 {
                gaps.extend(self.retention_gap(name).await?);
            }
        }
        for (name, subscription) in &responses["subscriptions"] {
            if subscription["run"] == "from_events" {
                gaps.extend(self.cursor_gaps(name).await?);
            }
        }
        gaps.extend(self.change_gaps(responses).await?);

        for (name, subscription) in outbound_links(responses) {
            gaps.extend(self.link_gap(name).await?);
            gaps.extend(self.state_gap(&subscription).await?);
        }
        gaps.extend(self.default_gaps(responses).await?);

        for name in responses["users"].keys() {
            gaps.extend(self.key_gap(name).await?);
        }
        Ok(gaps)
    }

    /// Finds the acked messages that a queue keeps for a rewind, and its open transactions.
    async fn queue_gaps(&mut self, name: &str, queue: &Value) -> Result<Vec<Gap>> {
        let can_rewind = queue["rewind_seconds"]
            .as_u64()
            .is_some_and(|seconds| seconds > 0);
        let has_transactions = !queue["transactions"].is_null();
        if !can_rewind && !has_transactions {
            return Ok(Vec::new());
        }

        let endpoint = Endpoint::of(["v1", "queues", name]);
        let status: Status = self.get_or_default(&endpoint).await?;

        let mut gaps = Vec::new();
        if let Some(acked @ 1..) = status.counters.and_then(|counters| counters.rewindable) {
            let acked = count(acked, "acked message");
            gaps.push(Gap::new("queues", name, format!("{acked} to rewind to")));
        }
        if let open @ 1.. = entries(&status)
            && has_transactions
        {
            let open = count(open, "open transaction");
            let detail = format!("{open}: commit or roll back in the source");
            gaps.push(Gap::new("queues", name, detail).failure());
        }
        Ok(gaps)
    }

    /// Finds the events that a topic retains.
    async fn retention_gap(&mut self, name: &str) -> Result<Option<Gap>> {
        let endpoint = Endpoint::of(["v1", "topics", name]).query("usage", Some(true));
        let status: Status = self.get_or_default(&endpoint).await?;
        let Some(retained @ 1..) = status.counters.and_then(|counters| counters.kept) else {
            return Ok(None);
        };

        let detail = format!("{} for replays", count(retained, "retained event"));
        Ok(Some(Gap::new("topics", name, detail)))
    }

    /// Finds the backlog of an outbound link.
    async fn link_gap(&mut self, name: &str) -> Result<Option<Gap>> {
        let endpoint = Endpoint::of(["v1", "links", name]);
        let link: Link = self.get_or_default(&endpoint).await?;
        let Some(lag @ 1..) = link.counters.lag else {
            return Ok(None);
        };

        let events = count(lag, "event");
        let detail = format!("{events} not yet sent: let it drain in the source");
        Ok(Some(Gap::new("links", name, detail).failure()))
    }

    /// Finds the keys of a user.
    async fn key_gap(&mut self, name: &str) -> Result<Option<Gap>> {
        let endpoint = Endpoint::of(["v1", "users", name, "keys"]);
        let page: Option<Page<IgnoredAny>> = self.get_or_default(&endpoint).await?;
        let Some(keys @ 1..) = page.map(|page| page.items.len()) else {
            return Ok(None);
        };

        let noun = if keys == 1 { "key" } else { "keys" };
        let detail = format!("{keys} {noun}: create new ones with `millrace key create`");
        Ok(Some(Gap::new("users", name, detail)))
    }

    /// Finds the resources that rely on a default from before format 3, which the target no longer
    /// has.
    async fn default_gaps(&mut self, responses: &Resources) -> Result<Vec<Gap>> {
        let mut gaps = Vec::new();

        let detail = "its `exists: false` also matches events without message attributes: \
                      update it in the target with `--absence lenient`";
        for kind in ["subscriptions", "links"] {
            for (name, resource) in responses.get(kind).into_iter().flatten() {
                if matches_absent_attributes(&resource["filter"]) {
                    gaps.push(Gap::new(kind, name, detail));
                }
            }
        }

        let detail = "it lets its full queue drop: update it in the target with `--drop-oldest`";
        for (name, link) in responses.get("links").into_iter().flatten() {
            if let Some(queue_name) = link["local"]["queue"].as_str()
                && let Some(queue) = responses["queues"].get(queue_name)
                && queue["overflow"] == "drop_oldest"
            {
                gaps.push(Gap::new("links", name, detail));
            }
        }

        // The source's format is requested only if it matters.
        if !gaps.is_empty() {
            let endpoint = Endpoint::of(["v1", "cluster"]);
            let cluster: Cluster = self.get_or_default(&endpoint).await?;
            if cluster.format_version.is_none_or(|format| format >= 3) {
                gaps.clear();
            }
        }
        Ok(gaps)
    }

    /// Finds the backlog, timers and plugin state of a subscription that runs from retained events.
    async fn cursor_gaps(&mut self, name: &str) -> Result<Vec<Gap>> {
        let subscription = subscription(name);
        let endpoint = subscription.endpoint("cursor");
        let cursor: Size = self.get_or_default(&endpoint).await?;

        let mut gaps = Vec::new();
        if let Some(lag @ 1..) = cursor.lag {
            let lag = count(lag, "event");
            let detail = format!("{lag} not yet processed: let the source catch up");
            gaps.push(Gap::new("subscriptions", name, detail).failure());
        }

        let state = self.state_gap(name).await?;
        let timers = match cursor.timers {
            Some(Timers { pending, .. }) => Some(count(pending, "pending timer")),
            // A parked timer is copied, but its output depends on the state, which is not.
            None if state.is_some() && self.has_parked_timer(&subscription).await? => {
                Some("the state of parked timers".to_owned())
            }
            None => None,
        };
        if let Some(timers) = timers {
            let detail = format!(
                "{timers}: fire or redrive the timers in the source; or let the source catch up, \
                 pause both subscriptions, move the state with `millrace plugin state export` and \
                 `import`, `reset` it in the source, repeat this import, and then resume the target"
            );
            gaps.push(Gap::new("subscriptions", name, detail).failure());
        }

        gaps.extend(state);
        Ok(gaps)
    }

    async fn has_parked_timer(&mut self, subscription: &Subscription) -> Result<bool> {
        let list = subscription.endpoint("parked");
        let list = list.query("limit", Some(PAGE_ITEMS));
        let mut after = None;
        loop {
            let endpoint = list.clone().query("after", after);
            let page: Option<Page<ParkedEvent>> = self.get_or_default(&endpoint).await?;
            let Some(page) = page else { return Ok(false) };

            let mut events = page.items.iter().filter_map(|parked| parked.event.as_ref());
            let has_timer = events.any(|event| event.r#type == "millrace.timer");
            if has_timer || page.next.is_none() {
                return Ok(has_timer);
            }
            after = page.next;
        }
    }

    /// Finds the keys in the state of a subscription's plugin.
    async fn state_gap(&mut self, name: &str) -> Result<Option<Gap>> {
        let endpoint = subscription(name).endpoint("state").query("limit", Some(1));
        let state: Size = self.get_or_default(&endpoint).await?;
        let Some(keys @ 1..) = state.keys else {
            return Ok(None);
        };
        let detail = format!("the state of its plugin (keys: {keys})");
        Ok(Some(Gap::new("subscriptions", name, detail)))
    }

    /// Fetches a document that is only needed for the report. Returns the default if the source
    /// refuses the request.
    async fn get_or_default<T: DeserializeOwned + Default>(
        &mut self,
        endpoint: &Endpoint,
    ) -> Result<T> {
        let is_denied = |problem: &Problem| (400..500).contains(&problem.status);
        match request::get(&mut self.client, endpoint).await {
            Err(error) if error.downcast_ref::<Problem>().is_some_and(is_denied) => {
                Ok(T::default())
            }
            response => decode(&response?.json()?),
        }
    }
}
