//! Checks the invariants of the catalog.

use std::collections::BTreeMap;

use millrace_model::config::subscription::{DestinationRef, PluginBinding};
use millrace_model::{Catalog, Fault, Tables, limit};

use super::{
    CatalogState, account, alarm, audit_log, component, cursor, deployment, qualified_name,
    subscription, user,
};
use crate::group::GroupState;

impl CatalogState {
    /// Checks that the catalog matches its rows, and has no dangling reference.
    pub(crate) fn audit(
        &self,
        tables: &dyn Tables,
        state: &GroupState,
        violations: &mut Vec<String>,
    ) -> Result<(), Fault> {
        let catalog = &self.catalog;
        // Loading derives each `owner` from the links again, so this checks the owners too.
        if Self::open(tables, state.revision)?.catalog != *catalog {
            violations.push("the catalog is not what the rows say".to_owned());
        }
        audit_ids(catalog, state.topic, state.queue, violations);
        audit_dead_letters(catalog, violations);
        audit_moves(catalog, violations);
        audit_subscriptions(catalog, violations);
        audit_schedules(catalog, violations);
        super::link::audit(catalog, violations);
        alarm::audit(catalog, violations);
        user::audit(catalog, violations);
        account::audit(catalog, violations);
        audit_log::audit(tables, state, violations)?;
        audit_former(catalog, state.former, violations);
        violations.extend(subscription::audit_chains(catalog));
        violations.extend(cursor::audit(catalog));
        component::audit(catalog, tables, violations)
    }
}

fn audit_ids(catalog: &Catalog, topic: u32, queue: u32, violations: &mut Vec<String>) {
    let topics = catalog.topics.values().map(|route| route.topic.id.0).max();
    let queues = catalog.queues.values().map(|queue| queue.id.0).max();
    if topics.is_some_and(|last| last > topic) || queues.is_some_and(|last| last > queue) {
        violations.push("an id was given that is not counted".to_owned());
    }
}

fn audit_dead_letters(catalog: &Catalog, violations: &mut Vec<String>) {
    for queue in catalog.queues.values() {
        let Some(dead_letter) = &queue.settings.config.dead_letter else {
            continue;
        };
        let target = catalog.queues.get(&dead_letter.queue);
        if target.is_none_or(|target| target.group != queue.group || target.id == queue.id) {
            let name = &queue.name;
            violations.push(format!("{name} has an invalid dead-letter queue"));
        }
    }
}

fn audit_moves(catalog: &Catalog, violations: &mut Vec<String>) {
    for queue in catalog.queues.values().flat_map(|it| it.partitions()) {
        let name = &queue.name;
        if queue.delivered_to() != catalog.placement.queue(queue.id) {
            violations.push(format!("the placement index is wrong for {name}"));
        }
        let is_placed = queue.moving.is_none_or(|moving| {
            let group = if moving.leaves {
                moving.to
            } else {
                moving.from
            };
            moving.from != moving.to && queue.group == group
        });
        if !is_placed || queue.left.contains(&queue.group) {
            violations.push(format!("{name} is not where its move says"));
        }
    }
}

/// Checks that exactly the latest former subscriptions are stored, and that no subscription changed
/// after its route's `since`.
fn audit_former(catalog: &Catalog, last: u64, violations: &mut Vec<String>) {
    let first = 1 + last.saturating_sub(limit::FORMER_SUBSCRIPTIONS_MAX);
    if !catalog.former.keys().copied().eq(first..=last) {
        violations.push("a former subscription is missing, or one too many is there".to_owned());
    }
    let former = catalog.former.values();
    let changed: BTreeMap<_, _> = former.map(|former| (former.topic, former.until)).collect();
    for (name, route) in &catalog.topics {
        let present = route.subscriptions.values();
        let present = present.map(|subscription| subscription.settings.version);
        let former = changed.get(&route.topic.id).copied();
        if present.chain(former).any(|changed| changed > route.since) {
            violations.push(format!(
                "the subscriptions of {name} changed later than it says"
            ));
        }
    }
}

fn audit_schedules(catalog: &Catalog, violations: &mut Vec<String>) {
    for schedule in catalog.schedules.values() {
        if !exists(catalog, schedule.settings.config.to.as_ref()) {
            let name = &schedule.name;
            violations.push(format!("schedule {name} publishes to a missing resource"));
        }
    }
}

fn exists(catalog: &Catalog, to: DestinationRef<'_>) -> bool {
    match to {
        DestinationRef::Queue(name) => catalog.queues.contains_key(name),
        DestinationRef::Topic(name) => catalog.topics.contains_key(name),
    }
}

fn audit_subscriptions(catalog: &Catalog, violations: &mut Vec<String>) {
    let is_bound = |it: &PluginBinding| catalog.plugin(&it.name, &it.version).is_some();
    for (topic, route) in &catalog.topics {
        let config = &route.topic.settings.config;
        if !config.all_plugins().all(is_bound) {
            violations.push(format!("topic {topic} has a missing admission plugin"));
        }
        if !deployment::is_last(&route.topic.history(), config) {
            violations.push(format!("topic {topic} differs from its last deployment"));
        }
        let versions = catalog.versions_of_topic(&route.topic);
        if !versions.match_with(&config.routing(), config.admission_canary.as_ref()) {
            violations.push(format!("topic {topic} differs from its versions"));
        }
        for subscription in route.subscriptions.values() {
            let config = &subscription.settings.config;
            let is_elsewhere = |to: DestinationRef<'_>| match to {
                DestinationRef::Queue(name) => {
                    config.is_loose() || name.account() != topic.account()
                }
                DestinationRef::Topic(_) => false,
            };
            let mut to = config.all_destinations();
            let reached = to.all(|to| is_elsewhere(to) || exists(catalog, to));
            let mut plugins = config.all_plugins();
            let bound = plugins.all(is_bound);
            let name = || qualified_name(topic, &subscription.name);
            if !reached || !bound {
                violations.push(format!(
                    "subscription {} refers to a missing resource",
                    name()
                ));
            }
            let versions = catalog.versions_of(subscription);
            if !versions.match_with(&config.routing(), config.canary.as_ref()) {
                violations.push(format!("subscription {} differs from its versions", name()));
            }
            if !deployment::is_last(&subscription.deployments, config) {
                violations.push(format!(
                    "subscription {} has not the plugin deployed last",
                    name()
                ));
            }
        }
    }
}
