//! A change as the broker shows it, and its description for people.

use std::collections::BTreeSet;

use serde::Deserialize;
use serde_json::Value;

use super::kept_queues::FormerQueue;
use crate::config::difference::{self, Difference};
use crate::config::fields::Fields;
use crate::config::listing::SUBSCRIPTIONS;
use crate::config::project::outcomes::table;
use crate::config::project::unit::ChangeState;
use crate::output::{count, one_line};

#[derive(Deserialize)]
pub(in crate::config::project) struct ChangeStatus {
    pub(in crate::config::project) number: u64,
    pub(in crate::config::project) state: ChangeState,
    pub(in crate::config::project) open: bool,
    pub(super) project: Option<String>,
    pub(super) opened: Transition,
    ended: Option<Transition>,
    mode: String,
    share_percent: u8,
    guard: Option<Guard>,
    score: Option<Score>,
    newly_failed: Option<u64>,
    member_count: u64,
    members: Vec<Member>,
    #[serde(default)]
    waits_for: Vec<String>,
    #[serde(default)]
    interrupts: Vec<InterruptedTrial>,
    /// The rolled-back changes that its redo includes. A list omits them.
    #[serde(default)]
    pub(super) attempts: Vec<u64>,
    /// Those of them whose corrected version it is.
    #[serde(default)]
    pub(super) corrects: Vec<u64>,
    #[serde(default)]
    former_queues: Vec<FormerQueue>,
    redone: Option<Redone>,
}

#[derive(Deserialize)]
struct InterruptedTrial {
    number: u64,
    cuts_backlog: bool,
}

#[derive(Deserialize)]
struct Redone {
    #[serde(flatten)]
    last: Transition,
    queues: Vec<RedoneQueue>,
    hidden: u64,
}

#[derive(Deserialize)]
struct RedoneQueue {
    queue: String,
    sent: u64,
    retracted: u64,
}

impl Redone {
    fn lines(&self) -> Vec<String> {
        let mut lines = vec![format!("redone {}{}", self.last.at, self.last.cause())];
        let rows = self.queues.iter().map(|row| {
            let counts = [row.sent, row.retracted].map(|number| number.to_string());
            [&[row.queue.clone()][..], &counts].concat()
        });
        let table = table(&["queue", "sent", "retracted"], rows.collect());
        lines.extend(table.into_iter().map(|line| format!("  {line}")));
        if self.hidden > 0 {
            let queues = count(self.hidden, "queue");
            lines.push(format!(
                "  and {queues} that you may not read, or that only the audit log lists"
            ));
        }
        lines
    }
}

#[derive(Deserialize)]
pub(super) struct Transition {
    pub(super) at: String,
    pub(super) by: Option<String>,
    pub(super) reason: Option<String>,
}

#[derive(Deserialize)]
struct Guard {
    min_events: u64,
    seconds: Option<u64>,
}

#[derive(Deserialize)]
struct Score {
    events: u64,
    drifted: u64,
}

#[derive(Deserialize)]
struct Member {
    kind: String,
    name: String,
    effect: String,
    fields: Vec<String>,
    /// The routing settings on each side, if the request asked for them.
    old: Option<Value>,
    new: Option<Value>,
}

impl Member {
    /// Formats the edit of an existing resource as a plan does.
    fn diff(&self) -> Vec<String> {
        let (Some(old), Some(new)) = (&self.old, &self.new) else {
            return Vec::new();
        };

        // The API gives a topic's admission in the fields of a subscription's plugins.
        let [old, new] = [old, new].map(|rules| Fields::from_config(SUBSCRIPTIONS, rules));
        let differences = difference::between(SUBSCRIPTIONS, &old, &new);
        differences.iter().flat_map(Difference::lines).collect()
    }
}

/// Starts the reason of a change that `lookup push` makes. Such a change has no project.
const PUSH_PREFIX: &str = "push of lookup ";

/// Returns the reason that marks a change as the push of this version.
pub(in crate::config::project) fn push_reason(
    name: &str,
    version: &str,
    own: Option<&str>,
) -> String {
    match own {
        Some(own) => format!("{PUSH_PREFIX}{name}@{version}: {own}"),
        None => format!("{PUSH_PREFIX}{name}@{version}"),
    }
}

impl Transition {
    /// Returns who made it and why, as in " by ann: too slow".
    fn cause(&self) -> String {
        let mut text = String::new();
        text.extend(self.by.as_ref().map(|by| format!(" by {}", one_line(by))));
        text.extend(
            self.reason
                .as_ref()
                .map(|reason| format!(": {}", one_line(reason))),
        );
        text
    }
}

impl ChangeStatus {
    /// Returns the name and version of the lookup, if `lookup push` has made the change.
    pub(in crate::config::project) fn pushed(&self) -> Option<(&str, &str)> {
        if self.project.is_some() {
            return None;
        }
        let rest = self.opened.reason.as_ref()?.strip_prefix(PUSH_PREFIX)?;
        rest.split(':').next()?.split_once('@')
    }

    /// Returns the former settings of the queues that its rollback, if it had one, did not restore.
    pub(in crate::config::project) fn kept_queues(&self) -> &[FormerQueue] {
        match self.state {
            ChangeState::RolledBack => &self.former_queues,
            _ => &[],
        }
    }

    pub(super) fn has_member_among(&self, names: &BTreeSet<String>) -> bool {
        self.members
            .iter()
            .any(|member| names.contains(&member.name))
    }

    /// The names of the members that both sides have; in a list, among the first ten.
    pub(super) fn edited_members(&self) -> impl Iterator<Item = &str> {
        let edited = self
            .members
            .iter()
            .filter(|member| member.effect == "changed");
        edited.map(|member| member.name.as_str())
    }

