//! Admits and plans events while a change is on trial. Each event draws its side once, here.

use std::sync::Arc;

use millrace_model::catalog::{Catalog, RoutingChange, TopicRoute};
use millrace_model::rollout::change::{Side, TrialTerms};
use millrace_model::router::{Plan, PlanSide};

use super::outcome::{EventOutcome, Routed};
use crate::{Incoming, Messaging, ServiceError};

/// A change on trial, as the events of one topic meet it.
#[derive(Clone)]
pub(crate) struct Trial {
    pub(super) catalog: Arc<Catalog>,
    pub(super) route: Arc<TopicRoute>,
    pub(super) change: Arc<RoutingChange>,
}

/// How events pass through one side.
#[derive(Clone, Copy, Default)]
pub(crate) struct Pass {
    pub(crate) explain: bool,
    /// Whether the events were counted before, or are only compared.
    pub(crate) is_repeat: bool,
    /// Whether they have passed the topic's checks, which are the same on both sides.
    pub(crate) is_checked: bool,
}

impl Trial {
    /// Returns the trial in which a topic's events take part. A topic that the change removes keeps
    /// the old side for the events that are published to it.
    pub(crate) fn at(catalog: &Arc<Catalog>, route: &Arc<TopicRoute>) -> Option<Self> {
        let change = catalog.changes.open_at(route.topic.id)?;
        change.running_trial()?;

        route.topic.exists(Some(change.number)).then(|| Self {
            catalog: Arc::clone(catalog),
            route: Arc::clone(route),
            change: Arc::clone(change),
        })
    }

    pub(super) fn terms(&self) -> &TrialTerms {
        self.change.running_trial().expect("the change is on trial")
    }

    pub(super) fn outcome(&self, routed: &Routed) -> EventOutcome {
        EventOutcome::new(self.route.topic.admission_id(), routed)
    }
}

impl Messaging<'_> {
    /// Routes each event entirely by either the old or the new routing.
    pub(crate) async fn route_in_trial(
        self,
        trial: &Trial,
        events: &[Incoming],
        pass: Pass,
    ) -> Result<Vec<Routed>, ServiceError> {
        let canary = &trial.terms().canary;
        let draws = Vec::from_iter(events.iter().map(|incoming| canary.takes(&incoming.event)));
        let share = |is_new: bool| {
            let drawn = events
                .iter()
                .zip(&draws)
                .filter(|(_, draw)| **draw == is_new);
            Vec::from_iter(drawn.map(|(incoming, _)| incoming.clone()))
        };

        let tried = share(true);
        let old_results = self.route_on(trial, Side::Old, share(false), pass).await?;
        let mut new_results = self.route_on(trial, Side::New, tried.clone(), pass).await?;

        if !pass.is_repeat && canary.is_shadow() {
            self.compare_later(trial, Side::Old, events, &old_results, pass);
        } else if !pass.is_repeat {
            self.compare_later(trial, Side::New, &tried, &new_results, pass);
        }
        if canary.fallback {
            self.fall_back(trial, &tried, &mut new_results, pass)
                .await?;
        }

        // Restore the order of the request.
        let mut old_results = old_results.into_iter();
        let mut new_results = new_results.into_iter();
        let in_order = draws.iter().filter_map(|is_new| {
            if *is_new {
                new_results.next()
            } else {
                old_results.next()
            }
        });
        let mut results = Vec::from_iter(in_order);

        for (_, plan) in results.iter_mut().flatten() {
            if let Some(trace) = plan.trace.take()
                && !pass.is_repeat
            {
                self.context.router().count(&trace);
            }
        }
        Ok(results)
    }

    /// Gives the whole old result to the events on which the new side fails where the old does not.
    async fn fall_back(
        self,
        trial: &Trial,
        events: &[Incoming],
        results: &mut [Routed],
        pass: Pass,
    ) -> Result<(), ServiceError> {
        let failures = results
            .iter()
            .map(|routed| trial.outcome(routed).failed)
            .enumerate();
        let failures = Vec::from_iter(failures.filter(|(_, failed)| !failed.is_empty()));
        let failed_events = failures
            .iter()
            .map(|(index, _)| events[*index].clone())
            .collect();
        let old_results = self.route_on(trial, Side::Old, failed_events, pass).await?;

        for ((index, failed), old_result) in failures.into_iter().zip(old_results) {
            if !failed.is_subset(&trial.outcome(&old_result).failed) {
                results[index] = old_result;
                if !pass.is_repeat {
                    self.state.metrics.fallbacks.inc();
                }
            }
        }
        Ok(())
    }

    /// Admits and plans events on one side. Their decisions are not counted.
    pub(super) async fn route_on(
        self,
        trial: &Trial,
        side: Side,
        events: Vec<Incoming>,
        pass: Pass,
    ) -> Result<Vec<Routed>, ServiceError> {
        if events.is_empty() {
            return Ok(Vec::new());
        }
        let mut request = self.plan_request(&trial.catalog, &trial.route, Arc::default());
        request.explain = pass.explain;
        request.is_repeat = pass.is_repeat;
        request.side = PlanSide {
            other_side_of: trial.change.select(side),
            is_traced: true,
        };

        let admitted = if pass.is_checked {
            let config = &trial.route.topic.settings.config;
            events
                .into_iter()
                .map(|event| event.check_for_topic(config))
                .collect()
        } else {
            self.admit_attempt(request.clone(), events.into_iter().map(Ok).collect())
                .await?
        };

        request.events = admitted
            .iter()
            .flatten()
            .map(|checked| checked.event.clone())
            .collect();
        let mut plans = self.plan(request).await?.into_iter();
        let mut with_plan = |checked| {
            let plan = plans.next().expect("each admitted event has a plan");
            (
                checked,
                Plan {
                    is_tried: side == Side::New,
                    ..plan
                },
            )
        };
        Ok(admitted
            .into_iter()
            .map(|result| result.map(&mut with_plan))
            .collect())
    }
}
