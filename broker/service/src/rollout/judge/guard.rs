//! The one guard of all trials. A deployment is judged as a change with one member.

mod changes;
mod deployments;
mod evidence;

use millrace_model::config::guard::{Guard, SECONDS_MAX};
use millrace_model::rollout::change::{ChangeScore, MemberName, TrialTerms};
use millrace_model::rollout::score::Score;
use millrace_model::{Catalog, SubscriptionId};

/// A promotion names this many of its unchecked members, and counts the others.
const UNCHECKED_NAMES_MAX: usize = 3;

/// The decision of a guard, with the reason for the history.
#[derive(Debug, PartialEq)]
pub(crate) enum GuardDecision {
    /// The trial takes its next step, or its new side takes over.
    Promote(String),
    /// The trial is rolled back.
    RollBack(String),
}

/// What is known of the running step of a trial.
pub(in crate::rollout) struct Evidence {
    terms: TrialTerms,
    /// How long the step has run.
    seconds: u64,
    pub(in crate::rollout) score: ChangeScore,
    /// The members that have something new to run.
    members: Vec<SubscriptionId>,
    /// The cursors that events have reached, and that have yet to run them.
    pub(in crate::rollout) behind: Vec<MemberName>,
    /// Whether no event has passed all stages of a new version with timers.
    awaits_timer: bool,
    /// Why the step must not pass although its percentages hold.
    total_loss: Option<String>,
    /// Whether a queue has lost all of its events, but too few to tell.
    may_be_outage: bool,
}

impl Evidence {
    /// Judges the step, and logs the inputs. `None` means to keep waiting.
    fn decide(&self, trial: &str, catalog: &Catalog) -> Option<GuardDecision> {
        let decision = self.judge(|id| describe(catalog, id));

        let overall = self.score.overall();
        tracing::debug!(
            trial,
            seconds = self.seconds,
            share = self.terms.canary.share_percent,
            guard = ?self.terms.canary.guard,
            score = ?overall.figures(),
            newly_failed = overall.newly_failed,
            unchecked = self.members_below(1).count(),
            behind = self.behind.len(),
            awaits_timer = self.awaits_timer,
            total_loss = self.total_loss,
            may_be_outage = self.may_be_outage,
            ?decision,
            "a guard has judged a step"
        );
        decision
    }

    fn judge(&self, describe: impl Fn(SubscriptionId) -> String) -> Option<GuardDecision> {
        let limit = self.terms.step_seconds_max;
        let is_overdue = limit.is_some_and(|max| self.seconds >= max.into());
        let mut guard = self.terms.canary.guard.clone();
        if is_overdue {
            guard.min_events = 0;
        }

        let overall = self.score.overall();
        if let Some(reason) = self.violation(&guard, &overall, &describe) {
            return Some(GuardDecision::RollBack(reason));
        }

        let has_lasted = guard
            .seconds
            .is_some_and(|least| self.seconds >= least.into());
        let is_proven = guard.is_proven_by(&overall)
            && self.behind.is_empty()
            && !self.awaits_timer
            && (is_overdue || !self.awaits_events(&guard));
        if has_lasted && is_proven {
            let seconds = guard.seconds.max(limit.filter(|_| is_overdue)).unwrap_or(0);
            return Some(match &self.total_loss {
                Some(reason) => GuardDecision::RollBack(reason.clone()),
                None => GuardDecision::Promote(self.summary(seconds, overall.events, describe)),
            });
        }

        (self.seconds >= SECONDS_MAX.into())
            .then(|| GuardDecision::RollBack("it was not promoted within a week".to_owned()))
    }

    /// Returns whether a path has had too few events for the step to pass before its time limit.
    fn awaits_events(&self, guard: &Guard) -> bool {
        let has_thin_member = self.members_below(guard.min_events).next().is_some();
        if self.terms.step_seconds_max.is_some() && (has_thin_member || self.may_be_outage) {
            return true;
        }

        // Without a limit the wait might never end, so only a path that looks bad holds the step.
        let on_any_events = Guard {
            min_events: 1,
            ..guard.clone()
        };
        let mut members = self.score.members.values();
        self.worst_failing(guard).is_some()
            || members.any(|score| on_any_events.broken_by(score).is_some())
            || (has_thin_member && self.may_be_outage)
    }

