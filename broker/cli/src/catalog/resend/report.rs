//! The sums of a resend, in words and as JSON.

use anyhow::{Result, anyhow};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::ResendArgs;
use crate::client::hints::Hints;
use crate::client::repair::Sums;
use crate::client::response::decode;
use crate::failure;
use crate::output::unknown::Unknowns;
use crate::output::{self, one_line};

/// Counts of messages.
#[derive(Default, Deserialize, Serialize)]
#[serde(default)]
struct Counts {
    selected: u64,
    sent: u64,
    differing: u64,
    resent_before: u64,
    out_of_order: u64,
    waiting: u64,
    dead_letters: u64,
    already_sent: u64,
    not_routed: u64,
    failed: u64,
    without_event: u64,
}

#[derive(Deserialize, Serialize)]
struct Gap {
    topic: Option<String>,
    retained_since: Option<String>,
    missing: u64,
}

#[derive(Deserialize)]
struct Step {
    id: String,
    next: Option<String>,
    #[serde(flatten)]
    counts: Counts,
    unknown: Unknowns,
    gaps: Vec<Gap>,
    history_since: Option<String>,
}

#[derive(Default, Serialize)]
pub(super) struct Report {
    queue: String,
    /// Known from the first step on.
    id: Option<String>,
    dry_run: bool,
    pub(super) finished: bool,
    #[serde(flatten)]
    counts: Counts,
    unknown: Unknowns,
    gaps: Vec<Gap>,
    history_since: Option<String>,
    /// Steps that may have sent messages, which then count as `already_sent`.
    lost_responses: u64,
}

impl Sums for Report {
    fn add_step(&mut self, response: &Value) -> Result<u64> {
        let step: Step = decode(response)?;
        // The command can be killed before it could say this at the end.
        if self.id.is_none() && step.next.is_some() && !self.dry_run {
            let id = &step.id;
            failure::note(&format!(
                "if this is interrupted, repeat it with `--resume {id}`, which doubles nothing"
            ));
        }

        self.id = Some(step.id);
        self.counts.add(&step.counts);
        self.unknown.add(&step.unknown);
        self.gaps.extend(step.gaps);
        self.history_since = self.history_since.take().or(step.history_since);
        Ok(step.counts.sent)
    }

    fn add_lost_response(&mut self) {
        self.lost_responses += 1;
    }

    fn explain(&self, error: anyhow::Error, _has_begun: bool) -> anyhow::Error {
        if failure::has_code(&error, "not_found") {
            return anyhow!("the broker is too old for a resend: upgrade it, or see --kept");
        }
        error
    }

    fn unfinished(&self, obstacle: &str) -> String {
        format!("the resend is not finished: {obstacle}")
    }
}

impl Counts {
    fn add(&mut self, step: &Self) {
        self.selected += step.selected;
        self.sent += step.sent;
        self.differing += step.differing;
        self.resent_before += step.resent_before;
        self.out_of_order += step.out_of_order;
        self.waiting += step.waiting;
        self.dead_letters += step.dead_letters;
        self.already_sent += step.already_sent;
        self.not_routed += step.not_routed;
        self.failed += step.failed;
        self.without_event += step.without_event;
    }
}

impl Report {
    pub(super) fn new(queue: &str, dry_run: bool) -> Self {
        Self {
            queue: queue.to_owned(),
            dry_run,
            ..Self::default()
        }
    }

    pub(super) fn has_begun(&self) -> bool {
        self.id.is_some()
    }

    pub(super) fn sent(&self) -> u64 {
        self.counts.sent
    }

    /// Returns whether the selection has no message whose event is retained.
    pub(super) fn is_empty(&self) -> bool {
        self.counts.selected == 0 && self.unknown.is_empty()
    }

    pub(super) fn text(&self) -> String {
        let counts = &self.counts;
        let verb = if self.dry_run { "would send" } else { "sent" };
        let selected = output::count(counts.selected, "message");
        let queue = &self.queue;
        let sent = counts.sent;
        let mut lines = vec![if self.finished {
            format!("{verb} {sent} of the {selected} that {queue} got")
        } else {
            format!("not finished: {verb} {sent} of the first {selected} that {queue} got")
        }];

        lines.push(format!("  still waiting: {}", counts.waiting));
        lines.push(format!(
            "  differ from the first time: {}",
            counts.differing
        ));
        for (label, count) in [
            ("were resent before, by another run", counts.resent_before),
            (
                "follow later messages of their FIFO key",
                counts.out_of_order,
            ),
            ("left, since they are dead letters", counts.dead_letters),
            (
                "left, since they were already sent again",
                counts.already_sent,
            ),
            (
                "left, since the routing no longer sends them here",
                counts.not_routed,
            ),
            (
                "left, since a rule fails on them or is paused",
                counts.failed,
            ),
            ("acknowledged too, but sent directly", counts.without_event),
        ] {
            if count > 0 {
                lines.push(format!("  {label}: {count}"));
            }
        }

        lines.extend(
            self.unknown
                .details()
                .map(|detail| format!("  left, {detail}")),
        );
        lines.extend(self.gaps.iter().map(Gap::text));
        if let Some(since) = &self.history_since {
            let since = one_line(since);
            lines.push(format!(
                "  missing: the acks before {since}, when the history begins"
            ));
        }
        lines.join("\n")
    }

    /// Says how to send what was left.
    pub(super) fn advise(&self, hints: &Hints, args: &ResendArgs) {
        let counts = &self.counts;
        let id = self.id.as_deref().unwrap_or_default();
        let resume = if self.dry_run {
            String::new()
        } else {
            format!(" --resume {id}")
        };
        if !self.finished && !self.dry_run {
            failure::note(&format!(
                "to finish, repeat the command with `--resume {id}`"
            ));
        }
        if self.lost_responses > 0 && counts.already_sent > 0 {
            failure::note("a response was lost: its messages count as already sent again");
        }
        if self.lost_responses == 0 && args.resume.is_none() && counts.already_sent > 0 {
            failure::note(
                "to send once more what an earlier resend has sent, start the period after it",
            );
        }
        let text_count = args.texts.len() as u64;
        if self.finished && (1..text_count).contains(&counts.selected) {
            failure::note(&format!(
                "you gave {text_count} texts, but fewer messages match; `{}` shows each event",
                hints.command("find", &[])
            ));
        }
        if counts.dead_letters > 0 {
            let command = hints.command("retry --dead", &[&self.queue]);
            failure::note(&format!("`{command}` moves the dead letters back"));
        }
        if counts.without_event > 0 || self.unknown.has("stateful") {
            failure::note(
                "direct sends and the outputs of stateful plugins cannot be made again; --kept \
                 restores them if the queue has `rewind_seconds`",
            );
        }
        if self.unknown.has("other_admission") {
            failure::note(&format!(
                "the topic's admission has changed: add `--admission rerun{resume}`, or `skip`"
            ));
        }
        if counts.sent > 0 && !args.new_ids && self.dry_run {
            failure::note(
                "the messages keep their IDs; add --new-ids if the consumer drops IDs that it has \
                 seen",
            );
        }
    }
}

impl Gap {
    fn text(&self) -> String {
        let topic = match &self.topic {
            Some(name) => format!("topic {name}"),
            None => "a topic".to_owned(),
        };
        let retained = match &self.retained_since {
            Some(since) => format!("only events from {since} on"),
            None => "no events".to_owned(),
        };
        let messages = output::count(self.missing, "message");
        one_line(&format!(
            "  missing: up to {messages}, since {topic} retains {retained}"
        ))
    }
}
