//! The versions of one subscription over time. A version is named by its index in the timeline.

use std::ops::Range;
use std::sync::Arc;

use millrace_model::catalog::{RoutingChange, Subscription, Versioned};
use millrace_model::config::canary::Canary;
use millrace_model::config::pipeline::PluginBinding;
use millrace_model::config::subscription::SubscriptionConfig;
use millrace_model::rollout::change::{Acceptance, ChangeState, MemberName, Rules, Side};
use millrace_model::rollout::version::Versions;
use millrace_model::{Event, Revision, Timestamp};

use super::known::{Known, NEVER, State};

/// Why a redo looks at a subscription.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in super::super) enum Role {
    /// The members can alter its output.
    Affected,
    /// Events pass it on their way to an affected one.
    Feeder,
    /// Only its filter matters, to an `unmatched` subscription.
    Sibling,
}

/// A retained event.
#[derive(Clone, Copy)]
pub(in super::super) struct Published<'p> {
    pub(in super::super) event: &'p Event,
    pub(in super::super) acceptance: Acceptance,
    pub(in super::super) at: Timestamp,
}

/// The version that has handled an event.
#[derive(Clone, Copy)]
pub(in super::super) struct Handling {
    /// `None` if the subscription did not exist.
    pub(in super::super) version: Option<usize>,
    /// A revision at which new events got that version.
    pub(in super::super) revision: Revision,
    /// False if the version is only the nearest one that is kept.
    pub(in super::super) is_certain: bool,
}

/// A time in which the subscription was not written.
struct Span {
    revisions: Range<Revision>,
    in_force: Option<usize>,
    /// The version on trial in a deployment of its own.
    canary: Option<(Canary, usize)>,
    /// The change whose other side events could take.
    open_change: Option<u64>,
    is_certain: bool,
}

pub(in super::super) struct Timeline {
    pub(in super::super) name: MemberName,
    pub(in super::super) role: Role,
    /// Its latest state, without a trial, a pause or a rate. A rehearsal gives it other rules.
    pub(in super::super) template: Subscription,
    pub(in super::super) versions: Vec<Rules>,
    spans: Vec<Span>,
    /// When it was created, if its first states are no longer kept.
    forgotten_since: Option<Timestamp>,
    /// Its changes, oldest first, each with its old and its new version.
    changes: Vec<(Arc<RoutingChange>, [Option<usize>; 2])>,
}

impl Timeline {
    pub(super) fn new(name: &MemberName, role: Role, known: &Known<'_>) -> Self {
        let first = known.states.first();
        let first_settings = first.map(|state| &state.subscription.settings);
        let mut timeline = Self {
            name: name.clone(),
            role,
            template: template(name, known),
            versions: Vec::new(),
            spans: Vec::new(),
            forgotten_since: first_settings
                .filter(|settings| settings.created_at != settings.updated_at)
                .map(|settings| settings.created_at),
            changes: Vec::new(),
        };

        for (change, _, member) in &known.changes {
            let sides =
                [&member.old, &member.new].map(|rules| Some(timeline.add_version(rules.clone()?)));
            timeline.changes.push((Arc::clone(change), sides));
        }
        for state in &known.states {
            timeline.add_span(state, known);
        }
        timeline
    }

    fn add_version(&mut self, rules: Rules) -> usize {
        let existing = self.versions.iter().rposition(|other| *other == rules);
        existing.unwrap_or_else(|| {
            self.versions.push(rules);
            self.versions.len() - 1
        })
    }

    fn add_span(&mut self, state: &State<'_>, known: &Known<'_>) {
        let stored = state.subscription;
        let mut config = stored.settings.config.clone();
        let open_change = stored.open_change();
        if open_change.is_some() {
            // This canary only shows the new side.
            config.canary = None;
        }
        let is_certain = state.is_whole || self.restore_plugins(&mut config, stored, known);

        let rules = Rules::of_subscription(&config);
        let mut span = Span {
            revisions: stored.settings.version..state.until,
            in_force: None,
            canary: None,
            open_change,
            is_certain,
        };
        if let Some(canary) = config.canary.take_if(|canary| !canary.is_shadow()) {
            let mut on_trial = rules.clone();
            on_trial.version = canary.routing(&rules.version);
            span.canary = Some((canary, self.add_version(on_trial)));
        }
        if !stored.is_dormant() && !config.is_pending() {
            span.in_force = Some(self.add_version(rules));
        }

        // The close of a change writes the subscription without a new version.
        if let Some(previous) = self.spans.last() {
            span.revisions.start = span.revisions.start.max(previous.revisions.end);
        }
        self.spans.push(span);
    }

