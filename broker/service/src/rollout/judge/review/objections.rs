//! The objections and warnings that follow from the comparison of events, and from timers.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use millrace_model::base::unknown::UnknownReason;
use millrace_model::config::guard::Guard;
use millrace_model::problem::excerpt;
use millrace_model::rollout::change::{Failures, MemberName, OUTAGE_EVENTS_MIN, concerns_guard};
use millrace_model::rollout::impact::ChangeImpact;
use millrace_model::rollout::review::RemarkCode;
use millrace_model::{QueueId, SubscriptionId};

use super::subject::{Member, Remarks, Subject, count};
use crate::messaging::plugin_state::has_timers;
use crate::rollout::rehearse::impact::tally::Rates;

const GUARD_EXCEEDED: &str = "guard_exceeded";
const OUTAGE: &str = "outage";
/// With more accepted objections than this, the guard accepts every outage.
const NAMED_MAX: usize = 100;
/// The most types that a warning names.
const TYPES_NAMED_MAX: usize = 5;

pub(super) fn check(
    subject: &Subject<'_>,
    impact: &ChangeImpact,
    waives_outage: bool,
    remarks: &mut Remarks,
) {
    check_failures(subject, impact, remarks);
    check_refusals(subject, waives_outage, remarks);
    check_losses(subject, waives_outage, remarks);
    check_timers(subject, remarks);
}

/// Returns whether a word of `accept` is for an objection. The last three are those of clients.
pub(super) fn names_objection(word: &str) -> bool {
    let code = word.split_once(':').map_or(word, |(code, _)| code);
    [
        GUARD_EXCEEDED,
        OUTAGE,
        "mixed",
        "stranded",
        "exposed",
        "shrunk",
        "reshaped",
        "unchecked",
    ]
    .contains(&code)
}

/// Returns what the guard must let pass. On its few events, it would take a strong narrowing for an
/// outage, so those that the comparison has seen are accepted.
pub(super) fn for_guard(subject: &Subject<'_>) -> Vec<String> {
    let in_members = subject
        .members
        .iter()
        .flat_map(|member| &member.wish.rollout.accept);
    let mut accepted = BTreeSet::from_iter(in_members.chain(&subject.request.accept).cloned());
    accepted.retain(|word| concerns_guard(word));

    let hazards = &subject.tally.hazards;
    let is_known = |losses: &Failures| {
        losses.newly_failed > 0
            && (losses.newly_failed < losses.events || losses.events >= OUTAGE_EVENTS_MIN)
    };
    for ((_, queue), _) in hazards.losses.iter().filter(|(_, losses)| is_known(losses)) {
        accepted.insert(consent(OUTAGE, subject.names.queue(*queue)));
    }
    for route in subject
        .sides
        .entries
        .iter()
        .filter_map(|name| subject.current.topics.get(name))
    {
        if hazards.refusals.get(&route.topic.id).is_some_and(is_known) {
            accepted.insert(format!(
                "{OUTAGE}:{}",
                route.topic.name.short(subject.sides.account)
            ));
        }
    }

    if accepted.len() > NAMED_MAX || subject.is_revert() {
        accepted.retain(|word| !word.starts_with(OUTAGE));
        accepted.insert(OUTAGE.to_owned());
    }
    accepted.into_iter().collect()
}

/// Returns the member that most directly causes a difference at a resource. Its options apply.
fn cause<'s>(subject: &'s Subject<'_>, name: &MemberName) -> &'s Member<'s> {
    let closest = subject.members.iter().min_by_key(|member| {
        (
            member.name != *name,
            !member.feeds(name),
            member.name.topic != name.topic,
            member.new.is_none(),
        )
    });
    closest.expect("a change has a member")
}

fn consent(code: &str, name: Option<String>) -> String {
    name.map_or_else(|| code.to_owned(), |name| format!("{code}:{name}"))
}

