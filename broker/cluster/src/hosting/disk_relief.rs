//! Drops retained events early if that gives a majority of a group enough disk space, so that its
//! queues keep accepting events. The audit log names each dropped range.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use millrace_model::admin::early_drop::EarlyDrop;
use millrace_model::auth::audit::Actor;
use millrace_model::catalog::TopicRoute;
use millrace_model::config::subscription::DestinationRef;
use millrace_model::log::command::CatalogCommand;
use millrace_model::observe::board::{StatsKey, StatsRegistry};
use millrace_model::observe::metric::{QueueStats, Stats as _, TopicStats};
use millrace_model::{Catalog, Command, GroupId, Outcome, Proposal, TopicId, Unavailable};

use crate::group::Group;
use crate::node::{Node, request};

/// Interval at which the leader checks the free disk space.
const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// Pause after dropping events: the log regains the space only once the tables are flushed.
const REST: Duration = Duration::from_secs(15);

/// The drops that the audit log does not have yet.
type Unrecorded = BTreeMap<TopicId, EarlyDrop>;

/// Checks the disks until the replica stops. Skips the check while topics retain no events.
pub(crate) async fn run(node: Arc<Node>, group: Arc<Group>) {
    loop {
        tokio::time::sleep_until(millrace_transport::next_tick(POLL_INTERVAL)).await;
        if kept(&group) == 0 || !group.is_leader() {
            continue;
        }
        let Some(bytes) = bytes_to_drop(&node, group.id()) else {
            continue;
        };

        let mut drops = Unrecorded::new();
        if let Err(unavailable) = drop_retained(&node, &group, bytes, &mut drops).await {
            tracing::debug!(group = %group.id(), %unavailable, "could not reduce topic retention");
        }
        for dropped in drops.values() {
            record(&node, dropped).await;
        }
        tokio::time::sleep(REST).await;
    }
}

/// The group's share of what must go, if anything must.
fn bytes_to_drop(node: &Node, group: GroupId) -> Option<u64> {
    let health = node.health(&node.statuses());
    // The estimate visits every topic, so first see whether any amount would be needed.
    health.space_to_free(group, |_| u64::MAX)?;

    let catalog = node.catalog();
    let mut by_group = BTreeMap::<GroupId, u64>::new();
    for route in catalog.topics.values() {
        let bytes = droppable_bytes(node, &catalog, route).unwrap_or(0);
        *by_group.entry(route.topic.group).or_default() += bytes;
    }
    let droppable_on = |member| {
        let groups = by_group.iter();
        let held = groups.filter(|(id, _)| catalog.layout.assigns(**id, member) != Some(false));
        held.map(|(_, bytes)| bytes).sum()
    };

    let (member, lacking) = health.space_to_free(group, droppable_on)?;
    Some(share(lacking, *by_group.get(&group)?, droppable_on(member)))
}

/// Estimates the space that a topic can free. Its newest events free none while a cursor has yet
/// to process them, or a queue shares their bytes.
fn droppable_bytes(node: &Node, catalog: &Catalog, route: &TopicRoute) -> Option<u64> {
    let topic = &route.topic;
    let group = node.route(topic.group).ok()?;
    let registry = group.stats();
    let stats = TopicStats::read(&registry.get(StatsKey::Topic(topic.id))?)?;

    let pinned_bytes = group.replica().and_then(|replica| {
        let lane = replica.applier();
        lane.ask(|applier| Ok(applier.machine.pinned_bytes(topic.id)))
            .ok()
    });
    let needed_bytes = largest_backlog(catalog, &registry, route).max(pinned_bytes);
    stats
        .state
        .retained_bytes
        .checked_sub(needed_bytes.unwrap_or(0))
}

/// The bytes in the fullest queue of the topic's group that gets its events unchanged.
fn largest_backlog(catalog: &Catalog, registry: &StatsRegistry, route: &TopicRoute) -> Option<u64> {
    let configs = route
        .subscriptions
        .values()
        .map(|subscription| &subscription.settings.config);
    let unchanged = configs.filter(|config| config.stages().is_empty());
    let backlogs = unchanged
        .flat_map(|config| config.to.iter())
        .filter_map(|(_, destination)| {
            let DestinationRef::Queue(name) = destination else {
                return None;
            };
            let stats = registry.get(StatsKey::Queue(catalog.queues.get(name)?.id))?;
            Some(QueueStats::read(&stats)?.state.bytes)
        });
    backlogs.max()
}

/// Bytes of events retained by the topics of the group.
fn kept(group: &Group) -> u64 {
    group.view().kept_bytes.load(Ordering::Relaxed)
}

/// The share of `lacking` bytes that a group drops if it retains `own` of `all` bytes. The groups
/// share the disk and check it at the same time, so each drops only its proportion.
fn share(lacking: u64, own: u64, all: u64) -> u64 {
    let share = (u128::from(lacking) * u128::from(own)).div_ceil(u128::from(all.max(own).max(1)));
    u64::try_from(share).unwrap_or(lacking)
}

/// Lets topics drop `bytes` of events, in steps. Drops less if subscriptions have yet to process
/// the remaining events.
async fn drop_retained(
    node: &Node,
    group: &Group,
    bytes: u64,
    drops: &mut Unrecorded,
) -> Result<(), Unavailable> {
    let left = kept(group).saturating_sub(bytes);
    while let Some(bytes @ 1..) = kept(group).checked_sub(left) {
        let proposal = Proposal::bare(Command::GiveWay { bytes });
        let Outcome::GaveWay(Some((id, sequences))) = group.propose(proposal).await? else {
            break;
        };

        let (first, last) = sequences.into_inner();
        let catalog = node.catalog();
        if let Some(earlier) = drops.get_mut(&id) {
            earlier.last = last;
        } else if let Some(route) = catalog.topics.values().find(|route| route.topic.id == id) {
            let topic = route.topic.name.clone();
            drops.insert(id, EarlyDrop { topic, first, last });
        }
    }
    Ok(())
}

/// Retries until group 0 has the record. Nothing more is dropped meanwhile.
async fn record(node: &Node, dropped: &EarlyDrop) {
    let EarlyDrop { topic, first, last } = dropped;
    tracing::warn!(%topic, first, last, "disk space is short: dropped retained events early");

    let note = CatalogCommand::Note {
        actor: Actor::default(),
        action: EarlyDrop::ACTION.to_owned(),
        resource: dropped.resource(),
    };
    let proposal = Proposal::bare(note.into());
    while request::commit(node, GroupId::CATALOG, proposal.clone())
        .await
        .is_err()
    {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::share;

    #[test]
    fn groups_together_drop_the_bytes_that_are_lacking() {
        let kept = [6 << 30, 2 << 30, 0];
        let shares = kept.map(|own| share(400 << 20, own, 8 << 30));
        assert_eq!(shares, [300 << 20, 100 << 20, 0]);
        assert_eq!(share(400, 1, 1), 400);
        assert_eq!(share(1, 1, u64::MAX), 1);
    }
}
