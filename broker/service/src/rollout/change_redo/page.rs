//! Finds what is wrong with the next events of one topic.

use std::collections::BTreeMap;
use std::ops::Range;
use std::slice;
use std::sync::Arc;

use bytes::Bytes;
use millrace_model::base::unknown::UnknownReason;
use millrace_model::catalog::TopicRoute;
use millrace_model::config::subscription::Canary;
use millrace_model::log::query::EventRecord;
use millrace_model::rollout::change::ChangeRedoStep;
use millrace_model::router::TopicRules;
use millrace_model::{Decisions, Event, Plan, SubscriptionId, limit};
use tokio::time::Instant;

use super::commit::{Examined, Writer};
use super::difference::Comparer;
use super::parts::{Difference, Skip};
use super::record;
use super::scope::Scope;
use crate::limits::memory::truncate_to_response_limit;
use crate::messaging::scan::SCAN_TIME;
use crate::rollout::rehearsal::reach::Reach;
use crate::rollout::rehearsal::{Batch, Rehearsal};
use crate::rollout::wrong_messages::Search;
use crate::schema::Schemas;
use crate::{Rollout, ServiceError};

pub(super) struct TopicRedo<'r> {
    rollout: Rollout<'r>,
    scope: &'r Scope,
    route: &'r Arc<TopicRoute>,
    /// Earlier events are compared only if the losing side has decided on them later.
    first: u64,
    reach: Reach,
    rehearsal: Rehearsal,
    rules: Arc<dyn TopicRules>,
    /// The filters of the topic's asynchronous subscriptions on which the result depends.
    needed_asynchronous: Vec<(SubscriptionId, Vec<Reach>)>,
    /// The next event of each cursor.
    cursors: BTreeMap<SubscriptionId, u64>,
    pub(super) search: Search,
}

impl<'r> TopicRedo<'r> {
    pub(super) fn new(
        rollout: Rollout<'r>,
        scope: &'r Scope,
        route: &'r Arc<TopicRoute>,
        first: u64,
        search: Search,
    ) -> Result<Self, ServiceError> {
        let sides = &scope.sides;
        let asynchronous = sides.needed.iter().copied().filter(|id| {
            sides.names[id].topic == route.topic.name
                && sides
                    .versions(*id)
                    .any(|(_, version)| version.is_asynchronous())
        });

        Ok(Self {
            rollout,
            scope,
            route,
            first,
            reach: Reach::of_members(sides, &route.topic.name),
            rehearsal: Rehearsal::new(rollout.context, Arc::clone(scope.in_force()))?,
            rules: rollout.messaging().rules_with(
                &Schemas::default(),
                scope.in_force(),
                &route.topic,
            ),
            needed_asynchronous: asynchronous
                .map(|id| (id, Reach::of_subscription(sides, id)))
                .collect(),
            cursors: BTreeMap::new(),
            search,
        })
    }

    /// Corrects the first events of `unread`, and removes those that are done, also on an error.
    pub(super) async fn advance(
        &mut self,
        unread: &mut Range<u64>,
        step: &mut ChangeRedoStep,
    ) -> Result<(), ServiceError> {
        let topic = &self.route.topic;
        // Read first, so that the records have all that the cursors did up to these positions.
        self.read_cursors().await?;

        let writer = Writer {
            rollout: self.rollout,
            scope: self.scope,
            topic,
        };
        let mut records = writer.records(unread.start).await?;
        records.retain(|record| record.event.sequence < unread.end);
        truncate_to_response_limit(&mut records, |record| record.event.payload);

        let retained_from = records
            .first()
            .map_or(unread.end, |record| record.event.sequence);
        step.unknown.add(
            UnknownReason::NotRetained,
            retained_from.saturating_sub(unread.start.max(self.first)),
        );
        step.processed += retained_from - unread.start;
        unread.start = retained_from;

        let mut end = records
            .last()
            .map_or(unread.end, |record| record.event.sequence + 1);
        records.retain(|record| self.may_have_lost(record));
        let mut examined = self.examine_all(records, &mut end).await?;
        self.forget_discarded(&mut examined).await?;

        let blocked = writer.correct(examined, &mut self.search, step).await?;
        end = blocked.as_ref().map_or(end, |(sequence, _)| *sequence);
        step.processed += end - unread.start;
        unread.start = end;
        blocked.map_or(Ok(()), |(_, error)| Err(error))
    }

