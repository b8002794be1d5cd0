//! Predicts a redo: compares the candidate's outputs with the record of what was delivered.

use std::collections::{BTreeMap, BTreeSet};

use millrace_model::base::unknown::{UnknownReason, Unknowns};
use millrace_model::catalog::TopicRoute;
use millrace_model::log::query::{DeliveryRecordQuery, DeliveryRecords, RetainedEventRef};
use millrace_model::messaging::decision::EventOutputs;
use millrace_model::rollout::backtest::{QueueForecast, RedoForecast};
use millrace_model::{Event, GroupId, Query, QueueId};

use super::BacktestRun;
use super::versions::{Tested, Versions};
use crate::messaging::replan::has_failed;
use crate::rollout::wrong_messages::{Comparison, Search, WrongMessages};
use crate::{Rollout, ServiceError};

/// The forecast while one page of events is added to it.
pub(super) struct Forecast<'f> {
    run: &'f BacktestRun,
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
    /// Adds an event with the candidate's result.
    pub(super) async fn add(
        &mut self,
        versions: &mut Versions,
        sequence: u64,
        event: &Event,
        tested: &Tested,
    ) -> Result<(), ServiceError> {
        let Some((kept, made)) = self.records.remove(&sequence) else {
            return Ok(());
        };

        // The filter may have changed since it matched the event. A redo does not apply it again.
        let plan = match tested.visit {
            Some(_) => &tested.plan,
            None => &versions.plan_unfiltered(event, kept.accepted_at).await?,
        };
        if has_failed(plan) {
            self.total.failed += 1;
            return Ok(());
        }
        let Some(compared) = Comparison::of(&kept, &made, event, plan, true) else {
            self.total.passed_over += 1;
            return Ok(());
        };

        let run = self.run;
        self.is_refused |= compared.reaches_other_account(&run.catalog, &run.route.topic.name);
        if compared.difference.is_change {
            self.changed.insert(sequence);
        }
        if let Some(parked_sequence) = made.parked {
            self.parked.push((sequence, parked_sequence));
        }
        self.wrong.add(run.subscription_name(), &compared, |_| true);
        for index in &compared.difference.missing {
            self.count(compared.wanted[*index].queue, |queue| queue.sent += 1);
        }
        Ok(())
    }

    fn count(&mut self, id: QueueId, count: impl FnOnce(&mut QueueForecast)) {
        if let Some(queue) = self.run.catalog.queue(id) {
            count(self.total.queues.entry(queue.name.to_string()).or_default());
        }
    }
}

impl Rollout<'_> {
    /// Continues a forecast with at most `limit` events, from the sequence `from` on.
    pub(super) async fn begin_forecast<'f>(
        self,
        run: &'f BacktestRun,
        total: RedoForecast,
        from: u64,
        limit: u32,
    ) -> Result<Forecast<'f>, ServiceError> {
        let wanted = DeliveryRecordQuery {
            topic: run.route.topic.id,
            subscription: run.present.id(),
            from,
            limit,
        };
        let made = self
            .context
            .read(self.group_now(&run.route), Query::Made(wanted));
        let DeliveryRecords { events, .. } = made.await??;

        Ok(Forecast {
            run,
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
        let run = forecast.run;
        let group = self.group_now(&run.route);
        for (event, parked_sequence) in std::mem::take(&mut forecast.parked) {
            let after = parked_sequence.checked_sub(1);
            let next = self
                .messaging()
                .parked_page(group, run.present.id(), after, 1);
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
            &run.catalog,
            run.route.topic.id,
            run.subscription_name(),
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
