//! Plans the queues that feed a topic. An event that reaches a topic before its subscriptions do is
//! delivered nowhere, so a new push waits for them.

use std::collections::BTreeSet;

use super::Planner;
use super::routing::source_topic;
use super::units::topic_of;
use crate::catalog::queue::feed;
use crate::config::fields::Fields;
use crate::config::key::Key;
use crate::config::listing::TOPICS;
use crate::config::project::item::{Action, Item, PendingFeed, Plan};
use crate::config::project::unit::Unit;

fn fed_topic(queue: &Key, fields: &Fields) -> Option<Key> {
    let name = feed::fed_topic(fields.get("push"))?;
    Some(Key::parse(queue.account.as_deref(), TOPICS, name))
}

/// Postpones the pushes that start to feed a topic whose routing the plan alters.
pub(super) fn postpone(items: &mut [Item], units: &[Unit]) {
    for index in 0..items.len() {
        let Some(feed) = pending_feed(&items[index], items, units) else {
            continue;
        };
        let written = if feed.keeps_old_push {
            "it"
        } else {
            "its push"
        };
        let topic = &feed.topic;
        let note = format!("{written} is written once the file's routing of {topic} is in force");
        items[index].notes.push(note);
        items[index].feed = Some(feed);
    }
}

fn pending_feed(queue: &Item, items: &[Item], units: &[Unit]) -> Option<PendingFeed> {
    let topic = fed_topic(&queue.key, &queue.result)?;
    let before = queue.current.as_ref().map(|stored| &stored.fields);
    let old_topic = before.and_then(|fields| fed_topic(&queue.key, fields));
    let is_resumed = before.is_some_and(Fields::is_paused) && !queue.result.is_paused();
    let is_same_topic = old_topic.as_ref() == Some(&topic);
    if is_same_topic && !is_resumed {
        return None;
    }

    let unit = units.iter().find(|unit| unit.topics.contains(&topic));
    let mut awaited = BTreeSet::new();
    for item in items {
        let Some(source) = source_topic(&item.key, &item.result) else {
            continue;
        };
        let is_on_path = source == topic || unit.is_some_and(|unit| unit.topics.contains(&source));
        if is_on_path && (item.action != Action::Keep || item.has_routing_difference()) {
            awaited.insert(item.key.clone());
        }
    }

    // The old push goes on, unless its topic loses a reader, or gets routing that may close a loop.
    let is_old_topic_rewired = old_topic.is_some()
        && items.iter().any(|item| {
            let is_new_or_gone = matches!(item.action, Action::Create | Action::Delete);
            (is_new_or_gone || item.writes_routing()) && topic_of(&item.key) == old_topic
        });
    let has_old_push = before.is_some_and(|fields| fields.get("push").is_object());
    (!awaited.is_empty()).then_some(PendingFeed {
        topic,
        awaited,
        keeps_old_push: has_old_push && (is_same_topic || !is_old_topic_rewired),
    })
}

impl Planner<'_> {
    /// Returns whether a review must leave out an item's push, which may need the changes first.
    pub(super) fn is_reviewed_without_push(&self, item: &Item) -> bool {
        item.feed.as_ref().is_some_and(|feed| {
            let is_stored = self.state.resources.contains_key(&feed.topic);
            let is_dormant = is_stored && self.state.live(&feed.topic).is_none();
            is_dormant || !feed.keeps_old_push
        })
    }

    /// Notes the queues whose outcomes differ, and behind which nothing was compared.
    pub(super) fn feed_notes(&self, plan: &Plan) -> Vec<String> {
        let outcomes = plan.outcomes().unwrap_or_default();
        let note = |name: &str| {
            let queue = Key::parse(None, "queues", name);
            let item = plan.items.iter().find(|item| item.key == queue);
            // A queue that is in sync with the file, or outside it, has no item.
            let stored = self.state.resources.get(&queue);
            let planned = item.map(|item| &item.result);
            let topic = fed_topic(&queue, planned.or(stored.map(|stored| &stored.fields))?)?;
            Some(format!(
                "The outcome ends at {queue}, which feeds {topic}: the events behind that topic \
                 are not compared."
            ))
        };
        outcomes.changed_queues().filter_map(note).collect()
    }
}
