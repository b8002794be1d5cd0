//! Drops retained events early if that gives a majority of a group enough disk space, so that its
//! queues keep accepting events. The histories of queues go first. The audit log names each dropped
//! range.

mod effect;
mod plan;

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
use millrace_model::{Catalog, Command, Feature, GroupId, Outcome, Proposal, TopicId, Unavailable};
use tokio::time::Instant;

use crate::group::Group;
use crate::node::{Node, request};
use effect::{Effect, Reading};
use plan::Retained;

/// Interval at which the leader checks the free disk space.
const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// Interval at which it checks whether a drop shows. Nodes report their space as often.
const EFFECT_INTERVAL: Duration = Duration::from_secs(1);

/// How long a node must have led before it drops events, so that its predecessor's last drop shows.
const LEADER_AGE_MIN: Duration = Duration::from_secs(15);

/// A step that ends for lack of budget has dropped more events than this.
const STEP_EVENTS_MIN: u64 = millrace_model::limit::TICK_WORK_MAX as u64 / 2;

/// The drops that the audit log does not have yet.
type Unrecorded = BTreeMap<TopicId, EarlyDrop>;

/// What a group drops for the disk of one member.
struct Relief {
    member: u64,
    /// The bytes that all of the member's groups drop together.
    planned_bytes: u64,
    /// The bytes that each topic of this group drops.
    parts: Vec<(TopicId, u64)>,
}

/// Checks the disks until the replica stops. Skips the check while topics retain no events.
pub(crate) async fn run(node: Arc<Node>, group: Arc<Group>) {
    let mut followed_at = Instant::now();
    loop {
        tokio::time::sleep_until(millrace_transport::next_tick(POLL_INTERVAL)).await;
        if !group.is_leader() {
            followed_at = Instant::now();
        }
        if kept(&group) == 0 || followed_at.elapsed() < LEADER_AGE_MIN {
            continue;
        }

        if let Some(relief) = plan_relief(&node, group.id()) {
            relieve(&node, &group, &relief).await;
        }
    }
}

/// Drops the events, and returns once that shows on the member's disk. If it never does, they were
/// still needed or something else has taken their space, and more would be lost in vain.
async fn relieve(node: &Node, group: &Group, relief: &Relief) {
    let before = read_disk(node, relief.member);
    if let Err(unavailable) = drop_histories(group).await {
        tracing::debug!(group = %group.id(), %unavailable, "could not drop the histories");
        return;
    }

    let mut drops = Unrecorded::new();
    for (topic, bytes) in &relief.parts {
        if let Err(unavailable) = drop_retained(node, group, *topic, *bytes, &mut drops).await {
            tracing::debug!(group = %group.id(), %unavailable, "could not reduce topic retention");
            break;
        }
    }
    if drops.is_empty() {
        return;
    }
    for dropped in drops.values() {
        record(node, dropped).await;
    }

    let dropped_at = Instant::now();
    let own_bytes = relief.parts.iter().map(|(_, bytes)| bytes).sum();
    let mut effect = Effect::new(relief.planned_bytes, own_bytes, before);
    let mut has_warned = false;
    while !effect.shows_in(read_disk(node, relief.member), dropped_at.elapsed()) {
        if !has_warned && dropped_at.elapsed() > effect::SETTLED_AFTER {
            tracing::warn!(
                group = %group.id(), node = relief.member,
                "dropping retained events has freed no disk space; the others are kept"
            );
            has_warned = true;
        }
        tokio::time::sleep_until(millrace_transport::next_tick(EFFECT_INTERVAL)).await;
    }
}

/// Drops the histories of the group's queues, in steps. Exits that are recorded meanwhile may stay.
async fn drop_histories(group: &Group) -> Result<(), Unavailable> {
    let bytes = group.view().history_bytes.load(Ordering::Relaxed);
    let mut dropped_bytes = 0;
    while dropped_bytes < bytes {
        let proposal = Proposal::bare(Command::DropHistory);
        let Outcome::Purged(step_bytes @ 1..) = group.propose(proposal).await? else {
            break;
        };
        dropped_bytes += step_bytes;
    }

    if dropped_bytes > 0 {
        tracing::warn!(
            group = %group.id(), bytes = dropped_bytes,
            "disk space is short: dropped the histories of queues"
        );
    }
    Ok(())
}

