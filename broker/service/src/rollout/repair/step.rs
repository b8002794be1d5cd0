//! One step of a redo: it reads on from its position, and then returns to the queues that were full.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use millrace_model::base::refusal::WhichQueue;
use millrace_model::base::unknown::UnknownReason;
use millrace_model::catalog::TopicRoute;
use millrace_model::rollout::change::ChangeRedoStep;
use millrace_model::{QueueId, Refusal, TopicId};
use tokio::time::Instant;

use super::access::Rights;
use super::commit::{Pass, Searches, Stop};
use super::order::Order;
use super::page::TopicRedo;
use super::position::{ALL_READ, Position};
use super::room::{self, AccountRoom};
use super::scope::Scope;
use crate::messaging::scan::SCAN_TIME;
use crate::{Rollout, ServiceError};

/// What a redo has read of its queues and its account.
#[derive(Default)]
pub(super) struct Indexes {
    /// By topic, and by the skipped queue to which the redo has returned.
    searches: BTreeMap<(TopicId, Option<QueueId>), Searches>,
    order: Order,
    account: AccountRoom,
}

pub(super) struct Step<'s> {
    rollout: Rollout<'s>,
    scope: &'s Scope,
    rights: &'s Rights,
    position: Position,
    indexes: Indexes,
    /// How many more events it may correct.
    allowance: u64,
    until: Instant,
    pub(super) results: ChangeRedoStep,
    /// See [`Pass::authors`].
    pub(super) authors: BTreeMap<String, usize>,
}

impl<'s> Step<'s> {
    pub(super) fn new(
        rollout: Rollout<'s>,
        (scope, rights): (&'s Scope, &'s Rights),
        position: Position,
        indexes: Option<Indexes>,
    ) -> Self {
        Self {
            rollout,
            scope,
            rights,
            position,
            indexes: indexes.unwrap_or_default(),
            allowance: scope.request.limit.map_or(u64::MAX, u64::from),
            until: Instant::now() + SCAN_TIME,
            results: ChangeRedoStep::default(),
            authors: BTreeMap::new(),
        }
    }

    pub(super) async fn take(&mut self) -> Result<(), ServiceError> {
        if self.scope.request.after.is_none() {
            let measuring = self.rollout.measure_redo(self.scope, &mut self.results);
            measuring.await?;
        }

        let mut stop = self.read_on().await;
        if matches!(stop, Ok(None)) {
            stop = self.return_to_skipped().await;
        }
        match stop.unwrap_or_else(|error| Some(Stop::Error(error))) {
            None => return Ok(()),
            Some(Stop::Limit | Stop::Error(ServiceError::Refused(Refusal::StalePlan(_)))) => {}
            Some(Stop::Full(mut obstacle)) => {
                if self.position.topic == ALL_READ && self.position.skipped.len() == 1 {
                    obstacle += "; the other queues are done";
                }
                self.results.obstacle = Some(obstacle);
            }
            Some(Stop::Error(ServiceError::Refused(refusal))) => {
                self.results.obstacle = Some(describe(self.scope, refusal));
            }
            // The counts so far must not be lost. The next request meets the error again.
            Some(Stop::Error(_)) if self.results.processed > 0 => {}
            Some(Stop::Error(error)) => return Err(error),
        }

        let skipped = self.position.skipped.iter();
        self.results.waiting = skipped.fold(0, |sum, skipped| sum.saturating_add(skipped.count));
        let next = self.position.to_string();
        let indexes = std::mem::take(&mut self.indexes);
        let paused = &self.rollout.state.paused.redos;
        paused.pause(self.scope.key(&next), indexes);
        self.results.next = Some(next);
        Ok(())
    }

