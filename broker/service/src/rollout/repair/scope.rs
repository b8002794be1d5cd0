//! What a redo repairs: its mistakes, and the periods in which they routed events. All names are
//! full names.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use millrace_model::catalog::{ChangeMember, RoutingChange, TopicRoute};
use millrace_model::config::routing::DestinationRef;
use millrace_model::rollout::change::{
    ChangeRedo, ChangeRole, ChangeState, MemberName, Rules, Side,
};
use millrace_model::{Account, Catalog, Name, Revision, SubscriptionId, Timestamp};

use super::history::{History, Role, Timeline};
use super::renames::renamed_since;
use crate::ServiceError;

/// Most versions through which an event is followed. Each is a rehearsal with its own instances.
const VERSIONS_BETWEEN_MAX: usize = 50;

/// Some subscriptions, each with a version, or `None` if it is absent.
pub(super) type Members = Vec<(usize, Option<usize>)>;

/// What the caller has named.
pub(super) enum Target {
    Change(Arc<RoutingChange>),
    Subscription(MemberName),
    /// For a resend. Its members are the subscriptions that have ever delivered to the queue.
    Queue(Name),
}

/// One side of a change, which was wrong.
pub(super) struct Mistake {
    pub(super) change: Arc<RoutingChange>,
    pub(super) bad_side: Side,
    pub(super) bad: Members,
    pub(super) good: Members,
    pub(super) present: Members,
    /// The revisions at which events can have got its result.
    pub(super) period: Range<Revision>,
    /// Whether the members had the good side just before that.
    pub(super) follows_good_side: bool,
    /// The versions of the members in that period, each with the revision at which it began.
    editions: Vec<(Revision, Members)>,
}

impl Mistake {
    fn new(history: &History, change: &Arc<RoutingChange>, bad_side: Side) -> Self {
        let names = change.members.values().map(|member| &member.name);
        let indexes = Vec::from_iter(names.filter_map(|name| history.index_by_name(name)));
        let on_side = |side| {
            let version = |index: usize| history.timelines[index].on_side(change, side);
            Vec::from_iter(indexes.iter().map(|index| (*index, version(*index))))
        };

        let mut mistake = Self {
            change: Arc::clone(change),
            bad_side,
            bad: on_side(bad_side),
            good: on_side(bad_side.other()),
            present: present_versions(history, indexes.iter().copied()),
            period: change.opened.revision..change.latest.revision,
            follows_good_side: false,
            editions: Vec::new(),
        };
        if change.state == ChangeState::Promoted {
            mistake.editions = editions(history, &indexes);
            match bad_side {
                Side::Old => mistake.find_start(history),
                Side::New => mistake.find_end(history),
            }
        }
        mistake
    }

    /// The old side of a fix has lasted at most since the members were right, or were created.
    fn find_start(&mut self, history: &History) {
        let opened = self.change.opened.revision;
        self.editions.retain(|(began, _)| *began < opened);

        let is_right = |members: &Members| !members.is_empty() && *members == self.good;
        let lacks_all = |members: &Members| {
            let mut pairs = members.iter().zip(&self.bad);
            pairs.all(|((_, version), (_, bad))| version.is_none() || bad.is_none())
                && self.bad.iter().any(|(_, bad)| bad.is_some())
        };
        let last_other = self.editions.iter().rposition(|(_, members)| {
            *members != self.bad && (is_right(members) || lacks_all(members))
        });

        self.period.start = Revision(0);
        if let Some(index) = last_other {
            self.follows_good_side = is_right(&self.editions[index].1);
            self.editions.drain(..=index);

            // A mistake gets its first events on trial.
            let began = self.editions.first().map_or(opened, |(began, _)| *began);
            let timelines = self.bad.iter().map(|(index, _)| &history.timelines[*index]);
            let tried = timelines.map(|timeline| timeline.tried_since(began));
            self.period.start = tried.min().unwrap_or(began);
        }
    }

    /// A mistake that was promoted has lasted until the members were right, or as they are now.
    fn find_end(&mut self, history: &History) {
        let promoted = self.change.latest.revision;
        self.editions.retain(|(began, _)| *began >= promoted);

        let timelines = self.bad.iter().map(|(index, _)| &history.timelines[*index]);
        let settled = timelines.map(Timeline::settled_since).max();
        let mut editions = self.editions.iter();
        let reverted = editions.find(|(_, members)| *members == self.good);

        self.period.end = match reverted {
            _ if self.alters_admission() => Revision(u64::MAX),
            Some((began, _)) => *began,
            None => settled.unwrap_or(promoted),
        };
    }

