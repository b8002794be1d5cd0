//! Decides in which form a stored event is routed again. A topic retains an event only as its
//! admission has left it.

use std::sync::Arc;

use millrace_model::catalog::{RoutingChange, TopicRoute};
use millrace_model::config::pipeline::PluginBinding;
use millrace_model::messaging::output::{self, UNTOUCHED};
use millrace_model::rollout::change::{Acceptance, AdmissionChoice, ChangeState, Side};
use millrace_model::router::Admitted;
use millrace_model::{Pipeline, Revision};

use super::history::Published;
use super::outputs::Input;
use super::scope::Scope;
use crate::rollout::rehearse::rehearsal::admissions::AdmissionHistory;
use crate::rollout::rehearse::rehearsal::sides::with_admission;
use crate::rollout::rehearse::rehearsal::{Batch, Rehearsal};
use crate::{Context, ServiceError};

/// A stored event under the admission in force.
#[derive(Default)]
pub(super) struct Readmitted {
    /// The form to route, if that is not the stored one.
    pub(super) altered: Option<Input>,
    pub(super) is_refused: bool,
    /// Whether the caller has yet to choose between the two forms.
    pub(super) is_undecided: bool,
}

/// The form in which an earlier redo may have routed an event, instead of the stored one.
pub(super) struct RedoneForm {
    pub(super) input: Input,
    /// The admission that was in force at that redo.
    admission: Pipeline,
}

/// Runs the admissions that one topic has had.
pub(super) struct Admissions<'a> {
    context: &'a Context,
    scope: &'a Scope,
    route: &'a Arc<TopicRoute>,
    history: AdmissionHistory<'a>,
    rehearsals: Vec<(Pipeline, Rehearsal)>,
}

impl<'a> Admissions<'a> {
    pub(super) fn new(context: &'a Context, scope: &'a Scope, route: &'a Arc<TopicRoute>) -> Self {
        Self {
            context,
            scope,
            route,
            history: AdmissionHistory::of(&scope.catalog, &route.topic),
            rehearsals: Vec::new(),
        }
    }

