//! Finds the change that routed an event, and the side that the event took.

use std::sync::Arc;

use millrace_model::catalog::{Catalog, RoutingChange, Subscription, TopicRoute};
use millrace_model::rollout::change::{Acceptance, ChangeState, Side};
use millrace_model::{Account, Decisions, Event, Feature, Pipeline, Query, Revision};

use super::Moment;
use crate::rollout::changes::is_handed_over;
use crate::{Observe, ServiceError};

/// How an event was accepted, in the light of the changes that are kept.
#[derive(Clone, Copy)]
pub(super) struct EventSides<'c> {
    catalog: &'c Catalog,
    route: &'c TopicRoute,
    account: Account,
    /// `None` before format 6.
    accepted: Option<Acceptance>,
}

impl Observe<'_> {
    pub(super) async fn event_sides<'c>(
        self,
        catalog: &'c Catalog,
        route: &'c TopicRoute,
        sequence: u64,
    ) -> Result<EventSides<'c>, ServiceError> {
        let mut accepted: Vec<Acceptance> = Vec::new();
        if catalog.has(Feature::Changes) {
            let query = Query::Acceptances {
                topic: route.topic.id,
                from: sequence,
                limit: 1,
            };
            accepted = self.context.read(route.topic.group, query).await??;
        }

        Ok(EventSides {
            catalog,
            route,
            account: self.context.account(),
            accepted: accepted.pop().filter(|event| event.sequence == sequence),
        })
    }
}

impl<'c> EventSides<'c> {
    /// Takes an event that the redo of a change has corrected as accepted at that time.
    pub(super) fn after_redo(self, decisions: &[Decisions]) -> Self {
        let first = decisions.first();
        first.map_or(self, |record| self.at(Moment::of(record)))
    }

    /// Returns the sides for a decision. A redo takes the event as accepted at its own time.
    pub(super) fn at(mut self, moment: Moment) -> Self {
        if let Some(accepted) = &mut self.accepted
            && moment.is_redo
        {
            accepted.revision = moment.revision;
            accepted.is_tried = false;
        }
        self
    }

    pub(super) fn revision(self) -> Option<Revision> {
        Some(self.accepted?.revision)
    }

    /// Returns a subscription of `revision` as the event met it, if it did.
    pub(super) fn resolve(
        self,
        stored: &Subscription,
        revision: Revision,
    ) -> Option<Arc<Subscription>> {
        let other_side_of = stored.open_change().filter(|number| {
            let change = self.catalog.changes.get(self.account, *number);
            change.zip(self.accepted).is_some_and(|(change, accepted)| {
                let in_force = change.state_at(revision).map(ChangeState::in_force);
                in_force != Some(change.side_of(accepted))
                    && !is_handed_over(change, stored.id, accepted)
            })
        });
        Arc::new(stored.clone()).on_side(other_side_of)
    }

    /// Returns the plugins of a member on the event's side, with their configurations.
    pub(super) fn stages(self, member: &Subscription) -> Option<&'c Pipeline> {
        let change = self
            .catalog
            .changes
            .get(self.account, member.open_change()?)?;
        let accepted = self.accepted?;
        let side = if is_handed_over(change, member.id, accepted) {
            change.state_at(member.settings.version)?.in_force()
        } else {
            change.side_of(accepted)
        };

        let rules = change.members.get(&member.id)?.on(side)?;
        Some(&rules.version.stages)
    }

    /// Returns the change that was on trial at the event's topic when it was published, or else
    /// the last one that had ended there.
    pub(super) fn change(
        self,
        event: Option<&Event>,
        decisions: &[Decisions],
    ) -> Option<(&'c RoutingChange, Side)> {
        let accepted = self.accepted?;
        let changes = self.catalog.changes.of(self.account).filter(|change| {
            change.entries.contains(&self.route.topic.id)
                && change.opened.revision <= accepted.revision
        });
        let change = changes.max_by_key(|change| {
            let is_running = change.state_at(accepted.revision) == Some(ChangeState::Running);
            let ends = [change.promoted, Some(change.latest.revision)]
                .into_iter()
                .flatten();
            let last_end = ends.filter(|end| *end <= accepted.revision).max();
            (
                is_running,
                is_running && !change.is_self_contained,
                last_end,
            )
        })?;

        if change.is_self_contained {
            return Some((change, self.deployed_side(change, event?, decisions)?));
        }
        Some((change, change.side_of(accepted)))
    }

    /// Returns the side of a self-contained change, whose subscription draws for itself.
    fn deployed_side(
        self,
        change: &RoutingChange,
        event: &Event,
        all: &[Decisions],
    ) -> Option<Side> {
        let (id, member) = change.members.first_key_value()?;
        let decided = all
            .iter()
            .find_map(|decisions| Some((decisions, decisions.outputs_of(*id)?)));
        let revision = decided.as_ref().map_or(self.accepted?.revision, |(by, _)| {
            by.corrected_at().unwrap_or(by.revision)
        });
        let state = change.state_at(revision)?;
        if state != ChangeState::Running {
            return Some(state.in_force());
        }

        let now = self
            .route
            .subscriptions
            .get(member.name.subscription.as_ref()?)?;
        let step = now
            .deployments
            .iter()
            .rfind(|step| step.revision <= revision)?;
        let is_new = match decided.and_then(|(_, outputs)| outputs.decision.version()) {
            Some(version) => step.version == Some(version),
            None => step.canary.as_ref()?.takes(event),
        };
        Some(if is_new { Side::New } else { Side::Old })
    }
}
