//! The moments at which an event was routed.
//!
//! The first is its publish, with the cursors and redrives that have continued its path. Each redo
//! that has corrected a part of it is a further one.

use std::collections::BTreeSet;

use millrace_model::messaging::decision::{Decided, Provenance};
use millrace_model::rollout::change::ChangeState;
use millrace_model::{QueueId, Revision};

use crate::rollout::repair::history::{Handling, Published};
use crate::rollout::repair::outputs::Input;
use crate::rollout::repair::record::Entry;
use crate::rollout::repair::routings::{Routing, Slot};
use crate::rollout::repair::scope::{Mistake, Scope};

/// One event with its record.
pub(in super::super) struct Case<'c> {
    pub(in super::super) published: Published<'c>,
    pub(in super::super) stored: &'c Input,
    pub(in super::super) entries: &'c [Entry],
    /// The revision of a redo that did not record what it corrected.
    pub(in super::super) redone_at_format_6: Option<Revision>,
    /// The stateful subscriptions that may have taken it. No rehearsal shows what follows them.
    pub(in super::super) stateful: Vec<usize>,
    /// Whether one of them is a member, and so may have taken over what another loses.
    pub(in super::super) has_stateful_member: bool,
}

impl Case<'_> {
    pub(super) fn moments<'m>(&'m self, scope: &'m Scope) -> impl Iterator<Item = Moment<'m>> {
        let mut redos = BTreeSet::new();
        if !scope.renews_all() {
            redos.extend(self.redone_at_format_6);
        }
        for Entry { provenance, .. } in self.entries {
            redos.extend(provenance.corrected.iter().map(|(_, revision)| *revision));
            if let Decided::InRedo(revision) = provenance.decided {
                redos.insert(revision);
            }
        }

        let redos = redos.into_iter().map(Some);
        std::iter::once(None).chain(redos).map(move |redo| Moment {
            scope,
            case: self,
            redo,
        })
    }

    /// Returns whether the redo concerns the event.
    pub(in super::super) fn is_in_scope(&self, scope: &Scope) -> bool {
        let mut moments = self.moments(scope);
        scope.renews_all() || moments.any(|moment| !moment.mistakes().is_empty())
    }
}

#[derive(Clone, Copy)]
pub(super) struct Moment<'m> {
    pub(super) scope: &'m Scope,
    pub(super) case: &'m Case<'m>,
    /// The revision of the redo; `None` for the publish.
    pub(super) redo: Option<Revision>,
}

impl<'m> Moment<'m> {
    /// Returns the mistakes in whose periods it lies, each with the revision that does.
    pub(super) fn mistakes(self) -> Vec<(&'m Mistake, Revision)> {
        let mistakes = self.scope.mistakes.iter();
        mistakes
            .filter_map(|mistake| Some((mistake, self.revision_within(mistake)?)))
            .collect()
    }

    fn revision_within(self, mistake: &Mistake) -> Option<Revision> {
        let change = &mistake.change;
        let acceptance = self.case.published.acceptance;
        let members = mistake.bad.iter();
        let of_members = members.map(|(member, _)| self.handling(*member, false).revision);

        // A topic decides when it accepts the event.
        let has_topic = mistake.bad.len() < change.members.len();
        let of_topic = has_topic.then_some(self.redo.unwrap_or(acceptance.revision));
        let revision = of_members
            .chain(of_topic)
            .find(|revision| mistake.period.contains(revision))?;

        // During a trial, an event can have taken the good side.
        let is_drawn = self.redo.is_none()
            && !change.is_self_contained
            && change.state_at(revision) == Some(ChangeState::Running);
        let has_won = is_drawn && change.side_of(acceptance) != mistake.bad_side;
        (!has_won).then_some(revision)
    }

    /// Returns the routing that handled the event, and whether all its versions are certain. See
    /// `Timeline::handling` for `is_unusual`.
    pub(super) fn routing(self, is_unusual: bool) -> (Routing, bool) {
        let mut is_certain = true;
        let subscriptions = 0..self.scope.history.timelines.len();
        let slots = Vec::from_iter(subscriptions.map(|subscription| {
            let handling = self.handling(subscription, is_unusual);
            is_certain &= handling.is_certain;
            handling.version.map_or(Slot::Absent, Slot::Runs)
        }));
        (Routing(slots), is_certain)
    }

    fn handling(self, subscription: usize, is_unusual: bool) -> Handling {
        let timeline = &self.scope.history.timelines[subscription];
        let published = self.case.published;
        if let Some(revision) = self.redo {
            return timeline.in_force(revision, published.at);
        }

        let revision = self.continued_at(subscription);
        let revision = revision.unwrap_or(published.acceptance.revision);
        timeline.handling(revision, published, is_unusual)
    }

    /// Returns the revision of the cursor or redrive that has brought the event to a subscription.
    fn continued_at(self, subscription: usize) -> Option<Revision> {
        let history = &self.scope.history;
        let later = self.case.entries.iter().filter_map(|entry| {
            let Decided::Later(revision) = entry.provenance.decided else {
                return None;
            };
            let author = history.index_of(entry.author())?;
            Some((author, revision, &entry.decision.topics))
        });
        if let Some((_, own, _)) = later.clone().find(|(author, ..)| *author == subscription) {
            return Some(own);
        }

        // A subscription whose filter did not take the event has no decision of its own.
        let mut feeding = later.peekable();
        feeding.peek()?;
        let has_decision = self.provenance(subscription).is_some();
        let name = &history.timelines[subscription].name.topic;
        let topic = self.scope.catalog.topics.get(name)?.topic.id;
        let feeding = feeding.filter(|(.., topics)| !has_decision && topics.contains(&topic));
        feeding.map(|(_, revision, _)| revision).max()
    }

    fn provenance(self, subscription: usize) -> Option<&'m Provenance> {
        let history = &self.scope.history;
        let mut entries = self.case.entries.iter();
        let entry = entries.find(|entry| history.index_of(entry.author()) == Some(subscription))?;
        Some(&entry.provenance)
    }

    /// Returns whether a redo has corrected this queue of a subscription by itself.
    pub(super) fn is_corrected_alone(self, subscription: usize, queue: QueueId) -> bool {
        let provenance = self.provenance(subscription);
        provenance.is_some_and(|made| made.corrected.iter().any(|(id, _)| *id == queue))
    }

    /// Returns whether what a subscription has sent to a queue is from this moment, as far as the
    /// record says. `None` stands for its parked list.
    pub(super) fn has_made(self, subscription: usize, queue: Option<QueueId>) -> bool {
        if self.case.redone_at_format_6.is_some() {
            return true;
        }
        let Some(provenance) = self.provenance(subscription) else {
            return self.redo.is_none();
        };

        let mut corrected = provenance.corrected.iter();
        let made_in = match corrected.find(|(id, _)| Some(*id) == queue) {
            Some((_, revision)) => Some(*revision),
            None => match provenance.decided {
                Decided::InRedo(revision) => Some(revision),
                Decided::AtPublish | Decided::Later(_) => None,
            },
        };
        made_in == self.redo
    }
}