fn check_failures(subject: &Subject<'_>, impact: &ChangeImpact, remarks: &mut Remarks) {
    let failing_types = BTreeMap::from_iter(subject.tally.hazards.failing_types());
    let ids = BTreeSet::from_iter(subject.tally.rates.keys().chain(failing_types.keys()));

    for &id in ids {
        let rates = subject.tally.rates.get(&id).copied().unwrap_or_default();
        let failing_type = failing_types.get(&id);
        if rates.changed == 0 && failing_type.is_none() {
            continue;
        }

        let name = subject
            .sides
            .members
            .get(&id)
            .or(subject.sides.names.get(&id));
        let Some(name) = name else {
            continue;
        };
        let member = cause(subject, name);
        // A stricter schema is meant to refuse events.
        if name.subscription.is_none() && !member.changes_version() {
            continue;
        }

        let place = if member.id == id {
            String::new()
        } else {
            format!(" at {}", subject.describe(id))
        };
        let guard = member.wish.rollout.guard.clone().unwrap_or_default();
        let is_added = member.id == id && member.old.is_none();
        // A new subscription may need just what the old admission has removed.
        let expects_failures = guard.failures_percent > Guard::default().failures_percent
            || (is_added && impact.unknown.has(UnknownReason::AfterAdmission));

        let over_limit = if is_added {
            None
        } else {
            exceeded(&guard, rates, &place)
        };
        let whole_type = if expects_failures {
            None
        } else {
            failing_type.map(|events| format!("all {events} events of one type would fail{place}"))
        };
        match over_limit.or(whole_type) {
            Some(detail) if !member.wish.switch => {
                let consent = consent(
                    GUARD_EXCEEDED,
                    subject.names.resource(id).map(MemberName::path),
                );
                remarks.object(subject, member, RemarkCode::GuardExceeded, consent, detail);
            }
            _ if rates.newly_failed > 0 => {
                let detail = format!(
                    "{} of {} would fail{place}",
                    rates.newly_failed,
                    count(rates.events, "event")
                );
                remarks.warn(member, RemarkCode::Failing, detail);
            }
            _ => {}
        }
    }
}

/// Says why a guard would roll back on these events, if it would.
fn exceeded(guard: &Guard, rates: Rates, place: &str) -> Option<String> {
    let checks = [
        ("fail", rates.newly_failed, Some(guard.failures_percent)),
        ("change", rates.changed, guard.drift_percent),
    ];
    checks.into_iter().find_map(|(verb, number, limit)| {
        let limit = limit.filter(|limit| limit.is_passed_by(number, rates.events))?;
        Some(format!(
            "{number} of {} events would {verb}{place}, and the guard allows {limit} %",
            rates.events
        ))
    })
}

fn check_refusals(subject: &Subject<'_>, waives_outage: bool, remarks: &mut Remarks) {
    let hazards = &subject.tally.hazards;
    let closed = BTreeMap::from_iter(hazards.closed_topics());

    for name in &subject.sides.entries {
        // A topic that the change removes is meant to refuse events.
        let Some(topic) = subject.sides.catalogs[1]
            .topics
            .get(name)
            .map(|route| &route.topic)
        else {
            continue;
        };
        let Some(refusals) = hazards
            .refusals
            .get(&topic.id)
            .filter(|refusals| refusals.newly_failed > 0)
        else {
            continue;
        };

        let member = cause(subject, &MemberName::new(name, None));
        let name = name.short(subject.sides.account);
        if closed.contains_key(&topic.id) && !waives_outage && !member.wish.switch {
            let detail = format!("topic {name} would refuse all {} events", refusals.events);
            remarks.object(
                subject,
                member,
                RemarkCode::Outage,
                format!("{OUTAGE}:{name}"),
                detail,
            );
        } else {
            let detail = format!(
                "topic {name} would refuse {} of {}",
                refusals.newly_failed,
                count(refusals.events, "event")
            );
            remarks.warn(member, RemarkCode::Refused, detail);
        }
    }
}

