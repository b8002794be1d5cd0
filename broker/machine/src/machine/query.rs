//! Answers read-only queries between two batches.

use millrace_model::jobs::cursor::Cursor;
use millrace_model::log::query::Audit;
use millrace_model::messaging::state::StateSelection;
use millrace_model::{
    DeduplicationKey, Fault, KeyScope, Query, QueryResponse, QueueId, Receipt, Refusal,
    SubscriptionId, Tables, limit,
};

use super::Machine;
use crate::catalog;
use crate::deduplication::Deduplications;
use crate::plugin_state::values;

fn page_size(limit: u32) -> usize {
    limit.min(limit::PAGE_ITEMS_MAX) as usize
}

impl Machine<dyn Tables> {
    /// Answers a query. An audit's `applied` is left at 0, because only the owner of the tables
    /// knows the position in the log.
    ///
    /// # Errors
    /// A [`Fault`] when a row cannot be read or is damaged.
    #[expect(clippy::too_many_lines, reason = "a table: one arm for each query")]
    pub fn query(&self, query: &Query) -> Result<QueryResponse, Fault> {
        if self.reads_moving_topic(query) {
            return Ok(QueryResponse::Refused(Refusal::TopicMoving));
        }

        match query {
            Query::Catalog => Ok(QueryResponse::Catalog(self.catalog())),
            Query::Component(digest) => Ok(match self.catalog.component(&self.tables, digest)? {
                Some(bytes) => QueryResponse::Component(bytes),
                None => QueryResponse::Refused(Refusal::PluginNotFound(digest.clone())),
            }),
            Query::Counters(queue) => self.with_queue(*queue, |queue| {
                let counters = queue.counters(&self.tables, self.state.time)?;
                Ok(QueryResponse::Counters(counters))
            }),
            Query::Peek {
                queue,
                states,
                after,
                limit,
            } => self.with_queue(*queue, |queue| {
                let entries = queue.peek(&self.tables, *states, *after, *limit)?;
                Ok(QueryResponse::Peeked(entries))
            }),
            Query::Parked {
                subscription,
                after,
                limit,
            } => {
                let max = page_size(*limit);
                let page = self.parked.page(&self.tables, *subscription, *after, max);
                page.map(QueryResponse::Parked)
            }
            Query::IdempotentResult {
                scope,
                key,
                has_left,
            } => self.recorded_outcome(*scope, key, *has_left),
            Query::Moving(id) => match self.moves.frozen(*id) {
                Some(queue) => Ok(QueryResponse::Moving(queue.entries())),
                None => self.with_queue(*id, |queue| {
                    Ok(QueryResponse::Moving(queue.in_transit_count()))
                }),
            },
            Query::Events {
                topic,
                wanted,
                limit,
            }
            | Query::EventsSoFar {
                topic,
                wanted,
                limit,
            } => {
                let max = page_size(*limit);
                let page = self.topics.page(&self.tables, *topic, *wanted, max);
                page.map(QueryResponse::Events)
            }
            Query::Decisions { topic, sequence } => {
                let decisions = self.topics.decisions(&self.tables, *topic, *sequence)?;
                Ok(QueryResponse::Decisions(decisions))
            }
            Query::Redrives(queue) => self.with_queue(*queue, |_| {
                let redrives = self.redrives.get(*queue);
                let redrives = redrives.map_or(Vec::new(), |redrives| redrives.tasks().to_vec());
                Ok(QueryResponse::Redrives(redrives))
            }),
            Query::Leased { queue, receipts } => self.with_queue(*queue, |queue| {
                let is_current = |receipt: &&Receipt| {
                    let validity = queue.check_receipt(self.state.time, receipt);
                    matches!(validity, Ok(()) | Err(Refusal::QueueMoving(_)))
                };
                let leased = receipts.iter().filter(is_current);
                Ok(QueryResponse::Leased(leased.copied().collect()))
            }),
            Query::LeasesOf { queue, nonce } => self.with_queue(*queue, |queue| {
                Ok(QueryResponse::LeasesOf(
                    queue.leases_of(self.state.time, *nonce),
                ))
            }),
            Query::LastUse(queue) => {
                self.with_queue(*queue, |queue| Ok(QueryResponse::LastUse(queue.used_at())))
            }
            Query::Trail { before, limit } => {
                let limit = (*limit).min(limit::PAGE_ITEMS_MAX);
                let page = catalog::audit_log_page(&self.tables, &self.state, *before, limit)?;
                Ok(QueryResponse::Trail(page))
            }
            Query::Cursor(id) => Ok(match self.cursors.get(*id) {
                Some(cursor) => {
                    QueryResponse::Cursor(cursor.clone(), self.topics.last(cursor.topic))
                }
                None => QueryResponse::Refused(Refusal::StalePlan(self.state.revision)),
            }),
            Query::State {
                subscription,
                step,
                of_next,
                wanted,
            } => self.plugin_state(*subscription, *step, *of_next, wanted),
            Query::Timers {
                subscription,
                step,
                wanted,
            } => match self.cursor_at(*subscription, *step) {
                Some(_) => self
                    .timer_page(*subscription, wanted)
                    .map(QueryResponse::Timers),
                None => Ok(QueryResponse::Refused(Refusal::StalePlan(
                    self.state.revision,
                ))),
            },
            Query::Records { topic, from, limit } => {
                let records = self.topics.records(&self.tables, *topic, *from, *limit);
                records.map(QueryResponse::Records)
            }
            Query::Delays { topic, from, limit } => {
                let delays = self.topics.delays(&self.tables, *topic, *from, *limit);
                delays.map(QueryResponse::Delays)
            }
            Query::Acceptances { topic, from, limit } => {
                let events = self.topics.acceptances(&self.tables, *topic, *from, *limit);
                events.map(QueryResponse::Acceptances)
            }
            Query::Time => Ok(QueryResponse::Time(self.state.time)),
            Query::Redos(subscription) => Ok(QueryResponse::Redos(self.last_redos(*subscription))),
            Query::Made(wanted) => Ok(QueryResponse::Made(
                self.topics.subscription_outputs(&self.tables, wanted)?,
            )),
            Query::Handover { queue, count, from } => self.handover(*queue, *count, *from),
            Query::LinkRecord(scope, stream) => self.query_link_record(*scope, *stream),
            Query::LinkBuffer {
                queue,
                after,
                limit,
            } => self.query_link_buffer(*queue, *after, *limit),
            Query::FreeCapacity(id) => self.with_queue(*id, |queue| {
                Ok(QueryResponse::FreeCapacity(queue.vacancy()))
            }),
            Query::QueueFootprint(id) => self.with_queue(*id, |queue| {
                self.queue_footprint(*id, queue)
                    .map(QueryResponse::Footprint)
            }),
            Query::TopicFootprint(id, subscriptions) => self
                .topic_footprint(*id, subscriptions)
                .map(QueryResponse::Footprint),
            Query::Exits {
                queue,
                from,
                filter,
                limit,
            } => {
                let start = (*queue, *from);
                let now = self.state.time;
                let mut page = self
                    .histories
                    .search(&self.tables, now, start, filter, *limit)?;
                page.is_purging = self.sweeps.is_purging(*queue);
                Ok(QueryResponse::Exits(page))
            }
            Query::Rewindable {
                queue: id,
                accepted,
                from,
            } => self.with_queue(*id, |queue| {
                if queue.awaits_acked() {
                    return Ok(QueryResponse::Refused(Refusal::QueueMoving((*id).into())));
                }
                let counted = queue.count_rewindable(&self.tables, accepted, *from)?;
                Ok(QueryResponse::Rewindable(counted))
            }),
            Query::Held {
                holder,
                from,
                limit,
            } => self.held_page(*holder, *from, *limit),
            Query::HeldAt { queue, sequences } => self.held_at(*queue, sequences),
            Query::EventStates { topic, sequences } => {
                let states = self.topics.event_states(&self.tables, *topic, sequences);
                states.map(QueryResponse::EventStates)
            }
            Query::Audit => self.run_audit(),
        }
    }

