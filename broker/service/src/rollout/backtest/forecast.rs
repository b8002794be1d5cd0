//! Predicts a redo: compares the candidate's outputs with the record of what was delivered.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use millrace_model::base::unknown::{UnknownReason, Unknowns};
use millrace_model::catalog::{Catalog, Subscription, TopicRoute};
use millrace_model::log::delivered::{self, Difference, RecordedDelivery};
use millrace_model::log::query::{DeliveryRecordQuery, DeliveryRecords, RetainedEventRef};
use millrace_model::messaging::decision::{Detail, EventOutputs};
use millrace_model::messaging::output::{Destination, Original, Output};
use millrace_model::rollout::backtest::{QueueForecast, RedoForecast};
use millrace_model::router::{BacktestRequest, Compared};
use millrace_model::{Event, GroupId, Query, QueueId, limit};

use crate::base::lookup::ResolvedSubscription;
use crate::rollout::wrong_messages::{Comparison, Search, WrongMessages};
use crate::{Rollout, ServiceError};

/// The forecast while one page of events is added to it.
pub(super) struct Forecast<'f> {
    catalog: &'f Arc<Catalog>,
    route: &'f Arc<TopicRoute>,
    candidate: &'f Arc<Subscription>,
    total: RedoForecast,
    records: BTreeMap<u64, (RetainedEventRef, EventOutputs)>,
    /// The events of the page that change.
    changed: BTreeSet<u64>,
    /// The parked events: the sequence of each in the topic, and in the parked list.
    parked: Vec<(u64, u64)>,
    wrong: WrongMessages,
    /// Whether a redo would fail with `other_account`.
    is_refused: bool,
}

impl Forecast<'_> {
    /// Adds an event with the candidate's outputs, which are `None` if the candidate failed.
    fn add(&mut self, sequence: u64, event: &Event, outputs: Option<&[Output]>) {
        let Some((kept, made)) = self.records.remove(&sequence) else {
            return;
        };
        let Some(outputs) = outputs else {
            self.total.failed += 1;
            return;
        };

        let wanted: Option<Vec<_>> = outputs.iter().map(message).collect();
        let is_recordable = made.is_complete() && outputs.len() <= limit::DECISIONS_KEPT_MAX;
        let (Some(mut wanted), true) = (wanted, is_recordable) else {
            self.total.passed_over += 1;
            return;
        };

        let record = made.messages();
        delivered::align(&Original::new(event), &record, outputs, &mut wanted);
        let compared = Comparison {
            kept: &kept,
            event,
            made: &made,
            difference: Difference::between(&record, &wanted),
            record,
            wanted,
        };

        self.is_refused |= compared.reaches_other_account(self.catalog, &self.route.topic.name);
        if compared.difference.is_change {
            self.changed.insert(sequence);
        }
        if let Some(parked_sequence) = made.parked {
            self.parked.push((sequence, parked_sequence));
        }
        self.wrong
            .add(Some(&self.candidate.name), &compared, |_| true);
        for index in &compared.difference.missing {
            self.count(compared.wanted[*index].queue, |queue| queue.sent += 1);
        }
    }

    fn count(&mut self, id: QueueId, count: impl FnOnce(&mut QueueForecast)) {
        if let Some(queue) = self.catalog.queue(id) {
            count(self.total.queues.entry(queue.name.to_string()).or_default());
        }
    }
}

/// Converts an output to a message; `None` if it goes to a topic.
fn message(output: &Output) -> Option<RecordedDelivery> {
    let Destination::Queue(queue) = output.to else {
        return None;
    };
    Some(RecordedDelivery {
        queue,
        sequence: 0,
        content_hash: output.content,
        detail: Detail {
            delay_ms: output.delay_ms,
            ..Detail::default()
        },
    })
}