    /// Gives a state from before format 7 the configurations of its plugins. Returns whether they
    /// are certainly the right ones.
    fn restore_plugins(
        &self,
        config: &mut SubscriptionConfig,
        stored: &Subscription,
        known: &Known<'_>,
    ) -> bool {
        if config.all_plugins().next().is_none() {
            return true;
        }

        let written = stored.settings.version;
        let present = known.present().filter(|present| present.id == stored.id);
        let history = present.map_or(&[][..], |present| &present.deployments);
        if let Some(deployment) = history.iter().rfind(|step| step.revision <= written) {
            config.set_pipeline(deployment.pipeline.clone());
            if config.canary.is_some() {
                config.canary.clone_from(&deployment.canary);
            }
            return true;
        }

        let from_changes = self.by_changes(written, None, NEVER).flatten();
        let nearest = from_changes.map(|version| &self.versions[version].version.stages[..]);
        let stages = nearest.or(present.map(|present| present.settings.config.stages()));
        if let Some(stages) = stages.filter(|stages| have_same_plugins(stages, config.stages())) {
            config.set_pipeline(stages.into());
        }
        config.canary = None;
        false
    }

    /// Returns the version that the changes from before `until` imply for a revision, if any does.
    fn by_changes(
        &self,
        revision: Revision,
        acceptance: Option<Acceptance>,
        until: Revision,
    ) -> Option<Option<usize>> {
        let changes = self.changes.iter();
        let mut changes = changes.filter(|(change, _)| change.opened.revision < until);
        let last_before = changes
            .clone()
            .rfind(|(change, _)| change.opened.revision <= revision);
        let (change, sides) = last_before.or_else(|| changes.next())?;

        let side = change.side_of(Acceptance {
            sequence: 0,
            revision,
            is_tried: acceptance.is_some_and(|acceptance| acceptance.is_tried),
        });
        Some(sides[side as usize])
    }

    fn span_at(&self, revision: Revision) -> Option<&Span> {
        let index = self
            .spans
            .partition_point(|span| span.revisions.end <= revision);
        let span = self.spans.get(index)?;
        span.revisions.contains(&revision).then_some(span)
    }

    /// Returns the version in force at a revision.
    pub(in super::super) fn in_force(&self, revision: Revision, at: Timestamp) -> Handling {
        match self.span_at(revision) {
            Some(span) => Handling {
                version: span.in_force,
                revision,
                is_certain: span.is_certain,
            },
            None => self.outside_spans(revision, None, at),
        }
    }

    /// Returns the version that a decision at `revision` has used. While two were in use, that is
    /// the event's own, or with `is_unusual` the one of a redrive or a fallback.
    pub(in super::super) fn handling(
        &self,
        revision: Revision,
        published: Published<'_>,
        is_unusual: bool,
    ) -> Handling {
        let Some(span) = self.span_at(revision) else {
            return self.outside_spans(revision, Some(published.acceptance), published.at);
        };
        let in_force = self.in_force(revision, published.at);

        if let Some((canary, on_trial)) = &span.canary
            && canary.takes(published.event) != is_unusual
        {
            let version = Some(*on_trial);
            return Handling {
                version,
                ..in_force
            };
        }

        let open = span.open_change.and_then(|number| self.change(number));
        let Some((change, sides)) = open.filter(|_| !is_unusual) else {
            return in_force;
        };
        let side = change.side_of(published.acceptance);
        if Some(side) == change.state_at(revision).map(ChangeState::in_force) {
            return in_force;
        }
        let before_change = Revision(change.opened.revision.0 - 1);
        Handling {
            version: sides[side as usize],
            revision: published.acceptance.revision.max(before_change),
            is_certain: true,
        }
    }

    /// Handles a revision at which the subscription was absent, or of which the archive has nothing.
    fn outside_spans(
        &self,
        revision: Revision,
        acceptance: Option<Acceptance>,
        at: Timestamp,
    ) -> Handling {
        let absent = Handling {
            version: None,
            revision,
            is_certain: true,
        };
        let first = self.spans.first();
        let kept_from = first.map_or(NEVER, |span| span.revisions.start);
        if revision >= kept_from {
            return absent;
        }

        let version = match self.forgotten_since {
            Some(created_at) if created_at <= at => self
                .by_changes(revision, acceptance, NEVER)
                .unwrap_or(first.and_then(|span| span.in_force)),
            _ => self.by_changes(revision, acceptance, kept_from).flatten(),
        };
        Handling {
            version,
            is_certain: version.is_none(),
            ..absent
        }
    }

