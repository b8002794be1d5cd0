//! Finds queues whose deliveries stopped at a change, by the records of the events around it.

mod types;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use futures::future::join_all;
use millrace_model::catalog::{Queue, RoutingChange, TopicRoute};
use millrace_model::config::routing::DestinationRef;
use millrace_model::log::query::{EventRecord, EventsWanted};
use millrace_model::observe::finding::{Cause, Evidence, Finding, ResourceFinding, Severity};
use millrace_model::observe::metric::Object;
use millrace_model::rollout::change::{ChangeState, OUTAGE_EVENTS_MIN};
use millrace_model::{Advice, Catalog, Feature, Query, QueueId};

use super::attention::{DiagnosisContext, EXAMINED_MAX, ExaminedFindings, WAIT_MAX};
use super::findings::finding;
use crate::auth::access::Resource;
use crate::messaging::plugin_state::is_stateful;
use crate::{Observe, ServiceError};

/// How long after its promotion a change is examined.
const CHANGE_SECONDS_MAX: u64 = 86_400;
/// How many events are read before a change, and at the end of its topic.
const SAMPLE_EVENTS: u64 = 500;
/// A queue is reported once it would have had this many events at its earlier share.
const MISSED_EVENTS_MIN: u64 = 10;

/// How many of some events went to each queue.
#[derive(Default)]
struct Shares {
    events: u64,
    queues: BTreeMap<QueueId, u64>,
    /// How many events there were up to each queue's last.
    latest: BTreeMap<QueueId, u64>,
    /// The queues that each event went to, by its sequence.
    reached: BTreeMap<u64, BTreeSet<QueueId>>,
}

