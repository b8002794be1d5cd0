//! The first step of a resend: finds the events to read, and says what cannot be sent again.

use std::collections::BTreeMap;
use std::ops::Range;

use millrace_model::base::unknown::UnknownReason;
use millrace_model::catalog::Topic;
use millrace_model::log::query::EventsWanted;
use millrace_model::messaging::exit::{ExitFilter, ExitOutcome};
use millrace_model::rollout::resend::{ResendStep, RetentionGap};
use millrace_model::{Timestamp, TopicId, limit};

use super::Run;
use super::acks::Acks;
use super::position::Position;
use super::source::NOT_ON_RECORD;
use crate::messaging::exits::reader::{ExitCursor, ExitReader};
use crate::{Rollout, ServiceError};

/// What one topic has of the selection.
struct Span {
    /// The events to read.
    events: Range<u64>,
    /// The first that the topic retains.
    oldest: u64,
    /// The most messages of the selection whose events are older.
    missing: u64,
}

impl Run {
    pub(super) async fn measure(&self, rollout: Rollout<'_>) -> Result<ResendStep, ServiceError> {
        self.matcher()?;
        let mut results = ResendStep {
            id: self.id.to_string(),
            ..ResendStep::default()
        };
        results
            .unknown
            .add(UnknownReason::ForeignSource, self.foreign_sources());

        let mut spans = BTreeMap::new();
        for route in &self.topics {
            spans.insert(route.topic.id, self.span(rollout, &route.topic).await?);
        }
        if let Some(times) = self.ack_times() {
            self.narrow_to_acks(rollout, times, &mut spans, &mut results)
                .await?;
        } else {
            let topics = self.topics.iter().map(|route| &route.topic.settings.config);
            let count = topics.filter(|config| config.retention_bytes == 0).count();
            let detail = "topics that lead to the queue, but retain no events";
            results
                .unknown
                .add_described(UnknownReason::NoHistory, count as u64, detail);
        }

        let mut position = Position {
            run: self.id,
            unread: BTreeMap::new(),
        };
        for route in &self.topics {
            let topic = &route.topic;
            let span = &spans[&topic.id];
            if span.missing > 0 {
                results.gaps.push(RetentionGap {
                    topic: Some(topic.name.short(self.scope.account).to_string()),
                    retained_since: rollout.accepted_at(topic, span.oldest).await?,
                    missing: span.missing,
                });
            }
            if !span.events.is_empty() {
                position.unread.insert(topic.id, span.events.clone());
            }
        }

        results.total = position.remaining();
        results.next = position.next();
        Ok(results)
    }

    /// Counts the topics of other accounts that lead to the queue. Their events cannot be read.
    fn foreign_sources(&self) -> u64 {
        if !self.request.topics.is_empty() {
            return 0;
        }

        let scope = &self.scope;
        let routes = scope.catalog.topics.iter();
        let foreign = routes.filter(|(name, route)| {
            let subscriptions = route.subscriptions.values();
            let mut destinations = subscriptions.flat_map(|stored| stored.destinations_in_use());
            !scope.is_own(name)
                && (scope.history.entries.contains(*name)
                    || destinations.any(|to| to.queue() == Some(&self.queue.name)))
        });
        foreign.count() as u64
    }

    /// Finds the events of a topic that the conditions on their publish select.
    async fn span(&self, rollout: Rollout<'_>, topic: &Topic) -> Result<Span, ServiceError> {
        let times = self.publish_times();
        let first_since = |time| rollout.first_sequence(topic, EventsWanted::Since(time));
        let oldest = rollout.first_sequence(topic, EventsWanted::From(0)).await?;
        let mut span = Span {
            events: first_since(times.start).await?..first_since(times.end).await?,
            oldest,
            missing: 0,
        };

        let has_period = self.request.from_time.or(self.request.to_time).is_some();
        if let Some(sequence) = self.request.sequence {
            span.events = span.events.start.max(sequence)..span.events.end.min(sequence + 1);
            span.missing = u64::from(sequence < oldest);
        } else if has_period && span.events.start == oldest && self.ack_times().is_none() {
            span.missing = self.count_dropped(rollout, topic.id, oldest).await?;
        }
        Ok(span)
    }

