//! Chooses how a change is rolled out. The rules are in `docs/reference/rollout-rules.md`.

use std::collections::BTreeSet;

use millrace_model::Feature;
use millrace_model::config::guard::{Guard, MIN_EVENTS_DEFAULT};
use millrace_model::rollout::change::{ChangeState, OUTAGE_EVENTS_MIN, Side};
use millrace_model::rollout::deployment::Mode;
use millrace_model::rollout::review::{ChosenRollout, RemarkCode, RolloutOptions, RolloutReason};

use super::objections::{for_guard, names_objection};
use super::queues;
use super::subject::{Member, Progress, Remarks, Subject, count};
use super::way_back::removes_field;

/// With fewer events in the last hour, a guard would wait for days.
const TRIAL_EVENTS_MIN: u64 = 200;
const STEPS: [u8; 3] = [10, 50, 100];
const STEP_SECONDS: u32 = 60;
/// A default step is judged after this long at the latest, so that three fit the wait of `apply`.
const STEP_SECONDS_MAX: u32 = 150;

/// Chooses the one rollout of all members.
pub(super) fn for_change(subject: &Subject<'_>) -> ChosenRollout {
    if subject.request.now {
        return switch(subject, RolloutReason::Requested);
    }
    if subject.is_simple() {
        return switch(subject, RolloutReason::Simple);
    }
    if subject.replaces_secret() {
        return switch(subject, RolloutReason::Secret);
    }

    let reversible = subject
        .members
        .iter()
        .filter(|member| !member.is_irreversible(true));
    let asking = Vec::from_iter(reversible.filter(|member| member.wish.rollout.describes_trial()));
    if let Some(rollout) = most_cautious(subject, &asking) {
        return rollout;
    }

    // Members that only come along with a changed version have no say.
    let has_versions = subject.members.iter().any(Member::changes_version);
    let deciding = subject.members.iter().filter(|member| {
        if has_versions {
            member.changes_version()
        } else {
            member.new.is_some()
        }
    });
    let reason = if subject.members.iter().any(Member::changes_run) {
        Some(RolloutReason::Run)
    } else {
        let reasons: Option<Vec<_>> = deciding.map(own_reason_to_switch).collect();
        reasons.and_then(|reasons| reasons.first().copied())
    };
    if let Some(reason) = reason.or_else(|| reason_to_switch(subject)) {
        return switch(subject, reason);
    }

    let mut rollout = trial(subject, RolloutOptions::default());
    rollout.options.step_seconds_max = Some(STEP_SECONDS_MAX);
    rollout
}

/// Chooses the options of a member that is deployed by itself.
pub(super) fn for_deployment(subject: &Subject<'_>, member: &Member<'_>) -> ChosenRollout {
    let wish = &member.wish.rollout;
    let reason = if subject.request.now {
        Some(RolloutReason::Requested)
    } else if subject.replaces_secret() {
        Some(RolloutReason::Secret)
    } else if wish.describes_trial() {
        None
    } else {
        own_reason_to_switch(member).or_else(|| reason_to_switch(subject))
    };

    let mut rollout = reason.map_or_else(
        || trial(subject, wish.clone()),
        |reason| switch(subject, reason),
    );
    let has_terms = subject.current.has(Feature::Guards);
    let is_default_trial = !wish.describes_trial() && rollout.options.is_trial();
    if is_default_trial && !has_terms {
        let share = u64::from(shares(&rollout.options)[0]);
        // Without a time limit for a step, it asks only for the events of that time.
        let expected = subject.events_within(STEP_SECONDS_MAX) * share / 100;
        if let Some(guard) = &mut rollout.options.guard {
            guard.min_events = expected.clamp(1, MIN_EVENTS_DEFAULT);
        }
    }

    // A stateful plugin has no fallback, but a file may ask for one everywhere.
    if subject.sides.is_stateful(member.id) {
        rollout.options.fallback = None;
    }

    // The deployment checks new permissions again.
    let accepted = wish.accept.iter().chain(&subject.request.accept);
    let mut accept = Vec::from_iter(accepted.filter(|word| !names_objection(word)).cloned());
    if has_terms && rollout.options.is_trial() {
        accept.extend(for_guard(subject));
    }

    let default_limit = is_default_trial.then_some(STEP_SECONDS_MAX);
    rollout.options = RolloutOptions {
        step_seconds_max: wish
            .step_seconds_max
            .or(default_limit)
            .filter(|_| has_terms),
        state: wish.state,
        adopt_timers: wish.adopt_timers,
        accept,
        ..rollout.options
    };
    rollout
}

