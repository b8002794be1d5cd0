//! The redo of a change: gives retained events the outcome of the routing in force.
//!
//! Nothing is stored but each event's record, which is replaced together with its messages. So a
//! client can resume a redo on any node, and a repeat changes nothing.

mod commit;
mod difference;
mod inherited;
mod page;
mod parts;
mod record;
mod scope;

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use millrace_model::base::unknown::UnknownReason;
use millrace_model::catalog::{RoutingChange, Topic, TopicRoute};
use millrace_model::log::query::EventsWanted;
use millrace_model::rollout::change::{ChangeRedo, ChangeRedoStep, ChangeState};
use millrace_model::{Refusal, Timestamp, TopicId};
use tokio::time::Instant;

use self::page::TopicRedo;
use self::scope::Scope;
use super::rehearsal::READ_BYTES;
use super::wrong_messages::Search;
use crate::auth::access::{Action, Resource};
use crate::messaging::scan::SCAN_TIME;
use crate::{Messaging, Principal, Rollout, ServiceError};

/// How many events before its range a redo reads. A cursor, a redrive or an earlier redo may have
/// given the losing side to some of them.
const LOOKBACK: u64 = 100_000;

/// The events of a topic that a redo reads.
struct Span {
    read: Range<u64>,
    /// The first that was published under the losing side, or that the request names.
    first: u64,
}