    /// Returns the versions that the members had between a revision and the change; `None` if there
    /// are too many.
    pub(super) fn versions_between(&self, revision: Revision) -> Option<Vec<&Members>> {
        let begun = self
            .editions
            .partition_point(|(began, _)| *began <= revision);
        let between = match self.bad_side {
            Side::Old => &self.editions[begun.saturating_sub(1)..],
            Side::New => &self.editions[..begun],
        };
        let members = between.iter().map(|(_, members)| members);
        (between.len() <= VERSIONS_BETWEEN_MAX).then(|| members.collect())
    }

    pub(super) fn is_rolled_back(&self) -> bool {
        self.change.state == ChangeState::RolledBack
    }

    fn alters_admission(&self) -> bool {
        let mut members = self.change.members.values();
        members.any(|member| member.admissions().is_some())
    }
}

fn present_versions(history: &History, indexes: impl Iterator<Item = usize>) -> Members {
    let present = |index: usize| (index, history.timelines[index].present());
    indexes.map(present).collect()
}

/// Lists the versions that some subscriptions have had together, without rolled-back changes.
fn editions(history: &History, indexes: &[usize]) -> Vec<(Revision, Members)> {
    let timelines = || indexes.iter().map(|index| &history.timelines[*index]);
    let mut writes = BTreeSet::from([Revision(0)]);
    writes.extend(timelines().flat_map(Timeline::writes));

    let mut editions = Vec::from_iter(writes.into_iter().map(|revision| {
        let versions = timelines().map(|timeline| timeline.lasting(revision));
        (revision, indexes.iter().copied().zip(versions).collect())
    }));
    editions.dedup_by(|(_, later), (_, earlier)| later == earlier);
    editions
}

pub(super) struct Scope {
    /// The whole catalog, with its trials.
    pub(super) catalog: Arc<Catalog>,
    pub(super) account: Account,
    pub(super) target: Target,
    pub(super) request: ChangeRedo,
    pub(super) history: History,
    /// The rolled-back attempts at a fix come first.
    pub(super) mistakes: Vec<Mistake>,
    /// The present versions of the members, those of the attempts included.
    pub(super) present: Members,
    renamed: BTreeSet<MemberName>,
}

impl Scope {
    /// `since` is when the first event of `from` was accepted, if that is known.
    pub(super) fn new(
        catalog: Arc<Catalog>,
        account: Account,
        target: Target,
        request: ChangeRedo,
        since: Option<Timestamp>,
    ) -> Self {
        let mut bad_sides = Vec::new();
        let mut members = BTreeSet::new();
        match &target {
            Target::Subscription(name) => members.extend([name.clone()]),
            Target::Queue(queue) => members = History::feeders_of(&catalog, account, queue),
            Target::Change(change) => {
                members.extend(change.members.values().map(|member| member.name.clone()));
                bad_sides = mistaken_sides(&catalog, change, &request);
                if let Some(since) = since {
                    members.extend(members_changed_since(&catalog, change, since));
                }
            }
        }
        for (change, _) in &bad_sides {
            members.extend(change.members.values().map(|member| member.name.clone()));
        }

        let mut history = History::new(&catalog, account, &members);
        let renamed = renamed_since(&catalog, account, &history, since.unwrap_or_default());
        if since.is_some() && !renamed.is_subset(&members) {
            members.extend(renamed.iter().cloned());
            history = History::new(&catalog, account, &members);
        }

        let mistakes = bad_sides
            .iter()
            .map(|(change, side)| Mistake::new(&history, change, *side))
            .collect();
        let indexes = members
            .iter()
            .filter_map(|name| history.index_by_name(name));
        Self {
            present: present_versions(&history, indexes),
            catalog,
            account,
            target,
            request,
            history,
            mistakes,
            renamed,
        }
    }

    pub(super) fn change(&self) -> Option<&Arc<RoutingChange>> {
        match &self.target {
            Target::Change(change) => Some(change),
            Target::Subscription(_) | Target::Queue(_) => None,
        }
    }

