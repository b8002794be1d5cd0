//! Diagnoses why a queue grows or is stuck: collects the facts for the rules in `findings`.
//! `attention` ranks these findings, and those of all other resources, for a whole account.
//!
//! `throughput`, `most_received` and `letter_origins` collect facts. Each other file has the
//! findings for one subject, such as `subscriptions`, `links` or `nodes`.

mod admission;
mod alarms;
mod attention;
mod changes;
mod cluster;
mod events;
mod filters;
mod findings;
mod keys;
mod letter_origins;
mod links;
mod lookups;
mod most_received;
mod nodes;
mod placement;
mod plugins;
mod requests;
mod selects;
mod stopped;
mod subscriptions;
mod symptoms;
#[cfg(test)]
mod tests;
mod throughput;
mod topics;
mod webhooks;

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::join_all;
use millrace_model::catalog::{Queue, Subscription, TopicRoute};
use millrace_model::config::queue::QueueCounters;
use millrace_model::config::subscription::DestinationRef;
use millrace_model::jobs::cursor::BlockReason;
use millrace_model::messaging::timer::TimerPage;
use millrace_model::observe::board::StatsKey;
use millrace_model::observe::finding::{Finding, Severity};
use millrace_model::observe::metric::{QueueStats, Stats};
use millrace_model::observe::push_status::PushHistory;
use millrace_model::{Catalog, Name, TopicId};

use crate::auth::access::{Action, Resource};
use crate::base::lookup;
use crate::catalog::detach;
use crate::jobs::cursor::timers;
use crate::{CursorStatus, Observe, Principal, ServiceError, SubscriptionName};
use findings::Facts;
use most_received::MostReceived;
use throughput::Throughput;

/// Most cursors that a diagnosis reads.
const CURSORS_MAX: usize = 64;

/// How long it waits for one, whose group may have no leader.
const CURSOR_WAIT: Duration = Duration::from_secs(2);

/// Most queues that a finding names as the sources of dead letters.
const SOURCES_MAX: usize = 20;

/// What leads to a queue.
#[derive(Clone, Copy)]
struct Relations<'r> {
    /// The queues whose dead letters it receives.
    sources: &'r [Name],
    /// Whether to search the catalog for the subscriptions that deliver to it.
    has_feeds: bool,
}

/// Why timers are held.
const NO_TIMERS: &str = "the version in force has no timers";

