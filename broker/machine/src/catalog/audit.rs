//! Checks the invariants of the catalog.

use std::collections::BTreeMap;

use millrace_model::catalog::{Subscription, Topic};
use millrace_model::config::subscription::{DestinationRef, PluginBinding};
use millrace_model::{Catalog, Fault, Feature, Name, Tables, limit};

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
        super::feed::audit(catalog, violations);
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

/// Checks that each dead-letter queue exists, is another queue, and is in the group of its source.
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

/// Checks that the placement index and the group of each queue agree with the queue's moves.
fn audit_moves(catalog: &Catalog, violations: &mut Vec<String>) {
    for queue in catalog.queues.values().flat_map(|queue| queue.partitions()) {
        let name = &queue.name;
        if queue.delivered_to() != catalog.placement.queue(queue.id) {
            violations.push(format!("the placement index is wrong for {name}"));
        }

        // A moving queue belongs to the target group from the start of the handover.
        let matches_move = queue.moving.is_none_or(|moving| {
            let expected_group = if moving.handover_started {
                moving.to
            } else {
                moving.from
            };
            moving.from != moving.to && queue.group == expected_group
        });
        let has_left_own_group = queue.left.contains(&queue.group);
        if !matches_move || has_left_own_group {
            violations.push(format!("the group of {name} contradicts its moves"));
        }
    }
}

/// Checks the archive of replaced and deleted subscriptions, whose newest row is `last_number`.
fn audit_archive(catalog: &Catalog, last_number: u64, violations: &mut Vec<String>) {
    // Up to format 6 the archive has exactly the newest rows. Later, age and size decide.
    let first_number = 1 + last_number.saturating_sub(limit::FORMER_SUBSCRIPTIONS_MAX);
    let mut numbers = catalog.archived_subscriptions.keys().copied();
    let is_complete = if catalog.has(Feature::Repairs) {
        numbers.all(|number| number <= last_number)
    } else {
        numbers.eq(first_number..=last_number)
    };
    if !is_complete {
        violations.push("the archive of subscriptions has missing or extra rows".to_owned());
    }

    // The rows are in the order of their numbers, so each topic keeps the revision of its newest.
    let last_archived_at: BTreeMap<_, _> = catalog
        .archived_subscriptions
        .values()
        .map(|archived| (archived.topic, archived.until))
        .collect();

    // No subscription was written or archived after the last change that its topic has recorded.
    for (name, route) in &catalog.topics {
        let subscriptions = route.subscriptions.values();
        let written_at = subscriptions.map(|subscription| subscription.settings.version);
        let archived_at = last_archived_at.get(&route.topic.id).copied();
        if written_at
            .chain(archived_at)
            .any(|revision| revision > route.since)
        {
            violations.push(format!(
                "topic {name} has not recorded a subscription's change"
            ));
        }
    }
}

/// Checks that the destination of each schedule exists.
fn audit_schedules(catalog: &Catalog, violations: &mut Vec<String>) {
    for schedule in catalog.schedules.values() {
        if check_exists(catalog, schedule.settings.config.to.as_ref()).is_err() {
            let name = &schedule.name;
            violations.push(format!("schedule {name} publishes to a missing resource"));
        }
    }
}

/// Checks the admission and the subscriptions of each topic.
fn audit_subscriptions(catalog: &Catalog, violations: &mut Vec<String>) {
    for (name, route) in &catalog.topics {
        audit_admission(catalog, name, &route.topic, violations);
        for subscription in route.subscriptions.values() {
            audit_subscription(catalog, name, subscription, violations);
        }
    }
}

/// Checks that a topic's admission plugins exist, and that its configuration agrees with its last
/// deployment and its versions.
fn audit_admission(catalog: &Catalog, name: &Name, topic: &Topic, violations: &mut Vec<String>) {
    if !topic
        .plugins_in_use()
        .all(|stage| plugin_exists(catalog, stage))
    {
        violations.push(format!("topic {name} has a missing admission plugin"));
    }

    let config = &topic.settings.config;
    if !deployment::matches_last(&topic.history(), config) {
        violations.push(format!("topic {name} differs from its last deployment"));
    }

    let versions = catalog.versions_of_topic(topic);
    if !versions.match_with(&config.routing(), config.admission_canary.as_ref()) {
        violations.push(format!("topic {name} differs from its versions"));
    }
}

/// Checks that a subscription's destinations and plugins exist, and that its configuration agrees
/// with its versions and its last deployment.
fn audit_subscription(
    catalog: &Catalog,
    topic: &Name,
    subscription: &Subscription,
    violations: &mut Vec<String>,
) {
    let config = &subscription.settings.config;
    let name = qualified_name(topic, &subscription.name);

    // A queue may be missing if the subscription allows that, or if another account owns it.
    let destinations_exist = config
        .all_destinations()
        .all(|destination| match destination {
            DestinationRef::Queue(queue)
                if config.allows_missing_queues() || queue.account() != topic.account() =>
            {
                true
            }
            _ => check_exists(catalog, destination).is_ok(),
        });
    let plugins_exist = config
        .all_plugins()
        .all(|stage| plugin_exists(catalog, stage));
    if !destinations_exist || !plugins_exist {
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

fn plugin_exists(catalog: &Catalog, stage: &PluginBinding) -> bool {
    catalog.check_stage_exists(stage).is_ok()
}