/// Returns why a member wants no default trial, if it does not.
fn own_reason_to_switch(member: &Member<'_>) -> Option<RolloutReason> {
    if member.wish.switch || member.wish.rollout.mode == Some(Mode::Switch) {
        Some(RolloutReason::Requested)
    } else if member.takes_over_state() {
        Some(RolloutReason::State)
    } else {
        member
            .subscription(Side::New)?
            .paused
            .then_some(RolloutReason::Paused)
    }
}

fn reason_to_switch(subject: &Subject<'_>) -> Option<RolloutReason> {
    if subject.is_revert() {
        return Some(RolloutReason::Revert);
    }
    let is_quiet =
        subject.traffic == 0 || (subject.traffic < TRIAL_EVENTS_MIN && subject.is_checked());
    is_quiet.then_some(RolloutReason::Quiet)
}

fn switch(subject: &Subject<'_>, reason: RolloutReason) -> ChosenRollout {
    let why = match reason {
        RolloutReason::Secret => ", because a trial would mix two versions of a secret lookup",
        RolloutReason::Run => ", together with `run`",
        RolloutReason::State => ", because the version takes over the state or the timers",
        RolloutReason::Revert => ", because it restores the previous version",
        RolloutReason::Paused => ", because a guard gets no events during the pause",
        RolloutReason::Quiet => &format!(
            ", because only {} matched in the last hour; a canary needs {TRIAL_EVENTS_MIN}",
            count(subject.traffic, "event")
        ),
        _ => "",
    };
    ChosenRollout {
        reason,
        text: format!("switch{why}"),
        options: RolloutOptions::default(),
    }
}

/// Completes `wish` to a trial: a canary, or a guarded switch where a canary cannot work.
fn trial(subject: &Subject<'_>, wish: RolloutOptions) -> ChosenRollout {
    let (reason, remark) = if wish.has_mode() {
        (RolloutReason::Requested, String::new())
    } else if !queues::altered(subject).is_empty() {
        (
            RolloutReason::QueueSettings,
            "; a canary would give the old rule a queue's new settings".to_owned(),
        )
    } else if subject
        .members
        .iter()
        .any(|member| subject.sides.is_stateful(member.id))
    {
        (RolloutReason::Stateful, String::new())
    } else if subject.traffic < TRIAL_EVENTS_MIN && !wish.describes_trial() {
        (
            RolloutReason::Unchecked,
            "; its few events could not be checked".to_owned(),
        )
    } else if let Some(keys) = subject.tally.few_keys() {
        let keys = count(keys as u64, "partition key");
        (
            RolloutReason::FewKeys,
            format!("; a canary could miss all {keys} of the latest events"),
        )
    } else if subject.tally.moves_between_fifo_queues {
        (
            RolloutReason::Fifo,
            "; a canary would split events between FIFO queues".to_owned(),
        )
    } else {
        (RolloutReason::Default, String::new())
    };

    let options = complete(wish, reason == RolloutReason::Default);
    ChosenRollout {
        reason,
        text: describe(&options) + &remark,
        options,
    }
}

/// Fills in the defaults of a trial, and drops the options that only a deployment has.
pub(super) fn complete(wish: RolloutOptions, allows_canary: bool) -> RolloutOptions {
    let mut options = RolloutOptions {
        state: None,
        adopt_timers: None,
        reason: None,
        ..wish
    };
    if !options.has_mode() {
        options.guard.get_or_insert_default();
        options.steps = allows_canary.then(|| STEPS.to_vec());
    }
    if options.share_percent.is_some() {
        options.mode.get_or_insert(Mode::Canary);
    }

    // A guard with `seconds` promotes by itself.
    let mode = options.mode.unwrap_or_default();
    if options.steps.is_some() || (mode == Mode::Switch && options.guard.is_some()) {
        options
            .guard
            .get_or_insert_default()
            .seconds
            .get_or_insert(STEP_SECONDS);
    }
    if options.is_trial() && mode != Mode::Shadow {
        options.fallback.get_or_insert(true);
    }
    options
}