    /// Identifies the step that begins at `position`.
    pub(super) fn key(&self, position: &str) -> String {
        let target = match &self.target {
            Target::Change(change) => change.opened.revision.0.to_string(),
            Target::Subscription(name) => name.path(),
            Target::Queue(name) => name.to_string(),
        };
        format!("{target} {position} {}", self.request.dry_run)
    }

    /// Returns whether every event gets the present version of the members, whichever it had.
    pub(super) fn renews_all(&self) -> bool {
        self.request.from.is_some()
    }

    /// Returns the revisions whose events the redo reads. With `from`, only their end counts.
    pub(super) fn period(&self) -> Range<Revision> {
        let periods = self.mistakes.iter().map(|mistake| &mistake.period);
        let start = periods.clone().map(|period| period.start).min();
        let mut ends = Vec::from_iter(periods.map(|period| period.end));

        if self.renews_all() {
            let members = self.present.iter().map(|(index, _)| *index);
            ends.extend(members.map(|index| self.history.timelines[index].settled_since()));
            ends.extend(self.change().map(|change| change.latest.revision));
        }
        let end = ends.into_iter().max().unwrap_or_default();
        start.unwrap_or_default()..end.min(Revision(self.catalog.revision.0 + 1))
    }

    /// Returns whether a subscription was renamed. Only a redo with `from` includes its successor.
    pub(super) fn has_successor(&self, subscription: usize) -> bool {
        let timeline = &self.history.timelines[subscription];
        timeline.present().is_none() && self.renamed.contains(&timeline.name)
    }

    pub(super) fn is_own(&self, name: &Name) -> bool {
        name.account().unwrap_or_default() == self.account
    }

    /// Returns whether the catalog has a subscription of the history, if only as a dormant one.
    pub(super) fn is_stored(&self, id: SubscriptionId) -> bool {
        let index = self.history.index_of(id);
        let stored =
            index.and_then(|index| self.catalog.member(&self.history.timelines[index].name));
        stored.is_some_and(|stored| stored.id == id)
    }

    /// Returns the account's topics whose events can have reached a member, by id.
    pub(super) fn entries(&self) -> Vec<&Arc<TopicRoute>> {
        let names = self.history.entries.iter().filter(|name| self.is_own(name));
        let routes = names.filter_map(|name| self.catalog.topics.get(name));
        let mut routes = Vec::from_iter(routes.filter(|route| !route.topic.is_dormant()));
        routes.sort_by_key(|route| route.topic.id);
        routes
    }

    /// Refuses a redo whose result nobody has asked for.
    pub(super) fn check(&self, redact: impl Fn(&str) -> String) -> Result<(), ServiceError> {
        if let Some(trial) = self.trial_in_the_way() {
            let detail = format!("{trial} is on trial: promote it or roll it back first");
            return Err(ServiceError::problem("", "change_open", redact(&detail)));
        }
        match &self.target {
            _ if self.renews_all() => Ok(()),
            Target::Change(change) => self.check_role(change, redact),
            Target::Queue(_) => Ok(()),
            Target::Subscription(_) => {
                let detail = "name the first event that should get the subscription's version";
                Err(ServiceError::problem("/from", "missing_field", detail))
            }
        }
    }

    /// Names a trial during which it is open what the routing in force makes of these events.
    fn trial_in_the_way(&self) -> Option<String> {
        let open = self.entries().into_iter();
        let open = open.filter_map(|route| self.catalog.changes.open_at(route.topic.id));
        let is_concerned = |name: &MemberName| match self.history.index_by_name(name) {
            Some(index) => self.history.timelines[index].role != Role::Sibling,
            None => name.subscription.is_none() && self.history.entries.contains(&name.topic),
        };
        let concerned = open.filter(|change| {
            let mut members = change.members.values();
            members.any(|member| is_concerned(&member.name))
        });

        let mut changes = self.change().into_iter().chain(concerned);
        if let Some(trial) = changes.find(|change| change.state == ChangeState::Running) {
            return Some(format!("change {}", trial.number));
        }

        let mut names = self.history.affected().map(|(_, timeline)| &timeline.name);
        let deployed = names.find(|name| {
            let stored = self.catalog.member(name);
            stored.is_some_and(|stored| stored.config.canary().is_some())
        })?;
        Some(format!("a version of {}", deployed.short()))
    }