impl Observe<'_> {
    pub(super) async fn examine_deliveries(self, scope: DiagnosisContext<'_>) -> ExaminedFindings {
        let mut suspects = Vec::new();
        for change in scope.catalog.changes.of(self.context.account()) {
            let is_recent =
                scope.now.saturating_sub(change.latest.at.0 / 1_000) <= CHANGE_SECONDS_MAX;
            if change.state != ChangeState::Promoted
                || !is_recent
                || !self.auth().may_read_change(scope.principal, change)
            {
                continue;
            }

            let routes = scope.catalog.topics.values().filter(|route| {
                let topic = &route.topic;
                change.entries.contains(&topic.id)
                    && topic.settings.created_at < change.opened.at
                    && !scope.leaderless.contains(&topic.group)
            });
            suspects.extend(routes.map(|route| (&**change, &**route)));
        }
        suspects.truncate(EXAMINED_MAX);

        let mut checks = Vec::new();
        for (change, route) in suspects {
            checks.push(tokio::time::timeout(
                WAIT_MAX,
                self.stopped_queues(scope, change, route),
            ));
        }

        let mut findings = BTreeMap::new();
        let mut unexamined = 0;
        for result in join_all(checks).await.into_iter().rev() {
            match result {
                Ok(Ok(found)) => findings.extend(found),
                _ => unexamined += 1,
            }
        }
        unexamined += findings.len().saturating_sub(EXAMINED_MAX);
        (
            findings.into_values().take(EXAMINED_MAX).collect(),
            unexamined,
        )
    }

    async fn stopped_queues(
        self,
        scope: DiagnosisContext<'_>,
        change: &RoutingChange,
        route: &TopicRoute,
    ) -> Result<Vec<(QueueId, ResourceFinding)>, ServiceError> {
        let topic = &route.topic;
        let messaging = self.messaging();

        // A later write may be the fix, so only the events since then count.
        let stored = change
            .short_names()
            .filter_map(|name| scope.catalog.member(&name));
        let last_write = stored
            .map(|member| member.version)
            .fold(change.latest.revision, Ord::max);

        let promoted = messaging
            .retained_page(topic, EventsWanted::Following(last_write), 1)
            .await?;
        let opened = messaging
            .retained_page(topic, EventsWanted::Following(change.opened.revision), 1)
            .await?;
        let (Some(first_new), Some(first_tried)) = (promoted.events.first(), opened.events.first())
        else {
            return Ok(Vec::new());
        };

        let end = promoted.last + 1;
        let newest = end.saturating_sub(SAMPLE_EVENTS).max(first_new.sequence)..end;
        let watched = self
            .watched_queues(change, route, newest.start.midpoint(end))
            .await?;
        let before = self
            .shares(
                route,
                first_tried.sequence.saturating_sub(SAMPLE_EVENTS)..first_tried.sequence,
            )
            .await?;
        let after = self.shares(route, newest).await?;

        let mut findings = Vec::new();
        for (id, count) in &before.queues {
            // A silence is long if the queue's earlier rate would have brought it enough events.
            let is_long = |silence: u64| count * silence >= MISSED_EVENTS_MIN * before.latest[id];
            let had_stopped = is_long(before.events - before.latest[id]);
            let has_stopped = *count >= OUTAGE_EVENTS_MIN
                && !had_stopped
                && !after.queues.contains_key(id)
                && is_long(after.events);
            if !has_stopped || !watched.contains(id) {
                continue;
            }
            let Some(queue) = self.visible_queue(scope, route, *id) else {
                continue;
            };

            let stopped = stopped_queue(change.number, route, *count, [&before, &after]);
            let stopped = stopped.with(self.repair_advice(change));
            findings.push((*id, stopped.about(Object::Queue, queue.name.as_str())));
        }

        let reached = [&before.reached, &after.reached];
        for stopped in self.stopped_types(topic, reached, &watched).await? {
            if findings.iter().all(|(id, _)| *id != stopped.queue)
                && let Some(queue) = self.visible_queue(scope, route, stopped.queue)
            {
                let found = stopped.to_finding(change.number, topic);
                let found = found.with(self.repair_advice(change));
                findings.push((queue.id, found.about(Object::Queue, queue.name.as_str())));
            }
        }
        Ok(findings)
    }

    /// Returns a queue, if the caller may see both it and the topic.
    fn visible_queue<'s>(
        self,
        scope: DiagnosisContext<'s>,
        route: &TopicRoute,
        id: QueueId,
    ) -> Option<&'s Queue> {
        let queue: &Queue = scope.catalog.queue(id)?;
        let may_get = |resource| self.auth().may_get(scope.principal, resource);
        let is_visible = may_get(Resource::Queue(queue.name.as_str()))
            && may_get(Resource::Topic(route.topic.name.as_str()));
        is_visible.then_some(queue)
    }

    fn repair_advice(self, change: &RoutingChange) -> Advice {
        let number = change.number.to_string();
        let catalog = self.context.full_catalog();
        let can_roll_back = if catalog.has(Feature::Guards) {
            catalog.members_to_undo(change).is_ok()
        } else {
            catalog.obstacle_to_undo(change).is_none()
        };
        if !can_roll_back {
            let text = "If that was not intended, fix what {} lists, and redo that fix.";
            return Advice::new(text, [self.command("changes", &[&number])]);
        }

        let commands = ["rollback", "redo"].map(|words| self.command(words, &[&number]));
        Advice::new("If that was not intended, run {} and then {}.", commands)
    }

    /// Returns the queues that members still lead to. Records say nothing about those behind a
    /// timer, a pause, or a cursor that is before `sequence`.
    async fn watched_queues(
        self,
        change: &RoutingChange,
        route: &TopicRoute,
        sequence: u64,
    ) -> Result<BTreeSet<QueueId>, ServiceError> {
        let catalog = self.context.full_catalog();
        let mut queues = BTreeSet::new();
        for member in change.members.values() {
            let rules = catalog
                .member(&member.name)
                .and_then(|stored| stored.rules());
            match rules {
                None => {}
                Some(_) if member.name.subscription.is_none() => {
                    queues.extend(catalog.queues_behind(&member.name.topic, None));
                }
                Some(rules) => {
                    queues.extend(rules.destinations().flat_map(|to| behind(&catalog, to)));
                }
            }
        }

        let lagging = self.jobs().subscriptions_before(route, sequence).await?;
        let name = route.topic.name.full(change.account);
        queues = &queues & &catalog.queues_behind(&name, None);
        for stored in catalog
            .topics
            .get(&name)
            .iter()
            .flat_map(|route| route.subscriptions.values())
        {
            let config = &stored.settings.config;
            if config.paused
                || lagging.contains(&stored.id)
                || is_stateful(&catalog, config.stages())
            {
                for queue in config
                    .all_destinations()
                    .flat_map(|to| behind(&catalog, to))
                {
                    queues.remove(&queue);
                }
            }
        }
        Ok(queues)
    }

    async fn shares(self, route: &TopicRoute, events: Range<u64>) -> Result<Shares, ServiceError> {
        let query = Query::Records {
            topic: route.topic.id,
            from: events.start,
            limit: SAMPLE_EVENTS as u32,
        };
        let records: Vec<EventRecord> = self.context.read(route.topic.group, query).await??;

        let mut shares = Shares::default();
        for record in records
            .iter()
            .filter(|record| events.contains(&record.event.sequence))
        {
            let entries = record.decisions.iter().flat_map(|part| &part.entries);
            shares.events += 1;
            let queues = BTreeSet::from_iter(entries.map(|(queue, _)| *queue));
            for queue in &queues {
                *shares.queues.entry(*queue).or_default() += 1;
                shares.latest.insert(*queue, shares.events);
            }
            shares.reached.insert(record.event.sequence, queues);
        }
        Ok(shares)
    }
}

/// The finding for a queue that got `count` of the events before a change, and none after it.
fn stopped_queue(
    change: u64,
    route: &TopicRoute,
    count: u64,
    [before, after]: [&Shares; 2],
) -> Finding {
    let topic = &route.topic.name;
    let text = format!(
        "Its deliveries stopped at change {change}. It got {count} of {} events of topic {topic} \
         before, and none of the last {}.",
        before.events, after.events
    );
    let evidence = Evidence {
        messages: Some(after.events),
        cause: Some(change.to_string()),
        names: vec![topic.to_string()],
        ..Evidence::default()
    };
    finding(Cause::DeliveriesStopped, Severity::Warn, text, evidence)
}

fn behind(catalog: &Catalog, destination: DestinationRef<'_>) -> BTreeSet<QueueId> {
    match destination {
        DestinationRef::Queue(name) => catalog
            .queues
            .get(name)
            .iter()
            .map(|queue| queue.id)
            .collect(),
        DestinationRef::Topic(name) => catalog.queues_behind(name, None),
    }
}
