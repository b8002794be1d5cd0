//! Diagnoses why a queue grows or is stuck: collects the facts for the rules in `findings`.
//! `attention` ranks these findings, and those of all other resources, for a whole account.

mod admission;
mod alarms;
mod attention;
mod changes;
mod cluster;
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
use millrace_model::catalog::Queue;
use millrace_model::config::queue::QueueCounters;
use millrace_model::config::subscription::DestinationRef;
use millrace_model::jobs::cursor::Obstacle;
use millrace_model::messaging::timer::TimerPage;
use millrace_model::observe::board::StatsKey;
use millrace_model::observe::finding::{Finding, Severity};
use millrace_model::observe::metric::{Figures, QueueFigures};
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
    /// The queues whose dead letters it takes.
    sources: &'r [Name],
    /// Whether to search the catalog for the subscriptions that deliver to it.
    has_feeds: bool,
}

/// Why timers are held.
const NO_TIMERS: &str = "the version in force has no timers";

impl Observe<'_> {
    /// Says what there is to say of a queue, the worst first; always something.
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
        let links = self.failing_inbound(principal, &queue).await;
        if !links.is_empty() {
            findings.retain(|it| it.severity != Severity::Good);
            findings.extend(links);
            findings.sort_by_key(|it| (it.severity, it.code));
        }
        let status = self.context.log().status();
        let hold = cluster::hold(&status).filter(|_| queue.settings.config.push.is_some());
        let groups = status.groups.iter();
        let own = groups.filter(|group| queue.partitions().any(|it| it.group == group.id));
        let leaders = BTreeSet::from_iter(own.filter_map(|it| it.leader));
        let outer = symptoms::of_serving_disks(&status, &leaders).map(|(_, found)| found);
        let outer = Vec::from_iter(outer.chain(hold));
        if !outer.is_empty() {
            findings.retain(|it| it.severity != Severity::Good);
            findings.splice(..0, outer);
        }
        Ok(findings)
    }

    /// The same for readers who are not known yet, as those of an alarm: without the names of the
    /// queues, topics and subscriptions that lead to the queue.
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

    async fn findings_with(
        self,
        reader: Option<Principal>,
        queue: &Queue,
        relations: Relations<'_>,
    ) -> Vec<Finding> {
        let catalog = self.context.log().catalog();
        let now = self.context.clock().now().0 / 1_000;
        let flow = Throughput::read(&*self.state.watch, StatsKey::Queue(queue.id), now);
        let (mut counters, mut partitions) = (QueueCounters::default(), Vec::new());
        for index in 0..queue.partition_count() {
            let partition = queue.partition(index);
            let Ok(Ok(own)) = self.catalog().count_partition(partition).await else {
                return vec![findings::no_leader(partition)];
            };
            counters.add(&own);
            partitions.push(own);
        }
        let mut links = catalog.links.values();
        let has_letters = !relations.sources.is_empty()
            || links.any(|it| it.settings.config.dead_letter.as_ref() == Some(&queue.name));
        let sample = self.sample_messages(queue, &partitions).await;
        let origins = self.letter_origins(&sample, counters.entries(), relations.sources);
        let letters_of = reader.map_or_else(Vec::new, |reader| self.seen(reader, &origins));
        let feeds = match reader.filter(|_| relations.has_feeds) {
            Some(reader) => self.feeds(reader, &catalog, queue).await,
            None => Vec::new(),
        };
        let stalled = match reader {
            Some(reader) => self.stalled(reader, &feeds).await,
            None => Vec::new(),
        };
        let refusing = feeds.iter().filter(|feed| feed.waits_for_queue);
        let jumped = feeds.iter().filter(|feed| {
            let flow = Throughput::read(&*self.state.watch, StatsKey::Topic(feed.topic), now);
            flow.has_jumped()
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

    /// The subscriptions of these feeds that have a backlog and an obstacle, as `TOPIC/NAME`; only
    /// those that the caller may see.
    async fn stalled(self, principal: Principal, feeds: &[Feed]) -> Vec<(String, Obstacle)> {
        let mut reads = Vec::new();
        for feed in feeds {
            for name in feed.followers.iter().take(CURSORS_MAX - reads.len()) {
                reads.push(async move {
                    if let Some(found) = self.obstacle(principal, &feed.name, name).await {
                        return Some(found);
                    }
                    self.held_timers(principal, SubscriptionName::new(&feed.name, name.as_str()))
                        .await
                        .filter(|it| it.overdue > 0)?;
                    let (code, detail) = ("timers_held".into(), NO_TIMERS.into());
                    let obstacle = Obstacle {
                        code,
                        detail,
                        plugin: None,
                    };
                    Some((format!("{}/{name}", feed.name), obstacle))
                });
            }
        }
        join_all(reads).await.into_iter().flatten().collect()
    }

    async fn obstacle(
        self,
        principal: Principal,
        topic: &str,
        name: &Name,
    ) -> Option<(String, Obstacle)> {
        let subscription = SubscriptionName::new(topic, name.as_str());
        let read = self.jobs().cursor(principal, subscription);
        let CursorStatus { cursor, last } =
            tokio::time::timeout(CURSOR_WAIT, read).await.ok()?.ok()?;
        let (lag, obstacle) = (cursor.lag(last), cursor.obstacle?);
        if lag == 0 {
            let read = self.jobs().timer_summary(principal, subscription);
            let timers = tokio::time::timeout(CURSOR_WAIT, read).await.ok()?.ok()?;
            (timers.overdue > 0).then_some(())?;
        }
        Some((format!("{topic}/{name}"), obstacle))
    }

    /// Summarizes a subscription's pending timers, if its current plugin cannot fire them.
    async fn held_timers(
        self,
        principal: Principal,
        subscription: SubscriptionName<'_>,
    ) -> Option<TimerPage> {
        let SubscriptionName { topic, name } = subscription;
        let catalog = self.context.log().catalog();
        let (_, own) = lookup::subscription(&catalog, topic, name).ok()?;
        if timers::fires(&catalog, &own.settings.config) {
            return None;
        }
        let read = self.jobs().timer_summary(principal, subscription);
        let page = tokio::time::timeout(CURSOR_WAIT, read).await.ok()?.ok()?;
        (page.size.keys > 0).then_some(page)
    }

    /// Whether a queue has ever had messages that were not dead letters.
    fn has_had_other_messages(self, queue: &Queue) -> bool {
        let stats = self.state.watch.now(StatsKey::Queue(queue.id));
        let stats = stats.and_then(|it| QueueFigures::read(&it));
        stats.is_some_and(|it| it.totals.sent + it.totals.delivered > 0)
    }

    /// See [`Facts::are_keys_full`].
    async fn are_keys_full(self, queue: &Queue) -> bool {
        let log = self.context.log();
        queue.settings.config.max_leased_per_key.is_some()
            && queue.moving.is_none()
            && matches!(
                log.ready(queue.group, queue.id, Duration::ZERO).await,
                Ok(Ok(false))
            )
    }

    /// The first of these queues that the caller may see.
    fn seen(self, principal: Principal, queues: &[Name]) -> Vec<String> {
        let may_see = |it: &&Name| self.auth().may_get(principal, Resource::Queue(it.as_str()));
        let seen = queues.iter().filter(may_see).take(SOURCES_MAX);
        seen.map(Name::to_string).collect()
    }

    /// The topics that bring events here; only those that the caller may see.
    async fn feeds(self, principal: Principal, catalog: &Catalog, queue: &Queue) -> Vec<Feed> {
        let mut feeds = Vec::new();
        for (topic, route) in &catalog.topics {
            let own = route.subscriptions.values().filter(|subscription| {
                let mut to = subscription.settings.config.all_destinations();
                to.any(|to| matches!(to, DestinationRef::Queue(name) if *name == queue.name))
            });
            let own: Vec<_> = own.collect();
            let may_see =
                self.auth()
                    .authorize(principal, Action::Get, Resource::Topic(topic.as_str()));
            if !own.is_empty() && may_see.await.is_ok() {
                feeds.push(Feed {
                    topic: route.topic.id,
                    name: topic.to_string(),
                    waits_for_queue: own
                        .iter()
                        .any(|it| !it.is_follower() && !it.settings.config.paused)
                        && queue.partitions().all(|it| it.group == route.topic.group),
                    followers: own
                        .iter()
                        .filter(|it| it.is_follower() && !it.settings.config.paused)
                        .map(|it| it.name.clone())
                        .collect(),
                    subscriptions: own
                        .iter()
                        .map(|it| format!("{topic}/{}", it.name))
                        .collect(),
                });
            }
        }
        feeds
    }
}

/// A topic that brings events to a queue.
struct Feed {
    topic: TopicId,
    name: String,
    /// Whether the topic refuses events that the queue refuses. One in another group does not.
    waits_for_queue: bool,
    /// The subscriptions that bring them, as `TOPIC/NAME`.
    subscriptions: Vec<String>,
    /// The names of those that have a cursor, and are not paused.
    followers: Vec<Name>,
}