    fn check_role(
        &self,
        change: &RoutingChange,
        redact: impl Fn(&str) -> String,
    ) -> Result<(), ServiceError> {
        let number = change.number;
        let wrong_role = |detail| Err(ServiceError::problem("/role", "invalid_value", detail));
        let edited = edited_member(&self.catalog, change);

        match (change.state, self.request.role, edited) {
            (ChangeState::RolledBack, Some(ChangeRole::Fix), _) => wrong_role(format!(
                "change {number} was rolled back, so it has fixed nothing: redo it as the mistake"
            )),
            (ChangeState::RolledBack, ..) | (_, Some(ChangeRole::Mistake), Some(_)) => Ok(()),
            (_, Some(ChangeRole::Mistake), None) => wrong_role(format!(
                "change {number} is still in force: roll it back or fix it first"
            )),
            (_, None, Some(name)) => {
                let detail = format!(
                    "{} was changed since change {number}: say whether that change was the \
                     mistake, or the fix of an earlier one",
                    redact(&name.short().to_string())
                );
                Err(ServiceError::problem("", "change_superseded", detail))
            }
            _ if only_adds(change) && !restores(&self.history, change) => {
                let detail = format!(
                    "change {number} has replaced nothing: name the first event that its \
                     additions should get"
                );
                Err(ServiceError::problem("/from", "missing_field", detail))
            }
            _ => Ok(()),
        }
    }

    /// Returns the account's queues to which affected subscriptions have delivered.
    pub(super) fn affected_queues(&self) -> BTreeSet<&Name> {
        let timelines = self.history.affected().map(|(_, timeline)| timeline);
        let rules = timelines.flat_map(|timeline| &timeline.versions);
        let destinations = rules.flat_map(Rules::destinations);
        let names = destinations.filter_map(DestinationRef::queue);
        names.filter(|name| self.is_own(name)).collect()
    }
}

/// Returns the changes that a redo of `change` repairs, each with the side that was wrong.
fn mistaken_sides(
    catalog: &Catalog,
    change: &Arc<RoutingChange>,
    request: &ChangeRedo,
) -> Vec<(Arc<RoutingChange>, Side)> {
    let is_mistake = request.role == Some(ChangeRole::Mistake) && request.from.is_none();
    if change.state == ChangeState::RolledBack || is_mistake {
        return vec![(Arc::clone(change), Side::New)];
    }

    let attempts = catalog.attempts_before(change).into_iter();
    let mut sides = Vec::from_iter(attempts.map(|attempt| (Arc::clone(attempt), Side::New)));
    if request.from.is_none() {
        sides.push((Arc::clone(change), Side::Old));
    }
    sides
}

/// Returns the subscriptions on the paths of a promoted change that its project has changed before
/// it, but after `since`. A `from` before those changes takes them too, unless they were edited.
fn members_changed_since(
    catalog: &Catalog,
    change: &RoutingChange,
    since: Timestamp,
) -> Vec<MemberName> {
    let mut names = Vec::new();
    for earlier in catalog.changes.of(change.account) {
        let is_included = change.state == ChangeState::Promoted
            && earlier.state == ChangeState::Promoted
            && earlier.number < change.number
            && earlier.latest.at >= since
            && earlier.project == change.project
            && catalog.share_a_path(earlier, change);
        if is_included {
            let members = earlier.members.values();
            let in_force = members.filter(|member| is_in_force(catalog, member));
            let subscriptions = in_force.filter(|member| member.name.subscription.is_some());
            names.extend(subscriptions.map(|member| member.name.clone()));
        }
    }
    names
}

fn is_in_force(catalog: &Catalog, member: &ChangeMember) -> bool {
    let stored = catalog.member(&member.name);
    stored.and_then(|stored| stored.rules()) == member.new
}

/// Finds a member of a promoted change that no longer has its new side.
fn edited_member<'c>(catalog: &Catalog, change: &'c RoutingChange) -> Option<&'c MemberName> {
    let mut members = change.members.values();
    let edited = members.find(|member| !is_in_force(catalog, member));
    edited.map(|member| &member.name)
}

fn only_adds(change: &RoutingChange) -> bool {
    change.members.values().all(|member| member.old.is_none())
}

/// Returns whether a change does nothing but bring back subscriptions that were removed.
pub(super) fn restores(history: &History, change: &RoutingChange) -> bool {
    let names = change.members.values().map(|member| &member.name);
    let mut indexes = names.filter_map(|name| history.index_by_name(name));
    only_adds(change)
        && indexes.any(|index| history.timelines[index].existed_before(change.opened.revision))
}
