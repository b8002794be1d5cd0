//! Checks the invariants of the catalog.

use std::collections::BTreeMap;

use millrace_model::config::subscription::{DestinationRef, PluginBinding};
use millrace_model::{Catalog, Fault, Tables, limit};

use super::{
    CatalogState, account, alarm, audit_log, check_exists, component, cursor, deployment,
    qualified_name, subscription, user,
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
            violations.push("the catalog in memory differs from its rows".to_owned());
        }
        audit_ids(catalog, state, violations);
        audit_dead_letters(catalog, violations);
        audit_moves(catalog, violations);
        audit_subscriptions(catalog, violations);
        audit_schedules(catalog, violations);
        super::changes::records::audit(catalog, violations);
        super::link::audit(catalog, violations);
        alarm::audit(catalog, violations);
        user::audit(catalog, violations);
        account::audit(catalog, violations);
        audit_log::audit(tables, state, violations)?;
        audit_archive(catalog, state.last_archive_number, violations);
        violations.extend(subscription::audit_chains(catalog));
        cursor::audit(catalog, violations);
        component::audit(catalog, tables, violations)
    }
}

/// Checks that no topic or queue has an id above the last assigned one.
fn audit_ids(catalog: &Catalog, state: &GroupState, violations: &mut Vec<String>) {
    let mut topic_ids = catalog.topics.values().map(|route| route.topic.id.0);
    let mut queue_ids = catalog.queues.values().map(|queue| queue.id.0);
    if topic_ids.any(|id| id > state.last_topic_id) || queue_ids.any(|id| id > state.last_queue_id)
    {
        violations.push("a topic or queue has an id that was never assigned".to_owned());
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
        // A moving queue belongs to the target group from the start of the handover (`leaves`).
        let matches_move = queue.moving.is_none_or(|moving| {
            let group = if moving.leaves {
                moving.to
            } else {
                moving.from
            };
            moving.from != moving.to && queue.group == group
        });
        if !matches_move || queue.left.contains(&queue.group) {
            violations.push(format!("the group of {name} contradicts its moves"));
        }
    }
}

/// Checks that the archive of replaced and deleted subscriptions ends with the number `last` and
/// has no gap, and that no subscription changed after the last change that its topic has recorded.
fn audit_archive(catalog: &Catalog, last: u64, violations: &mut Vec<String>) {
    let first = 1 + last.saturating_sub(limit::FORMER_SUBSCRIPTIONS_MAX);
    if !catalog.former.keys().copied().eq(first..=last) {
        violations.push("the archive of subscriptions has missing or extra rows".to_owned());
    }
    let archive = catalog.former.values();
    let archived_at: BTreeMap<_, _> = archive.map(|it| (it.topic, it.until)).collect();
    for (name, route) in &catalog.topics {
        let versions = route.subscriptions.values().map(|it| it.settings.version);
        let mut changes = versions.chain(archived_at.get(&route.topic.id).copied());
        if changes.any(|revision| revision > route.since) {
            violations.push(format!(
                "topic {name} has not recorded a subscription's change"
            ));
        }
    }
}

fn audit_schedules(catalog: &Catalog, violations: &mut Vec<String>) {
    for schedule in catalog.schedules.values() {
        if check_exists(catalog, schedule.settings.config.to.as_ref()).is_err() {
            let name = &schedule.name;
            violations.push(format!("schedule {name} publishes to a missing resource"));
        }
    }
}

/// Checks the references, versions and deployments of each admission and subscription.
fn audit_subscriptions(catalog: &Catalog, violations: &mut Vec<String>) {
    let plugin_exists = |stage: &PluginBinding| catalog.check_stage_exists(stage).is_ok();
    for (topic, route) in &catalog.topics {
        let config = &route.topic.settings.config;
        if !route.topic.plugins_in_use().all(plugin_exists) {
            violations.push(format!("topic {topic} has a missing admission plugin"));
        }
        if !deployment::matches_last(&route.topic.history(), config) {
            violations.push(format!("topic {topic} differs from its last deployment"));
        }
        let versions = catalog.versions_of_topic(&route.topic);
        if !versions.match_with(&config.routing(), config.admission_canary.as_ref()) {
            violations.push(format!("topic {topic} differs from its versions"));
        }
        for subscription in route.subscriptions.values() {
            let config = &subscription.settings.config;
            // A queue may be missing if the subscription is loose or another account owns it.
            let may_be_missing = |to: DestinationRef<'_>| {
                matches!(to, DestinationRef::Queue(queue)
                    if config.is_loose() || queue.account() != topic.account())
            };
            let is_valid = |to| may_be_missing(to) || check_exists(catalog, to).is_ok();
            let name = qualified_name(topic, &subscription.name);
            if !config.all_destinations().all(is_valid) || !config.all_plugins().all(plugin_exists)
            {
                violations.push(format!("subscription {name} refers to a missing resource"));
            }
            let versions = catalog.versions_of(subscription);
            if !versions.match_with(&config.routing(), config.canary.as_ref()) {
                violations.push(format!("subscription {name} differs from its versions"));
            }
            if !deployment::matches_last(&subscription.deployments, config) {
                violations.push(format!(
                    "subscription {name} differs from its last deployment"
                ));
            }
        }
    }
}