impl Rollout<'_> {
    /// Continues a forecast with at most `limit` events, from the sequence `from` on.
    pub(super) async fn begin_forecast<'f>(
        self,
        candidate: ResolvedSubscription<'f>,
        total: RedoForecast,
        from: u64,
        limit: u32,
    ) -> Result<Forecast<'f>, ServiceError> {
        let ResolvedSubscription {
            catalog,
            route,
            subscription: candidate,
        } = candidate;
        let wanted = DeliveryRecordQuery {
            topic: route.topic.id,
            subscription: candidate.id,
            from,
            limit,
        };
        let made = self
            .context
            .read(self.group_now(route), Query::Made(wanted));
        let DeliveryRecords { events, .. } = made.await??;

        Ok(Forecast {
            catalog,
            route,
            candidate,
            total,
            records: events
                .into_iter()
                .map(|(event, outputs)| (event.sequence, (event, outputs)))
                .collect(),
            changed: BTreeSet::new(),
            parked: Vec::new(),
            wrong: WrongMessages::default(),
            is_refused: false,
        })
    }

    /// Returns the current group of a topic, which may have moved since the backtest began.
    fn group_now(self, route: &TopicRoute) -> GroupId {
        let catalog = self.context.log().catalog();
        let latest = catalog.topics.get(&route.topic.name);
        latest.map_or(route.topic.group, |latest| latest.topic.group)
    }

    /// Adds one event that the backtest has compared.
    pub(super) async fn forecast_event(
        self,
        forecast: &mut Forecast<'_>,
        kept: &RetainedEventRef,
        event: &Event,
        compared: &Compared,
    ) -> Result<(), ServiceError> {
        let has_run = compared.is_taken && !compared.is_excluded;
        if has_run || !forecast.records.contains_key(&kept.sequence) {
            forecast.add(kept.sequence, event, compared.outputs.as_deref());
            return Ok(());
        }

        // The filter has changed since it matched the event. A redo does not apply the filter
        // again, so run the candidate without it.
        let mut unfiltered = Arc::clone(forecast.candidate);
        let config = &mut Arc::make_mut(&mut unfiltered).settings.config;
        config.filter = None;
        config.unmatched = false;
        let request = BacktestRequest {
            catalog: Arc::clone(forecast.catalog),
            route: Arc::clone(forecast.route),
            versions: [Arc::clone(&unfiltered), unfiltered],
            events: Arc::new([event.clone()]),
            accepted_at: vec![kept.accepted_at],
            scratch: None,
            until: None,
            plans_all: false,
        };

        let compared = self.context.router().backtest(request).await?.pop();
        let outputs = compared.and_then(|compared| compared.outputs);
        forecast.add(kept.sequence, event, outputs.as_deref());
        Ok(())
    }

    /// Looks up the wrong messages and parked events of the page. `None` if a redo would fail.
    pub(super) async fn finish_forecast(
        self,
        mut forecast: Forecast<'_>,
        search: &mut Search,
        unknown: &mut Unknowns,
    ) -> Result<Option<RedoForecast>, ServiceError> {
        if forecast.is_refused {
            return Ok(None);
        }

        // A redo delivers the events that are still parked.
        let group = self.group_now(forecast.route);
        let subscription = forecast.candidate;
        for (event, parked_sequence) in std::mem::take(&mut forecast.parked) {
            let after = parked_sequence.checked_sub(1);
            let next = self
                .messaging()
                .parked_page(group, subscription.id, after, 1);
            if next
                .await?
                .iter()
                .any(|parked| parked.sequence == parked_sequence)
            {
                forecast.total.unparked += 1;
                forecast.changed.insert(event);
            }
        }

        let mut wrong = std::mem::take(&mut forecast.wrong);
        self.find_waiting(
            forecast.catalog,
            forecast.route.topic.id,
            Some(&subscription.name),
            &mut wrong,
            search,
        )
        .await?;
        unknown.add(
            UnknownReason::SearchIncomplete,
            wrong.unknown_events().len() as u64,
        );
        for wrong in wrong.all {
            if let Some((queue, _)) = wrong.waits_at {
                forecast.count(queue, |queue| queue.recalled += 1);
                forecast.changed.insert(wrong.event);
            } else if wrong.message.detail.status.is_uncounted() && !wrong.is_unknown() {
                forecast.count(wrong.message.queue, |queue| queue.consumed += 1);
            }
        }

        forecast.total.changed += forecast.changed.len() as u64;
        Ok(Some(forecast.total))
    }
}