/// Returns a trial that is as cautious as each of those that members ask for, if any does.
fn most_cautious(subject: &Subject<'_>, asking: &[&Member<'_>]) -> Option<ChosenRollout> {
    let mut trials = Vec::new();
    for alike in asking.chunk_by(|left, right| left.wish.rollout == right.wish.rollout) {
        trials.push((alike[0], trial(subject, alike[0].wish.rollout.clone())));
    }
    trials.retain(|(_, rollout)| rollout.options.is_trial());

    let (author, first) = trials
        .iter()
        .min_by_key(|(_, rollout)| shares(&rollout.options)[0])?;
    let mut chosen = first.clone();
    if trials
        .iter()
        .any(|(_, other)| other.options != first.options)
    {
        let options = Vec::from_iter(trials.iter().map(|(_, rollout)| &rollout.options));
        chosen.options = combine(&options, shares(&first.options)[0]);
        chosen.text = describe(&chosen.options);
    }

    if subject.members.len() > 1 {
        chosen.text += &format!(" (as {} asks)", subject.describe(author.id));
    }
    Some(chosen)
}

/// Takes the smallest first share, all steps, the lowest limits and the longest waits.
fn combine(trials: &[&RolloutOptions], first_share: u8) -> RolloutOptions {
    let guards = trials
        .iter()
        .map(|trial| trial.guard.clone().unwrap_or_default());
    let strictest = guards.reduce(|one, other| Guard {
        failures_percent: one.failures_percent.min(other.failures_percent),
        drift_percent: one
            .drift_percent
            .into_iter()
            .chain(other.drift_percent)
            .min(),
        fuel_p99_ratio: one
            .fuel_p99_ratio
            .into_iter()
            .chain(other.fuel_p99_ratio)
            .min(),
        min_events: one.min_events.max(other.min_events),
        seconds: one
            .seconds
            .zip(other.seconds)
            .map(|(one, other)| one.max(other)),
    });
    let mut guard = strictest.unwrap_or_default();
    let steps = BTreeSet::from_iter(trials.iter().flat_map(|trial| shares(trial)));

    let mut options = RolloutOptions::default();
    if first_share == 0 {
        options.mode = Some(Mode::Shadow);
        // A shadow that promoted itself would skip the canaries of the others.
        guard.seconds.take_if(|_| steps.len() > 1);
    } else if guard.seconds.is_none() {
        options.mode = Some(Mode::Canary);
        options.share_percent = Some(first_share);
    } else {
        options.steps = Some(steps.into_iter().collect());
    }

    options.fallback =
        (first_share > 0).then(|| trials.iter().any(|trial| trial.fallback != Some(false)));
    options.guard = Some(guard);
    options
}

/// Returns the shares through which a trial goes, in percent. There is at least one.
fn shares(options: &RolloutOptions) -> Vec<u8> {
    match (&options.steps, options.mode.unwrap_or_default()) {
        (Some(steps), _) if !steps.is_empty() => steps.clone(),
        (_, Mode::Shadow) => vec![0],
        (_, Mode::Canary) => vec![options.share_percent.unwrap_or(STEPS[0])],
        (_, Mode::Switch) => vec![100],
    }
}

fn describe(options: &RolloutOptions) -> String {
    let percents = Vec::from_iter(shares(options).iter().map(|share| format!("{share} %")));
    let mut text = match options.mode.unwrap_or_default() {
        _ if !options.is_trial() => return "switch".to_owned(),
        Mode::Shadow => "shadow".to_owned(),
        Mode::Switch if options.steps.is_none() => "guarded switch".to_owned(),
        _ => format!("canary {}", percents.join(", ")),
    };

    let guard = options.guard.clone().unwrap_or_default();
    if guard.seconds.is_none() {
        text += ", until it is promoted by hand";
    }
    text += &format!("; rolls back if over {} % fail", guard.failures_percent);
    text.extend(
        guard
            .drift_percent
            .map(|drift| format!(" or over {drift} % change")),
    );
    text
}