impl Rollout<'_> {
    /// Takes one step of the redo of a change.
    ///
    /// # Errors
    /// `change_not_found`, `change_open`, `change_superseded`, `forbidden`, `account_full`,
    /// `overloaded`, a validation error, or an availability error.
    pub async fn redo_change(
        self,
        principal: Principal,
        number: u64,
        request: ChangeRedo,
    ) -> Result<ChangeRedoStep, ServiceError> {
        let change = self.readable_change(principal, number).await?;
        ServiceError::check(
            request
                .from
                .and_then(|from| from.problem("/from"))
                .into_iter()
                .collect(),
        )?;
        let position = request
            .after
            .as_deref()
            .map(|text| parse_position(text, &change))
            .transpose()?;

        let account = change.account;
        let mut scope = Scope::new(self.context.full_catalog(), change, request, None);
        self.authorize_redo(principal, &scope).await?;
        if let Some(since) = self.requested_since(&scope).await? {
            scope = Scope::new(scope.catalog, scope.change, scope.request, Some(since));
            self.authorize_redo(principal, &scope).await?;
        }
        scope.check(|text| self.auth().redact_names(principal, text, None))?;
        let slot = self.state.rehearsals.take(account)?;
        if !scope.request.dry_run {
            self.messaging().check_storage()?;
            // One entry stands for all steps that this node takes in a row.
            let is_continued = scope
                .request
                .after
                .as_ref()
                .is_some_and(|after| self.state.searches.has(&search_key(&scope, after)));
            if !is_continued && let Some(name) = scope.affected.values().next() {
                self.auth()
                    .audit(principal, Action::Redrive, name.short().resource())
                    .await?;
            }
        }

        // In the lane, a step that has begun also ends if the client leaves.
        let context = self.context.isolated(READ_BYTES).unscoped();
        let owned = self.with(&context).owned();
        let work = async move |_: Messaging<'_>| {
            let _slot = slot;
            Box::pin(owned.part().redo_step(&scope, position)).await
        };
        self.messaging().in_scan_lane(work).await
    }

    /// Returns when the first event was accepted, if the request names it.
    async fn requested_since(self, scope: &Scope) -> Result<Option<Timestamp>, ServiceError> {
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

    /// Requires the rights of a redo of each affected subscription.
    async fn authorize_redo(self, principal: Principal, scope: &Scope) -> Result<(), ServiceError> {
        let account = scope.change.account;
        for route in scope.entries() {
            let topic = route.topic.name.short(account);
            self.auth()
                .authorize(principal, Action::Peek, Resource::Topic(topic.as_str()))
                .await?;
        }

        let catalog = self.context.log().catalog();
        for name in BTreeSet::from_iter(scope.affected.values()) {
            let name = name.short();
            self.auth()
                .authorize(principal, Action::Redrive, name.resource())
                .await?;

            let stored = catalog
                .topics
                .get(&name.topic)
                .and_then(|route| route.subscriptions.get(name.subscription.as_ref()?));
            if !scope.request.dry_run
                && let Some(stored) = stored
            {
                self.catalog()
                    .check_redo_effects(principal, &catalog, stored)?;
            }
        }

        if scope.request.dry_run {
            return Ok(());
        }

        // Deleted members have had queues too.
        for queue in scope.member_queues() {
            let name = queue.short(account);
            self.auth().check_not_denied(
                principal,
                Action::Purge,
                Resource::Queue(name.as_str()),
            )?;
        }
        Ok(())
    }

    async fn redo_step(
        self,
        scope: &Scope,
        position: Option<(TopicId, u64)>,
    ) -> Result<ChangeRedoStep, ServiceError> {
        let mut step = ChangeRedoStep::default();
        if position.is_none() {
            self.measure_redo(scope, &mut step).await?;
        }

        let until = Instant::now() + SCAN_TIME;
        let (resumed_topic, resumed_at) = position.unwrap_or((TopicId(0), 0));

        let mut remaining_routes = scope.entries();
        remaining_routes.retain(|route| route.topic.id >= resumed_topic);

        for route in remaining_routes {
            let mut span = self.span(scope, route).await?;
            let mut search = Search::default();
            if route.topic.id == resumed_topic
                && let Some(after) = &scope.request.after
            {
                let dropped = span.read.start.saturating_sub(resumed_at);
                step.unknown.add(UnknownReason::NotRetained, dropped);
                span.read.start = span.read.start.max(resumed_at);
                search = self.state.searches.resume(&search_key(scope, after));
            }

            let mut redo = TopicRedo::new(self, scope, route, span.first, search)?;
            while !span.read.is_empty() {
                match redo.advance(&mut span.read, &mut step).await {
                    Ok(()) if Instant::now() < until || span.read.is_empty() => continue,
                    Ok(()) | Err(ServiceError::Refused(Refusal::StalePlan(_))) => {}
                    Err(ServiceError::Refused(refusal)) => step.obstacle = Some(describe(&refusal)),
                    // The counts so far must not be lost. The next request meets the error again.
                    Err(_) if step.processed > 0 => {}
                    Err(error) => return Err(error),
                }

                let next = format!(
                    "{}-{}-{}",
                    scope.change.latest.revision.0, route.topic.id.0, span.read.start
                );
                self.state
                    .searches
                    .pause(search_key(scope, &next), redo.search);
                step.next = Some(next);
                return Ok(step);
            }
        }
        Ok(step)
    }

    /// Counts the events that the whole redo will read, and those that it cannot.
    async fn measure_redo(
        self,
        scope: &Scope,
        step: &mut ChangeRedoStep,
    ) -> Result<(), ServiceError> {
        let foreign = scope
            .sides
            .entries
            .iter()
            .filter(|name| !scope.sides.is_own(name));
        step.unknown
            .add(UnknownReason::ForeignSource, foreign.count() as u64);

        let requested_sequence = scope.request.from.and_then(|from| from.sequence);
        let mut sources = 0;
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
            } else if scope.change.state == ChangeState::Promoted && !scope.is_revert {
                step.earlier += span.first.min(span.read.end).saturating_sub(retained.first);
            }
        }

        if step.total == 0 && scope.request.from.is_some() {
            let detail = "no event from there up to the end of the change is retained";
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
        let subscriptions = scope.affected.keys().filter_map(|id| scope.stored(*id));
        let subscriptions = Vec::from_iter(subscriptions.filter(|stored| !stored.is_dormant()));

        for subscription in subscriptions {
            let stages = subscription.settings.config.stages();
            let changes =
                self.lookup_changes(&route.topic, sequences.clone(), subscription, stages);
            step.lookup_changes.extend(changes.await?);
        }
        Ok(())
    }

    async fn span(self, scope: &Scope, route: &Arc<TopicRoute>) -> Result<Span, ServiceError> {
        let topic = &route.topic;
        // Until then, the group could accept more events on the losing side.
        self.context
            .log()
            .adopted(topic.group, scope.catalog.revision)
            .await?;
        let oldest = self.first_sequence(topic, EventsWanted::From(0)).await?;
        let end = self
            .first_sequence(topic, EventsWanted::Following(scope.change.latest.revision))
            .await?;

        if let Some(from) = scope.request.from {
            let first = self.messaging().resolve_start(route, from).await?.first;
            return Ok(Span {
                read: first.max(oldest)..end,
                first,
            });
        }

        let by_revision = self
            .first_sequence(topic, EventsWanted::Following(scope.began))
            .await?;
        let by_time = self
            .first_sequence(topic, EventsWanted::Since(scope.created_at))
            .await?;
        let first = by_revision.max(by_time);
        Ok(Span {
            read: first.saturating_sub(LOOKBACK).max(oldest)..end,
            first,
        })
    }

    /// Returns the sequence of the first wanted event, or else that of the next to come.
    async fn first_sequence(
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

fn search_key(scope: &Scope, position: &str) -> String {
    format!("{position} {}", scope.request.dry_run)
}

/// Reads the topic and sequence of a position, which also names the state of its change.
fn parse_position(text: &str, change: &RoutingChange) -> Result<(TopicId, u64), ServiceError> {
    let invalid = || {
        ServiceError::problem(
            "/after",
            "invalid_value",
            "must be `next` of the previous step",
        )
    };
    let numbers: Result<Vec<u64>, _> = text.splitn(3, '-').map(str::parse).collect();
    let Ok(&[revision, topic, sequence]) = numbers.as_deref() else {
        return Err(invalid());
    };

    if revision != change.latest.revision.0 {
        let detail = format!(
            "change {} was rolled back during this redo: start the redo again",
            change.number
        );
        return Err(ServiceError::problem("", "change_ended", detail));
    }
    Ok((TopicId(topic.try_into().map_err(|_| invalid())?), sequence))
}

/// The usual advice for a full queue includes a purge, which would delete the corrections.
fn describe(refusal: &Refusal) -> String {
    match refusal {
        Refusal::QueueFull(name) => format!("queue {name:?} is full: consume, or raise its limits"),
        other => other.to_string(),
    }
}