    /// Describes the state, as in "canary at 10 %".
    pub(in crate::config::project) fn phase(&self) -> String {
        match (self.state, self.mode.as_str()) {
            (ChangeState::Promoted, _) => "promoted".to_owned(),
            (ChangeState::RolledBack, _) => "rolled back".to_owned(),
            (_, "shadow") => "shadow".to_owned(),
            (_, "switch") => "guarded switch".to_owned(),
            _ => format!("canary at {} %", self.share_percent),
        }
    }

    /// Describes the state, with who caused it and why.
    pub(in crate::config::project) fn outcome(&self) -> String {
        self.phase()
            + &self
                .ended
                .as_ref()
                .map(Transition::cause)
                .unwrap_or_default()
    }

    pub(in crate::config::project) fn promotes_itself(&self) -> bool {
        self.guard
            .as_ref()
            .is_some_and(|guard| guard.seconds.is_some())
    }

    /// Returns the events that the step has had, and those that its guard needs.
    pub(in crate::config::project) fn progress(&self) -> Option<(u64, u64)> {
        Some((self.score.as_ref()?.events, self.guard.as_ref()?.min_events))
    }

    /// Returns false for a shadow that was rolled back, whose new side has had no event.
    pub(in crate::config::project) fn has_routed(&self) -> bool {
        self.state == ChangeState::Promoted || self.mode != "shadow"
    }

    /// Says which trials it has ended, a line each.
    pub(in crate::config::project) fn interruptions(&self) -> Vec<String> {
        let line = |trial: &InterruptedTrial| {
            let backlog = if trial.cuts_backlog {
                "; events that its asynchronous subscriptions had yet to process get the routing \
                 in force, so its owner should redo it"
            } else {
                ""
            };
            let number = trial.number;
            format!("ended the trial of change {number}, which its owner can apply again{backlog}")
        };
        self.interrupts.iter().map(line).collect()
    }

    /// Returns the reason of its promotion, if that names unchecked members.
    pub(in crate::config::project) fn unchecked(&self) -> Option<String> {
        let reason = self.ended.as_ref()?.reason.as_ref()?;
        let (_, members) = reason.split_once("; unchecked")?;
        Some(format!("unchecked{}", one_line(members)))
    }

    /// Says which cursors hold the running step, if any do.
    pub(in crate::config::project) fn holdup(&self) -> Option<String> {
        (!self.waits_for.is_empty()).then(|| self.backlog())
    }

    /// Says which cursors hold the step, or keep an ended change open.
    pub(in crate::config::project) fn backlog(&self) -> String {
        let names = match self.waits_for.join(", ") {
            names if names.is_empty() => "asynchronous subscriptions".to_owned(),
            names => names,
        };
        format!("waiting for {names} to finish earlier events")
    }

    /// Returns whether it only creates topics and their subscriptions, as a project's first apply
    /// does. A shortened list of members has each topic before its subscriptions.
    pub(super) fn is_creation(&self) -> bool {
        let topics = self.members.iter().filter(|member| member.kind == "topic");
        let topics = BTreeSet::from_iter(topics.map(|topic| topic.name.as_str()));

        let is_created_with_topic = |member: &Member| {
            let topic = member.name.split('/').next().unwrap_or_default();
            member.effect == "added" && topics.contains(topic)
        };
        !topics.is_empty() && self.members.iter().all(is_created_with_topic)
    }

    /// Names the first members, and counts the rest.
    pub(in crate::config::project) fn member_names(&self) -> String {
        let first = Vec::from_iter(
            self.members
                .iter()
                .take(3)
                .map(|member| member.name.as_str()),
        );
        match self.member_count - first.len() as u64 {
            0 => first.join(", "),
            _ if first.is_empty() => count(self.member_count, "member"),
            more => format!("{} and {more} more", first.join(", ")),
        }
    }

    /// Returns the lines that show the whole change.
    pub(super) fn details(&self) -> Vec<String> {
        let project = self
            .project
            .as_ref()
            .map(|name| format!(" of project {name}"));
        let mut lines = vec![
            format!(
                "change {}{}: {}",
                self.number,
                project.unwrap_or_default(),
                self.phase()
            ),
            format!("opened {}{}", self.opened.at, self.opened.cause()),
        ];
        if let Some(ended) = &self.ended {
            lines.push(format!("{} {}{}", self.phase(), ended.at, ended.cause()));
        }
        if let Some((Score { events, drifted }, failed)) =
            self.score.as_ref().zip(self.newly_failed)
        {
            let compared = count(*events, "event");
            lines.push(format!(
                "this step: {compared}, {drifted} seen to differ, {failed} newly failed"
            ));
        }
        if !self.waits_for.is_empty() {
            lines.push(self.backlog());
        }
        lines.extend(self.interruptions());

        for member in &self.members {
            let Member { kind, name, .. } = member;
            lines.push(match member.effect.as_str() {
                "added" => format!("  + {kind} {name}"),
                "removed" => format!("  - {kind} {name}"),
                _ => format!("  ~ {kind} {name}: {}", member.fields.join(", ")),
            });
            lines.extend(member.diff().iter().map(|line| format!("      {line}")));
        }
        lines.extend(self.redone.iter().flat_map(Redone::lines));
        lines
    }

    /// Returns whether it changes no member, but only adds or removes some.
    pub(super) fn only_adds_or_removes(&self) -> bool {
        let mut effects = self.members.iter().map(|member| &member.effect);
        effects.clone().all(|effect| effect == "added") || effects.all(|effect| effect == "removed")
    }
}
