//! Finds where a change cannot give each event one side: at stored intermediate results, and at
//! writes that run apart from it. Between two resources on one path, that is the objection `mixed`.
//! Between siblings it is a warning.

use std::collections::BTreeMap;

use millrace_model::catalog::{Subscription, Topic};
use millrace_model::log::query::EventsWanted;
use millrace_model::messaging::timer::TimerSelection;
use millrace_model::rollout::change::{MemberName, Side};
use millrace_model::rollout::review::RemarkCode;
use millrace_model::{SubscriptionId, Timestamp, limit};

use super::subject::{CursorFacts, Member, Progress, Remarks, Subject, count};
use crate::rollout::rehearse::impact::tally::Started;
use crate::rollout::rehearse::rehearsal::sides::{Sides, onward_topics};
use crate::{Rollout, ServiceError};

impl Rollout<'_> {
    /// Reads the asynchronous subscriptions that are members, or lead to one.
    pub(super) async fn read_cursors(
        self,
        sides: &Sides,
    ) -> Result<BTreeMap<SubscriptionId, CursorFacts>, ServiceError> {
        let context = self.context.unscoped();
        let mut cursors = BTreeMap::new();
        for route in sides
            .entries
            .iter()
            .filter_map(|name| sides.catalogs[0].topics.get(name))
        {
            for subscription in route.asynchronous_subscriptions() {
                if sides.members.contains_key(&subscription.id)
                    || onward_topics(subscription).any(|topic| sides.entries.contains(topic))
                {
                    cursors.insert(
                        subscription.id,
                        self.with(&context)
                            .read_cursor(&route.topic, subscription)
                            .await?,
                    );
                }
            }
        }
        Ok(cursors)
    }

    async fn read_cursor(
        self,
        topic: &Topic,
        subscription: &Subscription,
    ) -> Result<CursorFacts, ServiceError> {
        let messaging = self.messaging();
        let status = messaging.cursor_of(topic.group, subscription.id).await??;
        let timers = messaging
            .timers_of(
                topic.group,
                subscription.id,
                TimerSelection::Summary(Timestamp(0)),
            )
            .await?;
        let lag = (status.last + 1).saturating_sub(status.cursor.next);

        let has_old_backlog = lag > 0 && self.precedes_admission(topic, status.cursor.next).await?;

        let progress = match &status.cursor.obstacle {
            Some(obstacle) if obstacle.plugin.is_some() => Progress::Stopped,
            _ if subscription.settings.config.paused => Progress::Paused,
            Some(_) => Progress::Blocked,
            None => Progress::Running,
        };
        Ok(CursorFacts {
            lag,
            timers: timers.size.keys,
            progress,
            has_old_backlog,
        })
    }

    /// Returns whether a retained event is older than the last edit of the topic's admission.
    async fn precedes_admission(self, topic: &Topic, sequence: u64) -> Result<bool, ServiceError> {
        let Some(revision) = topic.history().last().map(|admission| admission.revision) else {
            return Ok(false);
        };

        let wanted = EventsWanted::Following(revision);
        let page = self.messaging().retained_page(topic, wanted, 1).await?;
        let first = page.events.first();
        Ok(first.is_none_or(|first| sequence < first.sequence))
    }

    /// Returns whether a replay from a retained event would send some that the new side's admission
    /// has not seen.
    async fn bypasses_admission(
        self,
        sides: &Sides,
        topic: &Topic,
        sequence: u64,
    ) -> Result<bool, ServiceError> {
        let new_route = sides.catalogs[1].topics.get(&topic.name);
        let admission = new_route.map_or(&[][..], |new| new.topic.settings.config.stages());
        if admission.is_empty() {
            return Ok(false);
        }

        Ok(admission != topic.settings.config.stages()
            || self.precedes_admission(topic, sequence).await?)
    }

    /// Warns of parked and retained events that would get the new routing later.
    pub(super) async fn warn_of_stored_events(
        self,
        subject: &Subject<'_>,
        remarks: &mut Remarks,
    ) -> Result<(), ServiceError> {
        let context = self.context.unscoped();
        let unscoped = self.with(&context);
        let messaging = unscoped.messaging();
        let rewriters = rewriters(subject);

        for member in &subject.members {
            let Some(route) = subject.current.topics.get(&member.name.topic) else {
                continue;
            };

            let start = member
                .subscription(Side::New)
                .and_then(|config| config.start);
            if member.old.is_none()
                && let Some(start) = start
            {
                let range = messaging.resolve_start(route, start).await?;
                let events = (range.last + 1).saturating_sub(range.first);
                let mut detail = format!(
                    "its `start` is a replay of up to {}, which begins at the promotion{}",
                    count(events, "earlier event"),
                    describe_sent(subject.tally.starts.get(&member.id), events)
                );

                let bypasses =
                    unscoped.bypasses_admission(subject.sides, &route.topic, range.first);
                if events > 0 && bypasses.await? {
                    detail += "; events from before the last edit of the admission are sent as \
                               stored";
                }
                remarks.warn(member, RemarkCode::Replay, detail);
                object_to_exposure(subject, member, remarks);
            }

            if !member.changes_version() {
                continue;
            }
            let Some(source) = rewriters.iter().find(|source| source.feeds(&member.name)) else {
                continue;
            };
            let parked = messaging
                .parked_page(route.topic.group, member.id, None, limit::PAGE_ITEMS_MAX)
                .await?;
            let events = match parked.len() {
                0 => continue,
                full if full == limit::PAGE_ITEMS_MAX as usize => "many parked events".to_owned(),
                number => count(number as u64, "parked event"),
            };
            let source = subject.describe(source.id);
            let detail = format!(
                "a later redrive gives its {events} the new version, after the old one of {source}"
            );
            remarks.warn(member, RemarkCode::Mixed, detail);
        }
        Ok(())
    }
}

