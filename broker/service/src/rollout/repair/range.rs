//! The events that a redo reads, and those that it cannot.

use std::ops::Range;
use std::sync::Arc;

use millrace_model::Timestamp;
use millrace_model::base::unknown::UnknownReason;
use millrace_model::catalog::{Topic, TopicRoute};
use millrace_model::log::query::EventsWanted;
use millrace_model::rollout::change::{ChangeRedoStep, ChangeState, Side};

use super::scope::Scope;
use crate::{Rollout, ServiceError};

/// How many events before its period a redo reads. A cursor, a redrive or an earlier redo may have
/// given the mistake's result to some of them.
const LOOKBACK: u64 = 100_000;

/// The events of a topic that a redo reads.
pub(super) struct Span {
    pub(super) read: Range<u64>,
    /// The first that was published in the period, or that the request names.
    pub(super) first: u64,
}

impl Rollout<'_> {
    /// Returns when the first event was accepted, if the request names it.
    pub(super) async fn requested_since(
        self,
        scope: &Scope,
    ) -> Result<Option<Timestamp>, ServiceError> {
        let Some(from) = scope.request.from else {
            return Ok(None);
        };

        let mut times = Vec::new();
        for route in scope.entries() {
            let first = self.messaging().resolve_start(route, from).await?.first;
            times.extend(self.accepted_at(&route.topic, first).await?);
        }
        Ok(times.into_iter().min())
    }

    /// Counts the events that the whole redo will read, and those that it cannot.
    pub(super) async fn measure_redo(
        self,
        scope: &Scope,
        step: &mut ChangeRedoStep,
    ) -> Result<(), ServiceError> {
        let entries = scope.history.entries.iter();
        let foreign = entries.filter(|name| !scope.is_own(name));
        step.unknown
            .add(UnknownReason::ForeignSource, foreign.count() as u64);

        // Events before a fix's period may have had its mistake too, unless they had its good side.
        let has_earlier = match scope.mistakes.last() {
            Some(mistake) if !scope.renews_all() => {
                mistake.bad_side == Side::Old && !mistake.follows_good_side
            }
            _ => scope
                .change()
                .is_some_and(|change| change.state == ChangeState::Promoted),
        };

        let requested_sequence = scope.request.from.and_then(|from| from.sequence);
        let mut sources = 0;
        let mut has_dropped = false;
        for route in scope.entries() {
            let retained = self.messaging().retained_range(&route.topic).await?;
            let span = self.span(scope, route).await?;
            sources += u32::from(retained.first <= retained.last);
            step.total += span.read.end.saturating_sub(span.read.start);
            self.note_lookup_changes(scope, route, &span, step).await?;

            if span.first <= retained.first {
                let dropped = retained
                    .first
                    .saturating_sub(requested_sequence.unwrap_or(1));
                step.unknown.add(UnknownReason::NotRetained, dropped);
                has_dropped |= dropped > 0;
            } else if has_earlier {
                step.earlier += span.first.min(span.read.end).saturating_sub(retained.first);
            }
        }

        if step.total == 0 && scope.renews_all() {
            let detail = if has_dropped {
                "no event from there up to the end of the change is retained"
            } else {
                "the change routed no event from there on: choose a start before its end"
            };
            return Err(ServiceError::problem("/from", "event_not_kept", detail));
        }
        if sources > 1 && requested_sequence > Some(1) {
            let detail =
                "several topics lead to this change, each with its own sequences: give a time";
            return Err(ServiceError::problem("/from", "invalid_value", detail));
        }
        Ok(())
    }

    /// Names the updates of lookups that the redo would apply to the events of one entry topic.
    async fn note_lookup_changes(
        self,
        scope: &Scope,
        route: &TopicRoute,
        span: &Span,
        step: &mut ChangeRedoStep,
    ) -> Result<(), ServiceError> {
        let sequences = span.first..=span.read.end.saturating_sub(1);
        let mut subscriptions = Vec::new();
        for (_, timeline) in scope.history.affected() {
            let route = scope.catalog.topics.get(&timeline.name.topic);
            let stored = route.and_then(|route| route.subscriptions.get(&timeline.template.name));
            subscriptions.extend(stored.filter(|stored| !stored.is_dormant()));
        }

        for subscription in subscriptions {
            let stages = subscription.settings.config.stages();
            let changes =
                self.lookup_changes(&route.topic, sequences.clone(), subscription, stages);
            step.lookup_changes.extend(changes.await?);
        }
        Ok(())
    }

    pub(super) async fn span(
        self,
        scope: &Scope,
        route: &Arc<TopicRoute>,
    ) -> Result<Span, ServiceError> {
        let topic = &route.topic;
        // Until then, the group could accept more events on the bad side.
        self.context
            .log()
            .adopted(topic.group, scope.catalog.revision)
            .await?;

        let period = scope.period();
        let oldest = self.first_sequence(topic, EventsWanted::From(0)).await?;
        let end = self
            .first_sequence(topic, EventsWanted::Following(period.end))
            .await?;

        if let Some(from) = scope.request.from {
            let first = self.messaging().resolve_start(route, from).await?.first;
            return Ok(Span {
                read: first.max(oldest)..end,
                first,
            });
        }

        let first = self
            .first_sequence(topic, EventsWanted::Following(period.start))
            .await?;
        Ok(Span {
            read: first.saturating_sub(LOOKBACK).max(oldest)..end,
            first,
        })
    }

    /// Returns the sequence of the first wanted event, or else that of the next to come.
    pub(super) async fn first_sequence(
        self,
        topic: &Topic,
        wanted: EventsWanted,
    ) -> Result<u64, ServiceError> {
        let page = self.messaging().retained_page(topic, wanted, 1).await?;
        Ok(page
            .events
            .first()
            .map_or(page.last + 1, |event| event.sequence))
    }
}