    /// Says which limit is exceeded. Each also applies to single subscriptions, so that busy ones
    /// cannot hide a bad one.
    fn violation(
        &self,
        guard: &Guard,
        overall: &Score,
        describe: impl Fn(SubscriptionId) -> String,
    ) -> Option<String> {
        if let Some((id, events, failed)) = self.worst_failing(guard)
            && events >= guard.min_events
        {
            let place = describe(id);
            return Some(format!(
                "it failed on {failed} of {events} events at {place}"
            ));
        }

        guard.broken_by(overall).or_else(|| {
            self.score.members.iter().find_map(|(id, score)| {
                let reason = guard.broken_by(score)?;
                Some(format!("{reason} at {}", describe(*id)))
            })
        })
    }

    /// Of the subscriptions that fail too often, returns the one with the most events, with the
    /// numbers of its events and new failures.
    fn worst_failing(&self, guard: &Guard) -> Option<(SubscriptionId, u64, u64)> {
        let counts = self.score.subscriptions.iter().chain(&self.score.timers);
        counts
            .map(|(id, failures)| (*id, failures.events, failures.newly_failed))
            .filter(|(_, events, failed)| guard.failures_percent.is_passed_by(*failed, *events))
            .max_by_key(|(_, events, _)| *events)
    }

    fn members_below(&self, events: u64) -> impl Iterator<Item = SubscriptionId> {
        let members = self.members.iter().copied();
        members.filter(move |id| self.score.events_at(*id) < events)
    }

    /// Gives the reason for passing a step.
    fn summary(
        &self,
        seconds: u32,
        events: u64,
        describe: impl Fn(SubscriptionId) -> String,
    ) -> String {
        let held = format!("the guard held for {seconds} seconds and {events} events");
        let unchecked = Vec::from_iter(self.members_below(1));
        if unchecked.is_empty() {
            return held;
        }

        let named = unchecked.iter().take(UNCHECKED_NAMES_MAX);
        let mut names = Vec::from_iter(named.map(|id| describe(*id))).join(", ");
        if unchecked.len() > UNCHECKED_NAMES_MAX {
            names += &format!(" and {} more", unchecked.len() - UNCHECKED_NAMES_MAX);
        }
        format!("{held}; unchecked, since no event of this step came there: {names}")
    }
}

/// Finds the subscription or admission with this id, under its short name.
fn name_of(catalog: &Catalog, id: SubscriptionId) -> Option<MemberName> {
    catalog.topics.iter().find_map(|(topic, route)| {
        let subscription = route.subscriptions.values().find(|stored| stored.id == id);
        let is_here = subscription.is_some() || route.topic.admission_id() == id;
        is_here.then(|| MemberName::new(topic, subscription.map(|stored| &stored.name)).short())
    })
}

fn describe(catalog: &Catalog, id: SubscriptionId) -> String {
    name_of(catalog, id).map_or_else(
        || "a deleted subscription".to_owned(),
        |name| name.to_string(),
    )
}

#[cfg(test)]
mod tests {
    use millrace_model::Pipeline;
    use millrace_model::config::subscription::Canary;
    use millrace_model::rollout::change::Failures;
    use millrace_model::rollout::score::TimerScore;
    use serde_json::{Value, json};

    use super::*;

    const MEMBER: SubscriptionId = SubscriptionId(1);

    /// A deployment whose new version has failed on `failed` of `events`.
    fn deployment(guard: &Value, events: u64, failed: u64) -> Evidence {
        let guard = serde_json::from_str(&guard.to_string()).expect("a guard");
        let mut score = Score {
            events,
            newly_failed: failed,
            ..Score::default()
        };
        score.to.failed = failed;

        Evidence {
            terms: TrialTerms::of(&Canary::new(Pipeline::default(), 5, guard)),
            seconds: 0,
            score: ChangeScore::of_deployment(MEMBER, score),
            members: vec![MEMBER],
            behind: Vec::new(),
            awaits_timer: false,
            total_loss: None,
            may_be_outage: false,
        }
    }

    /// A default step with `total` events, of which `failed` reached one subscription and failed.
    fn default_step(total: u64, failed: u64) -> Evidence {
        let mut evidence = deployment(&json!({"seconds": 60}), total, failed);
        evidence.terms.step_seconds_max = Some(150);
        let failures = Failures {
            events: failed,
            newly_failed: failed,
        };
        let subscriptions = &mut evidence.score.subscriptions;
        subscriptions.insert(SubscriptionId(2), failures);
        evidence
    }