    /// Returns the most messages that the queue got in the period from the events before `oldest`.
    async fn count_dropped(
        &self,
        rollout: Rollout<'_>,
        topic: TopicId,
        oldest: u64,
    ) -> Result<u64, ServiceError> {
        let dropped_events = oldest.saturating_sub(1);
        if dropped_events == 0 {
            return Ok(0);
        }

        let times = self.publish_times();
        let filter = ExitFilter {
            events: Some((topic, 0..oldest)),
            ..ExitFilter::default()
        };
        let start = (filter, ExitCursor::at(times.start));
        let page_exits = limit::HISTORY_READ_EXITS_MAX;
        let mut reader = ExitReader::open(rollout.context, &self.queue, start, page_exits).await?;
        if !reader.covers(times.start) {
            return Ok(dropped_events);
        }

        let mut count = 0;
        for _ in 0..limit::RESEND_ACKS_MAX {
            let Some(exit) = reader.next(None).await? else {
                return Ok(count);
            };
            let has_ended = exit.outcome.is_final() && exit.outcome != ExitOutcome::Retracted;
            if has_ended && times.contains(&exit.enqueued_at) {
                count += 1;
            }
        }
        Ok(dropped_events)
    }

    /// Limits each span to the events whose messages were acknowledged within `times`.
    async fn narrow_to_acks(
        &self,
        rollout: Rollout<'_>,
        times: Range<Timestamp>,
        spans: &mut BTreeMap<TopicId, Span>,
        results: &mut ResendStep,
    ) -> Result<(), ServiceError> {
        let mut acks = Acks::open(rollout.context, self, times.clone(), None).await?;
        if acks.own.complete_since.is_none() {
            let detail = "the queue has `history: false`, so the times of its acks are not known: \
                          select by the time of the publish";
            return Err(ServiceError::problem("", "invalid_value", detail));
        }
        if !acks.own.covers(times.start) {
            results.history_since = acks.own.complete_since;
        }

        let publish_times = self.publish_times();
        let mut acked = BTreeMap::<TopicId, Range<u64>>::new();
        let mut count = 0;
        while let Some(exit) = acks.next().await? {
            count += 1;
            check_ack_count(count)?;

            // A dead letter of another queue was not delivered to this one.
            let origin = match exit.links.from {
                Some(_) => None,
                None => exit.origin,
            };
            let span = origin.and_then(|origin| spans.get_mut(&origin.topic));
            match origin.zip(span) {
                Some((origin, span)) if origin.sequence < span.oldest => {
                    span.missing += u64::from(publish_times.contains(&exit.enqueued_at));
                }
                Some((origin, _)) => {
                    let sequence = origin.sequence;
                    let events = acked.entry(origin.topic).or_insert(sequence..sequence);
                    *events = events.start.min(sequence)..events.end.max(sequence + 1);
                }
                None if !self.request.topics.is_empty() => {}
                None if exit.stamp.is_some() => results.without_event += 1,
                None => {
                    let unknown = &mut results.unknown;
                    unknown.add_described(UnknownReason::NoHistory, 1, NOT_ON_RECORD);
                }
            }
        }

        for (topic, span) in spans {
            let events = acked.remove(topic).unwrap_or_default();
            span.events = span.events.start.max(events.start)..span.events.end.min(events.end);
        }
        Ok(())
    }
}

fn check_ack_count(count: u64) -> Result<(), ServiceError> {
    let max = limit::RESEND_ACKS_MAX;
    if count <= max {
        return Ok(());
    }
    let detail = format!("the period has more than {max} acks: resend it in shorter periods");
    Err(ServiceError::problem("/acked_to", "out_of_range", detail))
}