impl Observe<'_> {
    /// Returns the findings for a queue, the worst first. There is always at least one.
    ///
    /// # Errors
    /// `queue_not_found`, `invalid_name`, `forbidden`, or an availability error. A group without a
    /// leader is a finding.
    pub async fn diagnose(
        self,
        principal: Principal,
        name: &str,
    ) -> Result<Vec<Finding>, ServiceError> {
        let queue = self.catalog().get::<Queue>(principal, name).await?;
        let mut findings = self.findings_for(Some(principal), &queue).await;

        let link_failures = self.failing_inbound(principal, &queue).await;
        if !link_failures.is_empty() {
            findings.retain(|finding| finding.severity != Severity::Good);
            findings.extend(link_failures);
            findings.sort_by_key(|finding| (finding.severity, finding.code));
        }

        // A problem of the cluster comes first, since it may be the cause of the others.
        let cluster_findings = self.cluster_findings_for(&queue);
        if !cluster_findings.is_empty() {
            findings.retain(|finding| finding.severity != Severity::Good);
            findings.splice(..0, cluster_findings);
        }
        Ok(findings)
    }

    /// The problems of the cluster that affect a queue: those of its leaders' disks, and a hold if
    /// the queue pushes.
    fn cluster_findings_for(self, queue: &Queue) -> Vec<Finding> {
        let status = self.context.log().status();
        let leaders: BTreeSet<_> = status
            .groups
            .iter()
            .filter(|group| {
                queue
                    .partitions()
                    .any(|partition| partition.group == group.id)
            })
            .filter_map(|group| group.leader)
            .collect();

        let mut findings: Vec<_> = symptoms::of_serving_disks(&status, &leaders)
            .map(|(_, finding)| finding)
            .collect();
        if queue.settings.config.push.is_some() {
            findings.extend(cluster::hold(&status));
        }
        findings
    }

    /// Diagnoses a queue for unknown readers, such as those of an alarm. The findings omit the
    /// names of the queues, topics and subscriptions that lead to the queue.
    pub(crate) async fn diagnose_alone(self, name: &str) -> Result<Vec<Finding>, ServiceError> {
        let queue = self.catalog().get::<Queue>(Principal::BROKER, name).await?;
        Ok(self.findings_for(None, &queue).await)
    }

    /// The findings of a queue, with the names that `reader` may see.
    async fn findings_for(self, reader: Option<Principal>, queue: &Queue) -> Vec<Finding> {
        let sources = detach::sources(&self.context.log().catalog(), &queue.name);
        let relations = Relations {
            sources: &sources,
            has_feeds: true,
        };
        self.findings_with(reader, queue, relations).await
    }

    /// Collects the facts about a queue, and applies the rules to them. Without a `reader`, they
    /// name no other resource.
    async fn findings_with(
        self,
        reader: Option<Principal>,
        queue: &Queue,
        relations: Relations<'_>,
    ) -> Vec<Finding> {
        let catalog = self.context.log().catalog();
        let now = self.context.clock().now().0 / 1_000;
        let flow = Throughput::read(&*self.state.watch, StatsKey::Queue(queue.id), now);

        let mut counters = QueueCounters::default();
        let mut partitions = Vec::new();
        for index in 0..queue.partition_count() {
            let partition = queue.partition(index);
            let Ok(Ok(partition_counters)) = self.catalog().count_partition(partition).await else {
                return vec![findings::no_leader(partition)];
            };
            counters.add(&partition_counters);
            partitions.push(partition_counters);
        }

        // A dead-letter queue serves other queues or links. A sample shows which of them fill it.
        let mut links = catalog.links.values();
        let has_letters = !relations.sources.is_empty()
            || links.any(|link| link.settings.config.dead_letter.as_ref() == Some(&queue.name));
        let sample = self.sample_messages(queue, &partitions).await;
        let origins = self.letter_origins(&sample, counters.entries(), relations.sources);

        let mut letters_of = Vec::new();
        let mut feeds = Vec::new();
        let mut stalled = Vec::new();
        if let Some(reader) = reader {
            letters_of = self.visible_sources(reader, &origins);
            if relations.has_feeds {
                feeds = self.feeds(reader, &catalog, queue).await;
            }
            stalled = self.stalled_subscriptions(reader, &feeds).await;
        }

        let refusing = feeds.iter().filter(|feed| feed.waits_for_queue);
        let jumped = feeds.iter().filter(|feed| {
            Throughput::read(&*self.state.watch, StatsKey::Topic(feed.topic), now).has_jumped()
        });
        let pushes = match queue.settings.config.push {
            Some(_) => self.push_history(queue.id).await.history,
            None => PushHistory::default(),
        };

        let facts = Facts {
            pushes,
            now: self.context.clock().now(),
            queue,
            account: self.context.account(),
            counters,
            most_received: MostReceived::among(&sample),
            partitions,
            are_keys_full: self.are_keys_full(queue).await,
            has_letters,
            has_others: self.has_had_other_messages(queue),
            letters_of,
            jumped: jumped.flat_map(|feed| feed.subscriptions.clone()).collect(),
            stalled,
            refusing: refusing.map(|feed| feed.name.clone()).collect(),
            flow,
        };
        facts.findings()
    }

    /// The stalled subscriptions of these feeds, each as `TOPIC/NAME` with the reason; only those
    /// that the caller may see.
    async fn stalled_subscriptions(
        self,
        principal: Principal,
        feeds: &[Feed],
    ) -> Vec<(String, BlockReason)> {
        let mut reads = Vec::new();
        for feed in feeds {
            for name in feed.asynchronous.iter().take(CURSORS_MAX - reads.len()) {
                reads.push(async move {
                    let subscription = SubscriptionName::new(&feed.name, name.as_str());
                    let reason = self.stall_reason(principal, subscription).await?;
                    Some((format!("{}/{name}", feed.name), reason))
                });
            }
        }
        join_all(reads).await.into_iter().flatten().collect()
    }

    /// Why a subscription is stalled: its cursor is blocked, or it cannot fire its overdue timers.
    async fn stall_reason(
        self,
        principal: Principal,
        subscription: SubscriptionName<'_>,
    ) -> Option<BlockReason> {
        if let Some(reason) = self.block_reason(principal, subscription).await {
            return Some(reason);
        }

        let held = self.held_timers(principal, subscription).await?;
        (held.overdue > 0).then(|| BlockReason {
            code: "timers_held".into(),
            detail: NO_TIMERS.into(),
            plugin: None,
        })
    }

    /// Returns why a subscription's cursor is blocked, if events or overdue timers are waiting.
    async fn block_reason(
        self,
        principal: Principal,
        subscription: SubscriptionName<'_>,
    ) -> Option<BlockReason> {
        let CursorStatus { cursor, last } =
            read_in_time(self.jobs().cursor(principal, subscription)).await?;
        let lag = cursor.lag(last);
        let reason = cursor.obstacle?;
        if lag > 0 {
            return Some(reason);
        }

        let timers = read_in_time(self.jobs().timer_summary(principal, subscription)).await?;
        (timers.overdue > 0).then_some(reason)
    }

    /// Summarizes a subscription's pending timers, if its current plugin cannot fire them.
    async fn held_timers(
        self,
        principal: Principal,
        names: SubscriptionName<'_>,
    ) -> Option<TimerPage> {
        let catalog = self.context.log().catalog();
        let (_, subscription) = lookup::subscription(&catalog, names.topic, names.name).ok()?;
        if timers::fires(&catalog, subscription) {
            return None;
        }

        let summary = read_in_time(self.jobs().timer_summary(principal, names)).await?;
        (summary.size.keys > 0).then_some(summary)
    }

    /// Whether a queue has ever had messages that were not dead letters.
    fn has_had_other_messages(self, queue: &Queue) -> bool {
        let values = self.state.watch.now(StatsKey::Queue(queue.id));
        let stats = values.and_then(|values| QueueStats::read(&values));
        stats.is_some_and(|stats| stats.totals.sent + stats.totals.delivered > 0)
    }

    /// Whether a queue limits the leases per key, and has no message that a receive could take.
    /// See [`Facts::are_keys_full`].
    async fn are_keys_full(self, queue: &Queue) -> bool {
        if queue.settings.config.max_leased_per_key.is_none() || queue.moving.is_some() {
            return false;
        }

        let log = self.context.log();
        let can_receive = log.ready(queue.group, queue.id, Duration::ZERO).await;
        matches!(can_receive, Ok(Ok(false)))
    }

    /// The names of the first [`SOURCES_MAX`] of these queues that the caller may see.
    fn visible_sources(self, principal: Principal, queues: &[Name]) -> Vec<String> {
        queues
            .iter()
            .filter(|name| {
                self.auth()
                    .may_get(principal, Resource::Queue(name.as_str()))
            })
            .take(SOURCES_MAX)
            .map(Name::to_string)
            .collect()
    }

    /// The topics that deliver to a queue; only those that the caller may see.
    async fn feeds(self, principal: Principal, catalog: &Catalog, queue: &Queue) -> Vec<Feed> {
        let mut feeds = Vec::new();
        for (topic, route) in &catalog.topics {
            let Some(feed) = Feed::new(topic, route, queue) else {
                continue;
            };

            let resource = Resource::Topic(topic.as_str());
            let access = self
                .auth()
                .authorize(principal, Action::Get, resource)
                .await;
            if access.is_ok() {
                feeds.push(feed);
            }
        }
        feeds
    }
}