    fn verdict(mut evidence: Evidence, seconds: u64) -> &'static str {
        evidence.seconds = seconds;
        match evidence.judge(|_| "it".to_owned()) {
            None => "waits",
            Some(GuardDecision::Promote(reason)) if reason.contains("unchecked") => "unchecked",
            Some(GuardDecision::Promote(_)) => "passes",
            Some(GuardDecision::RollBack(_)) => "fails",
        }
    }

    #[test]
    fn a_guard_rolls_back_promotes_or_waits() {
        let minute = json!({"seconds": 60});
        let never = json!({"seconds": 60, "min_events": 2_000});
        for (guard, failed, seconds, expected) in [
            (&json!({}), 0, 3_600, "waits"),
            (&json!({}), 11, 1, "fails"),
            (&minute, 0, 59, "waits"),
            (&minute, 0, 60, "passes"),
            (&never, 900, 3_600, "waits"),
            (&never, 900, SECONDS_MAX.into(), "fails"),
        ] {
            assert_eq!(verdict(deployment(guard, 1_000, failed), seconds), expected);
        }
    }

    #[test]
    fn events_on_which_both_versions_fail_promote_nothing() {
        for (events, expected) in [(100, "waits"), (101, "passes")] {
            let mut evidence = deployment(&json!({"seconds": 1}), events, 0);
            evidence.score.published.from.failed = 81;
            evidence.score.published.to.failed = 81;
            assert_eq!(verdict(evidence, 9), expected);
        }
    }

    #[test]
    fn timers_are_judged_apart_from_the_events() {
        for ([fired, inherited, newly_failed, drifted], expected) in [
            ([0, 0, 0, 0], "waits"),
            ([50, 50, 0, 0], "waits"),
            ([19, 0, 1, 0], "waits"),
            ([19, 0, 0, 1], "waits"),
            ([1, 0, 0, 0], "passes"),
            ([100, 99, 1, 10], "passes"),
            ([20, 20, 1, 0], "fails"),
            ([20, 0, 0, 3], "fails"),
        ] {
            let mut evidence = deployment(&json!({"seconds": 1, "drift_percent": 10}), 100_000, 0);
            let timers = TimerScore {
                fired,
                inherited,
                drifted,
                newly_failed,
            };
            evidence.score.published.timers = timers;
            evidence.awaits_timer = !evidence.terms.canary.guard.is_proven_by_timers(timers);
            assert_eq!(verdict(evidence, 9), expected, "{timers:?}");
        }
    }

    #[test]
    fn a_quiet_step_is_judged_on_what_it_has_at_its_limit() {
        assert_eq!(verdict(default_step(20, 0), 59), "waits");
        assert_eq!(verdict(default_step(20, 0), 60), "passes");
        assert_eq!(verdict(default_step(0, 0), 149), "waits");
        assert_eq!(verdict(default_step(0, 0), 150), "unchecked");
    }

    #[test]
    fn busy_subscriptions_do_not_hide_one_that_always_fails() {
        assert_eq!(verdict(default_step(10_000, 20), 1), "fails");
        assert_eq!(verdict(default_step(10_000, 3), 60), "waits");
        assert_eq!(verdict(default_step(10_000, 3), 150), "fails");
    }

    #[test]
    fn a_queue_that_has_lost_all_of_a_few_events_holds_the_step_until_its_limit() {
        for (seconds, expected) in [(149, "waits"), (150, "passes")] {
            let mut evidence = default_step(10_000, 0);
            evidence.may_be_outage = true;
            assert_eq!(verdict(evidence, seconds), expected);
        }
    }

    #[test]
    fn a_member_that_drifts_on_its_few_events_holds_the_step() {
        for (events, expected) in [(19, "waits"), (20, "fails")] {
            let mut evidence = deployment(&json!({"seconds": 1, "drift_percent": 5}), 10_000, 0);
            let drifting = Score {
                events,
                drifted: events,
                ..Score::default()
            };
            evidence.score.members.insert(SubscriptionId(2), drifting);
            assert_eq!(verdict(evidence, 9), expected);
        }
    }

    #[test]
    fn the_events_of_one_member_do_not_prove_another() {
        for (limit, seconds, expected) in [
            (Some(150), 149, "waits"),
            (Some(150), 150, "unchecked"),
            (None, 60, "unchecked"),
        ] {
            let mut evidence = default_step(10_000, 0);
            evidence.terms.step_seconds_max = limit;
            evidence.members.push(SubscriptionId(3));
            assert_eq!(verdict(evidence, seconds), expected);
        }
    }
}