fn object_to_exposure(subject: &Subject<'_>, member: &Member<'_>, remarks: &mut Remarks) {
    let started = subject.tally.starts.get(&member.id);
    let exposed = started.map_or(0, |started| started.exposed);
    if exposed == 0 {
        return;
    }

    let detail = format!(
        "its `start` sends {} with values that the admission now removes or replaces: start \
         later, or repeat the admission's rule in this subscription",
        count(exposed, "stored event")
    );
    let consent = format!("exposed:{}", member.name.short().path());
    remarks.object(subject, member, RemarkCode::Exposed, consent, detail);
}

/// Says how many messages a replay of so many `events` sends, as far as they were compared.
fn describe_sent(started: Option<&Started>, events: u64) -> String {
    let Some(started) = started else {
        return String::new();
    };
    let messages = count(started.messages, "message");
    if started.events >= events {
        return format!("; it sends {messages}");
    }
    format!(
        "; it sends {messages} for the {} of them that were compared",
        started.events
    )
}

/// Returns the members that can alter the form of the events that others read.
fn rewriters<'s>(subject: &'s Subject<'_>) -> Vec<&'s Member<'s>> {
    subject
        .members
        .iter()
        .filter(|member| !member.below.is_empty() && member.changes_version())
        .collect()
}

pub(super) fn consent(member: &Member<'_>) -> String {
    format!("mixed:{}", member.name.short().path())
}

/// Adds the objections and warnings. Returns the cursors whose backlog takes the new routing.
pub(super) fn check(subject: &Subject<'_>, is_trial: bool, remarks: &mut Remarks) -> Vec<String> {
    let rewriters = rewriters(subject);
    let source_of = |name: &MemberName| rewriters.iter().copied().find(|source| source.feeds(name));

    for member in subject
        .members
        .iter()
        .filter(|member| member.old.is_some() && member.is_irreversible(is_trial))
    {
        let reader = subject
            .members
            .iter()
            .find(|reader| member.feeds(&reader.name));
        check_apart(
            subject,
            member,
            source_of(&member.name).or(reader),
            is_trial,
            remarks,
        );
    }

    let mut hand_over = Vec::new();
    for (&id, cursor) in &subject.cursors {
        let name = &subject.sides.names[&id];
        let below = subject.sides.below(name);
        let reader = subject.members.iter().find(|reader| {
            reader.name.subscription.is_some() && below.contains(&reader.name.topic)
        });
        let as_member = subject.member(id);
        let Some(member) = as_member.or(reader) else {
            continue;
        };

        let changed_parts = [
            source_of(name).is_some(),
            as_member.is_some_and(Member::changes_version),
            reader.is_some(),
        ];
        let shares_path = changed_parts.into_iter().filter(|changes| *changes).count() > 1;
        if shares_path && cursor.timers > 0 {
            let detail = format!(
                "the pending timers of {} hold results of the old routing, which would go on \
                 through the new: first apply readers that handle both forms, and the rest once \
                 these timers have fired",
                subject.describe(id)
            );
            remarks.object(subject, member, RemarkCode::Mixed, consent(member), detail);
        }

        let exchanges_events =
            as_member.is_some_and(Member::changes_filter) && subject.members.len() > 1;
        let shares_table = as_member.is_some_and(|member| replaces_shared_lookup(subject, member));
        let is_entangled =
            shares_path || cursor.has_old_backlog || exchanges_events || shares_table;
        if hands_over(subject, member, id, is_entangled, remarks) {
            hand_over.extend(subject.names.resource(id).map(MemberName::path));
        }
    }
    hand_over
}