/// Awaits a read from a subscription's group. Returns `None` if it fails or takes too long.
async fn read_in_time<T>(read: impl Future<Output = Result<T, ServiceError>>) -> Option<T> {
    tokio::time::timeout(CURSOR_WAIT, read).await.ok()?.ok()
}

/// A topic that delivers events to a queue.
struct Feed {
    topic: TopicId,
    name: String,
    /// Whether the topic refuses events that the queue refuses. One in another group does not.
    waits_for_queue: bool,
    /// The subscriptions that deliver to the queue, as `TOPIC/NAME`.
    subscriptions: Vec<String>,
    /// The names of those that are asynchronous, and are not paused.
    asynchronous: Vec<Name>,
}

impl Feed {
    /// Returns `None` if no subscription of the topic delivers to the queue.
    fn new(topic: &Name, route: &TopicRoute, queue: &Queue) -> Option<Self> {
        let mut subscriptions = Vec::new();
        let mut asynchronous = Vec::new();
        let mut delivers_at_publish = false;
        for subscription in route.subscriptions.values() {
            if !delivers_to(subscription, queue) {
                continue;
            }
            subscriptions.push(format!("{topic}/{}", subscription.name));

            if subscription.settings.config.paused {
                continue;
            }
            if subscription.is_asynchronous() {
                asynchronous.push(subscription.name.clone());
            } else {
                delivers_at_publish = true;
            }
        }
        if subscriptions.is_empty() {
            return None;
        }

        let waits_for_queue = delivers_at_publish
            && queue
                .partitions()
                .all(|partition| partition.group == route.topic.group);
        Some(Self {
            topic: route.topic.id,
            name: topic.to_string(),
            waits_for_queue,
            subscriptions,
            asynchronous,
        })
    }
}

fn delivers_to(subscription: &Subscription, queue: &Queue) -> bool {
    let mut destinations = subscription.settings.config.all_destinations();
    destinations.any(|to| matches!(to, DestinationRef::Queue(name) if *name == queue.name))
}