/// This node's own writes stand in for those of the member, which reports none.
fn read_disk(node: &Node, member: u64) -> Reading {
    Reading {
        lacking_bytes: node.health(&node.statuses()).shortfall(member).to_target,
        written_bytes: node.log().metrics().read().bytes_written,
    }
}

/// The group's share of what must go, if anything must and that can help.
fn plan_relief(node: &Node, group: GroupId) -> Option<Relief> {
    let health = node.health(&node.statuses());
    // The estimate visits every topic, so first see whether any amount would be needed.
    health.space_to_free(group, |_| u64::MAX)?;

    let catalog = node.catalog();
    let by_group = candidates(node, &catalog);

    // Less than a segment may free no file.
    let segment_bytes = u64::from(node.options().log.segment_bytes);
    let droppable_on = |member| {
        let groups = by_group.iter();
        let held = groups.filter(|(id, _)| catalog.layout.assigns(**id, member) != Some(false));
        let bytes = held.map(|(_, topics)| plan::droppable_bytes(topics)).sum();
        if bytes < segment_bytes { 0 } else { bytes }
    };
    let (member, lacking_bytes) = health.space_to_free(group, droppable_on)?;
    let planned_bytes = lacking_bytes.max(segment_bytes);

    // The groups share the disk and check it at the same time, so each drops only its proportion.
    let topics = by_group.get(&group)?;
    let own_bytes = plan::share(
        planned_bytes,
        plan::droppable_bytes(topics),
        droppable_on(member),
    );
    Some(Relief {
        member,
        planned_bytes,
        parts: plan::divide(own_bytes, topics),
    })
}

/// The topics that each group can make drop events.
fn candidates(node: &Node, catalog: &Catalog) -> BTreeMap<GroupId, Vec<Retained>> {
    let mut by_group = BTreeMap::<GroupId, Vec<Retained>>::new();
    for route in catalog.topics.values() {
        let topics = by_group.entry(route.topic.group).or_default();
        topics.extend(retained(node, catalog, route));
    }

    if !catalog.has(Feature::TopicRelief) {
        by_group.values_mut().for_each(plan::keep_reachable_by_size);
    }
    by_group
}

/// Estimates the space that a topic can free. Its newest events free none while a cursor has yet
/// to process them, or a queue shares their bytes. Returns `None` if cursors need all of them.
fn retained(node: &Node, catalog: &Catalog, route: &TopicRoute) -> Option<Retained> {
    let topic = &route.topic;
    let group = node.route(topic.group).ok()?;
    let registry = group.stats();
    let bytes = retained_bytes(&registry, topic.id)?;

    let pinned_bytes = group.replica().and_then(|replica| {
        let lane = replica.applier();
        lane.ask(|applier| Ok(applier.machine.pinned_bytes(topic.id)))
            .ok()
    });
    if pinned_bytes >= Some(bytes) {
        return None;
    }

    let needed_bytes = largest_backlog(catalog, &registry, route).max(pinned_bytes);
    Some(Retained {
        topic: topic.id,
        bytes,
        droppable_bytes: bytes.saturating_sub(needed_bytes.unwrap_or(0)),
    })
}

fn retained_bytes(registry: &StatsRegistry, topic: TopicId) -> Option<u64> {
    let stats = TopicStats::read(&registry.get(StatsKey::Topic(topic))?)?;
    Some(stats.state.retained_bytes)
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

/// Lets a topic drop `bytes` of events, in steps. Drops less if subscriptions have yet to process
/// the remaining events. In older formats, the machine takes the largest topic instead.
async fn drop_retained(
    node: &Node,
    group: &Group,
    topic: TopicId,
    bytes: u64,
    drops: &mut Unrecorded,
) -> Result<(), Unavailable> {
    let registry = node.route(group.id())?.stats();
    let can_name_topic = node.catalog().has(Feature::TopicRelief);
    let held_bytes = || {
        if can_name_topic {
            retained_bytes(&registry, topic).unwrap_or(0)
        } else {
            kept(group)
        }
    };
    let staying_bytes = held_bytes().saturating_sub(bytes);

    while let Some(bytes @ 1..) = held_bytes().checked_sub(staying_bytes) {
        let command = if can_name_topic {
            Command::TopicGivesWay { topic, bytes }
        } else {
            Command::GiveWay { bytes }
        };
        let proposal = Proposal::bare(command);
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

        // A step that a tick's budget has not limited is the last, whatever was published since.
        if last - first < STEP_EVENTS_MIN {
            break;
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