    fn run_audit(&self) -> Result<QueryResponse, Fault> {
        let (digest, rows) = self.digest()?;
        Ok(QueryResponse::Audit(Audit {
            digest,
            applied: 0,
            revision: self.state.revision,
            rows,
            violations: self.audit()?,
        }))
    }

    /// Returns a subscription's cursor, unless `step` is given and the cursor is at another step.
    fn cursor_at(&self, id: SubscriptionId, step: Option<u64>) -> Option<&Cursor> {
        let cursor = self.cursors.get(id);
        cursor.filter(|cursor| step.is_none_or(|step| step == cursor.step))
    }

    /// Reads the state of a subscription's plugin, or with `of_next` the state that a migration is
    /// building. Refused if `step` is given and the cursor is at another step.
    fn plugin_state(
        &self,
        subscription: SubscriptionId,
        step: Option<u64>,
        of_next: bool,
        wanted: &StateSelection,
    ) -> Result<QueryResponse, Fault> {
        let Some(cursor) = self.cursor_at(subscription, step) else {
            return Ok(QueryResponse::Refused(Refusal::StalePlan(
                self.state.revision,
            )));
        };

        // A space holds the values of one state. Space 0 is always empty.
        let space = if of_next {
            cursor
                .migration
                .as_ref()
                .map_or(0, |migration| migration.size.state_id)
        } else {
            cursor.state.state_id
        };
        values::find(&self.tables, &self.state_gaps, space, wanted).map(QueryResponse::State)
    }

    /// Returns the recorded outcome of a request. Refuses if the caller is wrong about whether the
    /// queue has left this group.
    fn recorded_outcome(
        &self,
        scope: KeyScope,
        key: &DeduplicationKey,
        has_left: bool,
    ) -> Result<QueryResponse, Fault> {
        if let KeyScope::Queue(queue) = scope {
            let is_local = self.queues.get(queue).is_some();
            if has_left && is_local {
                // This group has not frozen the queue yet.
                return Ok(QueryResponse::Refused(Refusal::QueueMoving(queue.into())));
            }
            if !has_left && !is_local {
                return Ok(QueryResponse::Refused(self.missing_queue(queue)));
            }
        }
        let earlier = Deduplications::lookup(&self.tables, self.state.time, scope, key)?;
        Ok(match earlier {
            Some(Err(refusal)) => QueryResponse::Refused(refusal),
            Some(Ok(results)) => QueryResponse::IdempotentResult(Some(results)),
            None => QueryResponse::IdempotentResult(None),
        })
    }

    /// Answers a query about a queue, or refuses it if the queue is not in this group.
    fn with_queue(
        &self,
        id: QueueId,
        answer: impl FnOnce(&crate::queue::Queue) -> Result<QueryResponse, Fault>,
    ) -> Result<QueryResponse, Fault> {
        match self.queues.get(id) {
            Some(queue) => answer(&queue),
            None => Ok(QueryResponse::Refused(self.missing_queue(id))),
        }
    }
}