    fn in_force(&self) -> &'a [PluginBinding] {
        self.route.topic.settings.config.stages()
    }

    /// Returns whether the caller wants events routed as they are stored.
    pub(super) fn is_skipped(&self) -> bool {
        self.scope.request.admission == Some(AdmissionChoice::Skip)
    }

    /// Returns whether the redo is that of an edit of this admission.
    pub(super) fn is_edited(&self) -> bool {
        self.history
            .changes
            .iter()
            .any(|(change, _)| self.is_redone(change))
    }

    fn is_redone(&self, change: &RoutingChange) -> bool {
        let mistakes = self.scope.mistakes.iter().map(|mistake| &mistake.change);
        let mut redone = mistakes.chain(self.scope.change());
        redone.any(|other| other.number == change.number)
    }

    /// Returns whether the redo is that of an edit of this admission, and plugins that are no
    /// longer in force have stored an event.
    pub(super) fn is_stored_by_replaced(&self, acceptance: Acceptance) -> bool {
        let storing = self
            .is_edited()
            .then(|| self.history.storing(acceptance))
            .flatten();
        storing.is_some_and(|stages| !stages.is_empty() && stages[..] != *self.in_force())
    }

    /// Returns whether a mistaken admission has stored the event. What it did cannot be undone, and
    /// the routing in force may not understand the result.
    fn is_stored_by_mistake(&self, acceptance: Acceptance, storing: Option<&Pipeline>) -> bool {
        self.history.changes.iter().any(|(change, [_, new])| {
            let mut mistakes = self.scope.mistakes.iter();
            let is_mistake = change.state == ChangeState::RolledBack
                || mistakes.any(|mistake| {
                    mistake.change.number == change.number && mistake.bad_side == Side::New
                });
            is_mistake
                && change.side_of(acceptance) == Side::New
                && storing.is_some_and(|storing| storing[..] == **new)
        })
    }

    /// Runs the admission in force, unless it has stored the event.
    pub(super) async fn readmit(
        &mut self,
        published: Published<'_>,
        stored: &Input,
    ) -> Result<Readmitted, ServiceError> {
        let storing = self.history.storing(published.acceptance);
        let choice = self.scope.request.admission;
        let is_current = storing
            .as_ref()
            .is_some_and(|stages| stages[..] == *self.in_force());
        if is_current || self.is_skipped() {
            return Ok(Readmitted::default());
        }

        let mut readmitted = Readmitted::default();
        match self.admit(self.in_force(), published).await? {
            Ok(Some(event)) if output::content(&event) != stored.resolve(UNTOUCHED) => {
                readmitted.altered = Some(Input::new(event));
            }
            Ok(_) => {}
            Err(_) => readmitted.is_refused = true,
        }

        // If no admission had run, the stored event is the published one.
        let is_original = storing.as_ref().is_some_and(|stages| stages.is_empty());
        let is_altered = readmitted.altered.is_some() || readmitted.is_refused;
        readmitted.is_undecided = choice.is_none()
            && !is_original
            && (is_altered
                || self.is_stored_by_replaced(published.acceptance)
                || self.is_stored_by_mistake(published.acceptance, storing.as_ref()));
        Ok(readmitted)
    }

    /// Runs the admission that was in force at the redo of `revision`. Returns `None` if that gives
    /// no other form than the stored one.
    pub(super) async fn form_in_redo(
        &mut self,
        revision: Revision,
        published: Published<'_>,
        stored: &Input,
    ) -> Result<Option<RedoneForm>, ServiceError> {
        let at_redo = Acceptance {
            revision,
            is_tried: false,
            ..published.acceptance
        };
        let Some(admission) = self.history.storing(at_redo) else {
            return Ok(None);
        };
        let has_stored = self.history.storing(published.acceptance).as_ref() == Some(&admission);
        if has_stored || !self.can_run(&admission) {
            return Ok(None);
        }

        Ok(match self.admit(&admission, published).await? {
            Ok(Some(event)) if output::content(&event) != stored.resolve(UNTOUCHED) => {
                let input = Input::new(event);
                Some(RedoneForm { input, admission })
            }
            _ => None,
        })
    }

    /// Returns whether the admission in force has made this form.
    pub(super) fn is_current(&self, form: &RedoneForm) -> bool {
        form.admission[..] == *self.in_force()
    }

    fn can_run(&self, stages: &[PluginBinding]) -> bool {
        let catalog = &self.scope.catalog;
        stages
            .iter()
            .all(|stage| catalog.check_stage_exists(stage).is_ok())
    }

    /// Returns whether the admission has given up a secret with which it stored an event, and a
    /// subscription on the way to one of `corrected` has gained one. The two can have other names.
    pub(super) fn would_hash_twice(&self, acceptance: Acceptance, corrected: &[usize]) -> bool {
        // A lookup that was deleted may have been a secret.
        let lookups = &self.scope.catalog.lookups;
        let has_other_secret = |stages: &[PluginBinding], others: &[PluginBinding]| {
            stages.iter().flat_map(PluginBinding::pins).any(|pin| {
                let mut other_pins = others.iter().flat_map(PluginBinding::pins);
                !other_pins.any(|(name, _)| name == pin.0)
                    && lookups.get(&pin).is_none_or(|version| version.is_secret())
            })
        };

        let storing = (!corrected.is_empty()).then(|| self.history.storing(acceptance));
        if !has_other_secret(&storing.flatten().unwrap_or_default(), self.in_force()) {
            return false;
        }

        let history = &self.scope.history;
        let mut timelines = history.timelines.iter().enumerate();
        timelines.any(|(index, timeline)| {
            let stages = |version: Option<usize>| {
                version.map_or(&[][..], |at| &timeline.versions[at].version.stages[..])
            };
            let earlier = stages(timeline.lasting(acceptance.revision));
            has_other_secret(stages(timeline.present()), earlier)
                && corrected
                    .iter()
                    .any(|later| history.leads_to(index, *later))
        })
    }

    /// Returns whether a change has altered the admission in a way that matters to an event, which
    /// was routed in `form` or as it is stored.
    pub(super) async fn is_altered_by(
        &mut self,
        change: &RoutingChange,
        published: Published<'_>,
        form: Option<&RedoneForm>,
    ) -> Result<bool, ServiceError> {
        let mut changes = self.history.changes.iter();
        let Some(&(_, [old, new])) = changes.find(|(other, _)| other.number == change.number)
        else {
            return Ok(false);
        };
        let applied = match form {
            Some(form) => Some(form.admission.clone()),
            None => self.history.storing(published.acceptance),
        };
        if applied.as_deref() == Some(self.in_force()) {
            return Ok(false);
        }

        if !self.can_run(old) || !self.can_run(new) || applied.as_deref() == Some(new) {
            return Ok(true);
        }

        let content = |admitted: Admitted| {
            let event = admitted.ok()?;
            Some(output::content(event.as_ref().unwrap_or(published.event)))
        };
        let by_old = content(self.admit(old, published).await?);
        let by_new = content(self.admit(new, published).await?);
        Ok(by_old != by_new)
    }

    async fn admit(
        &mut self,
        stages: &[PluginBinding],
        published: Published<'_>,
    ) -> Result<Admitted, ServiceError> {
        if stages.is_empty() {
            return Ok(Ok(None));
        }

        let topic = &self.route.topic.name;
        let known = self.rehearsals.iter().position(|(of, _)| of[..] == *stages);
        let index = known.unwrap_or(self.rehearsals.len());
        if known.is_none() {
            let catalog = with_admission(&self.scope.catalog, topic, stages.into());
            let rehearsal = Rehearsal::silent(self.context, catalog);
            self.rehearsals.push((stages.into(), rehearsal));
        }

        let (_, rehearsal) = &self.rehearsals[index];
        rehearsal
            .admit(Batch::of_one(topic, published.event, published.at))
            .await
    }
}