    /// Returns the version in force at a revision, as if no rolled-back change had been made.
    pub(in super::super) fn lasting(&self, revision: Revision) -> Option<usize> {
        let in_force = self.in_force(revision, Timestamp::MAX);
        let undone = self.changes.iter().rev().filter(|(change, _)| {
            change.state == ChangeState::RolledBack
                && (change.opened.revision..change.latest.revision).contains(&revision)
        });

        // Undo a change only where its own version was in force: a later edit may have replaced it
        // before the rollback. If the version is uncertain, assume that no edit did.
        let mut version = in_force.version;
        for (_, [old, new]) in undone {
            if version == *new || !in_force.is_certain {
                version = *old;
            }
        }
        version
    }

    /// Returns the revision since which the version that took over at `promoted` has had events.
    pub(in super::super) fn tried_since(&self, promoted: Revision) -> Revision {
        let mut changes = self.changes.iter().map(|(change, _)| change);
        if let Some(change) = changes.find(|change| change.promoted == Some(promoted)) {
            return change.opened.revision;
        }

        let version = self.lasting(promoted);
        let earlier = self.spans.iter().rev();
        let trials = earlier
            .skip_while(|span| span.revisions.start >= promoted)
            .take_while(|span| {
                span.canary
                    .as_ref()
                    .is_some_and(|(_, tried)| Some(*tried) == version)
            });
        trials.last().map_or(promoted, |span| span.revisions.start)
    }

    pub(in super::super) fn present(&self) -> Option<usize> {
        let last = self.spans.last()?;
        last.in_force.filter(|_| last.revisions.end == NEVER)
    }

    /// Returns the revisions at which its version can have changed.
    pub(in super::super) fn writes(&self) -> impl Iterator<Item = Revision> {
        let spans = self.spans.iter();
        let of_spans = spans.flat_map(|span| [span.revisions.start, span.revisions.end]);
        let of_changes = self.changes.iter().flat_map(|(change, _)| {
            let ends = [change.opened.revision, change.latest.revision];
            ends.into_iter().chain(change.promoted)
        });
        of_spans
            .chain(of_changes)
            .filter(|revision| *revision != NEVER)
    }

    /// Returns since when all events have had its present version.
    pub(in super::super) fn settled_since(&self) -> Revision {
        let Some(last) = self.spans.last() else {
            return self.writes().max().unwrap_or_default();
        };
        if last.revisions.end != NEVER {
            return last.revisions.end;
        }

        let is_settled = |span: &&Span| {
            let open = span.open_change.and_then(|number| self.change(number));
            let is_on_trial = open.is_some_and(|(change, _)| {
                change.state_at(span.revisions.start) == Some(ChangeState::Running)
            });
            span.in_force == last.in_force && span.canary.is_none() && !is_on_trial
        };
        let mut since = NEVER;
        for span in self.spans.iter().rev().take_while(is_settled) {
            if span.revisions.end < since {
                break;
            }
            since = span.revisions.start;
        }
        since
    }

    /// Returns its version on one side of a change; `None` if it is no member, or absent there.
    pub(in super::super) fn on_side(&self, change: &RoutingChange, side: Side) -> Option<usize> {
        let (_, sides) = self.change(change.number)?;
        sides[side as usize]
    }

    /// Returns whether it has existed before a revision.
    pub(in super::super) fn existed_before(&self, revision: Revision) -> bool {
        let mut earlier = self.writes().filter(|written| *written < revision);
        earlier.any(|written| self.lasting(written).is_some())
    }

    fn change(&self, number: u64) -> Option<&(Arc<RoutingChange>, [Option<usize>; 2])> {
        let mut changes = self.changes.iter();
        changes.find(|(change, _)| change.number == number)
    }
}

fn have_same_plugins(one: &[PluginBinding], other: &[PluginBinding]) -> bool {
    let mut pairs = one.iter().zip(other);
    one.len() == other.len()
        && pairs.all(|(one, other)| one.name == other.name && one.version == other.version)
}

fn template(name: &MemberName, known: &Known<'_>) -> Subscription {
    let mut settings = match known.states.last() {
        Some(state) => state.subscription.settings.clone(),
        None => Versioned {
            version: Revision(0),
            created_at: Timestamp(0),
            updated_at: Timestamp(0),
            config: serde_json::from_value(serde_json::json!({"to": {"destinations": {}}}))
                .expect("only `to` has no default"),
            project: None,
        },
    };

    let config = &mut settings.config;
    config.canary = None;
    config.paused = false;
    config.fuel_per_second = None;
    config.notification = None;
    Subscription {
        id: known.ids().last().expect("it has a state or a change"),
        name: name.subscription.clone().expect("it is a subscription"),
        settings,
        deployments: Vec::new(),
        versions: Versions::default(),
        has_filter_of_format_3: false,
        membership: None,
        owner: None,
    }
}