fn check_losses(subject: &Subject<'_>, waives_outage: bool, remarks: &mut Remarks) {
    let sides = subject.sides;
    let hazards = &subject.tally.hazards;
    let starved = BTreeMap::from_iter(hazards.starved_queues());
    let feeders = feeders(subject);

    for route in sides
        .entries
        .iter()
        .filter_map(|name| sides.catalogs[0].topics.get(name))
    {
        let still_fed = sides.catalogs[1].queues_behind(&route.topic.name, None);
        let topic = route.topic.name.short(sides.account);

        for (queue, feeder) in &feeders {
            let path = (route.topic.id, *queue);
            let Some(losses) = hazards
                .losses
                .get(&path)
                .filter(|losses| losses.newly_failed > 0)
            else {
                continue;
            };

            let member = cause(subject, &sides.names[feeder]);
            let name = subject.names.queue(*queue);
            let shown = name.as_ref().map_or_else(
                || "a queue that you may not read".to_owned(),
                |name| format!("queue {name}"),
            );
            if starved.contains_key(&path)
                && still_fed.contains(queue)
                && !waives_outage
                && !member.wish.switch
            {
                let detail = format!(
                    "{shown} would lose all {} events of topic {topic}",
                    losses.events
                );
                remarks.object(
                    subject,
                    member,
                    RemarkCode::Outage,
                    consent(OUTAGE, name),
                    detail,
                );
            } else {
                let detail = format!(
                    "{shown} would lose {} of topic {topic}{}",
                    count(losses.newly_failed, "event"),
                    lost_types(subject.tally.type_losses.get(&path))
                );
                remarks.warn(member, RemarkCode::Lost, detail);
            }
        }
    }
}

/// Names the types of which a queue would lose every event, the most frequent first.
fn lost_types(by_type: Option<&BTreeMap<String, Failures>>) -> String {
    let types = by_type.into_iter().flatten();
    let mut lost = Vec::from_iter(types.filter(|(_, losses)| losses.newly_failed == losses.events));
    lost.sort_by_key(|(_, losses)| Reverse(losses.events));

    let mut text = String::new();
    for (kind, losses) in lost.iter().take(TYPES_NAMED_MAX) {
        let separator = if text.is_empty() { ":" } else { "," };
        let kind = excerpt(kind.as_str());
        text += &format!(
            "{separator} all {} of type {}",
            losses.events,
            kind.escape_debug()
        );
    }
    if lost.len() > TYPES_NAMED_MAX {
        let others = count((lost.len() - TYPES_NAMED_MAX) as u64, "more type");
        text += &format!(", and all of {others}");
    }
    text
}

/// Returns one affected subscription for each queue, preferably a member that stays.
fn feeders(subject: &Subject<'_>) -> BTreeMap<QueueId, SubscriptionId> {
    let staying = subject.members.iter().filter(|member| member.new.is_some());
    let mut feeders = BTreeMap::new();
    for id in subject
        .sides
        .affected
        .iter()
        .copied()
        .chain(staying.map(|member| member.id))
    {
        feeders.extend(subject.sides.queues_of(id).map(|queue| (queue, id)));
    }
    feeders
}

/// Objects to a version without timers while some are pending. A reset drops them on purpose.
fn check_timers(subject: &Subject<'_>, remarks: &mut Remarks) {
    for member in subject
        .members
        .iter()
        .filter(|member| member.changes_version() && !member.changes_run())
    {
        let timers = subject
            .cursors
            .get(&member.id)
            .map_or(0, |cursor| cursor.timers);
        let [had_timers, keeps_timers] = [&member.old, &member.new].map(|rules| {
            rules
                .as_ref()
                .is_some_and(|rules| has_timers(&subject.sides.catalogs[1], &rules.version.stages))
        });
        let keeps_state = member.wish.rollout.state.unwrap_or_default().is_kept();

        if timers > 0 && had_timers && !keeps_timers && keeps_state {
            let detail = format!(
                "its {} would never fire, because the new version has none: give the new version \
                 another subscription name, so that the old one can finish them",
                count(timers, "pending timer")
            );
            let consent = format!("stranded:{}", member.name.short().path());
            remarks.object(subject, member, RemarkCode::Stranded, consent, detail);
        }
    }
}