    /// Drops the parked entries that are gone from their lists, so that they are not counted.
    async fn forget_discarded(&self, examined: &mut [Examined]) -> Result<(), ServiceError> {
        let messaging = self.rollout.messaging();
        for Examined { result, .. } in examined {
            let Ok(Some(difference)) = result else {
                continue;
            };
            for (list, sequence) in std::mem::take(&mut difference.unparked) {
                let next = match self.scope.stored(list) {
                    Some(_) => {
                        messaging
                            .parked_page(self.route.topic.group, list, Some(sequence - 1), 1)
                            .await?
                    }
                    None => Vec::new(),
                };
                if next
                    .first()
                    .is_some_and(|parked| parked.sequence == sequence)
                {
                    difference.unparked.push((list, sequence));
                }
            }
        }
        Ok(())
    }

    async fn read_cursors(&mut self) -> Result<(), ServiceError> {
        let stored = &self.scope.catalog.topics[&self.route.topic.name];
        // A dormant subscription takes no further event once its change has closed.
        for subscription in stored.asynchronous_subscriptions().filter(|subscription| {
            !subscription.is_dormant() || subscription.open_change().is_some()
        }) {
            let status = self
                .rollout
                .messaging()
                .cursor_of(stored.topic.group, subscription.id)
                .await??;
            self.cursors.insert(subscription.id, status.cursor.next);
        }
        Ok(())
    }

    fn lags(&self, id: SubscriptionId, record: &EventRecord) -> bool {
        self.cursors
            .get(&id)
            .is_some_and(|next| *next <= record.event.sequence)
    }

    /// Returns whether the losing side may have decided on an event.
    fn may_have_lost(&self, record: &EventRecord) -> bool {
        let change = &self.scope.change;
        let is_recent = |part: &Decisions| {
            let is_covered = part
                .decisions
                .iter()
                .any(|made| self.scope.affected.contains_key(&made.subscription));
            part.corrected_at().or(is_covered.then_some(part.revision)) >= Some(self.scope.began)
        };
        let published = &record.decisions[0];
        if record.event.sequence < self.first {
            return record.decisions.iter().any(is_recent);
        }

        // With a fallback or during a canary, an event has the winning side from the start.
        let is_drawn =
            !change.is_self_contained && record.acceptance.revision >= change.opened.revision;
        let has_won = is_drawn && change.side_of(record.acceptance) == change.state.in_force();
        !has_won || published.corrected_at().is_some() || record.decisions.len() > 1
    }

    /// Compares events until the page has taken long or is large. It then lowers `end`.
    async fn examine_all(
        &mut self,
        records: Vec<EventRecord>,
        end: &mut u64,
    ) -> Result<Vec<Examined>, ServiceError> {
        let places = records.iter().map(|record| record.event.payload).collect();
        let texts = self
            .rollout
            .context
            .log()
            .payloads(self.route.topic.group, places)
            .await?;
        let until = Instant::now() + SCAN_TIME;

        let mut examined = Vec::new();
        let mut bytes = 0;
        for (record, text) in records.into_iter().zip(texts) {
            if !examined.is_empty()
                && (bytes >= limit::REQUEST_BYTES_MAX || Instant::now() >= until)
            {
                *end = record.event.sequence;
                break;
            }

            let event = Event::from_stored(text)
                .map_err(|_| ServiceError::bug("a stored event cannot be read"))?;
            let result = self.examine(&record, &event).await?;
            if let Ok(Some(difference)) = &result {
                let bodies = difference
                    .missing
                    .iter()
                    .filter_map(|missing| missing.body.as_ref());
                bytes += bodies.map(Bytes::len).sum::<usize>()
                    + difference.entries.len() * limit::ROW_BYTES;
            }
            examined.push(Examined {
                record,
                event,
                result,
            });
        }
        Ok(examined)
    }