/// Returns whether nothing must agree with the only member, so that a deployment will do.
pub(super) fn is_self_contained(subject: &Subject<'_>, rollout: &ChosenRollout) -> bool {
    let [member] = &subject.members[..] else {
        return false;
    };
    let Some(stored) = subject.current.member(&member.name) else {
        return false;
    };
    // A deployment would first end the open trial, and so bring back the old version.
    let switches_from_trial = subject.request.now && stored.config.canary().is_some();
    if member.name.subscription.is_none()
        || member.fields() != ["version"]
        || member.changes_run()
        || switches_from_trial
    {
        return false;
    }

    let route = &subject.current.topics[&member.name.topic];
    let open = subject.current.changes.open_at(route.topic.id);
    if open.is_none() && needs_whole_guard(subject, member, rollout) {
        return false;
    }
    if let Some(cursor) = subject.cursors.get(&member.id) {
        let follows_open_change = open.is_some_and(|open| {
            open.state != ChangeState::Running || open.project == subject.request.project
        });
        return !follows_open_change && !cursor.has_old_backlog;
    }

    let has_unmatched = route
        .subscriptions
        .values()
        .any(|sibling| sibling.settings.config.unmatched);
    subject.sides.entries.len() == 1 && member.below.is_empty() && !has_unmatched
}

/// Returns whether the trial needs more evidence than a deployment has, which sees no further than
/// its own destinations. Before format 7 it also finds no outage, and ends no quiet step.
fn needs_whole_guard(subject: &Subject<'_>, member: &Member<'_>, rollout: &ChosenRollout) -> bool {
    let options = &rollout.options;
    let promotes_itself = options
        .guard
        .as_ref()
        .is_some_and(|guard| guard.seconds.is_some());
    let may_hide_outage =
        member.changes_filter() && subject.tally.impact.reached < OUTAGE_EVENTS_MIN;
    let is_slow = options.step_seconds_max.is_some() && subject.traffic < TRIAL_EVENTS_MIN;

    // The backlog of a cursor that does not run may be waiting for just this version.
    let cursor = subject.cursors.get(&member.id);
    let is_running = cursor.is_some_and(|cursor| cursor.progress == Progress::Running);
    let has_readers = options.is_trial() && is_running && !member.below.is_empty();
    is_slow || has_readers || (promotes_itself && may_hide_outage)
}

/// Warns of a trial that may not end, or that delays the removal of a field.
pub(super) fn warn(subject: &Subject<'_>, rollout: &ChosenRollout, remarks: &mut Remarks) {
    let options = &rollout.options;
    let redacts = |member: &&Member<'_>| {
        subject
            .tally
            .reports
            .get(&member.id)
            .is_some_and(removes_field)
    };
    if options.is_trial()
        && let Some(member) = subject.members.iter().find(redacts)
    {
        let detail = "the old routing passes the removed fields on until the trial ends";
        remarks.warn(member, RemarkCode::Exposed, detail.to_owned());
    }

    let Some(guard) = options
        .guard
        .as_ref()
        .filter(|guard| guard.seconds.is_some() && options.step_seconds_max.is_none())
    else {
        return;
    };
    let hourly_minimum = guard
        .min_events
        .saturating_mul(TRIAL_EVENTS_MIN / MIN_EVENTS_DEFAULT);
    let detail = if options.steps.is_some()
        && let Some(keys) = subject.tally.few_keys()
    {
        format!(
            "a step can miss all {} of the latest events, and never end",
            count(keys as u64, "partition key")
        )
    } else if subject.traffic < hourly_minimum {
        format!(
            "each step waits for {}, and the last hour had {} in all",
            count(guard.min_events, "event"),
            subject.traffic
        )
    } else {
        return;
    };
    remarks.warn(&subject.members[0], RemarkCode::SlowTrial, detail);
}