    /// Reads the events that no step has read. Returns `None` after the last.
    async fn read_on(&mut self) -> Result<Option<Stop>, ServiceError> {
        let mut routes = self.scope.entries();
        routes.retain(|route| route.topic.id >= self.position.topic);

        for route in routes {
            let mut span = self.rollout.span(self.scope, route).await?;
            if route.topic.id == self.position.topic {
                let dropped = span.read.start.saturating_sub(self.position.sequence);
                let unknown = &mut self.results.unknown;
                unknown.add(UnknownReason::NotRetained, dropped);
                span.read.start = span.read.start.max(self.position.sequence);
            }

            let stop = self.pass(route, None, span.first, &mut span.read).await;
            self.position.topic = route.topic.id;
            self.position.sequence = span.read.start;
            if stop.is_some() {
                return Ok(stop);
            }
        }

        self.position.topic = ALL_READ;
        self.position.sequence = 0;
        Ok(None)
    }

    /// Gives each skipped queue a turn. Returns `None` once none is left.
    async fn return_to_skipped(&mut self) -> Result<Option<Stop>, ServiceError> {
        let routes = self.scope.entries();
        let mut last_stop = None;
        for _ in 0..self.position.skipped.len() {
            let topic = self.position.skipped[0].topic;
            let stop = match routes.iter().find(|route| route.topic.id == topic) {
                Some(route) => self.return_to_first(route).await?,
                None => None,
            };

            // One that has had its turn goes last, so that none starves.
            let skipped = self.position.skipped.remove(0);
            let Some(stop) = stop else { continue };
            self.position.skipped.push(skipped);
            if !matches!(stop, Stop::Full(_)) || Instant::now() >= self.until {
                return Ok(Some(stop));
            }
            last_stop = Some(stop);
        }
        Ok(last_stop)
    }

    async fn return_to_first(
        &mut self,
        route: &Arc<TopicRoute>,
    ) -> Result<Option<Stop>, ServiceError> {
        let skipped = &mut self.position.skipped[0];
        let id = skipped.queue;
        let mut unread = skipped.events.clone();

        // After its deletion, its corrections go elsewhere or nowhere, which a repeat finds out.
        let Some(queue) = self.scope.catalog.whole_queue(id) else {
            let unknown = &mut self.results.unknown;
            unknown.add(UnknownReason::OtherRouting, skipped.count);
            return Ok(None);
        };

        let digest = self.rollout.usage_digest(queue).await?;
        if digest != skipped.digest {
            skipped.unused_since = self.rollout.context.clock().now();
        }

        let stop = self.pass(route, Some(id), unread.start, &mut unread).await;
        let skipped = &mut self.position.skipped[0];
        skipped.events.start = unread.start;
        if stop.is_some() {
            skipped.digest = self.rollout.usage_digest(queue).await?;
        }
        Ok(stop)
    }

    /// Corrects the events of `unread`, and removes those that are done. Returns `None` after the
    /// last.
    async fn pass(
        &mut self,
        route: &Arc<TopicRoute>,
        focus: Option<QueueId>,
        first: u64,
        unread: &mut Range<u64>,
    ) -> Option<Stop> {
        let mut redo = TopicRedo::new(self.rollout, (self.scope, self.rights), route, first);
        let key = (route.topic.id, focus);
        let mut pass = Pass {
            focus,
            skipped: &mut self.position.skipped,
            allowance: &mut self.allowance,
            searches: self.indexes.searches.entry(key).or_default(),
            order: &mut self.indexes.order,
            account: &mut self.indexes.account,
            authors: &mut self.authors,
        };

        while !unread.is_empty() {
            match redo.advance(unread, &mut pass, &mut self.results).await {
                Ok(None) if Instant::now() < self.until || unread.is_empty() => {}
                Ok(None) => return Some(Stop::Limit),
                Ok(stop) => return stop,
                Err(error) => return Some(Stop::Error(error)),
            }
        }
        self.indexes.searches.remove(&key);
        None
    }
}

/// Says why a refusal keeps a repair waiting.
pub(super) fn describe(scope: &Scope, refusal: Refusal) -> String {
    match refusal {
        Refusal::QueueFull(name) => room::describe_full(&name, true),
        Refusal::QueueMoving(WhichQueue::Id(id))
            if let Some(queue) = scope.catalog.whole_queue(id) =>
        {
            Refusal::QueueMoving((&queue.name.short(scope.account)).into()).to_string()
        }
        other => other.to_string(),
    }
}