    async fn examine(
        &mut self,
        record: &EventRecord,
        event: &Event,
    ) -> Result<Result<Option<Difference>, Skip>, ServiceError> {
        let mut decisions = record.decisions.iter().flat_map(|part| &part.decisions);
        if !decisions.any(|made| self.scope.affected.contains_key(&made.subscription))
            && !self.reach.may_take(event)
        {
            return Ok(Ok(None));
        }
        let stateful = match self.stateful_asynchronous(record, event) {
            Ok(stateful) => stateful,
            Err(reason) => return Ok(Err(Skip::Unknown(reason))),
        };
        let Some(recorded) = record::read(&record.decisions) else {
            return Ok(Err(Skip::Unknown(UnknownReason::IncompleteRecord)));
        };

        let plans = self.plan(record, event).await?;
        let comparer = Comparer {
            scope: self.scope,
            record,
            event,
            home: self.route.topic.group,
            stateful: &stateful,
        };
        let result = comparer.compare(&recorded, &plans);

        // Consumers may rely on the schema in force, which an earlier event need not meet.
        let may_have_new_rules = record.acceptance.revision < self.route.topic.settings.version;
        if may_have_new_rules && self.rules.refusal(event.clone()).await.is_some() {
            return Ok(Err(Skip::Fails));
        }
        Ok(result)
    }

    /// Returns the stateful subscriptions that take an event on both sides, or why no part of its
    /// outcome can be planned.
    fn stateful_asynchronous(
        &self,
        record: &EventRecord,
        event: &Event,
    ) -> Result<Vec<SubscriptionId>, UnknownReason> {
        if !self.has_admission_in_force(record) {
            return Err(UnknownReason::OtherAdmission);
        }

        let sides = &self.scope.sides;
        let mut stateful = Vec::new();
        for (id, filters) in &self.needed_asynchronous {
            // A deleted plugin may have been a window.
            let lacks_plugin = sides.versions(*id).any(|(catalog, version)| {
                version
                    .settings
                    .config
                    .stages()
                    .iter()
                    .any(|stage| catalog.plugin(&stage.name, &stage.version).is_none())
            });
            match filters
                .iter()
                .filter(|filter| filter.may_take(event))
                .count()
            {
                0 => {}
                2 if sides.is_stateful(*id) => stateful.push(*id),
                _ if lacks_plugin || sides.is_stateful(*id) => return Err(UnknownReason::Stateful),
                _ if self.lags(*id, record) => return Err(UnknownReason::Lagging),
                _ => {}
            }
        }
        Ok(stateful)
    }

    fn has_admission_in_force(&self, record: &EventRecord) -> bool {
        let topic = &self.route.topic;
        let in_force = topic.settings.config.stages();
        let change = &self.scope.change;
        if let Some(member) = change.members.get(&topic.admission_id())
            && record.acceptance.revision >= change.opened.revision
        {
            return member
                .on(change.side_of(record.acceptance))
                .is_some_and(|rules| *rules.version.stages == *in_force);
        }

        let history = topic.history();
        let Some(then) = history
            .iter()
            .rfind(|deployment| deployment.revision <= record.acceptance.revision)
        else {
            return in_force.is_empty() && history.first().is_none_or(|first| first.number == 1);
        };
        *then.pipeline == *in_force && then.canary.as_ref().is_none_or(Canary::is_shadow)
    }

    /// Plans an event as a publish does, and as each stateless cursor that has passed it.
    async fn plan(
        &mut self,
        record: &EventRecord,
        event: &Event,
    ) -> Result<Vec<Plan>, ServiceError> {
        let batch = Batch {
            route: self.route,
            events: slice::from_ref(event),
            accepted_at: record.event.accepted_at,
        };
        let mut plans = self.rehearsal.plan(batch, None).await?;
        for subscription in self.route.asynchronous_subscriptions() {
            if !self.scope.sides.is_stateful(subscription.id) && !self.lags(subscription.id, record)
            {
                plans.extend(self.rehearsal.plan(batch, Some(subscription)).await?);
            }
        }

        let now = self.rollout.context.clock().now();
        let delay_ms = event
            .deliver_at()
            .map(|due| due.since(now))
            .filter(|delay| *delay > 0);
        self.rollout.messaging().complete_plans(
            &self.scope.catalog,
            self.route.topic.group,
            &mut plans,
        );
        for delivery in plans.iter_mut().flat_map(|plan| &mut plan.deliveries) {
            delivery.delay_ms = delivery.delay_ms.or(delay_ms);
        }
        Ok(plans)
    }
}