/// Returns whether `member` and another one both get a new version of a lookup. The other one has
/// handled the member's backlog with the old version.
fn replaces_shared_lookup(subject: &Subject<'_>, member: &Member<'_>) -> bool {
    let replaced = member.replaced_lookups();
    let mut others = subject.members.iter().filter(|other| other.id != member.id);
    !replaced.is_empty() && others.any(|other| !other.replaced_lookups().is_disjoint(&replaced))
}

/// Judges a write that runs after the change, because it cannot be undone.
fn check_apart(
    subject: &Subject<'_>,
    member: &Member<'_>,
    on_path: Option<&Member<'_>>,
    is_trial: bool,
    remarks: &mut Remarks,
) {
    const APART: &str =
        "its `run`, `state` or `adopt_timers` cannot be undone, so it changes after";
    const STEPS: &str =
        "first apply that setting without a change of the results, and then the rest";

    let detail = if let Some(other) = on_path {
        format!(
            "{APART} {}, which is on the same path: {STEPS}",
            subject.describe(other.id)
        )
    } else if is_trial && member.changes_filter() {
        format!("{APART} the trial, with which it may exchange events: {STEPS}")
    } else if subject
        .cursors
        .get(&member.id)
        .is_some_and(|cursor| cursor.has_old_backlog)
    {
        "its backlog has not passed the admission in force: let it catch up, and then apply this"
            .to_owned()
    } else {
        if subject.members.len() > 1 {
            remarks.warn(member, RemarkCode::Mixed, format!("{APART} the others"));
        }
        return;
    };
    remarks.object(subject, member, RemarkCode::Mixed, consent(member), detail);
}

/// Decides whether the backlog of a cursor takes the new routing. That is the purpose of a fix for
/// one that is paused or stopped. Any other finishes its backlog on the old side.
fn hands_over(
    subject: &Subject<'_>,
    member: &Member<'_>,
    id: SubscriptionId,
    is_entangled: bool,
    remarks: &mut Remarks,
) -> bool {
    let cursor = &subject.cursors[&id];
    let is_held = cursor.lag > 0 && matches!(cursor.progress, Progress::Paused | Progress::Stopped);

    if member.id == id && member.new.is_none() {
        let has_obstacle = matches!(cursor.progress, Progress::Blocked | Progress::Stopped);
        let is_abandoned = is_held || (has_obstacle && subject.is_simple());
        if is_abandoned {
            let detail = "it drops its backlog, which no other subscription takes over";
            remarks.warn(member, RemarkCode::Mixed, detail.to_owned());
        }
        return is_abandoned;
    }
    if !is_held {
        return false;
    }

    let backlog = format!(
        "the backlog of {} ({})",
        subject.describe(id),
        count(cursor.lag, "event")
    );
    if !is_entangled || subject.accepts(member, &consent(member)) {
        remarks.warn(
            member,
            RemarkCode::Mixed,
            format!("{backlog} gets the new routing once that is in force"),
        );
        return true;
    }

    if cursor.progress == Progress::Stopped {
        let detail = format!(
            "{backlog} is stopped, and the new routing may not fit it: first apply only the fix \
             of that subscription, and the rest once it has caught up"
        );
        remarks.object(subject, member, RemarkCode::Mixed, consent(member), detail);
    } else {
        let detail = format!(
            "{backlog} keeps the old routing, and the next change here waits for it; accepting \
             `mixed` gives it the new one"
        );
        remarks.warn(member, RemarkCode::Mixed, detail);
    }
    false
}
